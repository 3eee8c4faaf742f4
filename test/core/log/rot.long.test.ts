import { beforeAll, describe, expect, it } from 'vitest';
import { BOOTSTRAP_FILE } from '../../../src/core/log/bootstrap-record.js';
import { META_FILE } from '../../../src/core/log/meta.js';
import { batchBytes, readBatchHeader, writeBatchHeader } from '../../../src/core/log/segments/batch.js';
import { fillPattern, SECTOR } from '../../../src/core/log/segments/sector.js';
import { encodeSegmentHeader } from '../../../src/core/log/segments/segment.js';
import { LogError } from '../../../src/core/log/types.js';
import { crc32c } from '../../../src/core/store/crc32c.js';
import type { SimDisk } from '../../../src/shared/env/sim-disk.js';
import { seeded } from '../../testing/sim/seeded.js';
import {
  contents,
  entry,
  FIRST_SEGMENT,
  FOLDER,
  folderOf,
  open,
  persist,
  SECOND_SEGMENT,
  settle,
  simDisk,
  simOptions,
  told,
} from './helper.js';

const SIZE = 5120;
const OPTIONS = { segmentBytes: SIZE };

interface Sample {
  readonly disk: SimDisk;
  /** The log after each batch, starting with the empty one. */
  readonly states: string[][];
  /** Where the batches of the first segment begin, and the end of the last one. */
  readonly offsets: number[];
  readonly identity: Uint8Array;
}

/**
 * A closed directory with a vote, a bootstrap record, and a segment with 4 KiB of log and some unused space. The second
 * of its three batches replaces entries.
 */
async function sample(seed = 1): Promise<Sample> {
  const disk = simDisk(seed);
  const log = await open(disk, { ...OPTIONS });
  log.saveVote({ term: 2, vote: 1, starts: 1 });
  const { identity } = log.dataDir;
  log.found({ clusterId: new Uint8Array(16).fill(1), members: [{ id: 1, address: 'a:1', identity }] });
  const batches = [[entry(1), entry(2), entry(3)], [entry(3, 2, 300)], [entry(4, 2, 20), entry(5, 2, 400)]];
  const states: string[][] = [[]];
  for (const batch of batches) {
    await persist(log, batch);
    states.push([...states.at(-1)!.slice(0, batch[0]!.index - 1), ...batch.map(told)]);
  }
  await settle();
  await log.close();
  const offsets: number[] = [SECTOR];
  const file = disk.content(FIRST_SEGMENT);
  const place = { identity, generation: 1, segment: 1 };
  for (let at = SECTOR, header = readBatchHeader({ file, place }, at, crc32c); header; ) {
    at += batchBytes(header.length);
    offsets.push(at);
    header = readBatchHeader({ file, place }, at, crc32c);
  }
  return { disk, states, offsets, identity };
}

/**
 * What a changed copy of the directory opens as: the number of whole batches, or corrupt (then the directory is
 * unchanged).
 */
async function opened(from: Sample, change: (disk: SimDisk) => void, thorough = true): Promise<number | 'corrupt'> {
  const disk = from.disk.fork(simOptions());
  change(disk);
  const before = thorough && folderOf(disk);
  try {
    const log = await open(disk, OPTIONS);
    const found = contents(log).join('\n');
    expect(log.vote).toEqual({ term: 2, vote: 1, starts: 1 });
    expect(log.bootstrap).toBeDefined();
    const batches = from.states.findIndex((state) => state.join('\n') === found);
    expect(batches).toBeGreaterThanOrEqual(0);
    return batches;
  } catch (error) {
    if (!(error instanceof LogError) || error.code !== 'corrupt') throw error;
    if (before) {
      expect(error.message).toMatch(/^\/data\/node-1\/.* is corrupt at offset \d+: /);
      expect(folderOf(disk)).toEqual(before);
    }
    return 'corrupt';
  }
}

/** These sweeps take seconds on a quiet machine, and must not fail on a busy one. */
const SWEEP = { timeout: 600_000 };

