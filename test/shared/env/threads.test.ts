/** Real threads. They start from the built files. */
import { expect, it, onTestFinished } from 'vitest';
import { realThreads } from '../../../dist/shared/env/real-threads.js';

const module = new URL('./thread-task.mjs', import.meta.url).href;
const { misbehave } = (await import(module)) as { readonly misbehave: (how: string) => string };

it.each([
  ['hangs', 100, { end: 'time' }],
  ['hoards', 60_000, { end: 'memory' }],
  ['litters', 60_000, { output: 'litters' }],
  ['throws', 60_000, { end: 'error', message: 'Error: on purpose' }],
])('a thread reports a task that %s, and accepts the next call', async (how, maxMs, result) => {
  const thread = realThreads().open({ module, run: misbehave, heapMb: 32, stackMb: 4 });
  onTestFinished(() => thread.stop());
  const call = (input: string, ms: number) => new Promise((done) => thread.call(input, ms, done));
  expect(await call(how, maxMs)).toEqual(result);
  expect(await call('returns', 60_000)).toEqual({ output: 'returns' });
});

it("a slow thread start does not count towards the task's time limit", async () => {
  const slow = `data:text/javascript,await new Promise((go) => setTimeout(go, 1200)); export * from '${module}'`;
  const thread = realThreads().open({ module: slow, run: misbehave, heapMb: 32, stackMb: 4 });
  onTestFinished(() => thread.stop());
  expect(await new Promise((done) => thread.call('returns', 1_000, done))).toEqual({ output: 'returns' });
});
