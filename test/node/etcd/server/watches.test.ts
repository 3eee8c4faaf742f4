/** Watches: slow clients, large revisions, many watchers, and changes of the cluster. */
import fc from 'fast-check';
import { expect, it, onTestFinished, vi } from 'vitest';
import { contains } from '../../../../src/execution/commands/etcd/requests.js';
import { RangeIndex } from '../../../../src/node/etcd/watch/range-index.js';
import { MIB } from '../../../../src/shared/base/sizes.js';
import { all, numbered, put, scene } from './scene.js';

it('makes events of the writes and expiries of the other protocols, but not of collections', async () => {
  const { cluster, ask, watch } = await scene();
  const { events } = await watch({ ...all, prev_kv: true });
  await ask('HSET h/hash f 1', 'SET h/a 1 PX 500', 'DEL h/hash', 'SET h/b 1', 'DEL h/b', 'RPUSH h/b 1', 'SET other 1');
  await cluster.sleep(2_000);
  const seen = events().map(({ type, kv, prev_kv }) => `${type} ${kv.key} ${prev_kv?.value}`);
  expect(seen).toEqual(['PUT h/a undefined', 'PUT h/b undefined', 'DELETE h/b 1', 'DELETE h/a 1']);
});

it('holds little for a client that does not read, gives it no progress, and lets it catch up', async () => {
  const { cluster, putAll, watch, pooledBytes, revision } = await scene();
  const [slow, quick] = [await watch(all), await watch(all)];
  slow.stream.setPaused(true);
  const keys = numbered(200);
  for (const key of keys) await putAll([key], 'v'.repeat(50_000));
  slow.stream.send({ progress_request: {} });
  await cluster.until(() => quick.events().length === 200);
  expect(pooledBytes()).toBeLessThan(500_000);
  slow.stream.setPaused(false);
  await cluster.until(() => slow.responses.at(-1)!.watch_id === -1);
  expect(slow.events().map(({ kv }) => kv.key)).toEqual(keys);
  expect(slow.responses.at(-1)!.header.revision).toBe(await revision());
  await cluster.until(() => pooledBytes() === 0);
});

it('ends a watcher that has fallen behind the history with the revision at which it can begin', async () => {
  const { cluster, putAll, watch } = await scene({ maxBytes: MIB });
  const slow = await watch(all);
  slow.stream.setPaused(true);
  for (let i = 0; i < 100; i++) await putAll(['h/a'], `${i}`.padEnd(50_000));
  slow.stream.setPaused(false);
  await cluster.until(() => slow.responses.at(-1)!.canceled);
  expect(slow.events().map(({ kv }) => kv.version)).toEqual(slow.events().map((_, i) => i + 1));
  const again = await watch({ ...all, start_revision: slow.responses.at(-1)!.compact_revision });
  await cluster.until(() => again.events().at(-1)?.kv.version === 100);
});

it.each([
  ['connections', 200],
  ['streams of a busy connection', 30],
])('evicts %s that do not read when they fill the pool, and serves one that does', async (kind, count) => {
  const { cluster, putAll, watch, pooledBytes, clientOf, client } = await scene(
    {},
    { memoryBytes: 128 * MIB, memoryLimitBytes: 64 * MIB },
  );
  const stalled = [];
  const isShared = kind !== 'connections';
  for (let i = 0; i < count; i++) stalled.push(await (isShared ? watch(all) : clientOf(2).watch(all)));
  cluster.clients.timers.every(100, () => client.peer.readBytes++);
  for (const { stream } of stalled) stream.setPaused(true);
  const quick = await watch(all);
  const since = cluster.now;
  let peak = 0;
  for (const key of numbered(5)) await putAll([key], 'v'.repeat(200_000));
  await cluster.until(() => {
    peak = Math.max(peak, pooledBytes());
    return quick.events().length === 5;
  });
  expect(cluster.now - since).toBeLessThan(15_000);
  expect(peak).toBeLessThan(9 * MIB);
  expect(stalled.some(({ ends }) => ends.length > 0)).toBe(true);
  expect(quick.ends).toEqual([]);
});

