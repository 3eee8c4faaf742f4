/** The queue in front of the threads, for work that waits without a time limit. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { Admission } from '../../../src/execution/executor/long/admission.js';

it('later work does not overtake queued heavy work', async () => {
  const admission = new Admission(2);
  const begun: string[] = [];
  const ends = new Map<string, () => void>();
  const run = (name: string, weight = 1) =>
    admission.run(
      () => {
        begun.push(name);
        return new Promise<void>((resolve) => ends.set(name, resolve));
      },
      undefined,
      weight,
    );
  const [first, second] = [run('a'), run('b')];
  void run('both', 2);
  void run('a, queued');
  ends.get('a')!();
  await first;
  void run('a, new');
  ends.get('b')!();
  await second;
  await sleep(0);
  expect(begun).toEqual(['a', 'b', 'both']);
});

it('all queued work runs in order, however long the queue', async () => {
  const admission = new Admission(1);
  const order = await Promise.all(Array.from({ length: 5_000 }, (_, at) => admission.run(async () => at)));
  expect(order).toEqual([...order.keys()]);
});

it('exclusive work runs one task at a time', async () => {
  const admission = new Admission(2, () => false);
  const steps: string[] = [];
  const work = async (): Promise<void> => {
    steps.push('begin');
    await sleep(0);
    steps.push('end');
  };
  await Promise.all([admission.run(work), admission.run(work)]);
  expect(steps).toEqual(['begin', 'end', 'begin', 'end']);
});
