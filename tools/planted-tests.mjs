/**
 * Decides whether a test catches a planted bug: it has to pass without the bug, and to fail with it.
 *
 * A bug in assembly/ is compiled into the debug kernel, on which its test then runs, or into the one that its field
 * `kernel` names: the debug kernel overwrites freed memory, which hides some bugs.
 */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { inKernel, isBrokenEdit, run, withBug } from './plant.mjs';

const kernelOf = (bug) => bug.kernel ?? (bug.test.startsWith('test/core/kernel/') ? 'test-debug' : 'debug');

/** Matches the full name of a bug's test. A suite that runs on each kernel names it; any other test has one kernel. */
function patternOf(bug) {
  const suites = {
    debug: bug.test.startsWith('test/core/store/') ? 'WasmStore, debug.*' : '',
    release: '',
    'test-debug': '(^ ?|test-debug.*)',
    'test-release': '(^ ?|test-release.*)',
  };
  return `${inKernel(bug) ? suites[kernelOf(bug)] : ''}${bug.title.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')}$`;
}

/** Runs the tests of bugs that name one file. Returns a function that gives the result of a title. */
async function runTests(copy, bugs) {
  const report = join(copy, 'report.json');
  rmSync(report, { force: true });
  const pattern = bugs.map(patternOf).join('|');
  const flags = ['--mode=built', '--project=!tls*', '-t', pattern, '--reporter=json', `--outputFile=${report}`];
  const { stderr } = await run(copy, ['node_modules/vitest/vitest.mjs', 'run', bugs[0].test, ...flags]);
  const files = existsSync(report) ? JSON.parse(readFileSync(report, 'utf8')).testResults : [];
  return (title) => {
    const ran = files.flatMap((file) => file.assertionResults).filter((one) => one.title === title);
    const failed = ran.find(({ status }) => status === 'failed');
    if (failed) return { result: 'failed', detail: (failed.failureMessages[0] ?? '').split('\n')[0] };
    if (ran.some(({ status }) => status === 'passed')) return { result: 'passed', detail: '' };
    return { result: 'missing', detail: files[0]?.message || stderr.trim().split('\n').at(-1) };
  };
}

/** The verdict on a bug, from the results of its test without and with it: `passed`, `failed` or `missing`. */
export function testVerdict(without, planted) {
  return {
    isCaught: without.result === 'passed' && planted.result === 'failed' && !isBrokenEdit(planted.detail),
    detail: `test ${without.result} without it, ${planted.result} with it; ${without.detail || planted.detail}`,
  };
}

/**
 * Returns a function that tries one of `bugs` in a copy. The bugs of a test file share one control run, and there is
 * none if the tests are known to pass.
 */
export function testTrial(bugs, { hasControl }) {
  const controls = new Map();
  const control = async (copy, { test, title }) => {
    const ofFile = bugs.filter((bug) => bug.test === test);
    if (!controls.has(test)) controls.set(test, runTests(copy, ofFile));
    return (await controls.get(test))(title);
  };
  return async (copy, bug) => {
    const without = hasControl ? await control(copy, bug) : { result: 'passed' };
    const planted = await withBug(copy, bug, kernelOf(bug), () => runTests(copy, [bug]));
    return { ...testVerdict(without, planted(bug.title)), caughtBy: bug.test };
  };
}
