/** CHANGES in a simulated cluster: waits beside timeouts, lagging and cut-off nodes, snapshots and permissions. */
import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import type { SimClient } from '../../../../src/testing/sim/client.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';

async function started(options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster('changes', ['wasm', 'wasm', 'wasm'], {
    requestTimeoutMs: 1_000,
    makeStore: (store) => new WasmStore(store, 'debug'),
    ...options,
  });
  cluster.startAll();
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const writer = cluster.client(leader);
  const now = async (node = leader): Promise<number> =>
    JSON.parse((await cluster.ask(node, 'CHANGES AFTER NOW k'))!).revision;
  expect(await writer.ask('SET begun 1')).toBe('OK');
  /** Sends a poll. Its `reply` is undefined until there is one. */
  const poll = (at: SimNode | SimClient, rest: string) => {
    const sent: { reply?: string; ms?: number; answered(): Promise<string> } = {
      answered: () => cluster.until(() => sent.reply !== undefined).then(() => sent.reply!),
    };
    const since = cluster.now;
    ('id' in at ? cluster.client(at) : at).send(`CHANGES AFTER ${rest}`, (reply = 'closed') =>
      Object.assign(sent, { reply, ms: cluster.now - since }),
    );
    return sent;
  };
  return { cluster, leader, follower, writer, now, poll };
}

