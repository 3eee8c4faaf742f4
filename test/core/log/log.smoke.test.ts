import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { Log } from '../../../src/core/log/log.js';
import { EntryCache } from '../../../src/core/log/segments/entry-cache.js';
import { SegmentLedger } from '../../../src/core/log/space/ledger.js';
import { LogError } from '../../../src/core/log/types.js';
import { VOTE_FILES } from '../../../src/core/log/vote.js';
import type { Entry } from '../../../src/core/raft/types.js';
import { SimDisk } from '../../../src/shared/env/sim-disk.js';
import {
  contents,
  entry,
  FIRST_SEGMENT,
  FOLDER,
  open,
  persist,
  SECOND_SEGMENT,
  seededRandom,
  settle,
  simDisk,
  told,
} from './helper.js';

describe('the log', () => {
  it('starts empty, with an identity that never changes', async () => {
    const disk = simDisk();
    const log = await open(disk);
    expect([log.lastIndex(), log.term(0)]).toEqual([0, 0]);
    expect(log.dataDir).toMatchObject({ format: 1, nodeId: 1 });
    expect(log.dataDir.identity.length).toBe(16);
    expect(log.vote).toEqual({ term: 0, vote: 0, starts: 0 });
    expect(log.bootstrap).toBeUndefined();
    await log.close();
    const again = await open(disk, { random: { float: () => 0, bytes: () => new Uint8Array(16) } });
    expect(again.dataDir).toEqual(log.dataDir);
  });

  it('keeps persisted entries across a restart', async () => {
    const disk = simDisk();
    const log = await open(disk);
    const entries = [entry(1), entry(2), entry(3, 2, 0), entry(4, 2, 1000)];
    await persist(log, entries);
    expect(contents(log)).toEqual(entries.map(told));
    await log.close();
    const again = await open(disk);
    expect(contents(again)).toEqual(entries.map(told));
    expect([1, 2, 3, 4].map((index) => again.term(index))).toEqual([1, 1, 2, 2]);
  });

  it('loses entries that were appended but never flushed', async () => {
    const disk = simDisk();
    const log = await open(disk);
    await persist(log, [entry(1)]);
    log.append([entry(2)]);
    expect(log.lastIndex()).toBe(2);
    await log.close();
    expect((await open(disk)).lastIndex()).toBe(1);
  });

  it('persists what was flushed before it closes', async () => {
    const disk = simDisk();
    const log = await open(disk);
    log.append([entry(1)]);
    log.flush();
    log.append([entry(2)]);
    log.flush();
    await log.close();
    expect((await open(disk)).lastIndex()).toBe(2);
  });

  it('keeps one write in flight, and batches entries that arrive meanwhile into the next write', async () => {
    const disk = simDisk();
    const log = await open(disk);
    await persist(log, [entry(1)]);
    await settle();
    const persisted: number[][] = [];
    log.onPersisted = (index, term) => persisted.push([index, term]);
    disk.hold();
    const before = disk.writes;
    for (let index = 2; index <= 6; index++) {
      log.append([entry(index)]);
      log.flush();
    }
    expect(disk.writes - before).toBe(1);
    expect(persisted).toEqual([]);
    disk.letGo();
    await settle();
    expect(disk.writes - before).toBe(2);
    expect(persisted).toEqual([
      [2, 1],
      [6, 1],
    ]);
  });

  it('writes at most batchBytes at a time, except for a single record that is larger', async () => {
    const disk = simDisk();
    const log = await open(disk, { batchBytes: 1000, segmentBytes: 16_384 });
    const persisted: number[] = [];
    log.onPersisted = (index) => persisted.push(index);
    log.append([entry(1, 1, 400), entry(2, 1, 400), entry(3, 1, 400), entry(4, 1, 3000), entry(5, 1, 10)]);
    log.flush();
    await settle();
    expect(persisted).toEqual([2, 3, 4, 5]);
  });

  it.each([
    ['replaced', [entry(2, 2)], [2, 2]],
    ['replaced, and then appended again', [entry(2, 2), entry(2), entry(3)], [3, 1]],
  ])('reports only the next write if the last entry of a write in flight is %s', async (_, later, last) => {
    const disk = simDisk();
    const log = await open(disk);
    const persisted: number[][] = [];
    log.onPersisted = (index, term) => persisted.push([index, term, log.lastDurable]);
    disk.hold();
    log.append([entry(1), entry(2), entry(3)]);
    log.flush();
    for (const one of later) log.append([one]);
    log.flush();
    disk.letGo();
    await settle();
    expect(persisted).toEqual([[...last, log.lastIndex()]]);
  });

  it('lets entries be replaced while their write is waiting for a new segment', async () => {
    const disk = simDisk();
    const log = await open(disk, { segmentBytes: 4096 });
    disk.capacity = 8000;
    await persist(log, [entry(1, 1, 2500)]);
    await settle();
    expect(disk.exists(SECOND_SEGMENT)).toBe(false);
    disk.capacity = 100_000;
    disk.hold();
    log.append([entry(2, 1, 900), entry(3, 1, 900), entry(4, 1, 900)]);
    log.flush();
    const newer = entry(2, 2, 10);
    log.append([newer]);
    log.flush();
    disk.letGo();
    await settle();
    await log.close();
    const again = await open(disk, { segmentBytes: 4096 });
    expect(contents(again)[1]).toEqual(told(newer));
    expect(again.lastIndex()).toBe(2);
  });

  it('replaces everything from an index on, in memory and after restarts', async () => {
    const disk = simDisk();
    let log = await open(disk, { segmentBytes: 2048 });
    const first = [1, 2, 3, 4, 5].map((index) => entry(index, 1, 300));
    await persist(log, first);
    const second = [entry(3, 2, 300), entry(4, 2, 300)];
    await persist(log, second);
    const expected = [...first.slice(0, 2), ...second].map(told);
    expect(contents(log)).toEqual(expected);
    await log.close();
    log = await open(disk, { segmentBytes: 2048 });
    expect(contents(log)).toEqual(expected);
    const third = [entry(1, 3, 300)];
    await persist(log, third);
    await log.close();
    expect(contents(await open(disk, { segmentBytes: 2048 }))).toEqual(third.map(told));
  });

  it('rolls over into preallocated segments, and reads across segment boundaries', async () => {
    const disk = simDisk();
    const log = await open(disk, { segmentBytes: 4096 });
    const entries: Entry[] = [];
    for (let index = 1; index <= 40; index++) {
      entries.push(entry(index, 1, 700));
      await persist(log, [entries.at(-1)!]);
    }
    const segments = disk.list(FOLDER).filter((name) => name.endsWith('.seg'));
    expect(segments.length).toBeGreaterThan(10);
    await log.close();
    expect(contents(await open(disk, { segmentBytes: 4096, cacheBytes: 0 }))).toEqual(entries.map(told));
  });

  it('preallocates the next segment in only a few writes when entries are waiting for it', async () => {
    const disk = simDisk();
    const segmentBytes = 16 * 2 ** 20;
    const log = await open(disk, { segmentBytes });
    disk.hold();
    // The second entry does not fit into the first segment, which has 4 MiB.
    const written = persist(log, [entry(1, 1, 2 ** 20), entry(2, 1, 3_500_000)]);
    for (let i = 0; i < 8; i++) {
      // Only the writes that are in flight now end.
      disk.letGo();
      disk.hold();
      await settle();
    }
    expect(disk.exists(SECOND_SEGMENT)).toBe(true);
    disk.letGo();
    await written;
  });

  it('creates a larger segment for an oversized record, whether or not a spare segment is ready', async () => {
    for (const wait of [true, false]) {
      const disk = simDisk();
      const log = await open(disk, { segmentBytes: 4096 });
      const entries = [entry(1, 1, 10), entry(2, 1, 20_000), entry(3, 1, 10), entry(4, 1, 9000)];
      for (const each of entries) {
        await persist(log, [each]);
        if (wait) await settle();
      }
      expect(disk.content(SECOND_SEGMENT).length).toBeGreaterThan(20_000);
      await log.close();
      expect(contents(await open(disk, { segmentBytes: 4096 }))).toEqual(entries.map(told));
    }
  });

  it('reads old entries from disk, and keeps unwritten ones in memory', async () => {
    const disk = simDisk();
    const log = await open(disk, { cacheBytes: 500 });
    const entries = [1, 2, 3, 4, 5, 6, 7, 8].map((index) => entry(index, 1, 200));
    await persist(log, entries.slice(0, 3));
    await persist(log, entries.slice(3, 6));
    log.append(entries.slice(6));
    expect(contents(log)).toEqual(entries.map(told));
    expect(log.entries(2, 8, 0).map(told)).toEqual([told(entries[1]!)]);
    expect(log.entries(2, 8, 264 * 3).map((each) => each.index)).toEqual([2, 3, 4]);
    expect(log.entries(5, 5, 1_000_000).map((each) => each.index)).toEqual([5]);
    expect(() => log.entries(1, 9, 1_000_000)).toThrow('no entry 9');
    expect(() => log.entries(0, 2, 1)).toThrow('no entry 0');
    expect(() => log.term(9)).toThrow('no entry 9');
  });

  it('does not return an entry that has been damaged on disk', async () => {
    const disk = simDisk();
    const log = await open(disk, { cacheBytes: 0 });
    await persist(log, [entry(1), entry(2)]);
    disk.flipBit(FIRST_SEGMENT, (512 + 512 + 104 + 70) * 8);
    expect(log.entries(1, 1, 1).length).toBe(1);
    expect(() => log.entries(1, 2, 10_000)).toThrow(expect.objectContaining({ code: 'corrupt' }));
  });

  it('refuses gaps, decreasing terms, and records with a mismatched index or term', async () => {
    const log = await open(simDisk());
    log.append([entry(1, 2)]);
    expect(() => log.append([entry(3, 2)])).toThrow('entry 3 does not follow entry 1');
    expect(() => log.append([entry(2, 1)])).toThrow('term 1');
    expect(() => log.append([entry(0, 2)])).toThrow('entry 0');
    expect(() => log.append([{ ...entry(2, 2), term: 3 }])).toThrow('says 2 of 2');
    expect(log.lastIndex()).toBe(1);
  });

  it('behaves like a plain list, whatever is appended, replaced, flushed, read and reopened', async () => {
    const step = fc.oneof(
      fc.record({
        do: fc.constant('append' as const),
        back: fc.nat(3),
        count: fc.integer({ min: 1, max: 4 }),
        size: fc.nat(900),
      }),
      fc.constant({ do: 'flush' as const }),
      fc.constant({ do: 'settle' as const }),
      fc.constant({ do: 'reopen' as const }),
    );
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 25 }), fc.nat(3000), async (steps, cacheBytes) => {
        const disk = simDisk();
        const options = { segmentBytes: 4096, batchBytes: 1500, cacheBytes };
        let log = await open(disk, options);
        let list: Entry[] = [];
        let term = 1;
        for (const each of steps) {
          if (each.do === 'append') {
            const from = Math.max(1, list.length + 1 - each.back);
            if (from <= list.length) term++;
            list = list.slice(0, from - 1);
            for (let i = 0; i < each.count; i++) list.push(entry(from + i, term, each.size));
            log.append(list.slice(from - 1));
          } else if (each.do === 'flush') log.flush();
          else if (each.do === 'settle') await settle();
          else {
            log.flush();
            await log.close();
            log = await open(disk, options);
          }
          expect(contents(log)).toEqual(list.map(told));
        }
      }),
      { numRuns: 150 },
    );
  });
});

