/**
 * What a cluster endures: full load, and the deaths of its leaders. `npm run soak -- --endurance` loads it
 * for ten minutes and kills 50 leaders. Here it gets five million writes, and loses a few.
 */
import { afterEach, describe, expect, it } from 'vitest';
import { type LoadOptions, runLoad } from '../../../src/apps/bench/load.js';
import { Cluster, directoryBytes, residentBytes } from '../../support/cluster.js';
import { runDurability } from '../../support/durability.js';
import { soak } from '../../support/soak.js';

let cluster: Cluster | undefined;
afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

function load(of: Cluster, options: Pick<LoadOptions, 'clients' | 'pipeline' | 'seconds'>): ReturnType<typeof runLoad> {
  const targets = of.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
  const fixed = { readRatio: 0, valueSize: 100, keys: 10_000, warmupSeconds: 0, preload: false };
  return runLoad({ targets, ...fixed, ...options });
}

const MB = 1e6;

describe('under full load', () => {
  it(
    'five million overwrites cause no election and no memory growth, and data directories stay under 300 MiB',
    async () => {
      cluster = await Cluster.start();
      await load(cluster, { clients: 48, pipeline: 64, seconds: 2 });
      const before = await cluster.settled();
      const terms = new Set(before.map(({ term }) => term));
      const started = performance.now();
      const samples: { writes: number; folder: number; memory: number }[] = [];
      let writes = 0;
      while (writes < 5_000_000 || performance.now() - started < soak.loadSeconds * 1_000) {
        const { sent, errors, firstErrors } = await load(cluster, { clients: 48, pipeline: 64, seconds: 3 });
        expect(errors, firstErrors.join('; ')).toBe(0);
        writes += sent.sets;
        const folder = Math.max(...cluster.nodes.map(directoryBytes));
        const memory = Math.max(...cluster.nodes.map((node) => residentBytes(node.pid)));
        samples.push({ writes, folder, memory });
        soak.log(
          `${(writes / 1e6).toFixed(1)} M: ${(folder / MB).toFixed(0)} MB of files, ${(memory / MB).toFixed(0)} MB of memory`,
        );
      }
      const curve = (of: 'folder' | 'memory') => samples.map((sample) => (sample[of] / MB).toFixed(0)).join(' ');
      console.log(
        `${writes} overwrites of 10,000 keys in ${((performance.now() - started) / 1_000).toFixed(0)} s; largest folder, MB: ${curve('folder')}; largest process, MB: ${curve('memory')}`,
      );
      const after = await cluster.settled();
      expect(new Set(after.map(({ term }) => term))).toEqual(terms);
      expect(new Set(after.map(({ leader }) => leader))).toEqual(new Set(before.map(({ leader }) => leader)));
      expect(after.map(({ keys }) => keys)).toEqual([10_000, 10_000, 10_000]);
      expect(new Set(after.map(({ stateHash }) => stateHash)).size).toBe(1);
      expect(Math.max(...samples.map(({ folder }) => folder))).toBeLessThan(300 * 1024 ** 2);
      const half = samples.length >> 1;
      const maximum = (some: typeof samples) => Math.max(...some.map(({ memory }) => memory));
      expect(maximum(samples.slice(half)), curve('memory')).toBeLessThan(1.15 * maximum(samples.slice(0, half)));
    },
    soak.timeoutMs,
  );
});

it(
  'writes resume after each death of a leader, and no acknowledged write is lost',
  async () => {
    cluster = await Cluster.start();
    const { recoveries, ...report } = await runDurability(cluster, {
      rounds: soak.leaderDeaths,
      victims: ['leader'],
      log: soak.log,
    });
    console.log(`fail-over: ${JSON.stringify(report)}`);
    expect(recoveries.length).toBe(soak.leaderDeaths);
  },
  soak.timeoutMs,
);