describe('CHANGES', () => {
  it('waits exactly as long as asked, even beyond the request timeout', async () => {
    const { follower, now, poll } = await started();
    const polls = [3_030, 130].map((ms) => ({ ms, sent: poll(follower, `NOW WAIT ${ms} k`) }));
    for (const { ms, sent } of polls) {
      expect(JSON.parse(await sent.answered()).changes).toEqual([]);
      expect(sent.ms! - ms).toBeGreaterThanOrEqual(0);
      expect(sent.ms! - ms).toBeLessThan(20);
    }
    expect(JSON.parse(polls[0]!.sent.reply!).revision).toBe(await now());
  });

  it('continues waiting while the leader changes, and reports an expiry without any write', async () => {
    const { cluster, leader, follower, writer, now, poll } = await started();
    await writer.ask('SET k v PX 2000');
    const sent = poll(follower, `${await now()} WAIT 6000 k`);
    cluster.kill(leader);
    expect(JSON.parse(await sent.answered()).changes).toEqual([['expire', 'k', null, expect.any(Number)]]);
  });

  it('a poll whose cursor is ahead of a lagging node waits, and never returns an older cursor (etcd issue 20221)', async () => {
    const { cluster, follower, writer, now, poll } = await started();
    cluster.partition(follower);
    await writer.ask('SET k old');
    const cursor = await now();
    const sent = poll(follower, `${cursor} WAIT 6000 k`);
    await cluster.sleep(200);
    cluster.heal();
    await now(follower);
    expect(sent.reply).toBeUndefined();
    await writer.ask('SET k new');
    expect(JSON.parse(await sent.answered()).changes).toEqual([['set', 'k', 'new', expect.any(Number)]]);
  });

  it.each([
    'quorum',
    'stale',
  ] as const)('tells a revision of another cluster from lag, with --read %s', async (read) => {
    const { cluster, follower, writer, now, poll } = await started({ read });
    for (const position of ['900000000', '900000000 WAIT 300', `${await now()} SKIP 2`])
      expect(await poll(follower, `${position} k`).answered()).toMatch(/^ERR compacted this cluster has only reached /);
    follower.host.pause();
    await writer.ask('SET other 1');
    const cursor = await now();
    cluster.partition(follower);
    follower.host.resume();
    const sent = poll(follower, `${cursor + 2} k`);
    await writer.ask('SET other 2');
    await cluster.sleep(50);
    cluster.heal();
    expect(JSON.parse(await sent.answered())).toEqual({ revision: cursor + 2, changes: [] });
  });

  it.each([
    'leader',
    'follower',
  ] as const)('a partitioned %s returns an error instead of an empty change list (Kubernetes issue 89488)', async (role) => {
    const all = await started();
    const { cluster, now, poll } = all;
    const node = all[role];
    const cursor = await now(node);
    const waiting = poll(node, `${cursor} WAIT 2000 k`);
    await cluster.sleep(50);
    cluster.partition(node);
    const atOnce = poll(node, `${cursor} k`);
    for (const sent of [atOnce, waiting]) expect(await sent.answered()).toMatch(/^ERR (timeout|no-leader) /);
    expect(await poll(node, '0 begun').answered()).toContain('["set","begun","1",');
  });

  it('a waiting poll gets ERR stopping at once when its node stops', async () => {
    const { cluster, follower, poll } = await started();
    const sent = poll(follower, 'NOW WAIT 6000 k');
    await cluster.sleep(50);
    void follower.running!.stop();
    expect(await sent.answered()).toMatch(/^ERR stopping /);
    expect(sent.ms).toBeLessThan(200);
  });

  it('has the same changes after a restart, which replays the log', async () => {
    const { cluster, follower, writer, now, poll } = await started();
    for (const line of ['SET k1 a', 'SET k2 b PX 9000', 'PERSIST k2', 'DEL k1 k2']) await writer.ask(line);
    await now(follower);
    const { changes } = JSON.parse(await poll(follower, '0 k').answered());
    expect(changes).toHaveLength(5);
    cluster.kill(follower);
    cluster.restart(follower);
    await cluster.until(() => follower.running !== undefined);
    await now(follower);
    expect(JSON.parse(await poll(follower, '0 k').answered()).changes).toEqual(changes);
  });

  it('a waiting poll ends when its node installs a snapshot, while other nodes keep the history', async () => {
    const { cluster, leader, follower, writer, now, poll } = await started({
      snapshotLogBytes: 4096,
      segmentBytes: 65_536,
    });
    const cursor = await now(follower);
    cluster.partition(follower);
    for (let i = 0; i < 100; i++) await writer.ask(`SET other${i % 5} ${'v'.repeat(20_000)}`);
    await writer.ask('SET k 1');
    await cluster.sleep(3_000);
    const [behind, ahead] = [cursor, 1e9].map((after) => poll(follower, `${after} WAIT 60000 k`));
    cluster.heal();
    const floor = Number(/^ERR compacted .* revision (\d+);/.exec(await behind!.answered())![1]);
    expect(await ahead!.answered()).toMatch(/^ERR compacted this cluster has only reached /);
    await now(follower);
    const { changes } = JSON.parse(await poll(leader, `${floor} k`).answered());
    expect(JSON.parse(await poll(follower, `${floor} k`).answered()).changes).toEqual(changes);
    expect(await poll(leader, `${cursor} k`).answered()).toContain('["set","k","1",');
  });

  it('keeps only as much history as the configured ring size', async () => {
    const { leader, writer, poll } = await started({ changeRingBytes: 256 });
    await writer.ask(`SET k ${'v'.repeat(256)}`);
    expect(await poll(leader, '0 k').answered()).toMatch(/^ERR compacted /);
  });

  it('checks the prefixes that a connection keeps against its new permissions, or its new user', async () => {
    const { cluster, leader } = await started();
    const [admin, client] = [cluster.client(leader, 'resp'), cluster.client(leader)];
    for (const name of ['ann', 'bob']) await admin.ask(`ACL SETUSER ${name} on nopass ~${name}:* +@all -@admin`);
    const again = () => client.ask('CHANGES AFTER NOW WAIT 0');
    await client.ask('AUTH ann any');
    await client.ask('CHANGES AFTER NOW ann:');
    expect(await again()).toContain('"changes":[]');
    await client.ask('AUTH bob any');
    expect([await again(), await again()]).toEqual(Array(2).fill(expect.stringMatching(/^ERR denied/)));
    await client.ask('CHANGES AFTER NOW bob:');
    await admin.ask('ACL SETUSER bob resetkeys');
    expect(await again()).toMatch(/^ERR denied/);
  });

  it('is authorized again when permissions change during its wait', async () => {
    const { cluster, leader, follower, writer, now, poll } = await started();
    const admin = cluster.client(leader, 'resp');
    expect(await admin.ask('ACL SETUSER ann on nopass ~a:* ~b:* +@all -@admin')).toBe('OK');
    const cursor = await now(follower);
    const polls = [];
    for (const prefixes of ['a:', 'a: b:']) {
      const client = cluster.client(follower);
      expect(await client.ask('AUTH ann any')).toBe('OK');
      polls.push(poll(client, `${cursor} WAIT 6000 ${prefixes}`));
    }
    await cluster.sleep(50);
    expect(await admin.ask('ACL SETUSER ann resetkeys ~a:*')).toBe('OK');
    expect(await polls[1]!.answered()).toBe('ERR denied this user may not read all keys with these prefixes');
    expect(polls[1]!.ms).toBeLessThan(1_000);
    await writer.ask('SET a:k v');
    expect(await polls[0]!.answered()).toContain('["set","a:k","v",');
  });

  it("shows a script's writes at one revision, and is refused inside a script", async () => {
    const { cluster, leader, now, poll } = await started();
    const redis = cluster.client(leader, 'resp');
    const cursor = await now();
    await redis.ask("EVAL redis.call('set','k1','a');redis.call('set','k2','b') 0");
    const { changes } = JSON.parse(await poll(leader, `${cursor} k`).answered());
    expect(changes).toEqual([
      ['set', 'k1', 'a', changes[0][3]],
      ['set', 'k2', 'b', changes[0][3]],
    ]);
    expect(await redis.ask("EVAL return(redis.call('changes','after','0','k')) 0")).toContain(
      'not allowed from script',
    );
  });
});
