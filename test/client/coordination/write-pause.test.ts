import { expect, it } from 'vitest';
import { WritePause } from '../../../src/client/coordination/write-pause.js';
import { track } from './support.js';

const settle = () => new Promise((resolve) => setImmediate(resolve));
const growingChecksMs = [100, 350, 600, 850, 1_100, 1_200];

function afterChecks(checksMs: readonly number[]) {
  const timers: { ms: number; fire(): void }[] = [];
  const pause = new WritePause({
    after(ms, fire) {
      timers.push({ ms, fire });
      return { cancel() {} };
    },
  });
  for (const checkMs of checksMs) pause.recordCheck(checkMs);
  const written: string[] = [];
  const write = (name: string, signal = new AbortController().signal) =>
    track(pause.run(signal, async () => written.push(name)));
  return { pause, timers, written, write };
}

it.each([
  [[100, 350, 600, 850, 1_100], []],
  [growingChecksMs, [110]],
  [[5_000, ...growingChecksMs], [110]],
  [[...growingChecksMs, 1_000], []],
  [[100, 5_000, 5_000, 5_000], []],
])('after checks of %j ms, a write waits for the pauses %j', (checksMs, pausesMs) => {
  const { timers, written, write } = afterChecks(checksMs);
  write('a');
  expect(timers.map(({ ms }) => ms)).toEqual(pausesMs);
  expect(written).toHaveLength(1 - pausesMs.length);
});

it('keeps the order of writes, leaves out a cancelled one, and pauses no more once the checks are steady', async () => {
  const { pause, timers, written, write } = afterChecks(growingChecksMs);
  const controller = new AbortController();
  const [, cancelled] = [write('a'), write('b', controller.signal), write('c')];
  controller.abort('cancelled');
  await settle();
  expect([written, cancelled!.error]).toEqual([[], 'cancelled']);
  timers[0]!.fire();
  await settle();
  pause.recordCheck(1_200);
  write('d');
  expect(written).toEqual(['a', 'c', 'd']);
});