describe('term, vote and bootstrap record', () => {
  const bootstrap = {
    clusterId: new Uint8Array(16).fill(7),
    members: [
      { id: 1, address: '127.0.0.1:8080', identity: new Uint8Array(16).fill(1) },
      { id: 2, address: 'höst:1', identity: new Uint8Array(16).fill(2) },
    ],
  };

  it('are durable as soon as the call that saves them returns', async () => {
    const disk = simDisk();
    const log = await open(disk);
    log.saveVote({ term: 3, vote: 2, starts: 1 });
    log.found(bootstrap);
    expect(log.vote).toEqual({ term: 3, vote: 2, starts: 1 });
    disk.crash('drop');
    const again = await open(disk);
    expect(again.vote).toEqual({ term: 3, vote: 2, starts: 1 });
    expect(again.bootstrap).toEqual(bootstrap);
    expect(() => again.found(bootstrap)).toThrow('already');
  });

  it('the term and start counter never decrease, and a vote cannot change within its term', async () => {
    const log = await open(simDisk());
    log.saveVote({ term: 3, vote: 0, starts: 1 });
    log.saveVote({ term: 3, vote: 2, starts: 1 });
    log.saveVote({ term: 3, vote: 2, starts: 2 });
    expect(() => log.saveVote({ term: 3, vote: 1, starts: 2 })).toThrow('cannot go to 1');
    expect(() => log.saveVote({ term: 2, vote: 2, starts: 2 })).toThrow('never go back');
    expect(() => log.saveVote({ term: 4, vote: 2, starts: 1 })).toThrow('never go back');
  });

  /** A disk of two machines, where a lock does not reach the other. */
  const sharedDisk = (): SimDisk => {
    const disk = simDisk();
    disk.lock = () => Promise.resolve({ release: () => {} });
    return disk;
  };
  const refusal = { code: 'locked', message: expect.stringContaining(`another process has opened ${FOLDER}`) };
  /** The result of the regular check. */
  const checked = async (log: Log): Promise<LogError | undefined> => {
    let found: LogError | undefined;
    log.onFailed = (error) => (found = error);
    log.checkAlone();
    expect(found).toBeUndefined();
    await settle();
    return found;
  };

  it("the log detects that a second process has opened the data directory, and does not overwrite that process's vote", async () => {
    const disk = sharedDisk();
    const first = await open(disk);
    first.saveVote({ term: 1, vote: 1, starts: 1 });
    const second = await open(disk);
    // Only its start counter shows that it is there.
    expect(await checked(first)).toBeUndefined();
    second.saveVote({ term: 1, vote: 1, starts: 2 });
    expect(await checked(first)).toMatchObject(refusal);
    expect(() => first.saveVote({ term: 2, vote: 0, starts: 1 })).toThrow(expect.objectContaining(refusal));
    disk.unlink(`${FOLDER}/vote-1`);
    expect(await checked(second)).toBeUndefined();
    second.saveVote({ term: 3, vote: 0, starts: 2 });
    await Promise.all([first.close(), second.close()]);
    expect((await open(disk)).vote).toEqual({ term: 3, vote: 0, starts: 2 });
  });

  it('the log detects a second process that started at the same moment with the same start counter', async () => {
    const disk = sharedDisk();
    const random = seededRandom(5);
    const [first, second] = [await open(disk, { random }), await open(disk, { random })];
    const before = VOTE_FILES.map((name) => disk.content(`${FOLDER}/${name}`));
    first.saveVote({ term: 0, vote: 0, starts: 1 });
    // The second process read the files before the first one wrote.
    for (const [i, name] of VOTE_FILES.entries()) disk.open(`${FOLDER}/${name}`).writeSync(before[i]!, 0);
    second.saveVote({ term: 0, vote: 0, starts: 1 });
    expect(await checked(second)).toBeUndefined();
    expect(await checked(first)).toMatchObject(refusal);
  });

  it('checks of the vote files never overlap on a slow disk, and stop when the log closes', async () => {
    const disk = sharedDisk();
    const log = await open(disk);
    log.saveVote({ term: 1, vote: 1, starts: 1 });
    const reads: string[] = [];
    const ends: (() => void)[] = [];
    disk.read = (path, done) => {
      reads.push(path);
      ends.push(() => SimDisk.prototype.read.call(disk, path, done));
    };
    for (let i = 0; i < 3; i++) log.checkAlone();
    expect(reads).toEqual(VOTE_FILES.map((name) => `${FOLDER}/${name}`));
    for (const end of ends.splice(0)) end();
    await settle();
    log.checkAlone();
    expect(reads).toHaveLength(4);
    const other = await open(disk);
    other.saveVote({ term: 1, vote: 1, starts: 2 });
    await log.close();
    log.onFailed = (error) => expect.fail(error.message);
    for (const end of ends) end();
    await settle();
  });

  it('are read from the newer of the two vote files', async () => {
    for (const stale of ['vote-1', 'vote-2']) {
      const disk = simDisk();
      const log = await open(disk);
      log.saveVote({ term: 3, vote: 2, starts: 1 });
      const old = disk.content(`${FOLDER}/${stale}`);
      log.saveVote({ term: 4, vote: 1, starts: 1 });
      await log.close();
      disk.plant(`${FOLDER}/${stale}`, old);
      const again = await open(disk);
      expect(again.vote).toEqual({ term: 4, vote: 1, starts: 1 });
      await again.close();
      expect(disk.content(`${FOLDER}/vote-1`)).toEqual(disk.content(`${FOLDER}/vote-2`));
    }
  });

  it('are read from the intact vote file if the other is damaged, with a warning', async () => {
    for (const bad of ['vote-1', 'vote-2']) {
      const disk = simDisk();
      const log = await open(disk);
      log.saveVote({ term: 3, vote: 2, starts: 1 });
      await log.close();
      disk.flipBit(`${FOLDER}/${bad}`, 130);
      const warnings: string[] = [];
      const again = await open(disk, { onWarning: (message) => warnings.push(message) });
      expect(again.vote).toEqual({ term: 3, vote: 2, starts: 1 });
      expect(warnings).toEqual([expect.stringContaining(bad)]);
      await again.close();
      const third = await open(disk, { onWarning: (message) => warnings.push(message) });
      expect(third.vote).toEqual({ term: 3, vote: 2, starts: 1 });
      expect(warnings.length).toBe(1);
    }
  });
});

