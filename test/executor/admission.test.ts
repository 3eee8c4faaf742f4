/** The queue in front of the threads, for work that waits without a time limit. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { Admission } from '../../src/executor/long/admission.js';

const admissionOf = (capacity: number) => new Admission({ after: () => ({ cancel() {} }) }, capacity);

it('later work on one of its keys does not overtake it', async () => {
  const admission = admissionOf(4);
  const begun: string[] = [];
  const ends = new Map<string, () => void>();
  const run = (name: string, keys: readonly string[]) =>
    admission.run(keys, () => {
      begun.push(name);
      return new Promise<void>((resolve) => ends.set(name, resolve));
    });
  const [first, second] = [run('a', ['a']), run('b', ['b'])];
  void run('both', ['a', 'b']);
  void run('a, queued', ['a']);
  ends.get('a')!();
  await first;
  void run('a, new', ['a']);
  ends.get('b')!();
  await second;
  await sleep(0);
  expect(begun).toEqual(['a', 'b', 'both']);
});

it('gets its turn, however many wait', async () => {
  const admission = admissionOf(1);
  const order = await Promise.all(Array.from({ length: 5_000 }, (_, at) => admission.run([], async () => at)));
  expect(order).toEqual([...order.keys()]);
});
