import { describe, expect, it } from 'vitest';
import { fillPattern } from '../../../src/core/log/segments/sector.js';
import type { DiskStep, SimDisk } from '../../../src/shared/env/sim-disk.js';
import { type CrashPoint, crashed, crashPoints, named } from './crash.js';
import { contents, entry, FOLDER, open, persist, SECOND_SEGMENT, settle, simDisk, simOptions, told } from './helper.js';
import { SMALL, Workload } from './workload.js';

/** These sweeps take seconds on a quiet machine, and must not fail on a busy one. */
const SWEEP = { timeout: 600_000 };

describe('a crash', () => {
  it(
    'no acknowledged entry is lost and no entry is invented, for any crash point and any surviving unsynced sectors',
    SWEEP,
    async () => {
      for (const seed of [1, 2]) {
        const { workload, points } = await crashPoints(seed, 40);
        expect(points.length).toBeGreaterThan(150);
        expect(points.at(-1)!.promised.acknowledged).toBeGreaterThan(20);
        for (const [number, point] of points.entries()) {
          for (const mode of ['drop', 'tear', 'kill'] as const) {
            const dice = seed * 100_000 + number;
            await named(`seed ${seed}, step ${number} (${point.at}), ${mode}`, async () => {
              await workload.check(crashed(point, mode, dice), point.promised);
            });
          }
        }
      }
    },
  );

  it('loses nothing while snapshots are taken, received and installed, and segments dropped', SWEEP, async () => {
    for (const seed of [1, 2, 3]) {
      const { workload, points } = await crashPoints(seed, 40, true);
      expect(points.at(-1)!.promised.finished).toBeGreaterThan(1);
      for (const [number, point] of points.entries()) {
        if (number % 3 !== seed % 3) continue;
        for (const mode of ['drop', 'tear', 'kill'] as const) {
          await named(`seed ${seed}, step ${number} (${point.at}), ${mode}`, async () => {
            await workload.check(crashed(point, mode, seed * 100_000 + number), point.promised);
          });
        }
      }
    }
  });

  it('a second crash during recovery loses nothing (every 7th crash point)', SWEEP, async () => {
    const { workload, points } = await crashPoints(4, 40, true);
    let checked = 0;
    for (let number = 0; number < points.length; number += 7) {
      const point = points[number]!;
      const first = crashed(point, 'tear', number);
      const inner: CrashPoint[] = [];
      first.onStep = (step, path) => {
        inner.push({ disk: first.fork(simOptions(number)), promised: point.promised, at: `${step} ${path}` });
      };
      await open(first, SMALL);
      first.onStep = () => {};
      for (const [i, again] of inner.entries()) {
        const mode = i % 3 === 0 ? 'kill' : 'tear';
        await named(`step ${number} (${point.at}), then ${i} (${again.at}), ${mode}`, async () => {
          await workload.check(crashed(again, mode, number * 1000 + i), again.promised);
        });
        checked++;
      }
    }
    expect(checked).toBeGreaterThan(300);
  });
});

describe('a torn batch at the start of its segment', () => {
  /**
   * Two entries in the first segment, a torn batch in the second, a spare segment after that, and space in the first.
   */
  async function torn(): Promise<{ disk: SimDisk; whole: string[] }> {
    const disk = simDisk();
    const log = await open(disk, SMALL);
    const entries = [entry(1, 1, 900), entry(2, 1, 100)];
    for (const each of entries) await persist(log, [each]);
    await persist(log, [entry(3, 1, 1600)]);
    await settle();
    const { identity } = log.dataDir;
    await log.close();
    expect(disk.list(FOLDER).filter((name) => name.endsWith('.seg')).length).toBe(3);
    const file = disk.content(SECOND_SEGMENT);
    fillPattern({ identity, generation: 1, segment: 2 }, 1536, file.subarray(1536, 2048));
    disk.plant(SECOND_SEGMENT, file);
    return { disk, whole: entries.map(told) };
  }

  it('stays truncated even if the next batch goes into the previous segment', async () => {
    const { disk, whole } = await torn();
    const log = await open(disk, SMALL);
    expect(contents(log)).toEqual(whole);
    const more = entry(3, 2, 100);
    log.append([more]);
    log.onPersisted = () => disk.crash('drop');
    log.flush();
    await settle();
    expect(contents(await open(disk, SMALL))).toEqual([...whole, told(more)]);
  });

  it('is truncated even if a second crash interrupts the truncation at any step', async () => {
    const { disk, whole } = await torn();
    const inner: SimDisk[] = [];
    disk.onStep = () => inner.push(disk.fork(simOptions()));
    await open(disk, SMALL);
    disk.onStep = () => {};
    expect(inner.length).toBeGreaterThan(8);
    for (const [step, point] of inner.entries()) {
      for (let seed = 1; seed <= 8; seed++) {
        const fork = point.fork(simOptions(seed));
        fork.crash('tear');
        await named(`step ${step}, seed ${seed}`, async () => {
          expect(contents(await open(fork, SMALL))).toEqual(whole);
        });
      }
    }
  });
});

describe('a failed disk operation', () => {
  /**
   * Lets the `nth` step of a kind fail, restarts the process, and checks what it finds. Returns false if there is no
   * such step.
   */
  async function fails(step: DiskStep, nth: number, evict: boolean, snapshots = false): Promise<boolean> {
    const disk = simDisk(nth);
    const workload = new Workload(disk, 5, snapshots);
    let count = 0;
    disk.onStep = (kind) => {
      if (kind === step) count++;
    };
    disk.fail(step, nth, 'io');
    await workload.run(40);
    if (count < nth) return false;
    disk.crash('kill');
    if (evict) disk.evict();
    await named(`${step} ${nth}, evict ${evict}`, () => workload.check(disk, workload.promised));
    return true;
  }

  for (const step of ['write', 'complete', 'sync', 'rename', 'syncDir', 'create', 'unlink'] as const) {
    it(`is fatal, and the next start reads the disk's contents, not the page cache's (${step})`, SWEEP, async () => {
      let nth = 1;
      for (; await fails(step, nth, nth % 2 === 0); nth++) await fails(step, nth, nth % 2 === 1);
      expect(nth).toBeGreaterThan(1);
    });

    it(`is also fatal while snapshots are taken and installed (${step}, every 5th)`, SWEEP, async () => {
      let nth = 1;
      while (await fails(step, nth, nth % 2 === 0, true)) nth += 5;
      expect(nth).toBeGreaterThan(1);
    });
  }
});
