import { describe, expect, it } from 'vitest';
import type { Log } from '../../../src/core/log/log.js';
import type { LogOptions } from '../../../src/core/log/types.js';
import { DiskError } from '../../../src/shared/env/env.js';
import { SimDisk } from '../../../src/shared/env/sim-disk.js';
import { seeded } from '../../testing/sim/seeded.js';
import {
  contents,
  entry,
  FOLDER,
  install,
  open,
  persist,
  randomBytes,
  SECOND_SEGMENT,
  settle,
  simDisk,
  simOptions,
  snapshotOf,
  take,
  told,
} from './helper.js';

const SMALL: Partial<LogOptions> = { segmentBytes: 8192, tailBytes: 0 };

/** Whether the log has space, at each change, and why it failed. */
function listen(log: Log): (boolean | string)[] {
  const reports: (boolean | string)[] = [];
  let last = log.hasSpace;
  log.onSpace = () => {
    if (log.hasSpace !== last) reports.push(log.hasSpace);
    last = log.hasSpace;
  };
  log.onFailed = (error) => reports.push(error.message);
  return reports;
}

/** Leaves this many bytes free. */
function leave(disk: SimDisk, bytes: number): void {
  disk.capacity = 2 ** 40;
  disk.capacity += bytes - disk.free(FOLDER);
}

/** Leaves this many bytes free, while the disk reports a different amount. */
function leaveUnsaid(disk: SimDisk, bytes: number): void {
  const { free } = disk;
  disk.free = SimDisk.prototype.free;
  leave(disk, bytes);
  disk.free = free;
}

/** A log of one segment on a disk with space for little more, with its reports about space and its error. */
async function cramped(free = 4096): Promise<{ disk: SimDisk; log: Log; reports: (boolean | string)[] }> {
  const disk = simDisk();
  const log = await open(disk, SMALL);
  leave(disk, free);
  log.reserve(0);
  const reports = listen(log);
  return { disk, log, reports };
}

function isPersisted(log: Log, index: number): Promise<void> {
  return new Promise((resolve) => {
    log.onPersisted = (at) => {
      if (at === index) resolve();
    };
  });
}

