/** Scripts that are loaded on one node are known on all, also after a restart, until SCRIPT FLUSH. */
import { expect, it } from 'vitest';
import { type ScriptRecord, scriptKey } from '../../../src/core/store/config.js';
import { versions } from '../../../src/core/store/store.js';
import { KeptScripts } from '../../../src/execution/executor/scripts/kept.js';
import { sha1 } from '../../../src/shared/env/sha1.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

async function started(seed: string): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  while (!(await cluster.ask(cluster.node(1), 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
    await cluster.sleep(50);
  return cluster;
}

const clientsOf = (cluster: SimCluster): readonly SimClient[] =>
  cluster.nodes.map((node) => cluster.client(node, 'resp'));
const all = (clients: readonly SimClient[], line: string) => Promise.all(clients.map((client) => client.ask(line)));
const noScript = 'ERR NOSCRIPT No matching script. Please use EVAL.';

it('every node knows a script once SCRIPT LOAD replies, even after all lose power', async () => {
  const cluster = await started('kept scripts');
  const digest = sha1('return{KEYS[1],ARGV[1]}');
  for (const node of cluster.nodes) {
    const source = `return"${node.id}"`;
    expect(await cluster.client(node, 'resp').ask(`SCRIPT LOAD ${source}`)).toBe(`"${sha1(source)}"`);
    const replies = await all(clientsOf(cluster), `EVALSHA ${sha1(source)} 0`);
    expect(replies).toEqual(Array.from({ length: 3 }, () => `"${node.id}"`));
  }
  await cluster.client(cluster.node(2), 'resp').ask('SCRIPT LOAD return{KEYS[1],ARGV[1]}');
  for (const node of cluster.nodes) cluster.powerOff(node);
  for (const node of cluster.nodes) cluster.restart(node);
  await cluster.leader();
  for (const client of clientsOf(cluster)) {
    expect(await client.ask(`EVALSHA ${digest} 1 k a`)).toBe('["\\"k\\"","\\"a\\""]');
    for (const line of ['MULTI', `EVALSHA ${sha1('return"3"')} 0`]) await client.ask(line);
    expect(await client.ask('EXEC')).toBe('["\\"3\\""]');
  }
});

it('a script sent with EVAL becomes known to other nodes once a client uses its digest', async () => {
  const cluster = await started('shared scripts');
  const [one, two] = clientsOf(cluster) as [SimClient, SimClient];
  const byDigest = `EVALSHA ${sha1('return"eval"')} 0`;
  for (const _ of ['at first', 'after SCRIPT FLUSH']) {
    expect(await one.ask('EVAL return"eval" 0')).toBe('"eval"');
    expect(await two.ask(byDigest)).toBe(noScript);
    expect(await one.ask(byDigest)).toBe('"eval"');
    const until = cluster.now + 5_000;
    while ((await two.ask(byDigest)) === noScript && cluster.now < until) await cluster.sleep(10);
    expect(await two.ask(byDigest)).toBe('"eval"');
    expect(await two.ask('SCRIPT FLUSH')).toBe('OK');
  }
});

it('SCRIPT FLUSH on one node removes the scripts on all nodes', async () => {
  const cluster = await started('flushed scripts');
  const clients = clientsOf(cluster);
  await clients[0]!.ask('SCRIPT LOAD return"loaded"');
  await clients[1]!.ask('EVAL return"sent" 0');
  expect(await clients[2]!.ask('SCRIPT FLUSH')).toBe('OK');
  const exist = `SCRIPT EXISTS ${sha1('return"loaded"')} ${sha1('return"sent"')}`;
  expect(await all(clients, exist)).toEqual(clients.map(() => '["(integer) 0","(integer) 0"]'));
  await clients[1]!.ask('SCRIPT LOAD return"loaded"');
  expect(await all(clients, exist)).toEqual(clients.map(() => '["(integer) 1","(integer) 0"]'));
});

it('SCRIPT LOAD without a majority replies with a retryable CLUSTERDOWN', async () => {
  const cluster = await started('lonely scripts');
  const [one, two, three] = cluster.nodes as [
    (typeof cluster.nodes)[0],
    (typeof cluster.nodes)[0],
    (typeof cluster.nodes)[0],
  ];
  cluster.powerOff(two);
  cluster.powerOff(three);
  expect(await cluster.client(one, 'resp').ask('SCRIPT LOAD return"lonely"')).toMatch(/^ERR CLUSTERDOWN /);
});

it('the most recently stored scripts are kept when there is no space for all', () => {
  const records = new Map<string, Uint8Array>();
  const kept = new KeptScripts();
  const take = ({ place, value }: ScriptRecord): void => {
    records.set(scriptKey(place), value);
    kept.read((key) => records.get(key));
  };
  const sources = Array.from({ length: 100 }, (_, i) => `return "${i}${'\xff'.repeat(9_000)}"`);
  for (const source of sources) take(kept.with(source)!);
  const known = sources.map((source) => kept.source(sha1(source)) === source);
  const lost = known.indexOf(true);
  // 33 records have three each, and the last one has one.
  expect(lost).toBe(100 - (15 * 3 + 1));
  expect(known.slice(lost)).not.toContain(false);
  expect(Math.max(...[...records.values()].map(({ length }) => length))).toBeLessThanOrEqual(65_536);
  expect(kept.with('x'.repeat(65_536))).toBeUndefined();
  take(kept.without());
  expect(sources.filter((source) => kept.source(sha1(source)) !== undefined)).toEqual([]);
  take(kept.with(sources[0]!)!);
  expect(kept.source(sha1(sources[0]!))).toBe(sources[0]);
});
