/** In a process of its own: a thread ends its task when the resident memory of the whole process nears the limit. */
import { expect, it, onTestFinished } from 'vitest';
import { realThreads } from '../../../dist/shared/env/real-threads.js';

const module = new URL('./thread-task.mjs', import.meta.url).href;
const { misbehave, meetFullProcess } = (await import(module)) as {
  readonly misbehave: (how: string) => string;
  readonly meetFullProcess: (measurements: number) => number;
};

it.each([
  [1_024, { output: 'hoards' }],
  [256, { end: 'memory' }],
])('a task with 160 MB of live data in a process of %i MiB ends as %j', async (memoryMiB, result) => {
  const thread = realThreads(memoryMiB * 1024 ** 2).open({ module, run: misbehave, heapMb: 256, stackMb: 4 });
  onTestFinished(() => thread.stop());
  expect(await new Promise((done) => thread.call('hoards', 60_000, done))).toEqual(result);
});

it.each([
  [20, { output: 2e6 }],
  [1_000, { end: 'memory' }],
])('if process memory appears full for %i measurements, a task with 16 MB of data ends as %j', async (measurements, result) => {
  const thread = realThreads(512 * 1024 ** 2).open({ module, run: meetFullProcess, stackMb: 4 });
  onTestFinished(() => thread.stop());
  expect(await new Promise((done) => thread.call(measurements, 60_000, done))).toEqual(result);
});
