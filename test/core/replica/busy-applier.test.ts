/** What a node does beside its applier: it answers reads, and frees old versions. */
import { expect, it } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

/** Simulated work takes no time, so no real flood would outlast a read. This store plays one. */
class FloodedStore extends WasmStore {
  /** Slices for which `apply` goes on after the next entry, as if more had been staged. */
  slicesLeft = 0;
  onFlood: (() => void) | undefined;
  lastSlot = 0;

  override feed(slot: number, chunk: Uint8Array): void {
    this.lastSlot = slot;
    super.feed(slot, chunk);
  }

  override apply(): ReturnType<WasmStore['apply']> {
    const outcome = super.apply();
    if (outcome !== 'done' || this.slicesLeft === 0) return outcome;
    this.slicesLeft--;
    this.onFlood?.();
    return 'more';
  }
}

async function started(seed: string) {
  let store: FloodedStore | undefined;
  const cluster = new SimCluster(seed, ['wasm'], {
    makeStore: (options) => (store = new FloodedStore(options)),
  });
  cluster.startAll();
  const client = cluster.client(cluster.node(1));
  expect(await cluster.ask(cluster.node(1), 'SET key old')).toBe('OK');
  return { cluster, client, store: store! };
}

it('answers a read whose index is applied while the applier still has work', async () => {
  const { cluster, client, store } = await started('flood');
  const before = store.stats().counters.reads;
  let waitedSlices = 0;
  store.slicesLeft = 1_000;
  store.onFlood = () => {
    if (waitedSlices === 0) store.feed(store.lastSlot, Buffer.from('GET key\n'));
    if (store.stats().counters.reads === before) waitedSlices++;
  };
  client.sendRaw(Buffer.from('SET key new\n'));
  await cluster.until(() => store.slicesLeft === 0 && store.stats().counters.reads > before);
  expect(waitedSlices).toBeLessThan(5);
});

it('frees old record versions when a transaction ends, without waiting for another write', async () => {
  const { cluster, client, store } = await started('idle');
  const fill = async (value: string) => {
    const end = store.stats().counters.applied + 20_000;
    client.sendRaw(Buffer.from(Array.from({ length: 20_000 }, (_, i) => `SET key${i} ${value}\n`).join('')));
    await cluster.until(() => store.stats().counters.applied >= end);
  };
  await fill('old');
  const reader = cluster.client(cluster.node(1));
  expect(await reader.ask('BEGIN')).toBe('OK');
  const { usedBytes } = store.stats();
  await fill('new');
  expect(store.stats().usedBytes).toBeGreaterThan(usedBytes + 900_000);
  expect(await reader.ask('ROLLBACK')).toBe('OK');
  await cluster.until(() => store.stats().usedBytes < usedBytes + 100_000, 1_000);
});

it('a node stops if its store reports "done" without having applied all entries', async () => {
  const { cluster, client, store } = await started('idle store');
  store.apply = () => 'done';
  client.sendRaw(Buffer.from('SET key new\n'));
  await cluster.until(() => cluster.node(1).failure !== undefined);
  expect(cluster.node(1).failure).toContain('the store is done, but not with the last entry that it received');
});
