/** The comparison with earlier releases: a small part of its grid, and that each of its checks can fail. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { DistributedError } from '../../src/client/client.js';
import type { Application, Cell } from '../../tools/regressions/cell.js';
import { grid } from '../../tools/regressions/grid.js';
import { compare, main } from '../../tools/regressions/main.js';
import { type Measurement, measure } from '../../tools/regressions/measure.js';
import { lastRelease, loadProgram } from '../../tools/regressions/programs.js';
import { regressions } from '../../tools/regressions/verdict.js';
import { removeDirectory, temporaryDirectory } from '../support/cluster.js';
import { releases } from '../support/released.js';

const scratch = temporaryDirectory();
afterAll(() => removeDirectory(scratch));

const tree = await loadProgram('tree', scratch);

async function command(...args: readonly string[]): Promise<{ code: number; output: string }> {
  const lines: string[] = [];
  const code = await main(args, (line) => lines.push(line));
  return { code, output: lines.join('\n') };
}

it.each([
  'transactions/separate-keys/0ms/16-callers',
  'transactions/hot-key/0ms/16-callers',
  'transactions/hot-key/60ms/16-callers',
  'nesting/one-child/60ms/8-callers',
  'signals/deadline-hot-key/60ms/16-callers',
  'overload/deadline-signal/200ms/80-a-second',
  'locks/hot-key/0ms/16-callers',
  'workers/separate-keys/60ms/20-callers',
])('%s works as well as on the last release', async (name) => {
  const cell = grid.find((one) => one.name === name)!;
  const { measurements, failures } = await compare(cell, [await loadProgram(lastRelease, scratch)], tree);
  expect(failures).toEqual([]);
  for (const { succeeded } of measurements) expect(succeeded).toBeGreaterThan(50);
});

describe('the command', () => {
  it('finds that 0.9 fails 64 callers of one key, which 0.8 served', async () => {
    const { code, output } = await command('--before', '0.8', '--after', '0.9', '^transactions/hot-key/60ms/64-');
    expect(output).toMatch(/^FAIL .*\n +[\d.]+ % of the calls fail, not 0\.0 % as on 0\.8\n0 passed, 1 failed$/);
    expect(code).toBe(1);
  });

  it('fails on a wrong total of the checked program, but not on one of an earlier program', {
    tags: ['slow'],
  }, async () => {
    const wrong = await command('--before', '0.8', '--after', '0.9', 'read-in-callback');
    expect(wrong).toEqual({ code: 1, output: expect.stringMatching(/wrong result: counter\/0 is 1, not \d+/) });
    expect(await command('--before', '0.9', '--after', '0.8', '--json', 'read-in-callback')).toMatchObject({
      output: expect.not.stringContaining('wrong result'),
    });
  });

  it.each([
    [['no-such-cell'], 'no cell matches /no-such-cell/'],
    [['--before', '0.1'], "'0.1' is not 0.8, 0.9"],
    [['--seed', 'x'], '--seed takes a whole number'],
    [['--fast'], "Unknown option '--fast'"],
  ])('refuses %j', async (args, message) => {
    expect(await command(...args)).toEqual({ code: 2, output: expect.stringContaining(message) });
  });

  it('lists each cell once', async () => {
    expect(new Set((await command('--list')).output.split('\n')).size).toBe(grid.length);
  });

  it('knows the newest program in test/released as the last release', async () => {
    expect(lastRelease).toBe(releases.at(-1));
    await loadProgram(lastRelease, scratch);
    const { version } = JSON.parse(readFileSync(join(scratch, lastRelease, 'package.json'), 'utf8'));
    expect(version).toBe(`${lastRelease}.0`);
  });
});

describe('a measurement', () => {
  const run = (application: Application) => {
    const cell: Cell = { name: 'test', application, load: { callers: 2 }, durationMs: 100, maxCalls: 10 };
    return measure(tree, cell, 1);
  };

  it('reports a lost update', async () => {
    const { wrong } = await run(({ db, totals }) => async () => {
      const value = Number((await db().get('n')) ?? 0);
      await totals.track('n', db().set('n', `${value + 1}`));
    });
    expect(wrong).toEqual([expect.stringMatching(/^n is \d+, not \d+$/)]);
  });

  it.each([
    [true, 1],
    [false, 0],
  ])('reports a write that has happened although it rejected with definite: %s, %i times', async (definite, count) => {
    const error = new DistributedError('unreachable', 'no reply', { definite });
    const { errors, wrong } = await run(({ db, totals }) => () => {
      const rejected = db()
        .increment('n')
        .then(() => Promise.reject(error));
      return totals.track('n', rejected);
    });
    expect(errors.unreachable).toBeGreaterThan(2);
    expect(wrong).toHaveLength(count);
  });

  it('counts calls that never end as errors', async () => {
    expect(await run(() => () => new Promise(() => {}))).toMatchObject({ errors: { hung: 2 }, perSecond: 0 });
  });

  it('reports a mistake of the application as a wrong result', async () => {
    expect((await run(() => () => Promise.reject(new TypeError('a')))).wrong).toEqual(['a call threw TypeError: a']);
    expect((await run(() => Promise.reject(new TypeError('b')))).wrong).toEqual(['the run failed: TypeError: b']);
  });
});

describe('the verdict', () => {
  const of = (succeeded: number, conflict: number, perSecond = 100): Measurement => ({
    succeeded,
    errors: { conflict },
    perSecond,
    wrong: [],
  });

  it.each([
    ['the first error', of(1_000, 0), of(1_000, 1), ['0.1 % of the calls fail, not 0.0 %']],
    ['a larger share of errors', of(80, 20), of(77, 23), ['23.0 % of the calls fail, not 20.0 %']],
    ['nothing in about the same share of more calls', of(80, 20), of(790, 210), []],
    ['much less throughput', of(9, 0), of(9, 0, 69), ['69.0 calls a second, not 100.0']],
    ['nothing in a little less throughput', of(9, 0), of(9, 0, 71), []],
  ])('finds %s', (_, before, after, found) => {
    expect(regressions(before, after)).toEqual(found);
  });
});
