/** Work that frees memory continues at the memory limit: deletions, locks and queue workers. */

import { describe, expect, it } from 'vitest';
import type { Config } from '../../../../src/core/store/config.js';
import type { StoreOptions } from '../../../../src/core/store/store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import type { SimClient } from '../../../../src/testing/sim/client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { inCluster, tapped } from '../../../client/coordination/support.js';

type Simulated = Parameters<typeof tapped>[0];
const MiB = 1024 ** 2;
const value = 'v'.repeat(200);

async function setLimit(cluster: Pick<SimCluster, 'ask' | 'leader'>, bytes: number): Promise<void> {
  const request = `@cluster ${JSON.stringify({ request: 'limit', bytes })}`;
  expect(await cluster.ask(await cluster.leader(), request)).toBe('{"done":true}');
}

/** Repeats a command, many at a time, until the memory refuses it. Returns how often it has succeeded. */
async function untilFull(client: SimClient, line: (n: number) => string): Promise<number> {
  let [sent, done] = [0, 0];
  for (let last = ''; !/^ERR (OOM|out-of-memory) /.test(last); ) {
    for (let i = 0; i < 200; i++) client.send(line(sent++), (reply) => void (reply!.startsWith('ERR') || done++));
    last = (await client.ask(line(sent++)))!;
    if (!last.startsWith('ERR')) done++;
    expect(sent).toBeLessThan(50_000);
  }
  return done;
}

/** A backlog in a stream and a list, and then keys until not even the smallest one fits. */
async function fill(cluster: Simulated, bytes: number): Promise<SimClient> {
  const client = cluster.client(cluster.node(2), 'resp');
  await setLimit(cluster, bytes);
  await client.ask('XGROUP CREATE jobs workers 0 MKSTREAM');
  await client.ask(`RPUSH waiting ${value} ${value}`);
  await untilFull(client, () => 'XADD jobs * n 1234567890123456789012345678901234567890123456789012345678901234567890');
  await untilFull(client, (n) => `SET k${n} 1`);
  return client;
}

/** A key of each shape, above the limit. */
async function overfilled(cluster: Simulated): Promise<SimClient> {
  const client = cluster.client(cluster.node(2), 'resp');
  await client.ask(`SETRANGE large ${2 * MiB} x`);
  await client.ask(`HSET hash field ${value.repeat(20)}`);
  await client.ask(`RPUSH list ${value}`);
  await client.ask('SET small 1');
  await setLimit(cluster, MiB);
  return client;
}

async function expectWayOut(cluster: Simulated, client: SimClient): Promise<void> {
  const { db } = tapped(cluster);
  expect(await db.withLock('clean-up', () => 'held')).toBe('held');
  const election = db.election('scheduler');
  expect((await election.campaign('me')).held).toBe(true);
  await expect(db.set('more', value)).rejects.toMatchObject({ code: 'out-of-memory' });
  expect(await client.ask('XREADGROUP GROUP workers ada COUNT 100 STREAMS jobs >')).toContain('1234567890');
  expect(await client.ask('XAUTOCLAIM jobs workers a-worker-with-a-new-name 0 0')).toContain('1234567890');
  expect(await client.ask('LMOVE waiting active LEFT RIGHT')).toBe(`"${value}"`);
  const take = `redis.call('hset','job','state',redis.call('rpoplpush','waiting','active'))return(1)`;
  expect(await client.ask(`EVAL ${take} 0`)).toBe('(integer) 1');
  // Bull locks a job in a script of its own.
  const lock = `redis.call('set','job:lock','${value}')return(redis.call('zrem','priority','job'))`;
  expect(await client.ask(`EVAL ${lock} 0`)).toBe('(integer) 0');
  expect(await client.ask(`HSET other state ${value}`)).toMatch(/^ERR OOM /);
  expect(await tapped(cluster).db.delete('jobs')).toBe(true);
  await db.close();
}

