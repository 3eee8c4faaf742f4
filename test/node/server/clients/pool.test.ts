import fc from 'fast-check';
import { expect, it } from 'vitest';
import { Lease, maxBlockedMs, maxStallMs, Pool, tickMs } from '../../../../src/node/server/clients/memory/pool.js';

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
    const requests = all.map((steps) => ({ steps: [...steps], lease: new Lease(pool) }));
    const [ready, begun] = [[...requests], new Set<Lease>()];
    while (ready.length > 0) {
      const request = ready.splice(choices.next().value % ready.length, 1)[0]!;
      const { lease, steps } = request;
      const granted = () => void ready.push(request);
      begun.add(lease);
      if (steps.length === 0 && begun.delete(lease)) lease.release();
      else if (pool.reserve(lease, lease.bytes + steps.shift()!, granted)) granted();
      settle();
      expect(pool.bytes - ([...begun][0]?.bytes ?? 0)).toBeLessThanOrEqual(100);
    }
    expect([begun.size, pool.bytes, pool.waiters]).toEqual([0, 0, 0]);
  });
  fc.assert(property, { seed: 89, numRuns: 300 });
});

it('the memory pool grants waiting reservations in arrival order', () => {
  const { pool, settle } = newPool(100);
  const leases = [new Lease(pool), new Lease(pool), new Lease(pool)];
  for (const [at, bytes] of [60, 100, 10].entries()) pool.reserve(leases[at]!, bytes, () => {});
  leases[0]!.release();
  settle();
  expect(leases.map(({ bytes }) => bytes)).toEqual([0, 100, 0]);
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
  const holder = { isAwaited: () => isAwaited, transferredBytes: () => now * rate, evict: () => lease.release() };
  const lease: Lease = new Lease(pool, holder);
  lease.resize(100);
  if (othersWait && use === 'reading') void pool.space();
  if (use === 'sending') for (const one of [lease, new Lease(pool)]) pool.reserve(one, 100, () => {});
  for (; lease.bytes > 0 && now < 60_000; now += tickMs) pool.tick();
  expect(lease.bytes === 0 ? now : undefined).toBe(evictedAtMs);
});

it('the pool does not evict a reading client because an earlier reply was slow', () => {
  const { pool } = newPool(200);
  const newReader = (): Lease => {
    const holder = { isAwaited: () => true, transferredBytes: () => 0, evict: () => lease.release() };
    const lease: Lease = new Lease(pool, holder);
    return lease;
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
