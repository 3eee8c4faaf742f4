import { describe, expect, it, vi } from 'vitest';
import { LogError } from '../../../../src/core/log/types.js';
import type { Replica } from '../../../../src/core/replica/replica.js';
import { minShare, SnapshotTaking } from '../../../../src/core/replica/snapshots/snapshot-taking.js';
import { LARGEST_CHUNK, SnapshotEntry } from '../../../../src/core/store/snapshot.js';
import { logicalSize } from '../../../../src/core/store/store.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { fake } from '../../../support/fake.js';

/** The node's log has a snapshot of entry 100, and a few entries after it. */
function taking(hasSpace: boolean) {
  const compacted: number[] = [];
  const store = { applied: 50, stats: () => ({ logicalBytes: 1_000 }) };
  const log = {
    snapshot: { index: 100, size: 1_000 },
    logBytes: 10,
    firstIndex: () => 1,
    lastIndex: () => 120,
    hasSpace,
    freeSpace: { entryBytes: hasSpace ? 1 : 0, logBytes: 10_000, pressed: false },
    reserve: () => {},
    compact: (upTo: number) => compacted.push(upTo),
  };
  const host = fake<Replica>({ store, log, options: { snapshotLogBytes: 10_000 } });
  return { store, compacted, tick: () => new SnapshotTaking(host, () => Number.POSITIVE_INFINITY).tick() };
}

it.each([
  ['there is free space', true],
  ['there is hardly any', false],
])('compaction keeps unapplied entries, even if an installed snapshot covers them, where %s', (_, hasSpace) => {
  const { store, compacted, tick } = taking(hasSpace);
  tick();
  expect(compacted).toEqual([50]);
  store.applied = 120;
  tick();
  expect(compacted).toEqual([50, 100]);
});

/** A node that has started with entries up to `lastIndex`, and applied 5. Its store has records without end. */
function started(lastIndex: number) {
  const store = new JsStore({ identity: new Uint8Array(16), starts: 1, nonce: 1, seed: new Uint8Array(16) });
  Object.defineProperty(store, 'applied', { value: 5 });
  vi.spyOn(store, 'snapshotNext').mockImplementation((bytes) => new Uint8Array(Math.min(bytes, LARGEST_CHUNK)));
  const write = vi.fn((_: Uint8Array, done: () => void) => done());
  const log = {
    dataDir: { identity: new Uint8Array(16) },
    snapshot: { index: 1, size: 1_000_000 },
    logBytes: 2_000_000,
    freeSpace: { logBytes: 1e9, pressed: false },
    firstIndex: () => 1,
    lastIndex: () => lastIndex,
    term: () => 1,
    reserve: () => {},
    compact: () => {},
    beginSnapshot: () => ({ write }),
  };
  const deferred: (() => void)[] = [];
  const env = {
    clock: { monotonic: () => 0 },
    random: { bytes: (n: number) => new Uint8Array(n) },
    disk: { free: () => 1e9 },
    timers: { defer: (work: () => void) => deferred.push(work) },
  };
  const guard = (work: () => void) => work();
  const applier = { isBusy: false };
  const host = { env, options: { snapshotLogBytes: 10_000 }, store, log, roster: { applied: [] }, guard, applier };
  const taking = new SnapshotTaking(fake(host), () => 0);
  /** The bytes that the snapshot writes after this many bytes of entries. */
  const step = (entryBytes: number): number => {
    taking.onStaged(entryBytes);
    deferred.shift()!();
    return write.mock.lastCall![0].length;
  };
  return { taking, log, step };
}

it.each([
  [2_000_000, 1e9],
  [1_000_000, 4_000_000],
  [500_000, 1_000_000],
  [300_000, 300_000],
  [500_000, Number.POSITIVE_INFINITY],
])('after a 1 MB snapshot, the next snapshot starts at %i log bytes if the disk allows a log of %d bytes', (logBytes, diskBytes) => {
  const { taking, log } = started(5);
  [log.logBytes, log.freeSpace.logBytes] = [logBytes, diskBytes];
  taking.tick();
  expect(taking.isInProgress).toBe(false);
  log.logBytes++;
  taking.tick();
  expect(taking.isInProgress).toBe(true);
});

it('a snapshot is written four times as fast as the log grows', () => {
  const { taking, log, step } = started(5);
  log.logBytes++;
  taking.tick();
  expect([0, 100_000, 0].map(step)).toEqual([65_536, 465_536, 65_536]);
  expect([2_500_000, 0, 0, 0].map(step)).toEqual([4_194_048, 4_194_048, 1_677_440, 65_536]);
});

it.each(['the rest is truncated', 'the disk is full'])('no snapshot begins during the replay, until %s', (event) => {
  const { taking, log } = started(1_000);
  log.logBytes++;
  taking.tick();
  expect(taking.isInProgress).toBe(false);
  if (event === 'the disk is full') log.freeSpace.pressed = true;
  else log.lastIndex = () => 5;
  taking.tick();
  expect(taking.isInProgress).toBe(true);
});

describe('On a disk with little free space', () => {
  it("a record's size in a snapshot is between `minShare` of its logical size and its full logical size", () => {
    for (let data = 1; data < 300_000; data++) {
      const entry = SnapshotEntry.data + 4 * Math.ceil(data / 4);
      const share = entry / logicalSize(data, 0);
      if (share < minShare || share > 1) expect.fail(`a record of ${data} bytes: ${share}`);
    }
  });

  /**
   * A node on whose disk every snapshot fails. `tries` counts the snapshots that it starts within the given seconds.
   */
  function nearlyFull() {
    let now = 0;
    let begun = 0;
    const disk = { free: 1_000 };
    const store = new JsStore({ identity: new Uint8Array(16), starts: 1, nonce: 1, seed: new Uint8Array(16) });
    store.stats = () => ({ ...JsStore.prototype.stats.call(store), logicalBytes: 1_000 });
    Object.defineProperty(store, 'applied', { value: 5 });
    const log = {
      dataDir: { identity: new Uint8Array(16) },
      snapshot: undefined,
      lastIndex: () => 5,
      term: () => 1,
      beginSnapshot: () => {
        begun++;
        throw new LogError('full', 'no space left');
      },
    };
    const env = {
      clock: { monotonic: () => now },
      random: { float: () => 0, bytes: (n: number) => new Uint8Array(n) },
      disk: { free: () => disk.free },
    };
    const options = { dataDir: '/data', log: () => {} };
    const applier = { isBusy: false, onMemoryFreed: () => {} };
    const host = { env, options, store, log, roster: { applied: [] }, applier };
    const taking = new SnapshotTaking(fake(host), () => 0);
    const tries = (seconds: number): number => {
      const before = begun;
      for (let i = 0; i < seconds; i++) {
        now += 1_000;
        taking.take();
      }
      return begun - before;
    };
    return { disk, tries };
  }

  it('no snapshot is started if it cannot fit', () => {
    const { disk, tries } = nearlyFull();
    disk.free = 1_000 * minShare - 1;
    expect(tries(600)).toBe(0);
    disk.free = 1_000 * minShare;
    expect(tries(1)).toBe(1);
  });

  it('a snapshot that ran out of space gets one prompt retry; later retries wait a minute or until space is freed', () => {
    const { disk, tries } = nearlyFull();
    expect([tries(1), tries(1), tries(30)]).toEqual([1, 1, 0]);
    disk.free = 1_050;
    expect(tries(10)).toBe(0);
    disk.free = 1_101;
    expect(tries(10)).toBe(1);
    expect(tries(600)).toBe(10);
  });
});