describe('at the memory limit', () => {
  it('a new client can still delete keys, use locks and elections, and take jobs from queues', () =>
    inCluster(async (cluster) => expectWayOut(cluster, await fill(cluster, MiB))));

  it('deletions, locks and workers still work after the limit is set far below the data size', () =>
    inCluster(async (cluster) => {
      const client = await fill(cluster, 2 * MiB);
      await setLimit(cluster, MiB);
      await expectWayOut(cluster, client);
      const leader = await cluster.leader();
      await cluster.until(() => leader.lines.some((line) => line.includes('the data is within the memory limit')));
    }));

  it('workers that never acknowledge jobs cannot use up the reserve needed for claims, locks and sessions', () =>
    inCluster(async (cluster) => {
      const client = await fill(cluster, MiB);
      const taken = await untilFull(client, () => 'XREADGROUP GROUP workers ada COUNT 1 STREAMS jobs >');
      expect(taken).toBeGreaterThan(1_000);
      expect(await client.ask('XAUTOCLAIM jobs workers a-rescuer 0 0 COUNT 200')).toContain('1234567890');
      const { db } = tapped(cluster);
      // Sizes are rounded, so a waiter's sorted key needs more memory only for some names.
      for (let name = 'n'; name.length <= 16; name += 'n') {
        const order: number[] = [];
        await Promise.all([0, 1, 2].map((at) => db.withLock(name, () => order.push(at))));
        expect(order).toEqual([0, 1, 2]);
      }
      expect(await db.withLock('clean-up', () => db.delete('jobs'))).toBe(true);
    }));

  it("a script cannot count unfreed trash as free space beyond the consumers' share of the reserve", () =>
    inCluster(async (cluster) => {
      const client = cluster.client(cluster.node(1), 'resp');
      await client.ask(`HSET h a ${'v'.repeat(500_000)}`);
      await fill(cluster, MiB);
      expect(await client.ask(`EVAL return(redis.call('set','h',('v'):rep(2e5))) 0`)).toMatch(/^ERR OOM /);
    }));

  it.each([
    ['replaces a large string', `EVAL return(redis.call('set','large','${value}')) 0`, 'OK'],
    ['replaces a hash', `EVAL return(redis.call('set','hash','${value}')) 0`, 'OK'],
    ['stores a result over a large string', 'SORT list ALPHA STORE large', '(integer) 1'],
    ['deletes more than it adds', `EVAL redis.call('del','hash')return(redis.call('set','new','${value}')) 0`, 'OK'],
    ['renames a string', `RENAME small ${value}`, 'OK'],
    ['renames a hash', `RENAMENX hash ${value}`, '(integer) 1'],
    ['adds more than it deletes', `EVAL redis.call('del','hash')redis.call('set','new',('v'):rep(9e3)) 0`, 'ERR OOM '],
    ['adds an empty string', `EVAL redis.call('set','${value}','') 0`, 'ERR OOM '],
    ['copies', 'COPY list other', 'ERR OOM '],
  ])('a request that %s', (_, line, reply) =>
    inCluster(async (cluster) => {
      const client = await overfilled(cluster);
      expect((await client.ask(line))!.slice(0, reply.length)).toBe(reply);
    }));

  it.each([
    ['in a round', ''],
    ['on a thread', 'for i = 1, 3e6 do end'],
    ['as a chain', "for i = 1, 3e3 do redis.call('set', i, 1) redis.call('del', i) end for i = 1, 3e6 do end"],
  ])("a script with allow-oom may use only the consumers' share of the reserve, %s", (_, work) =>
    inCluster(async (cluster) => {
      await overfilled(cluster);
      const store = (flags: string, key: string) => {
        const source = `#!lua flags=${flags}\n${work} return redis.call('set', KEYS[1], ('v'):rep(3e4))`;
        return cluster.ask(cluster.node(2), `EVAL ${JSON.stringify(source)} 1 ${key}`);
      };
      expect(await store('allow-stale', 'a')).toMatch(/^ERR out-of-memory /);
      for (const key of 'abcd') expect(await store('allow-oom', key)).toBe('OK');
      expect(await store('allow-oom', 'e')).toMatch(/^ERR out-of-memory /);
    }));
});

it('a cluster that was far above its memory limit before data version 7 gets its reserve in a later entry', async () => {
  // Such a cluster has lowered its limit without recording the excess.
  const makeStore = (options: StoreOptions) => {
    const store = new WasmStore(options);
    const encode = store.configRecord.bind(store);
    const configRecord = (config: Config) => encode(config.limitBytes ? { ...config, excessBytes: undefined } : config);
    return Object.assign(store, { configRecord });
  };
  const cluster = new SimCluster('upgraded', ['wasm'], { makeStore });
  cluster.startAll();
  const node = await cluster.leader();
  for (let n = 0; n < 3; n++) expect(await cluster.ask(node, `SET k${n} ${'v'.repeat(900_000)}`)).toBe('OK');
  await setLimit(cluster, MiB);
  await cluster.until(() => node.lines.some((line) => line.includes('bytes above the memory limit')));
  await cluster.sleep(100);
  expect(await cluster.ask(node, 'SESSION')).toMatch(/^\(integer\) /);
});
