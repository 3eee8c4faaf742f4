/**
 * Whole clusters under faults, with many seeds, in two processes. Both run the seeds in the middle, which must go the
 * same way. SIM_SEEDS sets the number of seeds (720, which are ten simulated hours), SIM_FIRST the first one.
 */
import { describe, expect, it } from 'vitest';
import { crossings } from '../../../tools/sim/age.js';
import { faultKinds } from '../../../tools/sim/faults/faults.js';
import { simulateSeeds } from '../../support/simulate.js';

const whole = 720;
const wholeMs = 10 * 3_600_000;
const first = Number(process.env.SIM_FIRST ?? 1);
const count = Number(process.env.SIM_SEEDS ?? whole);
/** Seeds that both processes run. */
const shared = Math.min(20, count);
const timeoutMs = 600_000 + count * 20_000;
/** What faults cause, and what else happens during them. */
const consequences = [
  'leader dies in a joint membership',
  'removed node returns',
  'repaired',
  'stopped by itself',
  'up after its disk had lied',
];

/** The least that an average seed must have of transactions that append to collections. */
const mixedPerSeed = {
  'mixed commits': 10,
  'mixed conflicts': 3,
  'mixed commits with a fence': 1,
  'mixed commits refused by a fence': 0.5,
  'mixed commits confirmed by a retry': 1,
  'queued appends that met another type': 0.5,
};

describe('a cluster under faults', () => {
  it('passes every checker, and each seed is deterministic', { timeout: timeoutMs }, async () => {
    const middle = first + Math.floor(count / 2);
    const half = Math.ceil(shared / 2);
    const both = await Promise.all([
      simulateSeeds(first, middle + half - 1),
      simulateSeeds(Math.max(first, middle - half), first + count - 1),
    ]);
    const twice = Object.keys(both[0].traces).filter((seed) => seed in both[1].traces);
    expect(twice.length).toBeGreaterThanOrEqual(shared);
    for (const seed of twice) expect(both[1].traces[seed], `trace of seed ${seed}`).toBe(both[0].traces[seed]);
    if (count >= whole) expect(both[0].simulatedMs + both[1].simulatedMs).toBeGreaterThanOrEqual(wholeMs);
    const total = (of: 'faults' | 'counts', name: string) => both.reduce((sum, part) => sum + (part[of][name] ?? 0), 0);
    for (const name of [...faultKinds.map((kind) => kind.name), ...consequences])
      expect.soft(total('faults', name), name).toBeGreaterThan(0);
    for (const name of crossings) expect.soft(total('counts', name), name).toBeGreaterThan(0);
    const rare = [
      'entries handled twice',
      'events of writes',
      'fields seen expired',
      'flushed databases',
      'sleepers woken',
      'collections of 64 elements',
      'refused',
      'deadlines passed',
      'backups from memory',
      'watch resets',
      'fenced writes refused',
      'exclusive entries',
      'chains interrupted',
      'plain writes held',
      'log times held',
      'subtrees cut',
      'upgrades to large requests',
    ];
    const names = [
      'locks',
      'fenced writes',
      'fenced writes refused',
      'events watched',
      'watch resets',
      'acknowledged',
      'unknown',
      'refused',
      'commits',
      'conflicts',
      'snapshots',
      'ranges',
      'execs',
      'scripts',
      'scripts sent again',
      'libraries replaced',
      'function calls',
      'scripts led by the store in JavaScript',
      'elements delivered',
      'sleepers woken',
      'collections of 64 elements',
      'elections',
      'hashes',
      'fields seen expired',
      'events of writes',
      'flushed databases',
      'backups',
      'backups from memory',
      'marks of log feeds',
      'calls answered',
      'calls that mix a pipeline',
      'elements popped by connect',
      'elements of blpop',
      'elements of blmove',
      'entries consumed',
      'entries delivered again',
      'entries handled twice',
      'messages received',
      'subscription resets',
      'local hits',
      'misses computed once',
      'cache writes made up for',
      'computations that outlasted an outage',
      'calls of unknown outcome',
      'deadlines passed',
      'exclusive entries',
      'chains',
      'chains of several pieces',
      'chains interrupted',
      'footprints reserved',
      'requests parked',
      'plain writes held',
      'log times held',
      'large strings written',
      'subtrees cut',
      'upgrades to large requests',
    ];
    for (const name of names) expect.soft(total('counts', name), name).toBeGreaterThan(rare.includes(name) ? 0 : count);
    for (const [name, perSeed] of Object.entries(mixedPerSeed))
      expect.soft(total('counts', name), name).toBeGreaterThan(perSeed * count);
  });
});
