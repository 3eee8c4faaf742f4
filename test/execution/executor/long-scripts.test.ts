/** Scripts that run on threads, in simulated clusters. */

import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Dispatcher } from '../../../src/execution/executor/dispatcher.js';
import { scriptTask } from '../../../src/execution/executor/long/task.js';
import { sha1 } from '../../../src/shared/env/sha1.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';

async function started(seed: string, scriptTimeoutMs = 5_000) {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm'], {
    scriptTimeoutMs,
    thresholds: { scriptSteps: 250_000 },
  });
  cluster.startAll();
  await cluster.ask(cluster.node(1), 'DEL nothing');
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  /** The last reply to these commands on a new connection to the follower. */
  const ask = async (...lines: readonly string[]) => {
    const client = cluster.client(follower, 'resp');
    return (await Promise.all(lines.map((line) => client.ask(line)))).at(-1);
  };
  return { cluster, leader, follower, ask };
}

/** Uses the given amount of simulated time, and almost no real time. */
const busy = (ms: number) => `for _ = 1, ${ms / 50} do string.rep('x', 16e6) end`;
const endless = busy(1e9);
const script = (source: string, ...keys: readonly string[]) =>
  ['EVAL', source.replaceAll(' ', '\t'), keys.length, ...keys].join(' ');
const incr = (ms: number) => script(`local n = redis.call('incr', 'k') ${busy(ms)} return n`, 'k');

/** Sends a command again and again, until the function that this returns is called. */
function repeat(cluster: SimCluster, node: SimNode, line: string) {
  const client = cluster.client(node, 'resp');
  let isOver = false;
  const loop = async () => {
    let [count, longestMs] = [0, 0];
    for (; !isOver; count++) {
      const since = cluster.now;
      expect(await client.ask(line)).toMatch(/^\(integer\)/);
      longestMs = Math.max(longestMs, cluster.now - since);
      await cluster.sleep(40);
    }
    return { count, longestMs };
  };
  const done = loop();
  return () => {
    isOver = true;
    return done;
  };
}

it('the thread encodes a line-protocol reply itself, so the main thread gets no object per element', async () => {
  const { cluster, follower } = await started('line');
  const run = vi.spyOn(scriptTask, 'run');
  onTestFinished(() => run.mockRestore());
  const client = cluster.client(follower, 'line');
  const line = `EVAL "${busy(50)} return {'\\\\1', redis.call('incr', 'k')}" 0`;
  expect(await client.ask(line)).toBe('["\\u0001",1]');
  await client.ask('REPLIES RAW');
  expect(await client.ask(line)).toBe('["\x01",2]');
  expect(run.mock.results.at(-1)!.value.reply.fields).toEqual([['text', '["\x01",2]']]);
});

it('a script may run for seconds, even inside an EXEC and with undeclared keys', async () => {
  const { ask } = await started('seconds');
  expect(await ask(incr(4_500))).toBe('(integer) 1');
  const unnamed = script(`${busy(1_000)} return redis.call('incr', 'k')`);
  const replies = await ask('MULTI', 'INCR k', unnamed, 'EVALSHA 0 0', 'PUBLISH c m', 'GET none', 'EXEC');
  expect(JSON.parse(replies!).join()).toMatch(/^\(integer\) 2,\(integer\) 3,ERR NOSCRIPT.*,\(integer\) 0,\(nil\)$/);
});

it('endless scripts write nothing, and do not delay short or medium-length scripts', async () => {
  const { cluster, follower, ask } = await started('endless');
  const source = `redis.call('set', 'k', 'lost') ${endless}`;
  const stop = repeat(cluster, follower, incr(0));
  const ends = Promise.all([ask(script(source, 'k')), ask('MULTI', 'SET j lost', script(source), 'EXEC')]);
  await cluster.sleep(500);
  expect(await Promise.race([ends, ask(script(`${busy(100)} return 1`))])).toBe('(integer) 1');
  const { count, longestMs } = await stop();
  const why = 'the script took more than 5000 ms, which --script-timeout sets; nothing was done';
  expect(await ends).toEqual([`ERR ${why}`, `ERR EXECABORT ${why}`]);
  expect(longestMs).toBeLessThan(100);
  expect(await ask('GET k')).toBe(`"${count}"`);
  expect(await ask('GET j')).toBe('(nil)');
});

