/** Redis commands that the node makes of several steps: each is one atomic step, on whichever node it is asked. */
import { beforeAll, describe, expect, it } from 'vitest';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

const cluster = new SimCluster('redis commands', ['wasm', 'wasm', 'wasm']);
const [one, two, three] = cluster.nodes as [
  (typeof cluster.nodes)[0],
  (typeof cluster.nodes)[0],
  (typeof cluster.nodes)[0],
];
const clients = () => cluster.nodes.map((node) => cluster.client(node, 'resp'));

beforeAll(async () => {
  cluster.startAll();
  await cluster.leader();
  while ((await cluster.ask(one, 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
});

/** Sends one command on each connection at the same time. */
async function together(lines: readonly string[]): Promise<(string | undefined)[]> {
  const replies: (string | undefined)[] = [];
  const all = clients();
  for (const [i, line] of lines.entries()) all[i % all.length]!.send(line, (reply) => replies.push(reply));
  await cluster.until(() => replies.length === lines.length, 60_000);
  for (const client of all) client.close();
  return replies;
}

it('INCRBYFLOAT on several nodes at once loses no increment', async () => {
  await together(Array.from({ length: 30 }, () => 'INCRBYFLOAT sum 0.1'));
  expect(await cluster.ask(two, 'GET sum')).toBe('"3"');
});

it('concurrent RENAMEs on several nodes move a key only once, and keep its TTL', async () => {
  await cluster.ask(one, 'SET from value PX 100000');
  const replies = await together(['RENAME from a', 'RENAME from b', 'RENAME from c']);
  expect(replies.toSorted()).toEqual(['ERR no such key', 'ERR no such key', 'OK']);
  const found = await Promise.all(['a', 'b', 'c'].map((key) => cluster.ask(two, `PTTL ${key}`)));
  const left = found.filter((reply) => reply !== '(integer) -2').map((reply) => Number(reply!.slice(10)));
  expect(left).toEqual([expect.toSatisfy((ms: number) => ms > 90_000 && ms <= 100_000)]);
});

it('scripts on several nodes at once take effect one after the other', async () => {
  const script = "return(redis.call('incr',KEYS[1]))";
  const replies = await together(Array.from({ length: 60 }, () => `EVAL ${script} 1 count`));
  const numbers = replies.map((reply) => Number(reply!.slice(10))).sort((a, b) => a - b);
  expect(numbers).toEqual(Array.from({ length: 60 }, (_, i) => i + 1));
});

it('a stream of scripts on one node loses no write made through another node', async () => {
  const clients = Array.from({ length: 90 }, (_, i) => cluster.client(i % 3 === 0 ? two : one, 'resp'));
  const lines = [
    'INCR busy',
    "EVAL return(redis.call('incr',KEYS[1])) 1 busy",
    "EVAL return(redis.call('incr','o')) 1 o",
  ];
  for (let round = 0; round < 4; round++) {
    for (const [i, client] of clients.entries()) {
      client.send(lines[i % 3]!, () => {});
      await cluster.sleep(1);
    }
  }
  await cluster.until(() => clients.every(({ waiting }) => waiting === 0), 60_000);
  for (const client of clients) client.close();
  expect(await cluster.ask(two, 'GET busy')).toBe('"240"');
});

it('no client sees a wrong total while scripts move amounts between two keys', async () => {
  const move = "local\tn=redis.call('get',KEYS[1]);redis.call('set',KEYS[1],n-1);return(redis.call('incr',KEYS[2]))";
  await cluster.ask(one, 'SET left 100');
  const sum = "return(redis.call('get','left')+(redis.call('get','right')or(0)))";
  const lines = Array.from({ length: 60 }, (_, i) => (i % 2 ? `EVAL ${sum} 0` : `EVAL ${move} 2 left right`));
  const replies = await together(lines);
  expect(replies.filter((reply) => reply === '(integer) 100')).toHaveLength(30);
  expect([await cluster.ask(two, 'GET left'), await cluster.ask(two, 'GET right')]).toEqual(['"70"', '"30"']);
});

it('CLIENT KILL closes the matching clients, and closes the caller only after the reply', async () => {
  const [client, other, third] = Array.from({ length: 3 }, () => cluster.client(three, 'resp'));
  const id = (await other!.ask('CLIENT ID'))!.slice(10);
  expect(await client!.ask(`CLIENT KILL ID ${id}`)).toBe('(integer) 1');
  await cluster.until(() => other!.closed);
  expect(await third!.ask('PING')).toBe('"PONG"');
  const own = (await client!.ask('CLIENT ID'))!.slice(10);
  expect(await client!.ask(`CLIENT KILL ID ${own} SKIPME no`)).toBe('(integer) 1');
  await cluster.until(() => client!.closed);
  expect(third!.closed).toBe(false);
});

it("a member's links stay up even if its channel list is too large for one peer message", async () => {
  const lost = () => cluster.nodes.flatMap(({ lines }) => lines).filter((line) => line.includes('lost the link'));
  const [asker, , subscriber] = clients();
  const before = lost().length;
  for (let i = 0; i < 9; i++) await subscriber!.ask(`SUBSCRIBE ${i}${'c'.repeat(1_000_000)}`);
  expect(await asker!.ask('PUBSUB CHANNELS')).toBe('[]');
  expect(await asker!.ask(`PUBSUB NUMSUB 1${'c'.repeat(1_000_000)}`)).toMatch(/\(integer\) 1/);
  expect(lost()).toHaveLength(before);
  subscriber!.close();
});

describe('SCAN', () => {
  const keys = Array.from({ length: 57 }, (_, i) => `scan:${i}`);

  /** All that a SCAN finds, which goes on with the next client after each page. */
  async function scanned(all: readonly ReturnType<typeof cluster.client>[]): Promise<string[]> {
    const found: string[] = [];
    let cursor = '0';
    for (let page = 0; page === 0 || cursor !== '0'; page++) {
      const client = all[page < all.length ? page : all.length - 1]!;
      const [next, names] = JSON.parse((await client.ask(`SCAN ${cursor} MATCH scan:* COUNT 10`))!) as [string, string];
      cursor = JSON.parse(next) as string;
      found.push(...(JSON.parse(names) as string[]).map((name) => JSON.parse(name) as string));
    }
    return found;
  }

  it('returns each key exactly once on one node, and at least once when calls alternate between nodes', async () => {
    for (const key of keys) await cluster.ask(one, `SET ${key} 1`);
    const all = clients();
    expect((await scanned([all[0]!])).toSorted()).toEqual(keys.toSorted());
    expect([...new Set(await scanned(all))].toSorted()).toEqual(keys.toSorted());
  });

  it('finds keys that contain arbitrary bytes, and FLUSHALL deletes such keys', async () => {
    for (const key of ['"\\udcff\\u0000"', '"ä😀"', '" "', '""'])
      expect(await cluster.ask(one, `SET ${key} 1`)).toBe('OK');
    const client = cluster.client(two, 'resp');
    const found = JSON.parse((await client.ask('KEYS *'))!) as string[];
    const bytes = found.map((name) => JSON.parse(name) as string).filter((name) => !/^[\w:]+$/.test(name));
    expect(bytes.toSorted()).toEqual(['', ' ', Buffer.from('ä😀').toString('latin1'), '\xff\0'].toSorted());
    expect(await client.ask('FLUSHALL')).toBe('OK');
    expect(await cluster.ask(three, 'COUNT')).toBe('(integer) 0');
  });
});

it('KEYS lists over 32 MiB of keys, directly or in a script, while other requests run', async () => {
  // More than 32 MiB of keys, and a few others.
  const names = Array.from({ length: 600 }, (_, i) => `many:${i}${i < 560 ? 'x'.repeat(60_000) : ''}`);
  const client = cluster.client(one, 'resp');
  for (let at = 0; at < names.length; at += 50)
    expect(await client.ask(`MSET ${names.slice(at, at + 50).join(' 1 ')} 1`)).toBe('OK');
  const count = (prefix: string) => `EVAL return(#redis.call('keys','${prefix}*')) 0`;
  const writes = "EVAL return(redis.call('incr','beside')) 0";
  const lines = [writes, count('many:'), count('many:56'), writes, count('many:'), count('many:599'), writes];
  const replies: (string | undefined)[] = [];
  const all = lines.map(() => cluster.client(one, 'resp'));
  for (const [i, line] of lines.entries())
    all[i]!.send(line, (reply) => {
      replies[i] = reply;
    });
  await cluster.until(() => Object.keys(replies).length === lines.length, 60_000);
  const integers = (...numbers: readonly number[]) => numbers.map((n) => `(integer) ${n}`);
  expect([replies[0], replies[3], replies[6]].toSorted()).toEqual(integers(1, 2, 3));
  expect([replies[1], replies[2], replies[4], replies[5]]).toEqual(integers(600, 11, 600, 1));
  expect((await client.ask('KEYS many:[12]*'))!.split('many:')).toHaveLength(223);
  expect(await client.ask('FLUSHALL')).toBe('OK');
  for (const one of [client, ...all]) one.close();
});

it('all keys are counted and deleted in one step, however many there are', async () => {
  const client = cluster.client(one, 'resp');
  const other = cluster.client(two, 'resp');
  const fill = async () => {
    for (let at = 0; at < 12_000; at += 1_000)
      expect(await client.ask(`MSET ${Array.from({ length: 1_000 }, (_, i) => `k${at + i} 1`).join(' ')}`)).toBe('OK');
  };
  await fill();
  expect(await other.ask('FLUSHALL ASYNC')).toBe('OK');
  expect(await client.ask('DBSIZE')).toBe('(integer) 0');
  await fill();
  for (const line of ['MULTI', 'SET new 1', 'DBSIZE', 'FLUSHALL', 'DBSIZE', 'SET k7 2', 'DBSIZE', 'INCR k7'])
    await client.ask(line);
  expect(await client.ask('EXEC')).toBe('["OK","(integer) 12001","OK","(integer) 0","OK","(integer) 1","(integer) 3"]');
  expect([await other.ask('GET k7'), await other.ask('EXISTS k8 new')]).toEqual(['"3"', '(integer) 0']);
  await fill();
  const script = "redis.call('set','k9','2')redis.call('flushdb')return{redis.call('dbsize'),redis.call('incr','k9')}";
  expect(await client.ask(`EVAL ${script} 0`)).toBe('["(integer) 0","(integer) 1"]');
  await fill();
  const listing = "return{#redis.call('keys','k1*'),redis.call('flushall'),redis.call('set','last',1)}";
  expect(await client.ask(`EVAL ${listing} 0`)).toBe('["(integer) 3111","OK","OK"]');
  expect(await other.ask('GET last')).toBe('"1"');
  expect(await other.ask('DBSIZE')).toBe('(integer) 1');
  for (const one of [client, other]) one.close();
});

it('a script may read thousands of undeclared keys', async () => {
  const client = cluster.client(one, 'resp');
  for (let at = 0; at < 6_000; at += 1_000)
    await client.ask(`MSET ${Array.from({ length: 1_000 }, (_, i) => `n${at + i} 1`).join(' ')}`);
  const loop = "local\tn=0;for\ti=0,5999\tdo\tn=n+redis.call('del','n'..i)end\treturn\tn";
  expect(await client.ask(`EVAL ${loop} 0`)).toBe('(integer) 6000');
  await client.ask(`MSET ${Array.from({ length: 1_000 }, (_, i) => `n${i} 1`).join(' ')}`);
  const found = "local\tk=redis.call('keys','n*')for\ti=1,#k\tdo\tredis.call('del',k[i])end\treturn\t#k";
  expect(await client.ask(`EVAL ${found} 0`)).toBe('(integer) 1000');
  // More than a short reply may have, and more than a request keeps of what it has read.
  for (const count of [20, 70]) {
    for (let i = 0; i < count; i++) await client.ask(`SET big${i} ${'v'.repeat(1_000_000)}`);
    const sum = `local\tn=0;for\ti=0,${count - 1}\tdo\tn=n+#redis.call('get','big'..i)end\treturn\tn`;
    expect(await client.ask(`EVAL ${sum} 0`)).toBe(`(integer) ${count * 1_000_000}`);
  }
  // Each key is known only when the one before is read.
  await client.ask(`MSET ${Array.from({ length: 700 }, (_, i) => `c${i} c${i + 1}`).join(' ')}`);
  const chain = "local\tk='c0';local\tn=0;while\tk\tdo\tn=n+1;k=redis.call('get',k)end\treturn\tn";
  expect(await client.ask(`EVAL ${chain} 0`)).toBe('(integer) 701');
  client.close();
}, 60_000);
