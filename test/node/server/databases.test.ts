/** What the comparison with Redis cannot show: the line protocol, long requests, waiters, and upgraded clusters. */
import { describe, expect, it } from 'vitest';
import type { StoreOptions } from '../../../src/core/store/store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { encodeRequest } from '../../../src/shared/protocol/cluster.js';
import type { Protocol, SimClient } from '../../../src/testing/sim/client.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { withOldData } from '../../../tools/sim/old-data.js';
import { Queues } from '../../execution/commands/collections/queues.js';

const mark = '\\udcff'.repeat(7);
/** In database 0, the key that database 1 stores for `a`. */
const alias = `"${mark}\\u0001a"`;
const long = 'for i = 1, 3e6 do end';

async function selecting(cluster: SimCluster, database: number, protocol: Protocol = 'line', id = 2) {
  const client = cluster.client(cluster.node(id), protocol);
  expect(await client.ask(`SELECT ${database}`)).toBe('OK');
  return client;
}

async function scene(name: string) {
  const cluster = await Queues.start(name);
  const [zero, one, two] = [await selecting(cluster, 0), await selecting(cluster, 1), await selecting(cluster, 2)];
  for (const [n, client] of [zero, one, two].entries()) await client.ask(`MSET a ${n} k${n} ${n} ${alias} m${n}`);
  return { cluster, zero, one, two };
}

describe('the line protocol', () => {
  it.each([0, 1])('lists only the keys of the selected database %i', async (n) => {
    const { zero, one } = await scene('listings');
    const client = [zero, one][n]!;
    expect(await client.ask('KEYS')).toBe(`["a","k${n}",${alias}]`);
    expect(await client.ask('KEYS LIMIT 1 AFTER a')).toBe(`["k${n}"]`);
    expect(await client.ask('KEYS "\\udcff" AFTER a')).toBe(`[${alias}]`);
    expect([await client.ask('COUNT'), await client.ask(`COUNT "${mark}"`)]).toEqual(['(integer) 3', '(integer) 1']);
    expect(await client.ask('RANGE "" "" REVERSE VALUES LIMIT 1')).toContain(`[[${alias},"m${n}"]],"next":${alias}`);
    expect(await client.ask('RANGE "" b SIZES')).toMatch(/\[\["a",\d+\]\],"next":null/);
    for (let i = 0; i < 20; i++) expect(['"a"', `"k${n}"`, alias]).toContain(await client.ask('RANDOMKEY'));
  });

  it('applies transactions, ATOMIC and session commands to the selected database', async () => {
    const { cluster, zero, one, two } = await scene('transactions');
    await one.ask('BEGIN');
    expect(await one.ask('SELECT 2')).toMatch(/^ERR/);
    for (const line of ['ROLLBACK', 'BEGIN', 'KEYS', 'GET a', 'SET b 1']) await one.ask(line);
    for (const other of [zero, two]) await other.ask('MSET a 9 new 9');
    expect(await one.ask('COMMIT IFVALUE a 1')).toBe('OK');
    for (const line of ['BEGIN', 'GET a', 'SET b 2']) await one.ask(line);
    const rival = await selecting(cluster, 1);
    await rival.ask('SESSION');
    expect(await rival.ask('SEQ 1 ATOMIC IFVALUE a 1 SETPX a 5 60000 DEL k1')).toContain('"deleted":1');
    expect(await one.ask('COMMIT')).toMatch(/^ERR conflict .*"a"/);
    expect([await one.ask('MGET a b'), await zero.ask('MGET a b')]).toEqual(['["5","1"]', '["9",null]']);
  });

  it('CHANGES shows only the changes of the selected database', async () => {
    const { cluster, zero, one, two } = await scene('changes');
    const poll = `CHANGES AFTER ${JSON.parse((await zero.ask('ENTRY a'))!).revision} WAIT 9000 ""`;
    const polls = [await cluster.block(3, poll, 'line'), await cluster.block(3, ['SELECT 1', poll], 'line')];
    await two.ask('FLUSHDB');
    await one.ask('SET a x');
    await zero.ask(`SET ${alias} y`);
    expect((await cluster.repliesOf(polls[0]!))[0]).toContain(`"changes":[["set",${alias},"y"`);
    expect((await cluster.repliesOf(polls[1]!))[1]).toContain('"changes":[["set","a","x"');
  });

  it('serves database 0 on a node with the store in JavaScript', async () => {
    const cluster = new SimCluster('twin', ['js', 'wasm']);
    cluster.startAll();
    await cluster.leader();
    const [one, twin] = [await selecting(cluster, 1), cluster.client(cluster.node(1))];
    await one.ask('SET a 1');
    await twin.ask(`SET ${alias} 0`);
    const replies = [await twin.ask('KEYS'), await twin.ask('COUNT'), await one.ask('GET a')];
    expect(replies).toEqual([`[${alias}]`, '(integer) 1', '"1"']);
  });
});