it('a long read-only script sees a consistent snapshot during concurrent writes', async () => {
  const { cluster, leader, ask } = await started('reader');
  await ask('MSET a 0 b 0');
  const stop = repeat(cluster, leader, script("redis.call('incr', 'a') return redis.call('incr', 'b')", 'a', 'b'));
  const source = `local a = redis.call('get', 'a') ${busy(300)} return a - redis.call('get', 'b')`;
  expect(await ask(script(source, 'a'))).toBe('(integer) 0');
  await stop();
});

it('a conflicting write makes a long script rerun without publishing twice, and aborts an EXEC that watches the key', async () => {
  const { cluster, leader, ask } = await started('conflict');
  const subscriber = cluster.client(leader, 'resp');
  await subscriber.ask('SUBSCRIBE c');
  const replies = Promise.all([
    ask(script(`redis.call('publish', 'c', redis.call('incr', 'k')) ${busy(1_000)}`, 'k')),
    ask('WATCH k', 'MULTI', script(`redis.call('publish', 'c', redis.call('incr', 'j')) ${busy(1_000)}`), 'EXEC'),
  ]);
  await cluster.sleep(700);
  await ask('SET k 41');
  subscriber.pause();
  expect(await replies).toEqual(['(nil)', '(nil)']);
  subscriber.resume();
  const heard = await Promise.all([subscriber.ask('PING'), subscriber.ask('PING')]);
  expect(heard).toEqual([expect.stringContaining('42'), expect.stringContaining('pong')]);
});

it('a script publishes any number of messages, in their order', { tags: ['slow'] }, async () => {
  const { cluster, follower, ask } = await started('messages');
  const subscriber = cluster.client(follower, 'resp');
  await subscriber.ask('SUBSCRIBE rare');
  subscriber.pause();
  const each = "redis.call('publish', i % 50000 == 1 and 'rare' or 'often', 'n' .. i)";
  expect(await ask(script(`for i = 1, 100001 do ${each} end return redis.call('incr', 'k')`))).toBe('(integer) 1');
  subscriber.resume();
  const heard = await Promise.all([1, 2, 3].map(() => subscriber.ask('PING')));
  expect(heard.map((message) => /n(\d+)/.exec(message!)?.[1])).toEqual(['1', '50001', '100001']);
});

it('a script keeps its thread until its messages are sent, which bounds their memory', async () => {
  const { cluster, ask } = await started('backlog');
  const publish = vi.spyOn(Dispatcher.prototype, 'publish').mockImplementation(() => cluster.sleep(1_000));
  onTestFinished(() => publish.mockRestore());
  const replies = Array.from({ length: 6 }, () => ask(script(`redis.call('publish', 'c', 'm') ${busy(50)} return 1`)));
  await cluster.sleep(900);
  expect(publish).toHaveBeenCalledTimes(4);
  expect(await Promise.all(replies)).toEqual(replies.map(() => '(integer) 1'));
});

it.each([
  ['an EXEC', ['MULTI', incr(4_500), 'EXEC']],
  ['a large request', [`${incr(4_500)} ${'v'.repeat(2 * 1024 ** 2)}`]],
])('a command does not time out while it waits for %s on the same connection', async (_, lines) => {
  const { ask } = await started('behind');
  expect(await ask(...lines, 'GET k')).toBe('"1"');
});