describe('the log on a full disk', () => {
  it('reports immediately when space runs out and when it is available again', async () => {
    const { disk, log, reports } = await cramped();
    expect(log.hasSpace).toBe(false);
    expect(log.checkSpace()).toBe(false);
    await persist(log, [entry(1, 1, 100)]);
    disk.capacity += 100_000;
    expect(log.hasSpace).toBe(false);
    expect(log.checkSpace()).toBe(true);
    await settle();
    expect([log.hasSpace, disk.exists(SECOND_SEGMENT)]).toEqual([true, true]);
    log.onFailed = () => expect.fail('it failed');
    disk.capacity = 0;
    expect(log.checkSpace()).toBe(false);
    expect(reports).toEqual([true, false]);
  });

  it('refuses to create a data directory and states the space needed, but opens an existing directory', async () => {
    const disk = simDisk();
    disk.mkdir(`${FOLDER}/damaged-1`);
    const file = disk.open(`${FOLDER}/damaged-1/vote-1`, { create: true });
    file.writeSync(new Uint8Array(5_000_000), 0);
    file.close();
    leave(disk, 100_000);
    const why =
      `the disk of ${FOLDER} has 98 KiB free, and a new node needs at least 256 KiB. No node reads the ` +
      `quarantined files in ${FOLDER}: damaged-1 (4.8 MiB). Inspect them, then move them to another disk or delete them`;
    await expect(open(disk, SMALL)).rejects.toMatchObject({ code: 'full', message: why });
    expect(disk.list(FOLDER)).toEqual(['damaged-1']);
    leave(disk, 300_000);
    const log = await open(disk, SMALL);
    await persist(log, [entry(1)]);
    await log.close();
    leave(disk, 0);
    const warnings: string[] = [];
    const again = await open(disk, { ...SMALL, onWarning: (message) => warnings.push(message) });
    again.checkSpace();
    expect([again.lastIndex(), again.hasSpace, warnings]).toEqual([1, false, [expect.stringContaining('damaged-1')]]);
  });

  it('fails with a reason if its directory is deleted', async () => {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    const failures: string[] = [];
    log.onFailed = ({ message }) => failures.push(message);
    disk.free = () => {
      throw new DiskError('missing', 'no such folder');
    };
    expect(log.checkSpace()).toBe(false);
    log.checkSpace();
    expect(failures).toEqual([`the data directory ${FOLDER} was deleted while its node ran; start the node again`]);
  });

  it('reports available space right after opening on a disk that is not full, before creating a segment', async () => {
    expect((await open(simDisk(), SMALL)).hasSpace).toBe(true);
  });

  it('still appends entries to its last segment after reporting that the disk is full', async () => {
    const { log, reports } = await cramped();
    expect(log.checkSpace()).toBe(false);
    for (let index = 1; index <= 7; index++) await persist(log, [entry(index, 1, 40)]);
    expect([log.lastIndex(), reports]).toEqual([7, []]);
  });

  it('keeps a batch readable in memory while no segment can be created, and writes it once there is space', async () => {
    const { disk, log, reports } = await cramped();
    const entries = [entry(1, 1, 6000), entry(2, 1, 6000), entry(3, 1, 100)];
    await persist(log, [entries[0]!]);
    const persisted: number[] = [];
    log.onPersisted = (index) => persisted.push(index);
    log.append([entries[1]!]);
    log.flush();
    log.append([entries[2]!]);
    log.flush();
    await settle();
    for (let i = 0; i < 3; i++) expect(log.checkSpace()).toBe(false);
    await settle();
    expect([persisted, reports]).toEqual([[], []]);
    expect(contents(log)).toEqual(entries.map(told));
    log.saveVote({ term: 5, vote: 1, starts: 1 });
    disk.capacity += 200_000;
    const written = isPersisted(log, 3);
    log.checkSpace();
    await written;
    expect(log.hasSpace).toBe(true);
    disk.crash('drop');
    expect(contents(await open(disk, SMALL))).toEqual(entries.map(told));
  });

  it('does not acknowledge a batch that is waiting for space, and reopens without that batch', async () => {
    const { disk, log } = await cramped();
    await persist(log, [entry(1, 1, 6000)]);
    log.onPersisted = () => expect.fail('acknowledged');
    log.append([entry(2, 1, 6000)]);
    log.flush();
    await settle();
    await log.close();
    expect((await open(disk, SMALL)).lastIndex()).toBe(1);
  });

  it('closes even if the disk fills up during the close', async () => {
    const { disk, log } = await cramped(9000);
    await persist(log, [entry(1, 1, 6000)]);
    disk.fail('complete', 1, 'full', (path) => path.includes('.tmp'));
    log.append([entry(2, 1, 9000)]);
    log.flush();
    await log.close();
    expect((await open(disk, SMALL)).lastIndex()).toBe(1);
  });

  it('reserves space for a snapshot: the requested number of bytes, or the size of the latest snapshot', async () => {
    const { disk, log } = await cramped(200_000);
    expect(log.checkSpace()).toBe(true);
    log.reserve(200_001);
    expect(log.hasSpace).toBe(false);
    log.reserve(100_000);
    expect(log.hasSpace).toBe(true);
    await persist(log, [entry(1)]);
    await settle();
    expect(disk.exists(SECOND_SEGMENT)).toBe(true);
    log.reserve(0);
    await take(log, snapshotOf(log, 1), randomBytes(1500));
    await log.close();
    const again = await open(disk, SMALL);
    disk.capacity -= disk.free(FOLDER) - 70_000;
    expect(again.checkSpace()).toBe(true);
    await take(again, snapshotOf(again, 1), randomBytes(60_000));
    await again.close();
    const last = await open(disk, SMALL);
    expect(last.hasSpace).toBe(false);
    last.reserve(1500);
    disk.capacity += 60_000;
    expect(last.checkSpace()).toBe(true);
  });

  it('does not use the space reserved for a snapshot to create a spare segment', async () => {
    const { disk, log } = await cramped(100_000);
    log.reserve(90_000);
    await persist(log, [entry(1)]);
    await settle();
    expect([log.checkSpace(), disk.exists(SECOND_SEGMENT)]).toEqual([false, false]);
    // But a batch may use it.
    await persist(log, [entry(2, 1, 7500)]);
    await settle();
    expect(disk.exists(SECOND_SEGMENT)).toBe(true);
  });

  it('reports the freed space after dropping segments, without being polled', async () => {
    const disk = simDisk();
    disk.capacity = 1_000_000;
    const log = await open(disk, SMALL);
    for (let index = 1; index <= 12; index++) await persist(log, [entry(index, 1, 6000)]);
    await settle();
    await take(log, snapshotOf(log, 12), randomBytes(100));
    leave(disk, 0);
    log.checkSpace();
    let reported = log.freeSpace;
    expect(reported.deletionBytes).toBeLessThan(16_384);
    log.onSpace = () => {
      reported = log.freeSpace;
    };
    log.compact(12);
    await settle();
    expect(reported.deletionBytes).toBeGreaterThan(32_768);
  });

  it('resumes writing automatically when a snapshot has freed space, and accepts entries meanwhile', async () => {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    disk.capacity = 16 * 8192;
    const reports = listen(log);
    let index = 0;
    while (!log.freeSpace.pressed) await persist(log, [entry(++index, 1, 6000)]);
    expect(index).toBeGreaterThan(8);
    const persisted = new Set<number>();
    log.onPersisted = (at) => persisted.add(at);
    for (let more = 1; more <= 9; more++) {
      log.append([entry(index + more, 1, 6000)]);
      log.flush();
      await settle();
    }
    // No entry is written to the space that a snapshot needs.
    log.reserve(disk.free(FOLDER));
    expect(persisted.has(index + 9)).toBe(false);
    expect([log.hasSpace, reports]).toEqual([true, []]);
    const written = isPersisted(log, index + 9);
    await take(log, snapshotOf(log, index), randomBytes(100));
    log.compact(index);
    await written;
    await settle();
    expect([log.checkSpace(), reports]).toEqual([true, []]);
  });

  it('reports no space until a snapshot frees some', async () => {
    const { log, reports } = await cramped(200_000);
    log.checkSpace();
    log.reserve(100_000);
    for (let index = 1; index <= 30; index++) log.append([entry(index, 1, 6000)]);
    log.flush();
    await settle();
    for (let i = 0; i < 5; i++) log.checkSpace();
    expect([log.hasSpace, log.freeSpace.pressed, reports]).toEqual([false, true, [false]]);
  });

  it('finds out how much space there is if the disk does not report it', async () => {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    disk.free = () => Number.POSITIVE_INFINITY;
    disk.capacity = 10 * 8192;
    let durable = 0;
    for (let index = 1; index <= 100; index++) {
      void persist(log, [entry(index, 1, 6000)]).then(() => (durable = index));
      for (let checks = 0; durable < index; checks++) {
        expect(checks).toBeLessThan(4);
        await settle();
        expect(log.checkSpace()).toBe(true);
        await settle();
        if (!log.freeSpace.pressed || durable === (log.snapshot?.index ?? 0)) continue;
        await take(log, snapshotOf(log, durable), randomBytes(1000));
        log.compact(durable);
      }
    }
  });

  describe('when the disk wrongly reports plenty of free space', () => {
    /** Makes the next writes of new segments find the disk full. */
    const refuse = (disk: SimDisk, times: number): void => {
      for (let nth = 1; nth <= times; nth++) disk.fail('complete', nth, 'full', (path) => path.includes('.seg.tmp'));
    };
    const checks = async (log: Log, count: number): Promise<void> => {
      for (let i = 0; i < count; i++) {
        log.checkSpace();
        await settle();
      }
    };
    for (const segmentBytes of [8192, 2 ** 20])
      it(`retries once before trusting an out-of-space error, with segments of ${segmentBytes} bytes`, async () => {
        const disk = simDisk();
        disk.capacity = 2 ** 30;
        const log = await open(disk, { ...SMALL, segmentBytes });
        const reports = listen(log);
        refuse(disk, 1);
        await persist(log, [entry(1)]);
        await settle();
        expect(disk.exists(SECOND_SEGMENT)).toBe(false);
        await checks(log, 1);
        expect([log.hasSpace, reports, disk.exists(SECOND_SEGMENT)]).toEqual([true, [], true]);
      });

    it('notices within a minute that space is available again after two out-of-space errors', async () => {
      const disk = simDisk();
      disk.capacity = 2 ** 30;
      const log = await open(disk, SMALL);
      const reports = listen(log);
      refuse(disk, 2);
      await persist(log, [entry(1)]);
      await settle();
      await checks(log, 30);
      expect([log.hasSpace, reports, disk.exists(SECOND_SEGMENT)]).toEqual([false, [false], false]);
      await checks(log, 35);
      expect([log.hasSpace, reports, disk.exists(SECOND_SEGMENT)]).toEqual([true, [false, true], true]);
    });

    it('keeps probing, without further reports, while a quota is used up', async () => {
      const disk = simDisk();
      const log = await open(disk, SMALL);
      disk.free = () => 2 ** 30;
      leaveUnsaid(disk, 4096);
      const reports = listen(log);
      await persist(log, [entry(1)]);
      await settle();
      await checks(log, 200);
      expect([log.hasSpace, reports]).toEqual([false, [false]]);
      // Other files under the quota are gone.
      disk.capacity += 2 ** 20;
      await checks(log, 65);
      expect([log.hasSpace, reports]).toEqual([true, [false, true]]);
    });
  });

  it('reports how much more disk space it needs, and what for', async () => {
    const disk = simDisk();
    const reports: string[] = [];
    const log = await open(disk, { segmentBytes: 2 ** 20, onWarning: (message) => reports.push(message) });
    leave(disk, 65 * 2 ** 20);
    log.reserve(63 * 2 ** 20);
    expect(log.hasSpace).toBe(false);
    // The log holds one segment of 1 MiB.
    const why = '65 MiB are free, and 4.9 MiB more are needed: 63 MiB for the next snapshot and 6.9 MiB for the log';
    expect(reports).toEqual([`the disk of ${FOLDER} is full: ${why}`]);
    leave(disk, 70 * 2 ** 20);
    expect(log.checkSpace()).toBe(true);
  });

  it('is emptied by a snapshot install even while a batch waits for space', async () => {
    const { disk, log } = await cramped(8192);
    await persist(log, [entry(1, 1, 6000)]);
    await settle();
    await persist(log, [entry(2, 1, 6000)]);
    log.append([entry(3, 1, 6000)]);
    log.flush();
    await settle();
    const content = randomBytes(100);
    const info = { ...snapshotOf(log, 1), index: 50, term: 5, stateHash: 'b'.repeat(16), size: 100, count: 1 };
    await expect(log.receiveSnapshot(info)).rejects.toMatchObject({ code: 'full' });
    disk.capacity += 2048;
    const receiver = await log.receiveSnapshot(info);
    const fails = new Promise((resolve) => receiver.write(content, () => receiver.install(resolve)));
    expect(await fails).toMatchObject({ code: 'full' });
    expect([log.lastIndex(), log.snapshot]).toEqual([3, undefined]);
    disk.capacity += 8192;
    await install(log, info, content);
    await settle();
    expect([log.firstIndex(), log.lastIndex()]).toEqual([51, 50]);
    await persist(log, [entry(51, 5)]);
    disk.crash('drop');
    const again = await open(disk, SMALL);
    expect([again.firstIndex(), again.lastIndex()]).toEqual([51, 51]);
  });

  it('rewrites a batch in place after an out-of-space error in an allocated segment', async () => {
    for (let seed = 1; seed <= 20; seed++) {
      const disk = simDisk(seed);
      const log = await open(disk, SMALL);
      const first = [entry(1), entry(2, 1, 3000)];
      await persist(log, [first[0]!]);
      const reports = listen(log);
      log.onPersisted = () => expect.fail('acknowledged');
      disk.copies = true;
      disk.capacity = 0;
      log.append([first[1]!]);
      log.flush();
      await settle();
      log.append([entry(3)]);
      log.flush();
      for (let i = 0; i < 3; i++) {
        expect(log.checkSpace()).toBe(false);
        await settle();
      }
      expect([reports, log.writeLatency().inFlightMs]).toEqual([[false], 0]);
      // Whatever the disk holds of the batch: a crash loses what was not acknowledged, or nothing.
      const fork = disk.fork(simOptions(seed));
      fork.capacity = Number.POSITIVE_INFINITY;
      fork.crash(seed % 2 === 0 ? 'tear' : 'drop');
      const left = await open(fork, SMALL);
      expect(contents(left)).toEqual(first.slice(0, left.lastIndex()).map(told));
      disk.capacity = Number.POSITIVE_INFINITY;
      const written = isPersisted(log, 3);
      log.checkSpace();
      await written;
      expect([log.hasSpace, reports]).toEqual([true, [false, true]]);
      disk.crash('drop');
      expect(contents(await open(disk, SMALL)).slice(0, 2)).toEqual(first.map(told));
    }
  });

  it('closes, and opens again, while a batch waits for space in its segment', async () => {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    await persist(log, [entry(1)]);
    await settle();
    disk.copies = true;
    disk.capacity = 0;
    log.onPersisted = () => expect.fail('acknowledged');
    log.append([entry(2)]);
    log.flush();
    await settle();
    await log.close();
    log.checkSpace();
    disk.capacity = Number.POSITIVE_INFINITY;
    expect((await open(disk, SMALL)).firstIndex()).toBe(1);
  });

  it('deletes its spare segment to make space for saving a vote, and fails only if that is not enough', async () => {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    await persist(log, [entry(1)]);
    await settle();
    expect(disk.exists(SECOND_SEGMENT)).toBe(true);
    disk.copies = true;
    leave(disk, 0);
    log.saveVote({ term: 5, vote: 1, starts: 1 });
    expect(disk.exists(SECOND_SEGMENT)).toBe(false);
    disk.capacity = 0;
    expect(() => log.saveVote({ term: 6, vote: 1, starts: 1 })).toThrow('no space left');
    disk.crash('drop');
    disk.capacity = 2 ** 30;
    expect([5, 6]).toContain((await open(disk, SMALL)).vote.term);
  });

  it('fails if a write fails for another reason than space', async () => {
    const { disk, log, reports } = await cramped();
    disk.fail('write', 1, 'io', (path) => path.endsWith('.seg'));
    log.append([entry(1)]);
    log.flush();
    await settle();
    expect(reports).toEqual([expect.stringContaining('ordered to fail')]);
  });
});