it('a list element wakes only the clients that are blocked in its database', async () => {
  const { cluster, zero, two } = await scene('waiters');
  for (const arrival of ['MOVE q 1', 'SWAPDB 1 2']) {
    const waiting = await cluster.block(3, ['SELECT 1', 'BLPOP q 0'], 'line');
    await zero.ask('RPUSH q wrong');
    await two.ask('RPUSH q right');
    await two.ask(arrival);
    expect(await cluster.repliesOf(waiting)).toEqual(['OK', '["q","right"]']);
  }
});

it("detects a long request's conflict on a key of maximum length", async () => {
  const { cluster, one } = await scene('longest');
  const key = 'k'.repeat(65_536);
  expect(await one.ask(`SET ${key}k 1`)).toMatch(/65537 bytes/);
  const script = `local n = redis.call('incr', redis.call('keys', '*kk')[1]) ${long} return n`;
  await one.ask(`INCR ${key}`);
  const running = await cluster.block(3, ['SELECT 1', `EVAL "${script}" 0`], 'line');
  let count = 2;
  for (; running.replies.length < 2; count++) await one.ask(`INCR ${key}`);
  expect(count).toBeGreaterThan(3);
  expect(await one.ask(`GET ${key}`)).toBe(`"${count}"`);
});

it('large reads, INFO keyspace and CLIENT LIST respect the selected database', { tags: ['slow'] }, async () => {
  const { cluster } = await scene('resp');
  const client = await selecting(cluster, 1, 'resp');
  await client.ask('SETRANGE big 9000000 x');
  await client.ask('EXPIRE big 999');
  expect(await client.ask('STRLEN big')).toBe('(integer) 9000001');
  expect((await client.ask('MGET a big'))!.length).toBeGreaterThan(9e6);
  expect(await client.ask('INFO keyspace')).toMatch(/db0:keys=3,expires=0.*db1:keys=4,expires=1.*db2:keys=3/s);
  expect(await client.ask('CLIENT INFO')).toContain(' db=1 ');
});

it('flushes a large database atomically, despite concurrent writes and expiring keys', { tags: ['slow'] }, async () => {
  const { cluster, zero, one } = await scene('flush');
  await one.ask(`EVAL "for i = 1, 40000 do redis.call('set', i, 1, 'px', 1e7) redis.call('rpush', 'l', i) end" 0`);
  expect(await one.ask('INFO keyspace')).toContain('db1:keys=40004,expires=40000');
  const flushing = await cluster.block(3, ['SELECT 1', 'FLUSHDB'], 'line');
  do {
    await zero.ask('SET short 1 PX 1');
    await one.ask('SET 7 2 XX');
    expect(await one.ask('COUNT')).toMatch(/ (0|40004)$/);
  } while (flushing.replies.length < 2);
  expect([flushing.replies[1], await one.ask('COUNT'), await zero.ask('GET a')]).toEqual(['OK', '(integer) 0', '"0"']);
});