it('sends a large revision whole, or in fragments to a watcher that takes them', async () => {
  const { cluster, call, putAll, watch, pooledBytes } = await scene();
  const keys = numbered(4_000);
  await putAll(keys, 'v'.repeat(1_000));
  const [whole, inParts] = [
    await watch({ ...all, prev_kv: true }),
    await watch({ ...all, prev_kv: true, fragment: true }),
  ];
  const few = await watch({ key: keys[3_000], range_end: keys[3_002] }, { key: keys[7] });
  await call('DeleteRange', all);
  await putAll(['h/later']);
  await cluster.until(() =>
    [whole, inParts].every(({ responses }) => responses.at(-1)!.events[0]?.kv.key === 'h/later'),
  );
  expect(whole.responses.map(({ events }) => events.length)).toEqual([0, 4_000, 1]);
  expect(inParts.responses.map(({ fragment }) => fragment)).toEqual([false, true, true, true, false, false]);
  expect(inParts.events()).toEqual(whole.events());
  expect(whole.events().map(({ kv }) => kv.key)).toEqual([...keys, 'h/later']);
  expect(
    few
      .events()
      .map(({ kv }) => kv.key)
      .sort(),
  ).toEqual([keys[7], keys[3_000], keys[3_001]]);
  await cluster.until(() => pooledBytes() === 0);
});

it('reports a revision that exceeds the limit of a reply as compacted', async () => {
  const { cluster, call, putAll, watch } = await scene(
    { maxBytes: 20 * MIB },
    { memoryBytes: 64 * MIB, memoryLimitBytes: 40 * MIB },
  );
  for (const key of numbered(9)) await putAll([key], 'v'.repeat(MIB));
  const { responses } = await watch({ ...all, prev_kv: true });
  const { header } = await call('DeleteRange', all);
  await cluster.until(() => responses.length > 1);
  expect(responses[1]).toMatchObject({ canceled: true, compact_revision: header.revision + 1, events: [] });
});

it('reads the store no more often for a write among 10,000 watchers of other keys', async () => {
  const { cluster, putAll, watch, nodeOf, pooledBytes } = await scene();
  const { events } = await watch({ key: 'h/a' });
  const listings = vi.spyOn(nodeOf(2).replica.store, 'keys');
  onTestFinished(() => listings.mockRestore());
  async function listingsOfWrites(): Promise<number> {
    listings.mockClear();
    for (const count = events().length + 10; events().length < count; await cluster.sleep(10)) await putAll(['h/a']);
    return listings.mock.calls.length;
  }
  const alone = await listingsOfWrites();
  const others = await watch(...numbered(10_000, 'h/w').map((key) => ({ key: `${key}/`, range_end: `${key}0` })));
  expect(await listingsOfWrites()).toBeLessThan(alone + 10);
  expect(nodeOf(2).etcd!.figures.watchers).toBe(10_001);
  others.stream.close();
  await cluster.until(() => nodeOf(2).etcd!.figures.watchers === 1 && pooledBytes() === 0);
});

it('lets a watcher of a quiet prefix catch up without reading the changes of others', async () => {
  const { cluster, putAll, watch, nodeOf, revision } = await scene();
  const start_revision = await revision();
  await putAll([...numbered(20_000), 'h/quiet/a']);
  const listings = vi.spyOn(nodeOf(2).replica.store, 'keys');
  onTestFinished(() => listings.mockRestore());
  const { events } = await watch({ key: 'h/quiet/', range_end: 'h/quiet0', start_revision: start_revision + 1 });
  await cluster.until(() => events().length === 1);
  expect(listings.mock.results.flatMap(({ value }) => value).length).toBeLessThan(100);
});

it('refuses watchers beyond the limit of a node, and counts long ranges as several', async () => {
  const { watch } = await scene();
  const { responses } = await watch(...Array(1_600).fill({ key: 'h/'.padEnd(16_000, 'k') }));
  expect(responses.filter(({ canceled }) => !canceled)).toHaveLength(1_587);
  expect(responses.at(-1)!.cancel_reason).toMatch(/ResourceExhausted desc = etcdserver: too many requests/);
});

it('sends notices of progress only to idle watchers that ask, and none before a start in the future', async () => {
  const { cluster, watch, ask, revision } = await scene();
  const notified = { ...all, progress_notify: true };
  const { responses } = await watch(all, notified, { ...notified, start_revision: 1e9 });
  await ask('SET other 1');
  await cluster.sleep(5_100);
  expect(responses.slice(3)).toMatchObject([{ watch_id: 1, events: [], header: { revision: await revision() } }]);
});

it('ends only the watchers whose keys gain or lose a history', async () => {
  const { cluster, watch, request, call, ask } = await scene();
  await ask('SET i/old 1');
  const { responses } = await watch(all, { key: 'h/', range_end: 'j' }, { key: 'other' });
  expect(responses[2]!.cancel_reason).toMatch(/distributed history add/);
  await request({ action: 'add', prefix: btoa('i/') });
  const both = await watch({ key: 'h/', range_end: 'j' });
  await call('Txn', { success: [put('i/a'), put('h/a')] });
  await request({ action: 'remove' });
  await cluster.sleep(100);
  const summary = (list: typeof responses) =>
    list.map(({ watch_id, events, canceled }) => [watch_id, canceled || events.length]);
  expect(summary(responses.slice(3))).toEqual([
    [1, true],
    [0, 1],
    [0, true],
  ]);
  expect(summary(both.responses.slice(1))).toEqual([
    [0, 2],
    [0, true],
  ]);
});

