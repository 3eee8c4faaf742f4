import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

/**
 * Creates buffers of 24 MiB, drops them, and does nothing for a while. Prints how many MiB are left, and whether a
 * function is still compiled whose objects are all gone, as those of requests are.
 */
const program = `
  import { setTimeout } from 'node:timers/promises';
  import { boundGarbage, collectWhenQuiet } from './dist/cli/serve/heap.js';
  import { collectGarbage } from './dist/shared/env/memory.js';
  boundGarbage(64 * 2 ** 20);
  if (process.argv[1] === 'quiet') collectWhenQuiet();
  let buffers = Array.from({ length: 24 }, () => Buffer.alloc(2 ** 20, 1));
  // Promotes them, or any collection of young objects would free them.
  collectGarbage();
  collectGarbage();
  class Request { constructor(id) { this.id = id; } }
  // If only this suspended module refers to the class, V8 on a busy machine sometimes discards its code anyway.
  globalThis.requestClass = Request;
  const handle = (request) => request.id + 1;
  %PrepareFunctionForOptimization(handle);
  const serve = () => { for (let id = 0; id < 100; id++) handle(new Request(id)); };
  serve();
  %OptimizeFunctionOnNextCall(handle);
  serve();
  buffers = undefined;
  const left = () => process.memoryUsage().arrayBuffers / 2 ** 20;
  const end = performance.now() + Number(process.argv[2]);
  while (left() > 8 && performance.now() < end) await setTimeout(20);
  process.stdout.write(JSON.stringify({ left: Math.round(left()), isCompiled: %ActiveTierIsTurbofan(handle) }));
`;

async function idle(...args: readonly string[]): Promise<{ left: number; isCompiled: boolean; stderr: string }> {
  // V8's own idle collection can come first, after 8 s, and the test would then observe that one instead of ours.
  const flags = ['--allow-natives-syntax', '--no-memory-reducer', '--input-type=module'];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [...flags, '-e', program, ...args]);
  return { ...JSON.parse(stdout), stderr };
}

it('an idle process frees the buffers left by a burst of work, and keeps its compiled code', async () => {
  const { left, ...rest } = await idle('quiet', '30000');
  expect(left).toBeLessThanOrEqual(8);
  expect(rest).toEqual({ isCompiled: true, stderr: '' });
  expect((await idle('never', '1000')).left).toBe(24);
});

/** Leaves 4 MiB of garbage in every tenth check, in a process without free memory. Prints the most MiB that it saw. */
const intermittent = `
  import { setTimeout } from 'node:timers/promises';
  import { getHeapStatistics } from 'node:v8';
  import { boundGarbage } from './dist/cli/serve/heap.js';
  const source = Buffer.alloc(4 * 2 ** 20);
  const external = () => getHeapStatistics().external_memory / 2 ** 20;
  const before = external();
  boundGarbage(24 * 2 ** 20, 1);
  let peak = 0;
  for (let n = 0; n < 30; n++) {
    source.latin1Slice();
    peak = Math.max(peak, external() - before);
    for (let check = 0; check < 10; check++) await setTimeout(5);
  }
  process.stdout.write(String(peak));
`;

it('a process near its memory limit collects large garbage strings that are created intermittently', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', intermittent]);
  expect(Number(stdout)).toBeGreaterThan(3);
  expect(Number(stdout)).toBeLessThan(18);
});
