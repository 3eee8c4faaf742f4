/** What the log, STATUS and etcd's alarm say of a store that histories fill, and whether their remedies work. */
import { expect, it } from 'vitest';
import type { NodeStatus } from '../../../../src/node/server/clients/status.js';
import { MIB } from '../../../../src/shared/base/sizes.js';
import { shortagesOf } from '../../../../src/shared/protocol/shortage.js';
import { scene } from '../../../node/etcd/server/scene.js';
import { change } from '../../../support/sim-clusters.js';

const value = 'v'.repeat(20_000);
const day = 86_400_000;

async function sceneOf(declaration: object) {
  const base = await scene(declaration, { memoryLimitBytes: 4 * MIB });
  const { cluster, ask } = base;
  const json = async (id: number, line: string) => JSON.parse((await cluster.ask(cluster.node(id), line))!);
  const status = (id = 2): Promise<NodeStatus> => json(id, 'STATUS');
  const warning = async () => shortagesOf([await status()])[0]?.text;
  const logged = (pattern: RegExp, id = 2) => cluster.node(id).lines.filter((line) => pattern.test(line));
  /** Writes until a write is refused, or `count` times. */
  async function write(keyOf: (n: number) => string, count = Number.POSITIVE_INFINITY): Promise<void> {
    for (let n = 0; n < count && (await ask(['SET', keyOf(n), value + n])) === 'OK'; n++);
    await cluster.sleep(2_000);
  }
  return { ...base, json, status, warning, logged, write };
}

it.each([
  ['a smaller size', () => ({ action: 'add', maxBytes: MIB })],
  ['a window', () => ({ action: 'add', isWindow: true })],
  ['a trim', (before: number) => ({ action: 'trim', before })],
])('names a kept history that fills the store, which %s frees', async (_, remedy) => {
  const { cluster, ask, request, revision, warning, logged, write } = await sceneOf({ keepMs: day, maxBytes: 8 * MIB });
  await write(() => 'h/a');
  const text =
    /is reached: .*; kept histories take \d\.\d MiB \("h\/" \d\.\d MiB\), .*--size SIZE or --window, or history trim/;
  expect(await warning()).toMatch(text);
  expect(await warning()).not.toContain('delete keys');
  expect(logged(text)).toHaveLength(1);
  expect(await cluster.ask(cluster.node(1), `SET a ${value}${value}`)).toMatch(
    /^ERR out-of-memory .*distributed status/,
  );
  expect(await request(remedy(await revision()))).toEqual({ done: true });
  await write((n) => `other/${n}`, 100);
  expect([await ask('EXISTS other/99'), await warning()]).toEqual([1, undefined]);
});

it('names keys, histories and caches by their size, and deleting keys without a history helps', async () => {
  const { cluster, ask, warning, write } = await sceneOf({ keepMs: day });
  await change(cluster, { request: 'cache', prefix: btoa('pages/'), evicts: true });
  await write(() => 'h/a', 25);
  await write((n) => `pages/${n}`, 5);
  await write((n) => `jobs/${n}`, 155);
  expect(await warning()).toMatch(
    /is near: .*; keys outside caches take 3\.\d MiB, kept histories take .*, caches take .*; delete keys that have no kept history, or shrink/,
  );
  await ask(['DEL', ...Array.from({ length: 100 }, (_, n) => `jobs/${n}`)]);
  await cluster.sleep(2_000);
  expect(await warning()).toBeUndefined();
});

it.each([false, true])('does not count what a window can give back; with a cache: %s', async (hasCache) => {
  const { cluster, json, status, warning, logged, write } = await sceneOf({ isWindow: true, maxBytes: 8 * MIB });
  if (hasCache) await change(cluster, { request: 'cache', prefix: btoa('pages/'), evicts: true });
  await write(() => 'h/a', 250);
  for (const id of [1, 2, 3]) {
    const { memory } = await status(id);
    expect(memory.logical).toBeGreaterThan(0.9 * memory.limit);
    expect([memory.level, logged(/memory limit is (near|reached)/, id)]).toEqual(['ok', []]);
    expect(await json(id, 'METRICS')).toMatchObject({ distributed_memory_evictable: 1 });
  }
  await write((n) => `jobs/${n}`, 180);
  expect(await warning()).toMatch(/is near: .*windows take .*; delete keys, or raise/);
  expect(await json(2, 'METRICS')).toMatchObject({ distributed_memory_evictable: 0 });
});

it('warns once of histories of 0.14 that may take a quarter of the limit each, and counts no loss at their size', async () => {
  const { cluster, request, ask } = await scene({}, { memoryLimitBytes: 4 * MIB, maxDataVersion: 14 });
  const warnings = () => cluster.node(2).lines.filter((line) => line.includes('kept histories may grow'));
  await request({ action: 'add', prefix: btoa('i/') });
  await cluster.sleep(2_000);
  expect(warnings()).toEqual([]);
  await request({ action: 'add', prefix: btoa('j/') });
  for (let n = 0; n < 70; n++) await ask(['SET', 'h/a', value + n]);
  await cluster.sleep(3_000);
  expect(warnings()).toEqual([
    expect.stringContaining('3.0 MiB ("h/" 1.0 MiB, "i/" 1.0 MiB, "j/" 1.0 MiB), which is 75 %'),
  ]);
  const metrics = JSON.parse((await cluster.ask(cluster.node(1), 'METRICS'))!);
  expect(metrics.distributed_history_losses_total).toEqual({ '0:h/': 0, '0:i/': 0, '0:j/': 0 });
});

it("raises NOSPACE on all nodes while etcd's puts are refused, and not while only other writes are", async () => {
  const { cluster, ask, clientOf, write } = await sceneOf({ isWindow: true });
  const [first, second] = [clientOf(1), clientOf(2)];
  const alarms = async () => [await first.call('Status'), await second.call('Status')];
  await write((n) => `jobs/${n}`);
  await second.call('Put', { key: 'h/a', value: 'v' });
  expect(await alarms()).toMatchObject([{ errors: [] }, { errors: [] }]);
  const large = { key: 'h/b', value: 'v'.repeat(200_000) };
  await expect(second.call('Put', large)).rejects.toThrow('etcdserver: mvcc: database space exceeded');
  await cluster.sleep(2_000);
  expect(await alarms()).toMatchObject([1, 2].map((id) => ({ errors: [`memberID:${id} alarm:NOSPACE `] })));
  await ask(['DEL', ...Array.from({ length: 20 }, (_, n) => `jobs/${n}`)]);
  await second.call('Put', large);
  expect(await alarms()).toMatchObject([{ errors: [] }, { errors: [] }]);
});

it('names a kept history only to users who may use its keys', async () => {
  const { cluster, ask } = await sceneOf({ keepMs: day });
  await ask('ACL SETUSER mine on >secret ~h/* +@all -@admin', 'ACL SETUSER other on >secret ~other/* +@all -@admin');
  for (const user of ['mine', 'other']) {
    const client = cluster.client(cluster.node(1));
    expect(await client.ask(`AUTH ${user} secret`)).toBe('OK');
    for (const line of ['STATUS', 'METRICS']) expect((await client.ask(line))!.includes('h/')).toBe(user === 'mine');
  }
});
