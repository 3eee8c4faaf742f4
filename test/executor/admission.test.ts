/** The queue in front of the threads, for work that waits without a time limit. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { Failure } from '../../src/commands/replies/reply.js';
import { Admission } from '../../src/executor/optimistic/admission.js';

const crowded = new Failure('TRYAGAIN crowded');
const admissionOf = (capacity: number) => new Admission({ after: () => ({ cancel() {} }) }, capacity, crowded);

it('later work on one of its keys does not overtake it', async () => {
  const admission = admissionOf(4);
  const begun: string[] = [];
  const ends = new Map<string, () => void>();
  const run = (name: string, keys: readonly string[], maxWaitMs?: number) =>
    admission.run(keys, maxWaitMs, () => {
      begun.push(name);
      return new Promise<void>((resolve) => ends.set(name, resolve));
    });
  const [first, second] = [run('a', ['a'], 1), run('b', ['b'], 1)];
  void run('both', ['a', 'b']);
  void run('a, queued', ['a'], 1);
  ends.get('a')!();
  await first;
  void run('a, new', ['a'], 1);
  ends.get('b')!();
  await second;
  await sleep(0);
  expect(begun).toEqual(['a', 'b', 'both']);
});

it('is bounded too', async () => {
  const admission = admissionOf(0);
  for (let i = 0; i < 1_000; i++) void admission.run([], undefined, async () => {});
  expect(await Promise.race([admission.run([], undefined, async () => {}).catch((error) => error), sleep(0)])).toBe(
    crowded,
  );
});