describe('damage on disk', () => {
  let made: Sample;
  beforeAll(async () => {
    made = await sample();
    expect(made.offsets.length).toBe(4);
    expect(made.offsets.at(-1)).toBeLessThan(SIZE - SECTOR);
  });

  it('flipping any bit of a 4 KiB log never yields a wrong entry or silently loses an entry', SWEEP, async () => {
    const end = made.offsets.at(-1)!;
    for (let bit = 0; bit < SIZE * 8; bit++) {
      const came = await opened(made, (disk) => disk.flipBit(FIRST_SEGMENT, bit), bit % 64 === 0);
      // The space after the place of the next header was never written, and is written anew.
      const expected = bit < (end + SECTOR) * 8 ? 'corrupt' : 3;
      if (came !== expected) throw new Error(`bit ${bit} (byte ${bit >> 3}): ${came}, not ${expected}`);
    }
  });

  it('flipping any bit of the meta file or the bootstrap record stops the node', async () => {
    for (const name of [META_FILE, BOOTSTRAP_FILE]) {
      const bits = made.disk.content(`${FOLDER}/${name}`).length * 8;
      for (let bit = 0; bit < bits; bit++) {
        const came = await opened(made, (disk) => disk.flipBit(`${FOLDER}/${name}`, bit));
        if (came !== 'corrupt') throw new Error(`bit ${bit} of ${name}: ${came}`);
      }
    }
  });

  it('a flipped bit is repaired if only one vote file has it, and stops the node if both do', SWEEP, async () => {
    const random = seeded(3);
    for (let bit = 0; bit < 512 * 8; bit++) {
      const [one, other] = bit % 2 === 0 ? ['vote-1', 'vote-2'] : ['vote-2', 'vote-1'];
      const flip = (disk: SimDisk, name = one): void => disk.flipBit(`${FOLDER}/${name}`, bit);
      expect(await opened(made, flip)).toBe(3);
      if (bit % 8 !== 0) continue;
      const both = (disk: SimDisk): void => {
        flip(disk);
        disk.flipBit(`${FOLDER}/${other}`, Math.floor(random() * 4096));
      };
      expect(await opened(made, both)).toBe('corrupt');
    }
  });

  it('an apparently unwritten sector before the last batch is reported as corruption, not as a torn write', async () => {
    const [first, second] = made.offsets;
    const place = { identity: made.identity, generation: 1, segment: 1 };
    const unwritten = (from: number, to: number) => (disk: SimDisk) => {
      const file = disk.content(FIRST_SEGMENT);
      fillPattern(place, from, file.subarray(from, to));
      disk.plant(FIRST_SEGMENT, file);
    };
    for (let at = first!; at < made.offsets[2]!; at += SECTOR) {
      expect(await opened(made, unwritten(at, at + SECTOR))).toBe('corrupt');
    }
    expect(await opened(made, unwritten(first!, second!))).toBe('corrupt');
    // The whole last batch. A disk that never wrote it looks the same.
    expect(await opened(made, unwritten(made.offsets[2]!, made.offsets[3]!))).toBe(2);
    expect(await opened(made, unwritten(SECTOR, SIZE))).toBe(0);
  });

  it("the loss of a segment's last batch is detected from the gap in batch numbers", async () => {
    const disk = simDisk();
    const log = await open(disk, OPTIONS);
    await persist(log, [entry(1, 1, 100)]);
    const end = SECTOR + batchBytes(164);
    await persist(log, [entry(2, 1, 2000)]);
    await persist(log, [entry(2, 2, 2000)]);
    const { identity } = log.dataDir;
    await log.close();
    const file = disk.content(FIRST_SEGMENT);
    fillPattern({ identity, generation: 1, segment: 1 }, end, file.subarray(end));
    disk.plant(FIRST_SEGMENT, file);
    const message = expect.stringContaining('batch 3 stands where batch 2 belongs');
    await expect(open(disk, OPTIONS)).rejects.toMatchObject({ code: 'corrupt', message });
  });

  it('a missing required file stops the node', async () => {
    for (const name of [META_FILE, BOOTSTRAP_FILE, 'wal-0000000001-0000000001.seg']) {
      expect(await opened(made, (disk) => disk.unlink(`${FOLDER}/${name}`))).toBe('corrupt');
    }
    const votes = (disk: SimDisk): void => {
      disk.unlink(`${FOLDER}/vote-1`);
      disk.unlink(`${FOLDER}/vote-2`);
    };
    expect(await opened(made, votes)).toBe('corrupt');
    expect(await opened(made, (disk) => disk.unlink(`${FOLDER}/vote-2`))).toBe(3);
    expect(await opened(made, (disk) => disk.unlink(SECOND_SEGMENT))).toBe(3);
    const all = (disk: SimDisk): void => {
      for (const name of disk.list(FOLDER)) if (name.endsWith('.seg')) disk.unlink(`${FOLDER}/${name}`);
    };
    expect(await opened(made, all)).toBe('corrupt');
  });

  it('a file truncated at any offset stops the node', SWEEP, async () => {
    for (const path of [FIRST_SEGMENT, SECOND_SEGMENT, `${FOLDER}/${META_FILE}`, `${FOLDER}/${BOOTSTRAP_FILE}`]) {
      const whole = made.disk.content(path);
      for (let length = 0; length < whole.length; length++) {
        const came = await opened(made, (disk) => disk.plant(path, whole.slice(0, length)), length % 64 === 0);
        if (came !== 'corrupt') throw new Error(`${path} cut to ${length}: ${came}`);
      }
    }
  });

  it('a vote file of the wrong length is repaired from the other copy', async () => {
    const whole = made.disk.content(`${FOLDER}/vote-1`);
    for (const bytes of [whole.slice(0, 0), whole.slice(0, 100), new Uint8Array([...whole, 0])]) {
      const disk = made.disk.fork(simOptions());
      disk.plant(`${FOLDER}/vote-1`, bytes);
      await (await open(disk, OPTIONS)).close();
      expect(disk.content(`${FOLDER}/vote-1`)).toEqual(disk.content(`${FOLDER}/vote-2`));
    }
  });

  it.each([
    40, 20_000,
  ])('a damaged record of %d bytes is detected even if its batch checksum is valid', async (bytes) => {
    const disk = simDisk();
    const log = await open(disk, { segmentBytes: 65_536 });
    const { identity } = log.dataDir;
    await persist(log, [entry(1, 1, bytes), entry(2, 1, bytes)]);
    await settle();
    await log.close();
    const place = { identity, generation: 1, segment: 1 };
    const file = disk.content(FIRST_SEGMENT);
    const header = readBatchHeader({ file, place }, SECTOR, crc32c)!;
    file[2 * SECTOR + 64 + 10]! ^= 1;
    writeBatchHeader(file.subarray(SECTOR, SECTOR + batchBytes(header.length)), header, place, SECTOR, crc32c);
    disk.plant(FIRST_SEGMENT, file);
    const message = expect.stringContaining('a record in a valid batch is damaged');
    await expect(open(disk, { segmentBytes: 65_536 })).rejects.toMatchObject({ code: 'corrupt', message });
  });
});

