/**
 * A disk that fails in one place: each bit of a log of 64 KiB, of a snapshot and of the votes flips, one at a time;
 * reads fail; renames are lost. The log notices every loss. LOG_FLIP_EVERY sets how many bits there are for each flip
 * (default 16; 1: all of them), LOG_FLIP_SEED which.
 */
import { describe, expect, it } from 'vitest';
import { DAMAGED_FILE } from '../../../src/core/log/recovery/salvage.js';
import { batchBytes } from '../../../src/core/log/segments/batch.js';
import { LogError, type LogOptions } from '../../../src/core/log/types.js';
import type { SimDisk } from '../../../src/shared/env/sim-disk.js';
import { seeded } from '../../testing/sim/seeded.js';
import {
  contents,
  entry,
  FIRST_SEGMENT,
  FOLDER,
  install,
  open,
  persist,
  randomBytes,
  settle,
  simDisk,
  simOptions,
  snapshotContent,
  snapshotOf,
  take,
} from './helper.js';

const every = Number(process.env.LOG_FLIP_EVERY ?? '16');
const seed = Number(process.env.LOG_FLIP_SEED ?? Date.now() % 1_000_000);
const SIZE = 65_536;
const OPTIONS: Partial<LogOptions> = { segmentBytes: SIZE };
const SMALL: Partial<LogOptions> = { segmentBytes: 4096, tailBytes: 0 };
const SWEEP = { timeout: 600_000 + Math.ceil(7_200_000 / every) };

/** One of each `every` bits, at a varying place, so that no bit of a byte is always left out. */
function* sample(bits: number): Generator<number> {
  const random = seeded(seed);
  for (let first = 0; first < bits; first += every) {
    yield first + Math.floor(random() * Math.min(every, bits - first));
  }
}

/** A closed directory whose first segment is full: only space too small for a batch is unwritten. */
async function fullSegment(): Promise<{ disk: SimDisk; all: string; end: number }> {
  const disk = simDisk();
  const log = await open(disk, OPTIONS);
  log.saveVote({ term: 2, vote: 1, starts: 1 });
  let end = 512;
  for (let index = 1; end + batchBytes(64 + 3000) <= SIZE - 512; index++) {
    await persist(log, [entry(index, 1, 3000)]);
    end += batchBytes(64 + 3000);
  }
  await settle();
  const all = contents(log).join('\n');
  await log.close();
  return { disk, all, end };
}

/** A closed directory of 20 entries with a snapshot of 15. After compaction, only the snapshot has the first ones. */
async function compacted(): Promise<{ disk: SimDisk; path: string; all: string[]; content: Uint8Array }> {
  const disk = simDisk();
  const log = await open(disk, SMALL);
  log.saveVote({ term: 2, vote: 1, starts: 1 });
  for (let index = 1; index <= 20; index++) await persist(log, [entry(index, 1, 700)]);
  const all = contents(log);
  const content = randomBytes(3000);
  await take(log, snapshotOf(log, 15), content);
  log.compact(15);
  await settle();
  await log.close();
  await (await open(disk, SMALL)).close();
  const path = `${FOLDER}/${disk.list(FOLDER).find((name) => name.endsWith('.snap'))}`;
  return { disk, path, all, content };
}

/**
 * Returns true if the directory opens unchanged, with `same` true of it, and false if it is refused as corrupt. Throws
 * for any other outcome.
 */
async function opens(disk: SimDisk, options: Partial<LogOptions>, same: (text: string) => boolean): Promise<boolean> {
  try {
    const log = await open(disk, options);
    const text = contents(log).join('\n');
    await log.close();
    if (!same(text)) throw new Error('it opened with other entries');
    return true;
  } catch (error) {
    if (error instanceof LogError && error.code === 'corrupt') return false;
    throw error;
  }
}

