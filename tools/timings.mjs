/** `npm run bench:timings`: runs test/timings/, and compares what misses its target (timings-verdict.mjs). */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Command } from 'commander';
import { unpack } from '../build/tools/regressions/released.js';
import { baselineRelease, judge, missedTable } from './timings-verdict.mjs';

const program = new Command('npm run bench:timings --')
  .description(`Measures real times. Exits with 1 if one misses its target and is much worse than ${baselineRelease}.`)
  .argument('[files...]', 'parts of the names of files')
  .option('-t, --title <pattern>', 'only the benchmarks whose titles match', '.')
  .option('--config <file>', "Vitest's configuration", 'test/timings/vitest.config.ts')
  .option('--json <file>', 'writes the missed targets and the failures')
  .parse();
const { title, config, json } = program.opts();

const scratch = mkdtempSync(join(tmpdir(), 'distributed-timings-'));
process.once('exit', () => rmSync(scratch, { recursive: true }));
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
const baseline = join(scratch, 'baseline');
unpack(baselineRelease, 'program', baseline);
symlinkSync(resolve('node_modules'), join(baseline, 'node_modules'));

/** Returns the benchmarks that have run. An error outside of them comes first, as a benchmark that has not passed. */
async function measure(files, pattern, isBaseline) {
  const report = join(scratch, 'report.json');
  writeFileSync(report, '{ "testResults": [] }');
  const flags = ['--config', config, '-t', pattern, '--reporter=default', '--reporter=json', `--outputFile=${report}`];
  const env = { ...process.env, TIMINGS_BASELINE: isBaseline ? baseline : undefined };
  const child = spawn(process.execPath, ['node_modules/vitest/vitest.mjs', 'run', ...files, ...flags], {
    env,
    stdio: 'inherit',
  });
  const kill = () => child.kill();
  process.once('exit', kill);
  const [code] = await once(child, 'exit');
  process.off('exit', kill);
  const benchmarks = JSON.parse(readFileSync(report, 'utf8')).testResults.flatMap(({ name, assertionResults }) =>
    assertionResults
      .filter(({ status }) => status !== 'skipped')
      .map(({ fullName, status, meta }) => ({
        file: name,
        title: fullName,
        hasPassed: status === 'passed',
        figures: meta.figures ?? [],
      })),
  );
  const hasOtherError = code !== 0 && benchmarks.every(({ hasPassed }) => hasPassed);
  return hasOtherError ? [{ title: 'Vitest', hasPassed: false, figures: [] }, ...benchmarks] : benchmarks;
}

async function rerun({ file, title }, isBaseline) {
  console.log(`\n=== ${title}, on ${isBaseline ? baselineRelease : 'this checkout'}`);
  const [benchmark] = await measure([file], `^${title.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')}$`, isBaseline);
  return benchmark;
}

const { missed, failures } = await judge(await measure(program.args, title, false), rerun);
if (json) writeFileSync(json, JSON.stringify({ missed, failures }));
console.log([...missedTable(missed), '', ...failures, `${missed.length} missed, ${failures.length} failed`].join('\n'));
process.exitCode = failures.length === 0 ? 0 : 1;
