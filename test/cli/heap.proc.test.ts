import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

/** Creates buffers of 24 MiB, drops them, does nothing for up to 10 s, and prints how many MiB are left. */
const program = `
  import { setTimeout } from 'node:timers/promises';
  import { boundGarbage, collectWhenQuiet } from './dist/cli/serve/heap.js';
  import { collectGarbage } from './dist/env/memory.js';
  boundGarbage(64 * 2 ** 20);
  if (process.argv[1] === 'quiet') collectWhenQuiet(50);
  let buffers = Array.from({ length: 24 }, () => Buffer.alloc(2 ** 20, 1));
  // Promotes them, or any collection of young objects would free them.
  collectGarbage();
  collectGarbage();
  buffers = undefined;
  const left = () => process.memoryUsage().arrayBuffers / 2 ** 20;
  const end = performance.now() + Number(process.argv[2]);
  while (left() > 8 && performance.now() < end) await setTimeout(20);
  process.stdout.write(String(Math.round(left())));
`;

async function left(...args: readonly string[]): Promise<number> {
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program, ...args]);
  return Number(stdout);
}

it('a process gives the memory of a burst back once it is quiet, which V8 alone does not do', async () => {
  expect(await left('quiet', '30000')).toBeLessThanOrEqual(8);
  expect(await left('never', '1000')).toBe(24);
});
