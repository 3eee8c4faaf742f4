/**
 * `db.cache` on three nodes beside cache-manager on a Redis without a disk. One instance reads by Zipf's law, and a
 * second one, as another process would, writes once for 99 reads. A read is stale if it returns an older version than
 * was acknowledged before it began.
 */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect } from '../../../src/client/client.js';
import { SeededRandom } from '../../../src/sim/random.js';
import { loadPackage } from '../programs.js';
import type { Table } from '../results.js';
import { medianRateText, spreadText } from '../text.js';
import { zipf } from './caches.js';
import { measureAlternately, repeat, type Scenario, type Settings } from './scenario.js';

const keys = 10_000;
const inFlight = 50;
const ttlMs = 3_600_000;
const html = 'x'.repeat(1_000);

interface Page {
  readonly version: number;
  readonly html: string;
}

interface Instance {
  get(key: string): Promise<Page | undefined>;
  set(key: string, page: Page): Promise<unknown>;
}

/** Fills a cache, and returns its title and a function that measures it. */
async function sideOf(title: string, reader: Instance, writer: Instance) {
  const random = new SeededRandom('local cache');
  const acknowledged = Array.from({ length: keys + 1 }, () => ({ version: 0, at: 0 }));
  await Promise.all(acknowledged.map((_, key) => reader.set(`${key}`, { version: 0, html })));
  await Promise.all(acknowledged.map((_, key) => reader.get(`${key}`)));
  let calls = 0;
  async function measure(seconds: number) {
    let [reads, stale, maxAgeMs] = [0, 0, 0];
    async function call(): Promise<void> {
      const [key, version] = [zipf(random, keys), ++calls];
      // A server returns to its event loop between requests.
      if (version % 10 === 0) await nextIteration();
      if (version % 100 === 0) {
        await writer.set(`${key}`, { version, html });
        acknowledged[key] = { version, at: performance.now() };
        return;
      }
      const [last, began] = [acknowledged[key]!, performance.now()];
      reads++;
      if ((await reader.get(`${key}`))!.version >= last.version) return;
      stale++;
      maxAgeMs = Math.max(maxAgeMs, began - last.at);
    }
    const { count, rate } = await repeat(Array(inFlight).fill(call), seconds);
    return { rate: (rate * reads) / count, stalePercent: (100 * stale) / reads, maxAgeMs };
  }
  return { title, measure };
}

const hitValues = {
  '10 kB of text': { version: 0, html: 'x'.repeat(10_000) },
  '100 rows of three fields': {
    version: 0,
    html: '',
    rows: Array.from({ length: 100 }, (_, id) => ({ id, name: `user ${id}`, email: `user${id}@example.com` })),
  },
};

/** The time of one hit, with one read at a time. */
async function hitCosts(caches: Readonly<Record<string, Instance>>, { rounds, seconds }: Settings): Promise<Table> {
  const [sides, batch] = [Object.entries(caches).map(([title, cache]) => ({ title, cache })), 500];
  const rows = [['time of a hit', ...Object.keys(caches)]];
  for (const [key, value] of Object.entries(hitValues)) {
    for (const { cache } of sides) await cache.set(key, value);
    const medians = await measureAlternately(sides, rounds, async ({ cache }) => {
      const readBatch = async (): Promise<void> => {
        for (let i = 0; i < batch; i++) await cache.get(key);
        await nextIteration();
      };
      return { micros: 1e6 / batch / (await repeat([readBatch], seconds / 2)).rate };
    });
    rows.push([key, ...medians.map(({ micros, spread }) => `${micros.toPrecision(3)} µs${spreadText(spread.micros)}`)]);
  }
  return rows;
}

/** Returns a factory for cache-manager instances on this Redis. */
function managersOn(url: string) {
  type Manager = Instance & { disconnect(): Promise<unknown> };
  const { createCache } = loadPackage<{ createCache(options: object): Manager }>('test/redis', 'cache-manager');
  const { Keyv } = loadPackage<{ Keyv: new (options: object) => object }>('test/redis', 'keyv');
  const { default: Store } = loadPackage<{ default: new (url: string) => object }>('test/redis', '@keyv/redis');
  return (namespace: string, hasMemory = false) => {
    const memory = hasMemory ? [new Keyv({ serialization: false })] : [];
    return createCache({ ttl: ttlMs, stores: [...memory, new Keyv({ store: new Store(url), namespace })] });
  };
}

export const localCache: Scenario = {
  name: 'local-cache',
  title: 'A cache in the process',
  programs: ['redis-server'],
  async measure(fleet, settings) {
    const { rounds, seconds } = settings;
    const { host, port } = (await fleet.get('redisMemory')).service.targets[0]!;
    const { targets } = (await fleet.get('three')).service;
    const manager = managersOn(`redis://${host}:${port}`);
    const managers = [manager('plain'), manager('plain'), manager('tiers', true), manager('tiers', true)] as const;
    const dbs = [connect(targets), connect(targets)];
    const [reader, writer] = dbs.map((db) => db.cache<Page>('pages/', { ttlMs, timeoutMs: 60_000 }));
    try {
      const sides = [
        await sideOf('db.cache', reader!, writer!),
        await sideOf('cache-manager, Redis', managers[0], managers[1]),
        await sideOf('cache-manager, memory and Redis', managers[2], managers[3]),
      ];
      // The local copies take two rounds to fill.
      for (const side of sides) await side.measure(seconds);
      const medians = await measureAlternately(sides, rounds, (side) => side.measure(seconds));
      const rows = medians.map((one, at) => [
        sides[at]!.title,
        medianRateText(one, 'rate'),
        `${one.stalePercent.toFixed(2)} %`,
        `${one.maxAgeMs.toFixed()} ms`,
      ]);
      const hits = await hitCosts({ 'db.cache': reader!, 'cache-manager, Redis': managers[0] }, settings);
      return [[['', 'reads a second', 'stale reads', 'latest after a write'], ...rows], hits];
    } finally {
      await Promise.all([...dbs.map((db) => db.close()), ...managers.map((one) => one.disconnect())]);
    }
  },
};
