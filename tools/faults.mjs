/**
 * `npm run faults`: shows that the tests can fail.
 *
 * Plants the faults of faults.json one at a time in a copy of the tree, and runs the test that must notice each: it has
 * to pass without its fault and to fail with it. A fault in assembly/ is compiled into the debug kernel, on which its
 * test then runs, or into the one that its field `kernel` names: the debug kernel overwrites freed memory, which hides
 * some faults. One for a test of embedded nodes or real processes is compiled into the program.
 *
 *     npm run faults                    all
 *     npm run faults -- vote quorum     those whose names contain one of the words
 *
 * Exits with 0 if every fault made its test fail, and all tests passed without.
 */
import { join } from 'node:path';
import {
  build,
  chooseBugs,
  copyTree,
  inKernel,
  plant,
  restoreOutputs,
  root,
  runTest,
  testVerdict,
  tryAll,
} from './plant.mjs';

/** The kernel on which the test of a fault in assembly/ runs. */
const kernelOf = (fault) => fault.kernel ?? (fault.test.startsWith('test/kernel/') ? 'test-debug' : 'debug');

/** The build that a fault's test needs, or undefined if the test runs the source directly. */
function buildOf(fault) {
  if (inKernel(fault)) return kernelOf(fault);
  return /^test\/(embed|outages|rest|soak)\/|\.proc\./.test(fault.test) ? 'program' : undefined;
}

/** A suite that runs on each kernel names it. A test outside a suite has one kernel. */
function suiteOf(fault) {
  const suites = {
    debug: fault.test.startsWith('test/store/') ? 'WasmStore, debug.*' : '',
    release: '',
    'test-debug': '(^ ?|test-debug.*)',
    'test-release': '(^ ?|test-release.*)',
  };
  return inKernel(fault) ? suites[kernelOf(fault)] : '';
}

async function tryFault(copy, fault) {
  const name = buildOf(fault);
  const without = await runTest(copy, fault, suiteOf(fault));
  const takeOut = plant(copy, fault);
  try {
    if (name !== undefined) await build(copy, name);
    return testVerdict(without, await runTest(copy, fault, suiteOf(fault)));
  } finally {
    takeOut();
    if (name !== undefined) restoreOutputs(copy, inKernel(fault) ? 'build' : 'dist');
  }
}

process.exitCode = await tryAll(chooseBugs(join(root, 'tools/faults.json'), process.argv.slice(2)), copyTree, tryFault);
