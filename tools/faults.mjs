/**
 * `npm run faults`: shows that the tests can fail.
 *
 * Plants the faults of faults.json one at a time in a copy of the tree, runs the test that must notice each, and prints
 * a table: a test has to pass without its fault and to fail with it. A fault is a list of exact replacements; each text
 * occurs exactly once in its file. A fault in assembly/ is compiled into the debug kernel, on which its test then runs,
 * or into the one that its field `kernel` names: the debug kernel overwrites freed memory, which hides some faults. One
 * for a test of embedded nodes or real processes is compiled into the program.
 *
 *     npm run faults                    all
 *     npm run faults -- vote quorum     those whose names contain one of the words
 *
 * Exits with 0 if every fault made its test fail, and all tests passed without.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { build, copyTree, inKernel, plant, printTable, restoreOutputs, root, run } from './plant.mjs';

/** The kernel on which the test of a fault in assembly/ runs. */
const kernelOf = (fault) => fault.kernel ?? (fault.test.startsWith('test/kernel/') ? 'test-debug' : 'debug');

/** The build that a fault's test needs, or undefined if the test runs the source directly. */
function buildOf(fault) {
  if (inKernel(fault)) return kernelOf(fault);
  return /^test\/(embed|outages|soak)\//.test(fault.test) ? 'program' : undefined;
}

const literally = (text) => text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');

/** Runs the fault's test. Returns `passed`, `failed`, or `missing` if it did not run. */
function runTest(copy, fault) {
  const report = join(copy, 'report.json');
  rmSync(report, { force: true });
  // A suite that runs on each kernel names it. A test outside a suite has one kernel.
  const suites = {
    debug: fault.test.startsWith('test/store/') ? 'WasmStore, debug.*' : '',
    release: '',
    'test-debug': '(^ ?|test-debug.*)',
    'test-release': '(^ ?|test-release.*)',
  };
  const suite = inKernel(fault) ? suites[kernelOf(fault)] : '';
  const only = ['--testNamePattern', `${suite}${literally(fault.title)}$`];
  const args = [
    'node_modules/vitest/vitest.mjs',
    'run',
    fault.test,
    ...only,
    '--reporter=json',
    `--outputFile=${report}`,
  ];
  const { stderr } = run(copy, args);
  if (!existsSync(report)) return { result: 'missing', detail: stderr.trim().split('\n').at(-1) ?? '' };
  const results = JSON.parse(readFileSync(report, 'utf8')).testResults.flatMap((file) => file.assertionResults);
  const ran = results.filter(
    (one) => one.title === fault.title && one.status !== 'skipped' && one.status !== 'pending',
  );
  const failed = ran.find((one) => one.status === 'failed');
  if (failed) return { result: 'failed', detail: (failed.failureMessages[0] ?? '').split('\n')[0] };
  return { result: ran.length > 0 ? 'passed' : 'missing', detail: '' };
}

/** Runs the test without and with the fault, and returns a row of the result table. */
function tryFault(copy, fault) {
  const started = performance.now();
  const name = buildOf(fault);
  const without = runTest(copy, fault);
  const takeOut = plant(copy, fault);
  let planted;
  try {
    if (name !== undefined) build(copy, name);
    planted = runTest(copy, fault);
  } finally {
    takeOut();
    if (name !== undefined) restoreOutputs(copy, inKernel(fault) ? 'build' : 'dist');
  }
  const good = without.result === 'passed' && planted.result === 'failed';
  return { fault, without, planted, good, seconds: (performance.now() - started) / 1000 };
}

function print(rows) {
  const cells = rows.map(({ fault, without, planted, good, seconds }) => [
    good ? 'ok' : 'BAD',
    fault.name,
    without.result === 'passed' ? 'green' : without.result,
    planted.result === 'failed' ? 'red' : planted.result,
    `${seconds.toFixed(1)} s`,
    `${fault.test}: ${fault.title}`,
  ]);
  cells.unshift(['', 'fault', 'without', 'with', 'time', 'test']);
  printTable(cells);
}

function main() {
  const words = process.argv.slice(2);
  const all = JSON.parse(readFileSync(join(root, 'tools/faults.json'), 'utf8'));
  const chosen = all.filter((fault) => words.length === 0 || words.some((word) => fault.name.includes(word)));
  if (chosen.length === 0) {
    process.stderr.write(
      `faults: none is called like ${words.join(', ')}; there are: ${all.map((f) => f.name).join(', ')}\n`,
    );
    return 2;
  }
  const copy = copyTree('faults');
  process.once('exit', () => rmSync(copy, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
  const rows = [];
  for (const fault of chosen) {
    const row = tryFault(copy, fault);
    rows.push(row);
    const outcome = row.good
      ? 'its test turned red'
      : `NOT NOTICED (without: ${row.without.result}, with: ${row.planted.result})`;
    process.stderr.write(`${fault.name}: ${outcome}; ${row.planted.detail || row.without.detail}\n`);
  }
  process.stdout.write('\n');
  print(rows);
  const bad = rows.filter((row) => !row.good).length;
  process.stdout.write(`\n${rows.length - bad} of ${rows.length} faults were noticed\n`);
  return bad === 0 ? 0 : 1;
}

process.exitCode = main();
