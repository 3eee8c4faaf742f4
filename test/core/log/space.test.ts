import { describe, expect, it } from 'vitest';
import { spaceOf } from '../../../src/core/log/space/space.js';

const MIB = 1024 ** 2;
const segmentBytes = 16 * MIB;

describe('the disk space budget of a log', () => {
  it('uses the configured segment size if free space is plentiful or unknown', () => {
    for (const free of [1e12, Number.POSITIVE_INFINITY]) {
      const space = spaceOf({ free, held: 64 * MIB, reserve: 1e9, segmentBytes });
      expect(space.segmentBytes).toBe(segmentBytes);
      expect(space.logBytes).toBeGreaterThan(1e11);
      expect(space.entryBytes).toBeGreaterThan(1e11);
      expect(space.spareBytes).toBeLessThan(2e9);
    }
  });

  it('is the same however the available space is split between log files and free space', () => {
    const all = [0, 10, 30, 60].map((held) =>
      spaceOf({ free: (64 - held) * MIB, held: held * MIB, reserve: 4 * MIB, segmentBytes }),
    );
    for (const space of all) expect({ ...space, neededBytes: 0 }).toEqual({ ...all[0], neededBytes: 0 });
    expect(all[0]).toMatchObject({ logBytes: 30 * MIB, entryBytes: 30 * MIB, segmentBytes: 3.75 * MIB });
    expect(all.map((space) => space.neededBytes / MIB)).toEqual([6, 4, 4, 4]);
  });

  it('leaves space for a spare segment and a snapshot beside a log of full length', () => {
    for (let mib = 4; mib < 4_096; mib *= 1.3) {
      for (const share of [0, 0.1, 0.3, 0.45]) {
        const bytes = Math.floor(mib * MIB);
        const reserve = Math.floor(bytes * share);
        const space = spaceOf({ free: bytes - reserve, held: 0, reserve, segmentBytes });
        if (space.entryBytes === 0) continue;
        const left = bytes - reserve - space.logBytes - space.segmentBytes;
        expect(left).toBeGreaterThanOrEqual(space.spareBytes - MIB / 4);
      }
    }
  });

  it('admits no entries unless there is space for both a snapshot and a minimal log', () => {
    const takes = (free: number, held: number, reserve: number): boolean =>
      spaceOf({ free: free * MIB, held: held * MIB, reserve: reserve * MIB, segmentBytes }).entryBytes > 0;
    expect(takes(29, 60, 30)).toBe(false);
    expect(takes(31, 60, 30)).toBe(true);
    expect(takes(31, 2, 30)).toBe(false);
    expect(takes(1, 0.5, 0)).toBe(false);
    expect(takes(2, 0.5, 0)).toBe(true);
  });

  it('lets a short log grow on a full disk, so that deletions are possible', () => {
    expect(spaceOf({ free: 0, held: 0, reserve: 30 * MIB, segmentBytes }).logBytes).toBe(MIB / 8);
  });

  it('limits the entry size so that one entry cannot fill the disk', () => {
    expect(spaceOf({ free: 20 * MIB, held: 4 * MIB, reserve: 0, segmentBytes }).entryBytes).toBe(12 * MIB);
    expect(spaceOf({ free: 20 * MIB, held: 4 * MIB, reserve: 20 * MIB, segmentBytes }).entryBytes).toBe(1.5 * MIB);
  });
});