it("a script on a thread has its client's permissions, and can use server calls and cursors", async () => {
  const { ask } = await started('tools');
  const late = (source: string) => script(`${busy(50)} return ${source}`);
  await ask('MSET a 1 b 2 c 3', 'ACL SETUSER app on nopass ~a* +@all');
  expect(await ask('AUTH app x', late("{redis.call('get', 'a'), redis.pcall('get', 'b')}"))).toMatch(/1.*can't access/);
  expect(await ask(late("redis.call('info')"))).toContain('redis_version');
  const cursorIn = (reply: string | undefined) => /\d+/.exec(reply!)![0];
  const first = cursorIn(await ask('SCAN 0 COUNT 1'));
  const second = cursorIn(await ask(late(`redis.call('scan', '${first}', 'count', 1)`)));
  expect((await ask(`SCAN ${second}`))!.replace(/\W/g, '')).toBe('0c');
  expect(await ask(late("redis.call('incr', math.random())"))).toBe('(integer) 1');
});

it('a script on a thread commits nothing after its user has lost the permissions', async () => {
  const { cluster, ask } = await started('revoked');
  await ask('ACL SETUSER app on nopass ~k* +@all');
  const reply = ask('AUTH app x', incr(2_000));
  await cluster.sleep(1_000);
  expect(await ask('ACL SETUSER app resetkeys ~other*')).toBe('OK');
  expect(await reply).toMatch(/NOPERM .*nothing was done/);
  expect(await ask('EXISTS k')).toBe('(integer) 0');
});

it('a script writes and reads thousands of undeclared keys', async () => {
  const { ask } = await started('many');
  const sum = (loop: string, term: string) => ask(script(`local n = 0 for ${loop} do n = n + ${term} end return n`));
  await ask(script("for i = 1, 1200 do redis.call('mset', 'n' .. i, 2, 'j' .. i, '[3]') end"));
  expect(await sum('i = 1, 1200', "redis.call('get', 'n' .. i)")).toBe('(integer) 2400');
  const listed = "_, key in ipairs(redis.call('keys', 'j*'))";
  expect(await sum(listed, "cjson.decode(redis.call('get', key))[1]")).toBe('(integer) 3600');
  expect(await sum('i = 1, 1200', "cjson.decode(redis.call('get', 'j' .. i))[1]")).toBe('(integer) 3600');
});

it('a long source is compiled on a thread', async () => {
  const { ask } = await started('source');
  const source = `return#{${'1,'.repeat(5_000)}}`;
  expect(await ask(`SCRIPT LOAD ${source}`, `EVALSHA ${sha1(source)} 0`)).toBe('(integer) 5000');
  expect(await ask(`SCRIPT LOAD ${source}}`)).toMatch(/^ERR Error compiling script .*near '}'/);
});

it('SCRIPT KILL ends a long script, also one that has written', async () => {
  const { cluster, ask } = await started('kill');
  const reply = ask(incr(1e9));
  await cluster.sleep(1_000);
  expect(await ask('SCRIPT KILL')).toBe('OK');
  expect(await reply).toBe('ERR the script was ended by SCRIPT KILL; nothing was done');
  expect(await ask('SCRIPT KILL')).toMatch(/NOTBUSY/);
  expect(await ask(incr(300))).toBe('(integer) 1');
});

it('SCRIPT KILL ends running and waiting scripts of other members', async () => {
  const { cluster, leader, follower, ask } = await started('kill all');
  const replies = Array.from({ length: 8 }, () => ask(incr(1e9)));
  await cluster.sleep(500);
  const control = cluster.client(leader, 'resp');
  expect(await control.ask('SCRIPT KILL')).toBe('OK');
  for (const reply of replies) expect(await reply).toBe('ERR the script was ended by SCRIPT KILL; nothing was done');
  expect(await control.ask('SCRIPT KILL')).toMatch(/NOTBUSY/);
  expect(follower.lines.filter((line) => /ended script \w{40} of .*SCRIPT KILL/.test(line))).toHaveLength(8);
  expect(await ask(incr(300))).toBe('(integer) 1');
});

it('SCRIPT KILL ends scripts that hold or await a reservation, and a script at the end of a large EXEC', async () => {
  const { cluster, ask } = await started('kill reserved');
  const writing = script(`for i = 1, 2100 do redis.call('set', 'k' .. i, 1) end ${endless}`);
  const queue = ['MULTI', ...Array(400).fill(`EXISTS${' k'.repeat(350)}`), script(endless), 'EXEC'];
  const replies = [ask(writing), ask(writing), ask(...queue)];
  await cluster.sleep(2_000);
  expect(await ask('SCRIPT KILL')).toBe('OK');
  for (const reply of replies) expect(await reply).toMatch(/ended by SCRIPT KILL/);
  expect(await ask('INCR k1')).toBe('(integer) 1');
});

it('SCRIPT KILL does not end long commands that are not scripts, even in an EXEC', async () => {
  const { cluster, follower, ask } = await started('spared');
  const control = cluster.client(follower, 'resp');
  const add = (key: string) => `SADD ${key} ${Array.from({ length: 50_000 }, (_, i) => i).join(' ')}`;
  let replies: unknown;
  void Promise.all([ask(add('a')), ask('MULTI', add('b'), 'EXEC')]).then((all) => (replies = all));
  while (!replies) expect(await control.ask('SCRIPT KILL')).toMatch(/NOTBUSY/);
  expect(replies).toEqual(['(integer) 50000', '["(integer) 50000"]']);
});

it('slow scripts are logged once, and scripts of disconnected clients are ended to free their threads', async () => {
  const { cluster, follower, ask } = await started('abandoned', 9_000);
  const logged = (text: string) => follower.lines.filter((line) => line.includes(text)).length;
  const patient = cluster.client(follower, 'resp');
  patient.patienceMs = 20_000;
  const attended = patient.ask(script(endless));
  await cluster.sleep(100);
  const clients = Array.from({ length: 8 }, () => cluster.client(follower, 'resp'));
  for (const client of clients) client.send(script(endless), () => {});
  await cluster.sleep(100);
  for (const client of clients) client.close();
  await cluster.sleep(4_000);
  expect([logged('has run for 5 s'), logged('ended script')]).toEqual([0, 0]);
  await cluster.sleep(3_000);
  expect([logged('has run for 5 s'), logged('its client had left')]).toEqual([4, 5]);
  expect(await ask(incr(300))).toBe('(integer) 1');
  expect(await attended).toMatch(/took more than 9000 ms/);
  expect([logged('has run for 5 s'), logged('its client had left'), logged('took more than')]).toEqual([4, 8, 1]);
});

it('a stopping node replies TRYAGAIN to the scripts on its threads', async () => {
  const { cluster, follower, ask } = await started('stop');
  const replies = [ask(incr(1e9)), ask(script(`redis.call('dbsize') ${endless}`))];
  await cluster.sleep(1_000);
  void follower.running!.stop();
  for (const reply of replies) expect(await reply).toBe('ERR TRYAGAIN this node is stopping; nothing was done');
});

it('the node limits the size of the server-call results that it keeps for a script', async () => {
  const { ask } = await started('answers');
  const asks = (times: number, bytes: number) =>
    ask(
      script(`for i = 1, ${times} do redis.call('info', i .. ('x'):rep(${bytes})) end return redis.call('incr', 'k')`),
    );
  expect(await asks(30, 1e5)).toMatch(/^ERR a script may make \d+ server-state calls/);
  expect(await asks(120, 1)).toBe('(integer) 1');
});

it('a script that makes a different server-state call in each run is aborted', async () => {
  const { ask } = await started('new questions');
  const asks = "redis.call('info', table.concat(redis.call('time')) .. ('x'):rep(1e5))";
  const reply = await ask(script(`redis.call('incr', 'k') ${asks}`));
  expect([reply, await ask('GET k')]).toEqual([
    expect.stringMatching(/^ERR a script may make \d+ server-state calls/),
    '(nil)',
  ]);
});

it("a long script's messages are still published if it commits after the request has timed out", async () => {
  const { cluster, follower, ask } = await started('late');
  const subscriber = cluster.client(follower, 'resp');
  await subscriber.ask('SUBSCRIBE c');
  subscriber.pause();
  const reply = ask(script(`redis.call('incr', 'k') redis.call('publish', 'c', 'late') ${busy(500)}`));
  await cluster.sleep(300);
  const ends = cluster.nodes.map((node) => node.slowDisk(8_000, 8_000));
  expect(await reply).toMatch(/^UNKNOWN /);
  for (const end of ends) end();
  await cluster.sleep(15_000);
  expect(await ask('GET k')).toBe('"1"');
  subscriber.resume();
  expect(await subscriber.ask('PING')).toContain('late');
});

it('a key that expires while a long script runs is absent after the commit', async () => {
  const { cluster, ask } = await started('past');
  await ask(script(`redis.call('set', 'k', 1, 'exat', redis.call('time')[1] + 2) ${busy(3_000)}`));
  expect([await ask('GET k'), await ask('DBSIZE')]).toEqual(['(nil)', '(integer) 0']);
  cluster.assertHealthy();
});

it('a long script with SEQ runs once, even if it is sent again while it runs', async () => {
  const { cluster, leader, follower, ask } = await started('sequence');
  const [first, second] = [cluster.client(follower), cluster.client(leader)];
  const session = /\d+/.exec((await first.ask('SESSION'))!)![0];
  await second.ask(`SESSION ${session}`);
  const line = `SEQ 1 EVAL "${busy(500)} return redis.call('incr', 'k')" 0`;
  const replies = await Promise.all([first.ask(line), second.ask(line)]);
  expect([...replies, await first.ask(line)]).toEqual(Array(3).fill('(integer) 1'));
  expect(await ask('GET k')).toBe('"1"');
});

describe('a long script', () => {
  it.each([
    ['a value', "redis.call('get', 'p1')", 'SET p1 new', 'new'],
    ['a deadline', "redis.call('ttl', 'p1') > 0 and 'new' or 'old'", 'EXPIRE p1 100', 'new'],
    ['an absent key', "redis.call('exists', 'p3')", 'SET p3 1', '1'],
    ['a listing', "table.concat(redis.call('keys', 'p*'))", 'RENAME p2 p3', 'p1p3'],
    ['the count', "redis.call('dbsize')", 'SET other 1', '3'],
  ])('runs again when %s has changed meanwhile', async (name, read, write, seen) => {
    const { cluster, ask } = await started(name);
    await ask('MSET p1 old p2 old');
    const reply = ask(script(`local seen = ${read} ${busy(1_000)} return redis.call('set', 'seen', seen)`));
    await cluster.sleep(700);
    await ask(write);
    expect([await reply, await ask('GET seen')]).toEqual(['OK', `"${seen}"`]);
  });

  it.each([
    "'dbsize'",
    "'ping'",
  ])('keeps absolute expiry times correct after %s, and starts relative TTLs at the commit', async (first) => {
    const { ask } = await started('dates');
    const date = 4e12;
    const dates = `redis.call('set', 'a', 1, 'pxat', ${date}) redis.call('rename', 'old', 'b') redis.call('incr', 'c')`;
    const source = `redis.call(${first}) ${dates} redis.call('set', 'lock', 1, 'px', 1000) ${busy(3_000)}`;
    await ask(`SET old 1 PXAT ${date}`, `SET c 1 PXAT ${date}`, script(source));
    const numberOf = async (line: string) => Number((await ask(line))!.split(' ')[1]);
    expect(Math.abs((await numberOf('PTTL lock')) - 900)).toBeLessThanOrEqual(100);
    for (const key of ['a', 'b', 'c'])
      expect(Math.abs((await numberOf(`PEXPIRETIME ${key}`)) - date)).toBeLessThan(200);
  });

  it.each([
    "'ping'",
    "'keys', 'a*'",
  ])('can run FLUSHALL after calling %s, and the writes after FLUSHALL are kept', async (first) => {
    const { ask } = await started('wipe');
    const source = `redis.call(${first}) redis.call('flushall') redis.call('set', 'b', 'new') ${busy(50)}`;
    await ask('MSET a 1 b 2 c 3', script(source));
    expect([await ask('DBSIZE'), await ask('GET b')]).toEqual(['(integer) 1', '"new"']);
  });
});

describe('a long script on collections of many pages', () => {
  const fill = (command: string, key: string, more = '') =>
    `for i = 1, 2000 do redis.call('${command}', '${key}', ${more} ('x'):rep(40) .. i) end`;
  const element = (i: number) => `"${'x'.repeat(40)}${i}"`;

  it('creates, edits, renames and deletes collections, and all nodes reach the same state', async () => {
    const { cluster, ask } = await started('pages');
    const creates = [fill('rpush', 'l'), fill('hset', 'h', 'i,'), fill('zadd', 'z', '-i,'), fill('sadd', 's')];
    expect(await ask(script(`${creates.join(' ')} redis.call('pexpire', 'h', 1000) ${busy(2_000)}`))).toBe('(nil)');
    expect([await ask('HGET h 1234'), await ask('TTL h')]).toEqual([element(1234), '(integer) 1']);
    const edits = `redis.call('persist', 'h') redis.call('lset', 'l', 999, 'new') redis.call('lpop', 'l', 500)
      redis.call('rename', 'z', 'y') redis.call('zadd', 'y', 0, 'last') redis.call('del', 's') ${busy(100)}`;
    expect(await ask(script(edits.replace('\n', '')))).toBe('(nil)');
    await cluster.sleep(2_000);
    const reads = ['LINDEX l 499', 'LINDEX l 500', 'HGET h 2000', 'ZRANK y last', 'ZRANGE y 0 0', 'EXISTS s z'];
    const expected = ['"new"', element(1001), element(2000), '(integer) 2000', JSON.stringify([element(2000)])];
    expect(await Promise.all(reads.map((line) => ask(line)))).toEqual([...expected, '(integer) 0']);
    const statuses = await Promise.all(cluster.nodes.map((node) => cluster.status(node)));
    expect(new Set(statuses.map(({ stateHash }) => stateHash)).size).toBe(1);
    cluster.assertHealthy();
  });

  it.each([
    ['a page that it has read', 'LSET l 1000 new', '"new"', 2_001],
    ['the page that it writes', 'RPUSH l other', element(1001), 2_002],
    ['the key', 'DEL l', '(nil)', 1],
    ['the database', 'FLUSHALL', '(nil)', 1],
    ['the name of the key', 'RENAME l other', '(nil)', 1],
  ])('runs again when %s has changed meanwhile', async (name, write, seen, length) => {
    const { cluster, ask } = await started(name);
    await ask(script(fill('rpush', 'l')));
    const source = `local seen = redis.call('lindex', 'l', 1000) redis.call('rpush', 'l', 'own') ${busy(1_000)}`;
    const reply = ask(script(`${source} return seen`));
    await cluster.sleep(700);
    await ask(write);
    expect([await reply, await ask('LLEN l'), await ask('LINDEX l -1')]).toEqual([
      seen,
      `(integer) ${length}`,
      '"own"',
    ]);
  });

  it('wakes a client that is blocked on a list that the script pushes to', async () => {
    const { cluster, leader, ask } = await started('wakes');
    const popped = cluster.client(leader, 'resp').ask('BLPOP l 0');
    await ask(script(`${fill('rpush', 'l')} ${busy(100)}`));
    expect(JSON.parse((await popped)!)).toEqual(['"l"', element(1)]);
  });

  it('a long command outside a script also runs on a thread, and reruns after a conflict', async () => {
    const { cluster, ask } = await started('plain');
    const members = (from: number) => Array.from({ length: 10_000 }, (_, i) => from + i).join(' ');
    await ask(...[0, 1, 2, 3].map((part) => `SADD ${part < 2 ? 'a' : 'b'} ${members(10_000 * part)}`));
    const runs = vi.spyOn(WasmStore.prototype, 'pin');
    const reply = ask('SUNIONSTORE all a b');
    await cluster.until(() => runs.mock.calls.length > 0);
    await ask('SADD a late');
    expect([await reply, await ask('SISMEMBER all late')]).toEqual(['(integer) 40001', '(integer) 1']);
    // Two runs, and the check of the second one.
    expect(runs).toHaveBeenCalledTimes(3);
    runs.mockRestore();
  });
});
