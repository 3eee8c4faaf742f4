/** TTLs of hash fields in a simulated cluster: the leader's removal, and what clients see meanwhile. */
import { expect, it, onTestFinished, vi } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { FieldExpiry } from '../../../src/execution/executor/fields/expiry.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

async function start(options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster('fields', ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  const leader = await cluster.leader();
  await cluster.sleep(2_000);
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const client = cluster.client(follower, 'resp');
  const line = cluster.client(follower, 'line');
  /** Resolves with the last reply. */
  const ask = async (commands: string) => {
    let reply: string | undefined;
    for (const command of commands.split('; ')) reply = await client.ask(command);
    return reply;
  };
  const repeat = async (times: number, call: string) =>
    expect(await line.ask(`EVAL "for i = 1, ${times} do redis.call(${call}) end" 0`)).toBe('(nil)');
  const applied = async () => (await cluster.status(follower)).applied;
  return { cluster, leader, ask, line, repeat, applied };
}

it('the leader deletes expired fields in the background, even in copied, renamed or moved hashes, and then goes idle', async () => {
  const { cluster, ask, applied } = await start();
  await ask('HSET a stays 1; HSETEX a PX 500 FIELDS 1 f v; COPY a b; COPY a c; RENAME a d; MOVE c 3');
  await ask('HSETEX gone PX 500 FIELDS 1 f v; HSETEX deleted EX 9999 FIELDS 1 f v; DEL deleted');
  expect(await ask('WATCH b; HLEN b')).toBe('(integer) 2');
  await cluster.sleep(600);
  expect(await ask('MULTI; SET k v; EXEC')).toBe('(nil)');
  expect(await ask('EXISTS gone')).toBe('(integer) 0');
  for (const read of ['HLEN b', 'HLEN d', 'SELECT 3; HLEN c']) expect(await ask(read)).toBe('(integer) 1');
  const before = await applied();
  await cluster.sleep(10_000);
  expect(await applied()).toBe(before);
});

it.each([
  ['HGET h f', '(nil)'],
  ['HMGET h f', '["(nil)"]'],
  ['HEXISTS h f', '(integer) 0'],
  ['HGETALL h', '[]'],
])('%s on a follower deletes an expired field that the leader has not yet removed', async (read, reply) => {
  const spy = vi.spyOn(FieldExpiry.prototype, 'tick').mockImplementation(FieldExpiry.prototype.stop);
  onTestFinished(() => spy.mockRestore());
  const { cluster, ask } = await start();
  await ask('HSETEX h PX 100 FIELDS 1 f v');
  await cluster.sleep(200);
  expect(await ask('SET moves time; HLEN h')).toBe('(integer) 1');
  expect(await ask('WATCH h; MULTI; HINCRBY h f 1; EXEC')).toBe('(nil)');
  expect([await ask(read), await ask('EXISTS h')]).toEqual([reply, '(integer) 0']);
});

it('expires fields in more hashes than the expiry schedule can track, even on a new leader', {
  tags: ['slow'],
}, async () => {
  const { cluster, leader, ask, repeat } = await start({ memoryBytes: 256 * 1024 ** 2 });
  await repeat(400, "'hsetex', i .. ('k'):rep(12000), 'PX', 3000 + 10 * i, 'FIELDS', 1, 'f', 'v'");
  cluster.kill(leader);
  await cluster.sleep(12_000);
  expect(await ask('DBSIZE')).toBe('(integer) 0');
});

it('spreads the expiry of thousands of fields, written by long scripts, over several rounds', async () => {
  const { cluster, ask, repeat, applied } = await start({ thresholds: { scriptSteps: 250_000 } });
  await ask('HSET h stays 1');
  await repeat(9_000, "'hsetex', 'h', 'PX', 2000, 'FIELDS', 1, i, 'v'");
  await repeat(2_100, "'hsetex', i, 'PX', 2000, 'FIELDS', 1, 'f', 'v'");
  const before = await applied();
  await cluster.sleep(3_000);
  expect([await ask('HLEN h'), await ask('DBSIZE')]).toEqual(['(integer) 1', '(integer) 1']);
  expect(await applied()).toBeGreaterThan(before + 3);
});

it('field expiry frees memory in a full store', async () => {
  const { cluster, ask } = await start({ memoryLimitBytes: 1024 ** 2 });
  await ask('HSET h stays 1');
  let reply: string | undefined = '(integer) 1';
  for (let i = 0; i < 99 && reply === '(integer) 1'; i++)
    reply = await ask(`HSETEX h EX 5 FIELDS 1 ${i} ${'v'.repeat(50_000)}`);
  expect(reply).toContain('OOM');
  await cluster.sleep(6_000);
  expect(await ask('HLEN h')).toBe('(integer) 1');
});

it('a full store refuses new fields, but allows setting and renewing field TTLs and draining a queue', {
  tags: ['slow'],
}, async () => {
  const { ask, repeat, line } = await start({ memoryLimitBytes: 2 * 1024 ** 2 });
  await repeat(3_000, "'hsetex', 'h', 'EX', 9000 + i, 'FIELDS', 1, i, 'v'");
  await repeat(6_000, "'hset', 'plain', i, 'v'");
  await repeat(100, "'xadd', 'jobs', i, 'a', 'b'");
  await ask('XGROUP CREATE jobs g 0');
  let keys = 0;
  const fill = async (size: number) => {
    while (size >= 1) if ((await ask(`SET ${keys++} ${'v'.repeat(size)}`))!.includes('OOM')) size /= 2;
  };
  await fill(2 ** 18);
  const renewals = ['HEXPIRE h 99999 FIELDS 1 #', 'HGETEX h EX 99999 FIELDS 1 #', 'HSETEX h EX 99999 FIELDS 1 # w'];
  for (let i = 1; i <= 300; i++) {
    expect(await ask(renewals[i % 3]!.replace('#', `${7 * i}`))).not.toContain('ERR');
    await fill(1);
  }
  // This script commits from a thread.
  const long = "for i = 1, 3e6 do end return redis.call('hexpire', 'plain', 9999, 'FIELDS', 9, 1,2,3,4,5,6,7,8,9)[1]";
  expect(await line.ask(`EVAL "${long}" 0`)).toBe('(integer) 1');
  // A few more bytes would fit into the blocks that the pages have.
  const text = 'x'.repeat(900);
  for (const adding of [
    `HSETEX h EX 99 FIELDS 1 ${text} v`,
    `HSETEX h EX 99 FIELDS 1 1 ${text}`,
    `MULTI; HINCRBY h ${text} 1; HEXPIRE h 99 FIELDS 1 ${text}; EXEC`,
  ])
    expect(await ask(adding), adding).toContain('OOM');
  let field = 10;
  const twenty = () => Array.from({ length: 20 }, (_, i) => field + i).join(' ');
  while (field <= 6_000 && !(await ask(`HEXPIRE plain 9999 FIELDS 20 ${twenty()}`))!.includes('OOM')) field += 20;
  expect([field > 1_000, field < 6_000]).toEqual([true, true]);
  for (let id = 1; id <= 100; id++)
    expect(await ask(`XREADGROUP GROUP g c COUNT 1 STREAMS jobs >; XACK jobs g ${id}`)).toBe('(integer) 1');
});

it("notifies subscribers of a field's expiry, and then of its key's deletion", async () => {
  const { cluster, leader, ask } = await start();
  await ask('CONFIG SET notify-keyspace-events Khg; SELECT 2; HSETEX h PX 500 FIELDS 1 f v');
  let heard = '';
  const socket = cluster.dial(leader);
  socket.on({ data: (bytes) => (heard += Buffer.from(bytes)), end() {}, drain() {}, close() {} });
  socket.write(Buffer.from(respRequest(['SUBSCRIBE', '__keyspace@2__:h'])));
  await cluster.sleep(1_000);
  expect(heard.match(/hexpired|del/g)).toEqual(['hexpired', 'del']);
});

it('a key’s TTL keeps counting down while the leader still has field expiries scheduled for deleted hashes', async () => {
  const { cluster, ask, repeat } = await start();
  await repeat(300, "'hsetex', i, 'PX', 100 + 20 * i, 'FIELDS', 1, 'f', 'v'");
  await ask('FLUSHALL; SET k v EX 100');
  await cluster.sleep(1_000);
  expect(await ask('TTL k')).toBe('(integer) 99');
});

it('a cluster restart does not extend a field’s TTL by the idle time before the restart', async () => {
  const { cluster, leader, ask } = await start();
  await ask('HSETEX h EX 100 FIELDS 1 f v');
  await cluster.sleep(30_000);
  for (const node of cluster.nodes) cluster.kill(node);
  for (const node of cluster.nodes) cluster.restart(node);
  await cluster.leader();
  expect(await cluster.ask(leader, 'HTTL h FIELDS 1 f')).toMatch(/\[7[0-4]\]/);
});
