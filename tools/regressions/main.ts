/**
 * `npm run regressions`: finds ordinary applications that worked better on an earlier release.
 *
 * Each cell of grid.ts runs in the simulator of each program (programs.ts), with that program's client and nodes.
 * measure.ts counts successes and errors, and checks the totals; verdict.ts compares the measurements. Time is
 * simulated, so throughput reflects round trips and waiting, not CPU time, and a busy machine changes no figure.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Cell } from './cell.js';
import { grid } from './grid.js';
import { type Measurement, measure } from './measure.js';
import { lastRelease, loadProgram, type Program, releases, workingTree } from './programs.js';
import { defects, regressions } from './verdict.js';

const usage = `npm run regressions -- [PATTERN ...] [flags]

Runs the cells whose names match one of the regular expressions, or all cells.
A program is ${releases.join(', ')}, ${workingTree} (this checkout),
or the directory of another built checkout.

  --before A,B  the programs to compare with (default: ${lastRelease})
  --after C     the program that must not be worse (default: ${workingTree})
  --seed N      the seed of the simulation (default: 1)
  --json        print a line of JSON for each cell
  --list        print the names of the cells, and run nothing

The exit code is 1 if a cell has a wrong result, more errors, or much less throughput.`;

export interface Comparison {
  readonly cell: string;
  /** The earlier programs, and then the one that is checked. */
  readonly measurements: readonly (Measurement & { readonly program: string })[];
  readonly failures: readonly string[];
}

export async function compare(cell: Cell, before: readonly Program[], after: Program, seed = 1): Promise<Comparison> {
  const measurements = [];
  for (const program of [...before, after])
    measurements.push({ program: program.name, ...(await measure(program, cell, seed)) });
  const checked = measurements.at(-1)!;
  const worse = measurements
    .slice(0, -1)
    .flatMap((earlier) => regressions(earlier, checked).map((text) => `${text} as on ${earlier.program}`));
  return { cell: cell.name, measurements, failures: [...defects(checked), ...worse] };
}

function describe({ cell, measurements, failures }: Comparison): string {
  const figures = measurements.map(({ program, perSecond, succeeded, errors, wrong }) => {
    const failed = Object.entries(errors).map(([code, count]) => `, ${count} ${code}`);
    if (wrong.length > 0) failed.push(', wrong');
    return `${program}: ${perSecond.toFixed(1)}/s, ${succeeded} ok${failed.join('')}`;
  });
  const head = `${failures.length > 0 ? 'FAIL' : 'ok  '} ${cell.padEnd(54)} ${figures.join(' | ')}`;
  return [head, ...failures.slice(0, 5).map((text) => `       ${text}`)].join('\n');
}

function parse(args: readonly string[]) {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      before: { type: 'string', default: lastRelease },
      after: { type: 'string', default: workingTree },
      seed: { type: 'string', default: '1' },
      json: { type: 'boolean' },
      list: { type: 'boolean' },
    },
  });
  if (!/^\d+$/.test(values.seed)) throw new Error(`--seed takes a whole number, not '${values.seed}'`);
  const patterns = positionals.map((pattern) => new RegExp(pattern));
  const unused = patterns.find((pattern) => !grid.some(({ name }) => pattern.test(name)));
  if (unused) throw new Error(`no cell matches ${unused}`);
  const cells = grid.filter(({ name }) => patterns.length === 0 || patterns.some((pattern) => pattern.test(name)));
  return { ...values, before: values.before.split(','), seed: Number(values.seed), cells };
}

async function run(args: readonly string[], print: (line: string) => void, scratch: string): Promise<number> {
  const { cells, list, json, seed, ...names } = parse(args);
  if (list) {
    for (const { name } of cells) print(name);
    return 0;
  }
  const before = await Promise.all(names.before.map((name) => loadProgram(name, scratch)));
  const after = await loadProgram(names.after, scratch);
  let failed = 0;
  for (const cell of cells) {
    const comparison = await compare(cell, before, after, seed);
    if (comparison.failures.length > 0) failed++;
    print(json ? JSON.stringify(comparison) : describe(comparison));
  }
  if (!json) print(`${cells.length - failed} passed, ${failed} failed`);
  return failed > 0 ? 1 : 0;
}

/** Returns the exit code. */
export async function main(args: readonly string[], print: (line: string) => void): Promise<number> {
  if (args.includes('--help')) {
    print(usage);
    return 0;
  }
  const scratch = mkdtempSync(join(tmpdir(), 'distributed-regressions-'));
  try {
    return await run(args, print, scratch);
  } catch (error) {
    print(`regressions: ${(error as Error).message}; npm run regressions -- --help lists the flags`);
    return 2;
  } finally {
    rmSync(scratch, { recursive: true });
  }
}
