/** The disk and the options of a node that keeps nothing: one of a test server, or `distributed --ephemeral`. */
import type { Env } from '../env/env.js';
import { MIB } from '../replica/health/memory.js';
import { SimDisk } from '../sim/disk.js';

export const memoryDisk = (defer: Env['timers']['defer']): SimDisk =>
  new SimDisk({ schedule: defer, random: Math.random });

/** The log takes memory here, so it is short. Small segments also shorten the start, which fills two with zeros. */
export const inMemoryOptions = { dataDir: '(memory)', segmentBytes: MIB / 4, snapshotLogBytes: 4 * MIB };

/** The part of a process's memory that is left for a node whose disk holds a log and two snapshots beside its data. */
export const memoryBesideDisk = (memoryBytes: number): number => Math.floor(memoryBytes / 3);