describe('a log whose disk fails', () => {
  it('reports the failure once, and acknowledges no further write', async () => {
    const disk = simDisk();
    const log = await open(disk);
    await persist(log, [entry(1)]);
    await settle();
    const told: string[] = [];
    log.onPersisted = (index) => told.push(`persisted ${index}`);
    log.onFailed = (error) =>
      told.push(`${error instanceof LogError && error.code}: ${error.message.includes(FIRST_SEGMENT)}`);
    disk.fail('write', 1, 'io');
    log.append([entry(2)]);
    log.flush();
    log.append([entry(3)]);
    log.flush();
    await settle();
    log.append([entry(4)]);
    log.flush();
    await settle();
    expect(told).toEqual(['disk: true']);
    expect(() => log.saveVote({ term: 9, vote: 1, starts: 1 })).toThrow(LogError);
    await log.close();
  });

  it('throws from saveVote, and acknowledges nothing after that', async () => {
    const disk = simDisk();
    const log = await open(disk);
    await settle();
    let persisted = false;
    log.onPersisted = () => {
      persisted = true;
    };
    disk.hold();
    log.append([entry(1)]);
    log.flush();
    disk.fail('write', 2, 'io');
    expect(() => log.saveVote({ term: 1, vote: 1, starts: 1 })).toThrow(expect.objectContaining({ code: 'disk' }));
    disk.letGo();
    await settle();
    expect(persisted).toBe(false);
  });

  it('warns if the spare segment unexpectedly does not fit on the disk, and creates it later', async () => {
    const disk = simDisk();
    disk.free = () => 1_000_000;
    const warnings: string[] = [];
    const log = await open(disk, { segmentBytes: 8192, onWarning: (message) => warnings.push(message) });
    disk.capacity = 8192 + 4096;
    await persist(log, [entry(1, 1, 6000)]);
    await settle();
    expect(warnings).toEqual([]);
    log.checkSpace();
    await settle();
    const why = 'a write found no space, although the disk reports 977 KiB free';
    expect(warnings).toEqual([`the disk of ${FOLDER} is full: ${why}`]);
    expect(disk.list(FOLDER).filter((name) => name.includes('wal'))).toEqual(['wal-0000000001-0000000001.seg']);
    disk.capacity = 100_000;
    await persist(log, [entry(2, 1, 6000)]);
    await settle();
    expect(warnings.length).toBe(1);
  });

  it('fails if creating the spare segment fails for a reason other than a full disk', async () => {
    const disk = simDisk();
    disk.fail('complete', 2, 'io', (path) => path.startsWith(SECOND_SEGMENT));
    const log = await open(disk, { segmentBytes: 1 << 20 });
    const failures: string[] = [];
    log.onFailed = (error) => failures.push(error.code);
    log.append([entry(1)]);
    log.flush();
    await settle();
    expect(failures).toEqual(['disk']);
  });

  it('fails to open, and leaves no lock behind', async () => {
    for (const step of ['create', 'write', 'sync', 'rename', 'syncDir'] as const) {
      const disk = simDisk();
      disk.fail(step, 1, 'io');
      await expect(open(disk)).rejects.toMatchObject({ code: 'disk' });
      expect((await open(disk)).lastIndex()).toBe(0);
    }
  });
});