describe('a log whose last three batches are cut off at any byte', () => {
  it('is truncated to its complete batches, or reported as corrupt if a sector is half written', SWEEP, async () => {
    const made = await sample();
    const place = { identity: made.identity, generation: 1, segment: 1 };
    const whole = made.disk.content(FIRST_SEGMENT);
    const pattern = new Uint8Array(SIZE);
    fillPattern(place, 0, pattern);
    for (let cut = made.offsets[0]!; cut <= made.offsets.at(-1)!; cut++) {
      const file = pattern.slice();
      file.set(whole.subarray(0, cut));
      const came = await opened(made, (disk) => disk.plant(FIRST_SEGMENT, file));
      const batches = made.offsets.filter((offset) => offset > SECTOR && offset <= cut).length;
      if (cut % SECTOR === 0 && came !== batches) throw new Error(`cut at ${cut}: ${came}, not ${batches}`);
      if (came !== 'corrupt' && came !== batches) throw new Error(`cut at ${cut}: ${came}, not ${batches} or corrupt`);
    }
  });

  it('is reported as corrupt if the rest of the segment is zeros', async () => {
    const made = await sample();
    const whole = made.disk.content(FIRST_SEGMENT);
    for (let cut = made.offsets[0]!; cut <= made.offsets.at(-1)!; cut += 7) {
      const file = whole.slice();
      file.fill(0, cut);
      expect(await opened(made, (disk) => disk.plant(FIRST_SEGMENT, file))).toBe('corrupt');
    }
  });
});

