/** The work that a long archive causes is bounded: in listing it, in pruning it, and in reading ahead. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { listHistories } from '../../../src/apps/archive/catalog.js';
import { keyOf, type StoredObject } from '../../../src/apps/archive/names.js';
import { MAX_BYTES_AHEAD, MAX_REQUESTS_AHEAD, readAhead } from '../../../src/apps/archive/read-ahead.js';
import { Retention } from '../../../src/apps/archive/retention.js';
import { MemoryStorage } from './memory-storage.js';
import { bytesOf } from './storage-contract.js';

const hourMs = 3_600_000;
afterEach(() => void vi.restoreAllMocks());

function object(kind: StoredObject['kind'], last: number, bytes = 1): StoredObject {
  const described = { kind, cluster: 'a'.repeat(32), after: last - Number(kind === 'segment'), last, dateMs: last };
  return { ...described, key: keyOf(described, last % 2 === 0), bytes };
}

const segments = (count: number, bytes = 1): StoredObject[] =>
  Array.from({ length: count }, (_, at) => object('segment', at + 1, bytes));

function storageOf(objects: readonly StoredObject[]): MemoryStorage {
  const storage = new MemoryStorage();
  for (const { key } of objects) storage.objects.set(key, Buffer.from(key));
  return storage;
}

it('finds the contiguous runs of segments in an unordered listing', async () => {
  const present = segments(10_000).filter(({ last }) => last !== 6_000);
  const objects = [...present, ...[5, 5_999, 7_000].map((last) => object('base', last))];
  const shuffled = objects.toSorted((a, b) => ((a.last * 7_919) % 10_007) - ((b.last * 7_919) % 10_007));
  const { runs } = (await listHistories(storageOf(shuffled)))[0]!;
  expect(runs.map(({ after, end, bases, segmentCount }) => [after, end.last, bases.length, segmentCount])).toEqual([
    [0, 5_999, 2, 5_999],
    [6_000, 10_000, 1, 4_000],
  ]);
  expect(runs.flatMap((run) => [...run.segments()].map(({ key }) => key))).toEqual(present.map(({ key }) => key));
});

describe('retention', () => {
  it.each([
    [7 * 24 * hourMs, 'the last 7 days', hourMs],
    [hourMs, 'the last 1 hour', hourMs],
    [180_000, 'the last 3 minutes', 180_000],
  ])('a period of %i ms is logged as "%s", and pruning runs at intervals', async (keepMs, text, gapMs) => {
    const clock = vi.spyOn(performance, 'now').mockReturnValue(0);
    const log = vi.fn();
    const retention = new Retention(storageOf([]), keepMs, log);
    expect(log).toHaveBeenCalledExactlyOnceWith('info', expect.stringContaining(text), expect.anything());
    const mayPruneAt = (ms: number): boolean => clock.mockReturnValue(ms) && retention.mayPrune;
    expect(mayPruneAt(0)).toBe(true);
    await retention.prune(object('base', 1), () => false);
    expect([mayPruneAt(gapMs - 1), mayPruneAt(gapMs)]).toEqual([false, true]);
  });

  it('does not list segments while all base backups are within the retention period', async () => {
    const storage = storageOf([object('base', 1), ...segments(3)]);
    const list = vi.spyOn(storage, 'list');
    await new Retention(storage, hourMs, () => {}).prune(object('base', 3), () => false);
    expect(list.mock.calls).toEqual([[`${'a'.repeat(32)}/base-`]]);
  });
});

describe('reading ahead', () => {
  it.each([
    [1, MAX_REQUESTS_AHEAD],
    [MAX_BYTES_AHEAD / 4, 4],
    [MAX_BYTES_AHEAD + 1, 1],
  ])('if segments have %i bytes, buffers %i of them at a time, in order', async (bytes, expected) => {
    const objects = segments(100, bytes);
    const storage = storageOf(objects);
    const get = vi.spyOn(storage, 'get');
    const read: string[] = [];
    let held = 0;
    for (const { body } of readAhead(storage, objects)) {
      held = Math.max(held, get.mock.calls.length - read.length);
      read.push(`${await bytesOf(body)}`);
    }
    expect([held, read]).toEqual([expected, objects.map(({ key }) => key)]);
  });

  it('cancels its downloads when the reader stops, and reports only the failure that the reader reaches', async () => {
    const signals: AbortSignal[] = [];
    const storage = Object.assign(new MemoryStorage(), {
      async *get(key: string, signal?: AbortSignal) {
        signals.push(signal!);
        yield await Promise.reject<Buffer>(new Error(key));
      },
    });
    const objects = segments(5);
    const fetched = readAhead(storage, objects);
    await expect(bytesOf(fetched.next().value.body)).rejects.toThrow(objects[0]!.key);
    fetched.return(undefined);
    await nextTurn();
    expect(signals.map(({ aborted }) => aborted)).toEqual(Array(5).fill(true));
  });
});