// The name contains the seed, so that every failure shows it.
describe(`a single flipped bit (sampling 1 in ${every}, LOG_FLIP_SEED=${seed})`, () => {
  it('in a 64 KiB log is detected, unless it is in unwritten space', SWEEP, async () => {
    const { disk, all, end } = await fullSegment();
    for (const bit of sample(SIZE * 8)) {
      disk.flipBit(FIRST_SEGMENT, bit);
      const sound = await opens(disk, OPTIONS, (text) => text === all);
      // Where the next header would be, a changed pattern may be a lost one.
      if (sound !== bit >= (end + 512) * 8) throw new Error(`bit ${bit} (byte ${bit >> 3}): ${sound}`);
      if (!sound) disk.flipBit(FIRST_SEGMENT, bit);
    }
    expect(await opens(disk, OPTIONS, (text) => text === all)).toBe(true);
  });

  it('in a snapshot is detected if the log entries that it covers have been dropped', SWEEP, async () => {
    const { disk, path } = await compacted();
    for (const bit of sample(disk.content(path).length * 8)) {
      disk.flipBit(path, bit);
      if (await opens(disk, SMALL, () => true)) throw new Error(`bit ${bit} (byte ${bit >> 3}) of the snapshot`);
      disk.flipBit(path, bit);
    }
    expect(await opens(disk, SMALL, () => true)).toBe(true);
  });

  it('in a vote file is repaired from the other copy', SWEEP, async () => {
    const { disk, all } = await fullSegment();
    for (const name of ['vote-1', 'vote-2']) {
      for (const bit of sample(512 * 8)) {
        disk.flipBit(`${FOLDER}/${name}`, bit);
        const log = await open(disk, OPTIONS);
        if (contents(log).join('\n') !== all) throw new Error(`bit ${bit} of ${name}`);
        expect(log.vote).toEqual({ term: 2, vote: 1, starts: 1 });
        await log.close();
        expect(disk.content(`${FOLDER}/vote-1`)).toEqual(disk.content(`${FOLDER}/vote-2`));
      }
    }
  });

  it('repair mode recovers a prefix of the log and warns, whichever file is damaged (100 samples)', SWEEP, async () => {
    const from = await compacted();
    const random = seeded(7);
    const names = from.disk.list(FOLDER).filter((name) => name !== 'meta');
    for (let i = 0; i < 100; i++) {
      const path = `${FOLDER}/${names[Math.floor(random() * names.length)]}`;
      const bit = Math.floor(random() * from.disk.content(path).length * 8);
      const [plain, repaired] = [from.disk.fork(simOptions()), from.disk.fork(simOptions())];
      for (const disk of [plain, repaired]) disk.flipBit(path, bit);
      const sound = await opens(plain, SMALL, () => true);
      const log = await open(repaired, { ...SMALL, repair: true });
      if (log.damaged === sound) throw new Error(`bit ${bit} of ${path}: sound ${sound}, damaged ${log.damaged}`);
      expect(contents(log)).toEqual(from.all.slice(log.firstIndex() - 1, log.lastIndex()));
      if (sound) expect(log.lastIndex()).toBe(20);
      if (log.snapshot) expect(snapshotContent(log)).toEqual(from.content);
      else expect(log.firstIndex()).toBe(1);
    }
  });
});

describe('a failed read', () => {
  it('fails the startup without marking the data directory as damaged, so the next startup succeeds', async () => {
    const { disk, all } = await compacted();
    let failures = 0;
    for (const repair of [false, true]) {
      for (let nth = 1, failed = true; failed; nth++) {
        const fork = disk.fork(simOptions());
        fork.fail('read', nth, 'io');
        try {
          await (await open(fork, { ...SMALL, repair })).close();
          failed = false;
        } catch (error) {
          expect(error).toMatchObject({ code: 'disk' });
          failures++;
        }
        expect(fork.exists(`${FOLDER}/${DAMAGED_FILE}`)).toBe(false);
        fork.crash('kill');
        const log = await open(fork, SMALL);
        expect(contents(log)).toEqual(all.slice(log.firstIndex() - 1));
      }
    }
    expect(failures).toBeGreaterThan(20);
  });

  it('the caller gets a disk error when reading an old entry or a snapshot', async () => {
    const { disk } = await compacted();
    const log = await open(disk, { ...SMALL, cacheBytes: 0 });
    disk.fail('read', 1, 'io');
    expect(() => contents(log)).toThrow(expect.objectContaining({ code: 'disk' }));
    expect(contents(log).length).toBeGreaterThan(3);
    const reader = log.openSnapshot()!;
    disk.fail('read', 1, 'io');
    expect(() => reader.read(0, new Uint8Array(10))).toThrow(expect.objectContaining({ code: 'disk' }));
    expect(reader.read(0, new Uint8Array(10))).toBe(10);
  });
});

describe('a lost rename', () => {
  it('a lost snapshot is detected if the log entries that it covers were dropped', async () => {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    log.saveVote({ term: 2, vote: 1, starts: 1 });
    for (let index = 1; index <= 20; index++) await persist(log, [entry(index, 1, 700)]);
    await settle();
    disk.loseRename(1, (path) => path.includes('.snap'));
    await take(log, snapshotOf(log, 15), randomBytes(3000));
    const whole = disk.fork(simOptions());
    whole.crash('drop');
    expect((await open(whole, SMALL)).lastIndex()).toBe(20);
    log.compact(15);
    await settle();
    disk.syncDir(FOLDER);
    disk.crash('drop');
    await expect(open(disk, SMALL)).rejects.toMatchObject({ code: 'corrupt' });
  });

  it('a lost installed snapshot is detected if an entry was appended after it', async () => {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    log.saveVote({ term: 2, vote: 1, starts: 1 });
    for (let index = 1; index <= 4; index++) await persist(log, [entry(index, 1, 700)]);
    disk.loseRename(1, (path) => path.includes('.part'));
    const content = randomBytes(100);
    await install(log, { ...snapshotOf(log, 4), index: 50, term: 3, size: 100, count: 1 }, content);
    await persist(log, [entry(51, 3)]);
    await settle();
    disk.crash('drop');
    await expect(open(disk, SMALL)).rejects.toMatchObject({ code: 'corrupt' });
  });
});