describe('an upgraded cluster', () => {
  const enable = async (cluster: SimCluster) =>
    cluster.ask(await cluster.leader(), encodeRequest({ request: 'databases' }).trimEnd());

  async function upgraded(name: string): Promise<SimCluster> {
    const makeStore = (options: StoreOptions) => withOldData(new WasmStore(options), 8);
    const cluster = new SimCluster(name, ['wasm', 'wasm', 'wasm'], { makeStore });
    cluster.startAll();
    await cluster.ask(await cluster.leader(), 'SET a old');
    return cluster;
  }

  it('refuses SELECT until databases are enabled, and then disconnects clients whose SELECT was refused', async () => {
    const cluster = await upgraded('refuses');
    const [refused, other] = [cluster.client(cluster.node(2), 'resp'), cluster.client(cluster.node(2), 'resp')];
    await refused.ask('CLIENT SETNAME worker');
    expect(await refused.ask('SELECT 1')).toMatch(/DB index is out of range/);
    expect(cluster.node(2).lines.join()).toContain('distributed cluster databases enable');
    for (const line of ['MULTI', 'FLUSHDB']) await other.ask(line);
    expect(await enable(cluster)).toMatch(/^{"refused":\["[^"]+ \(worker\): SELECT 1"\]}$/);
    await cluster.until(() => refused.closed);
    const one = await selecting(cluster, 1);
    expect([await one.ask('GETSET a new'), await other.ask('EXEC')]).toEqual(['(nil)', '["OK"]']);
    expect(await one.ask('GET a')).toBe('"new"');
  });

  it.each(['SELECT 1', 'SELECT 16'])('refuses FLUSHDB after a refused %s, and serves all else', async (select) => {
    const cluster = await upgraded('flush');
    const [resp, line] = [cluster.client(cluster.node(2), 'resp'), cluster.client(cluster.node(2), 'line')];
    const advice = /FLUSHDB would empty database 0.*remove the database number from the URL/;
    for (const client of [resp, line]) {
      expect(await client.ask(select)).toMatch(/DB index is out of range/);
      for (const flush of ['FLUSHDB', 'flushdb ASYNC']) expect(await client.ask(flush)).toMatch(advice);
      expect(await client.ask('GET a')).toBe('"old"');
    }
    const pipelined = (client: SimClient, ...lines: string[]) => Promise.all(lines.map((one) => client.ask(one)));
    expect((await pipelined(resp, 'MULTI', 'FLUSHDB', 'GET a', 'EXEC')).at(-1)).toMatch(advice);
    const other = cluster.client(cluster.node(2), 'resp');
    expect((await pipelined(other, 'MULTI', select, 'FLUSHDB', 'EXEC', 'FLUSHDB')).slice(3)).toEqual([
      expect.stringMatching(advice),
      expect.stringMatching(advice),
    ]);
    await pipelined(line, 'BEGIN', 'FLUSHDB', 'COMMIT');
    expect(await pipelined(resp, 'GET a', 'SELECT 0', 'FLUSHDB', 'GET a')).toEqual(['"old"', 'OK', 'OK', '(nil)']);
    expect((await pipelined(other, 'RESET', 'FLUSHDB')).at(-1)).toBe('OK');
  });

  it.each([
    ['resp', 'SELECT 1'],
    ['line', 'SELECT 1'],
    ['line', `GET ${alias}`],
  ] as const)('replies to every applied write before disconnecting a client: %s, %s', async (protocol, first) => {
    const cluster = await upgraded('answers');
    const answered = new Map<string, number>();
    const clients = cluster.nodes.flatMap((node) =>
      [`INCR n${node.id}`, `RPUSH l${node.id} x`].map((line) => {
        const client = cluster.client(node, protocol);
        const write = (reply: string | undefined): void => {
          if (reply?.startsWith('(integer)')) answered.set(line, Number(reply.slice(10)));
          if (reply !== undefined) client.send(line, write);
        };
        for (let n = 0; n < 10; n++) client.send(first, write);
        return client;
      }),
    );
    const blocked = cluster.client(cluster.node(2), protocol);
    for (const line of [first, 'BLPOP jobs 0']) blocked.send(line, () => {});
    await cluster.until(() => answered.size === clients.length);
    expect(await enable(cluster)).toMatch(/^{"refused"/);
    await cluster.until(() => [blocked, ...clients].every(({ closed }) => closed));
    for (const [line, count] of answered)
      expect(await cluster.ask(cluster.node(1), line), line).toBe(`(integer) ${count + 1}`);
  });

  it('refuses to enable databases if a key has the reserved prefix or a member is down, and says which', async () => {
    const cluster = await upgraded('obstacles');
    const leader = await cluster.leader();
    await cluster.ask(leader, `SET ${alias} 1`);
    expect(await enable(cluster)).toContain('xff\\\\x01a');
    expect([await cluster.ask(leader, 'KEYS'), await cluster.ask(leader, `GETDEL ${alias}`)]).toEqual([
      `["a",${alias}]`,
      '"1"',
    ]);
    const missing = cluster.nodes.find((node) => node !== leader)!;
    cluster.partition(missing);
    expect(await enable(cluster)).toContain(`node ${missing.id} is down`);
    expect(await cluster.ask(leader, `SET ${alias} 1`)).toBe('OK');
  });

  it('enabling databases ends any transaction that uses a key with the reserved prefix', async () => {
    const cluster = await upgraded('transaction');
    const client = cluster.client(cluster.node(2));
    for (const line of ['BEGIN', `SET ${alias} 1`]) await client.ask(line);
    expect(await enable(cluster)).toBe('{"refused":[]}');
    expect(await client.ask('COMMIT')).toBeUndefined();
    expect(await (await selecting(cluster, 1)).ask('COUNT')).toBe('(integer) 0');
  });

  it('refuses keys with the reserved prefix while enabling databases, and a new leader resumes that work', {
    tags: ['slow'],
  }, async () => {
    const cluster = await upgraded('resumes');
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader)!;
    cluster.client(follower).send('EVAL "for i = 1, 4e7 do end" 0', () => {});
    await cluster.sleep(200);
    cluster.client(leader).send(encodeRequest({ request: 'databases' }).trimEnd(), () => {});
    await cluster.sleep(200);
    for (const name of ['SET', 'RPUSH'])
      expect(await cluster.ask(follower, `${name} ${alias} 1`)).toMatch(/being enabled/);
    cluster.kill(leader);
    cluster.restart(leader);
    await selecting(cluster, 1, 'resp', follower.id);
  });
});