it('goes on after its node has caught up by a snapshot', async () => {
  const { cluster, watch, clientOf, nodeOf } = await scene({}, { segmentBytes: 8_192, snapshotLogBytes: 8_192 });
  const { events } = await watch(all);
  cluster.partition(cluster.node(2));
  for (const key of numbered(300)) await clientOf(1).call('Put', { key, value: 'v'.repeat(500) });
  await cluster.sleep(20_000);
  cluster.heal();
  await cluster.until(() => events().length === 300);
  expect(nodeOf(2).replica.meters.snapshotsInstalled).toBeGreaterThan(0);
});

it('ends the streams that need a leader on a node without one, and all streams when the node stops', async () => {
  const { cluster, clientOf } = await scene();
  const demanding = clientOf(2);
  demanding.client.needsLeader = true;
  const [first, second] = [await demanding.watch(all), await clientOf(2).watch(all)];
  cluster.partition(cluster.node(2));
  await cluster.until(() => first.ends.length > 0);
  await expect(demanding.call('Range', { ...all, serializable: true })).rejects.toThrow('etcdserver: no leader');
  expect(await clientOf(2).call('Range', { ...all, serializable: true })).toMatchObject({ count: 0 });
  expect([first.ends, second.ends]).toEqual([[{ code: 14, text: 'etcdserver: no leader' }], []]);
  void cluster.node(2).running!.stop();
  await cluster.until(() => second.ends.length > 0);
  expect(second.ends).toEqual([{ code: 14, text: 'etcdserver: server stopped' }]);
});

it('the index finds exactly the ranges that have a key', () => {
  const key = fc.string({ unit: fc.constantFrom('\0', 'a', 'b', '\xff'), maxLength: 3 });
  fc.assert(
    fc.property(fc.array(fc.tuple(key, key)), fc.array(key), (bounds, keys) => {
      const index = new RangeIndex<{ range: readonly [string, string] }>();
      const members = bounds.map(([from, to]) => ({ range: [from, from < to ? to : `${from}\0`] as const }));
      for (const member of members) index.add(member);
      for (const member of members.splice(0, members.length >> 2)) index.delete(member);
      for (const one of keys) {
        const found = [...index.groupsOf(one)].flatMap((group) => [...group.members]);
        expect(new Set(found)).toEqual(new Set(members.filter(({ range }) => contains(range, one))));
      }
    }),
  );
});

it('refuses a new call that needs a leader at once, and lets an open or resumed stream wait for a failover', async () => {
  const { cluster, clientOf } = await scene();
  const { client, call, watch } = clientOf(2);
  client.needsLeader = true;
  const { ends, events } = await watch(all);
  cluster.kill(cluster.node(1));
  await cluster.sleep(20);
  await expect(call('Range', all)).rejects.toThrow('etcdserver: no leader');
  const resumed = await watch(all);
  await clientOf(2).call('Put', { key: 'h/a' });
  await cluster.until(() => events().length + resumed.events().length === 2);
  expect([ends, resumed.ends]).toEqual([[], []]);
});

it('keeps the watchers of a stream through an outage of a minute, and creates a new one after it', async () => {
  const { cluster, call, watch } = await scene();
  const { stream, ends, events } = await watch({ key: 'h/a' });
  cluster.partition(cluster.node(2));
  stream.send({ create_request: { key: 'h/b' } });
  await expect(call('Range', all)).rejects.toMatchObject({ code: 14, message: 'etcdserver: request timed out' });
  await cluster.sleep(60_000);
  cluster.heal();
  await cluster.sleep(5_000);
  for (const key of ['h/a', 'h/b']) await call('Put', { key });
  await cluster.sleep(100);
  expect([events().map(({ kv }) => kv.key), ends]).toEqual([['h/a', 'h/b'], []]);
});

it('watches from the revision of a range that directly follows a declaration', async () => {
  const { cluster, call, watch, request, putAll } = await scene();
  await request({ action: 'add', prefix: btoa('i/') });
  const { header } = await call('Range', { key: 'i/a' });
  const { responses } = await watch({ key: 'i/a', start_revision: header.revision });
  await putAll(['i/a']);
  await cluster.until(() => responses.length > 1);
  expect(responses[1]).toMatchObject({ canceled: false, events: [{ kv: { key: 'i/a' } }] });
});