describe('a data directory', () => {
  it('cannot be opened twice at the same time', async () => {
    const disk = simDisk();
    const log = await open(disk);
    await expect(open(disk)).rejects.toMatchObject({ code: 'locked', message: expect.stringContaining(FOLDER) });
    await log.close();
    await (await open(disk)).close();
  });

  it('cannot be opened with a different node ID, and the error names both IDs', async () => {
    const disk = simDisk();
    await (await open(disk)).close();
    const message = expect.stringMatching(/node 1;.*node 2/);
    await expect(open(disk, { nodeId: 2 })).rejects.toMatchObject({ code: 'other-node', message });
    await (await open(disk)).close();
  });

  it('a partly created segment is deleted at the next open', async () => {
    const disk = simDisk();
    await (await open(disk)).close();
    disk.plant(`${SECOND_SEGMENT}.tmp`, new Uint8Array(1000));
    const log = await open(disk);
    await persist(log, [entry(1)]);
    await settle();
    await log.close();
    expect(disk.list(FOLDER)).toEqual([
      'meta',
      'vote-1',
      'vote-2',
      ...[1, 2].map((n) => `wal-0000000001-000000000${n}.seg`),
    ]);
  });

  it('has a spare segment again after a restart', async () => {
    const disk = simDisk();
    for (let start = 0; start < 3; start++) {
      const log = await open(disk);
      await persist(log, [entry(start + 1)]);
      await settle();
      expect(disk.exists(SECOND_SEGMENT)).toBe(true);
      await log.close();
    }
  });
});

describe('an assertion of the log fails', () => {
  it('if the cache would have a gap', () => {
    expect(() => new EntryCache(1).put(entry(3))).toThrow('the cache has a gap');
  });

  it('if a record would begin a segment out of order, or overwrite another record', () => {
    const ledger = new SegmentLedger([{ segment: 1, path: FIRST_SEGMENT, size: 8192, highest: 1, end: 2000 }]);
    expect(() => ledger.open(3, 'third', 8192)).toThrow('the ledger misses a segment');
    expect(() => ledger.recordWrite(2, 1900)).toThrow('would overwrite another one');
  });
});