describe('foreign bytes in the data directory', () => {
  it('a segment with the wrong directory identity, generation or number is refused', async () => {
    const [made, other] = [await sample(1), await sampleOfAnotherFolder()];
    const foreign = other.disk.content(FIRST_SEGMENT);
    expect(await opened(made, (disk) => disk.plant(FIRST_SEGMENT, foreign))).toBe('corrupt');
    expect(await opened(made, (disk) => disk.plant(SECOND_SEGMENT, foreign))).toBe('corrupt');
    expect(await opened(made, (disk) => disk.plant(SECOND_SEGMENT, disk.content(FIRST_SEGMENT)))).toBe('corrupt');
    // The header of the segment is valid, but its batches belong elsewhere.
    const place = { identity: made.identity, generation: 1, segment: 1 };
    const mixed = foreign.slice();
    mixed.set(encodeSegmentHeader(place, SIZE, crc32c));
    expect(await opened(made, (disk) => disk.plant(FIRST_SEGMENT, mixed))).toBe('corrupt');
    const second = { ...place, segment: 2 };
    const shifted = made.disk.content(FIRST_SEGMENT);
    shifted.set(encodeSegmentHeader(second, SIZE, crc32c));
    expect(await opened(made, (disk) => disk.plant(SECOND_SEGMENT, shifted))).toBe('corrupt');
  });

  it('a vote file from another data directory is not accepted', async () => {
    const [made, other] = [await sample(1), await sampleOfAnotherFolder()];
    const foreign = other.disk.content(`${FOLDER}/vote-1`);
    expect(await opened(made, (disk) => disk.plant(`${FOLDER}/vote-1`, foreign))).toBe(3);
    const both = (disk: SimDisk): void => {
      for (const name of ['vote-1', 'vote-2']) disk.plant(`${FOLDER}/${name}`, foreign);
    };
    expect(await opened(made, both)).toBe('corrupt');
    const bootstrap = other.disk.content(`${FOLDER}/${BOOTSTRAP_FILE}`);
    expect(await opened(made, (disk) => disk.plant(`${FOLDER}/${BOOTSTRAP_FILE}`, bootstrap))).toBe('corrupt');
  });

  it('stray bytes beyond the end of the log are overwritten before the next append', async () => {
    const made = await sample();
    const disk = made.disk.fork(simOptions());
    const file = disk.content(FIRST_SEGMENT);
    file.set(file.slice(SECTOR, 2 * SECTOR), SIZE - SECTOR);
    disk.plant(FIRST_SEGMENT, file);
    await open(disk, OPTIONS);
    disk.crash('drop');
    const pattern = new Uint8Array(SECTOR);
    fillPattern({ identity: made.identity, generation: 1, segment: 1 }, SIZE - SECTOR, pattern);
    expect(disk.content(FIRST_SEGMENT).subarray(SIZE - SECTOR)).toEqual(pattern);
  });

  it('a segment of a later generation is deleted if empty, and refused if it contains a batch', async () => {
    const { disk, identity, states } = await sample();
    const later = `${FOLDER}/wal-0000000002-0000000001.seg`;
    const place = { identity, generation: 2, segment: 1 };
    const file = new Uint8Array(SIZE);
    file.set(encodeSegmentHeader(place, SIZE, crc32c));
    fillPattern(place, SECTOR, file.subarray(SECTOR));
    disk.plant(later, file);
    const log = await open(disk, OPTIONS);
    expect(contents(log)).toEqual(states.at(-1));
    await log.close();
    expect(disk.exists(later)).toBe(false);
    const batch = file.subarray(SECTOR, 2 * SECTOR);
    writeBatchHeader(batch, { number: 1, length: 0, count: 0, firstIndex: 9 }, place, SECTOR, crc32c);
    disk.plant(later, file);
    const message = expect.stringContaining('the snapshot that begins generation 2 of the log is missing');
    await expect(open(disk, OPTIONS)).rejects.toMatchObject({ code: 'corrupt', message });
  });

  it('a data directory in a newer format is refused with an error that names the format', async () => {
    const { disk } = await sample();
    const meta = disk.content(`${FOLDER}/${META_FILE}`);
    const view = new DataView(meta.buffer, meta.byteOffset);
    view.setUint32(8, 2, true);
    view.setUint32(4, crc32c(meta.subarray(8)), true);
    disk.plant(`${FOLDER}/${META_FILE}`, meta);
    await expect(open(disk, OPTIONS)).rejects.toMatchObject({
      code: 'format',
      message: expect.stringContaining('format 2'),
    });
  });
});

/** The same directory from another disk, with another identity. */
async function sampleOfAnotherFolder(): Promise<Sample> {
  const disk = simDisk(7);
  const identity = new Uint8Array(16).fill(9);
  const log = await open(disk, { ...OPTIONS, random: { float: () => 0, bytes: () => identity } });
  log.saveVote({ term: 2, vote: 1, starts: 1 });
  log.found({ clusterId: new Uint8Array(16).fill(1), members: [{ id: 1, address: 'a:1', identity }] });
  await persist(log, [entry(1), entry(2), entry(3)]);
  await log.close();
  return { disk, states: [], offsets: [], identity };
}