describe('a snapshot that a newer one has replaced', () => {
  const four = async (disk: SimDisk): Promise<Log> => {
    const log = await open(disk, SMALL);
    await persist(log, [entry(1), entry(2), entry(3), entry(4)]);
    return log;
  };

  it('keeps its disk space while a reader has it open, until the log reclaims the space', async () => {
    const disk = simDisk();
    const log = await four(disk);
    const metas = [randomBytes(8), randomBytes(8)];
    await take(log, snapshotOf(log, 2, { meta: metas[0]! }), randomBytes(100_000));
    const [older, closed] = [log.openSnapshot()!, log.openSnapshot()!];
    await take(log, snapshotOf(log, 4, { meta: metas[1]! }), randomBytes(3000));
    const newest = log.openSnapshot()!;
    await settle();
    closed.close();
    const into = new Uint8Array(10);
    expect([older.read(0, into), newest.read(0, into)]).toEqual([10, 10]);
    leave(disk, 20_000);
    expect(log.reclaim()).toBe(true);
    expect(disk.free(FOLDER)).toBeGreaterThan(120_000);
    expect(() => older.read(0, into)).toThrow(expect.objectContaining({ code: 'superseded' }));
    expect([newest.read(0, into), log.reclaim()]).toEqual([10, false]);
  });

  it('is dropped when entries need its space, even if it is still being read', async () => {
    const disk = simDisk();
    const log = await four(disk);
    await take(log, snapshotOf(log, 2, { meta: randomBytes(8) }), randomBytes(100_000));
    log.openSnapshot();
    await take(log, snapshotOf(log, 4, { meta: randomBytes(8) }), randomBytes(100));
    await settle();
    leave(disk, 1000);
    const written = persist(log, [entry(5, 1, 30_000)]);
    for (let i = 0; i < 5; i++) {
      await settle();
      log.checkSpace();
    }
    await written;
  });
});

describe('the latency of writes', () => {
  it('is measured over recently completed writes and the write in flight', async () => {
    let now = 0;
    const pending: { at: number; callback: () => void }[] = [];
    const after = (ms: number, callback: () => void): void => void pending.push({ at: now + ms, callback });
    const disk = new SimDisk({ schedule: queueMicrotask, random: seeded(1), after });
    const log = await open(disk, { clock: { monotonic: () => now } });
    const none = { writes: 0, medianMs: 0, slowestMs: 0, inFlightMs: 0 };
    expect(log.writeLatency()).toEqual(none);
    await persist(log, [entry(1)]);
    await settle();
    disk.latency = (path) => (path.endsWith('.seg') ? 30 : 0);
    for (const index of [2, 3]) {
      const written = persist(log, [entry(index)]);
      now += 20;
      expect(log.writeLatency().inFlightMs).toBe(20);
      now += index * 10;
      for (const { callback } of pending.splice(0)) callback();
      await written;
    }
    expect(log.writeLatency()).toEqual({ writes: 3, medianMs: 40, slowestMs: 50, inFlightMs: 0 });
    now += 10_001;
    expect(log.writeLatency()).toEqual(none);
  });
});
