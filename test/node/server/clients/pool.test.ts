import fc from 'fast-check';
import { expect, it } from 'vitest';
import { Allocation, maxBlockedMs, maxStallMs, Pool, tickMs } from '../../../../src/node/server/clients/memory/pool.js';

function newPool(limitBytes: number) {
  const deferred: (() => void)[] = [];
  const pool = new Pool(
    limitBytes,
    (action) => void deferred.push(action),
    () => {},
  );
  const settle = (): void => {
    while (deferred.length > 0) deferred.shift()!();
  };
  return { pool, settle };
}

it('every request eventually gets its memory from the pool, and only the oldest request may exceed the limit', () => {
  const sizes = fc.array(fc.array(fc.integer({ min: 1, max: 80 }), { minLength: 1, maxLength: 4 }), { maxLength: 8 });
  const property = fc.property(sizes, fc.infiniteStream(fc.nat()), (all, choices) => {
    const { pool, settle } = newPool(100);
    const requests = all.map((steps) => ({ steps: [...steps], allocation: new Allocation(pool) }));
    const [ready, begun] = [[...requests], new Set<Allocation>()];
    while (ready.length > 0) {
      const request = ready.splice(choices.next().value % ready.length, 1)[0]!;
      const { allocation, steps } = request;
      const granted = () => void ready.push(request);
      begun.add(allocation);
      if (steps.length === 0 && begun.delete(allocation)) allocation.release();
      else if (pool.reserve(allocation, allocation.bytes + steps.shift()!, granted)) granted();
      settle();
      expect(pool.bytes - ([...begun][0]?.bytes ?? 0)).toBeLessThanOrEqual(100);
    }
    expect([begun.size, pool.bytes, pool.waiters]).toEqual([0, 0, 0]);
  });
  fc.assert(property, { seed: 89, numRuns: 300 });
});

it('the memory pool grants waiting reservations in arrival order', () => {
  const { pool, settle } = newPool(100);
  const allocations = [new Allocation(pool), new Allocation(pool), new Allocation(pool)];
  for (const [at, bytes] of [60, 100, 10].entries()) pool.reserve(allocations[at]!, bytes, () => {});
  allocations[0]!.release();
  settle();
  expect(allocations.map(({ bytes }) => bytes)).toEqual([0, 100, 0]);
});

it.each([
  { what: 'a stalled sender', use: 'sending', rate: 0, isAwaited: true, othersWait: true, evictedAtMs: maxStallMs },
  { what: 'a stalled reader', rate: 0, isAwaited: true, othersWait: true, evictedAtMs: maxBlockedMs + tickMs },
  { what: 'a slow holder', rate: 66, isAwaited: true, othersWait: true },
  { what: 'a holder that waits for the node', rate: 0, isAwaited: false, othersWait: true },
  { what: 'a holder that delays no client', rate: 0, isAwaited: true, othersWait: false },
])('evicts $what at $evictedAtMs ms', ({ use = 'reading', rate, isAwaited, othersWait, evictedAtMs }) => {
  const { pool } = newPool(100);
  let now = 0;
  const holder = { isAwaited: () => isAwaited, transferredBytes: () => now * rate, evict: () => allocation.release() };
  const allocation: Allocation = new Allocation(pool, holder);
  allocation.resize(100);
  if (othersWait && use === 'reading') void pool.space();
  if (use === 'sending') for (const one of [allocation, new Allocation(pool)]) pool.reserve(one, 100, () => {});
  for (; allocation.bytes > 0 && now < 60_000; now += tickMs) pool.tick();
  expect(allocation.bytes === 0 ? now : undefined).toBe(evictedAtMs);
});

it('the pool does not evict a reading client because an earlier reply was slow', () => {
  const { pool } = newPool(200);
  const newReader = (): Allocation => {
    const holder = { isAwaited: () => true, transferredBytes: () => 0, evict: () => allocation.release() };
    const allocation: Allocation = new Allocation(pool, holder);
    return allocation;
  };
  const [stalled, reader] = [newReader(), newReader()];
  stalled.resize(200);
  reader.resize(300);
  void pool.space();
  while (pool.blockedMs < maxBlockedMs - tickMs) pool.tick();
  reader.release();
  reader.resize(300);
  pool.tick();
  expect([stalled.bytes, reader.bytes]).toEqual([0, 300]);
});
