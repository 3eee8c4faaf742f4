/** INFO, SLOWLOG, LATENCY, MONITOR and CLIENT LIST against known loads. Node 2, which is asked, follows. */
import { afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { sha1 } from '../../../src/shared/env/sha1.js';
import { Failure, type RespValue, respRequest, respValue } from '../../../src/shared/protocol/resp-client.js';
import { Queues } from '../../execution/commands/collections/queues.js';
import { withSteps } from '../../redis/harness.js';

type Command = string | readonly string[];
type Entry = [id: number, time: number, micros: number, args: string[], remote: string, name: string];

let cluster: Queues;
const open: { destroy(): void }[] = [];

function connect(id = 2) {
  const socket = cluster.dial(cluster.node(id));
  const received: RespValue[] = [];
  let text = '';
  const data = (bytes: Uint8Array): void => {
    text += Buffer.from(bytes).toString('latin1');
    for (let found = respValue(text); found; found = respValue(text)) {
      received.push(found.value instanceof Failure ? found.value.text : found.value);
      text = text.slice(found.end);
    }
  };
  socket.on({ data, end() {}, drain() {}, close() {} });
  open.push(socket);
  const send = (...commands: Command[]) =>
    socket.writeLatin1(commands.map((one) => respRequest(typeof one === 'string' ? one.split(' ') : one)).join(''));
  const take = async (count: number) => {
    await cluster.until(() => received.length >= count, 120_000);
    return received.splice(0);
  };
  /** Sends a pipeline, and resolves with its last reply. */
  const ask = async <T = string>(...commands: Command[]): Promise<T> => {
    send(...commands);
    return (await take(commands.length)).at(-1) as T;
  };
  return { socket, send, take, ask };
}

const ask = <T = string>(...commands: Command[]) => connect().ask<T>(...commands);
const info = async (section: string): Promise<Record<string, string>> =>
  Object.fromEntries(Array.from((await ask(`INFO ${section}`)).matchAll(/^(\w+):(.*)/gm), ([, ...field]) => field));
const metric = (name: string, id = 2) => cluster.node(id).running!.metrics()[`distributed_${name}`];
const slow = async () => (await ask<Entry[]>('SLOWLOG GET -1')).map((entry) => entry[3]).reverse();
const times = (count: number, command: string): string[] => Array(count).fill(command);
const large = 'x'.repeat(2 * 1024 ** 2);

beforeAll(async () => {
  cluster = await Queues.start('activity');
});
beforeEach(async () => {
  const settings = 'CONFIG SET slowlog-log-slower-than 10000 slowlog-max-len 128';
  await ask('FLUSHALL', settings, 'SLOWLOG RESET', 'LATENCY RESET', 'CONFIG RESETSTAT');
});
afterEach(() => {
  for (const socket of open.splice(0)) socket.destroy();
  cluster.assertHealthy();
});

describe('INFO', () => {
  it('counts the calls and errors of both protocols, on every execution path', async () => {
    await ask(...times(500, 'SET a x'), 'INCR a', 'HSET h f v', 'GET h', 'GET', 'NOSUCH', ['SET', 'large', large]);
    await ask('MULTI', 'SET a x', ['SET', 'large', large], 'EXEC', ['EVAL', "return {err='my key'}", '0']);
    for (const line of ['GET h', 'LLEN h']) await cluster.ask(cluster.node(2), line);
    expect(await info('all')).toMatchObject({
      cmdstat_set: expect.stringMatching(/^calls=503,/),
      cmdstat_get: expect.stringMatching(/^calls=3,/),
      total_commands_processed: '513',
      total_connections_received: '5',
      total_error_replies: '7',
    });
    expect(await info('errorstats')).toEqual({ errorstat_ERR: 'count=4', errorstat_WRONGTYPE: 'count=3' });
    expect(await info('default')).not.toHaveProperty('cmdstat_set');
  });

  it('counts one keyspace hit or miss per key read, even if the read is deferred or passed to the executor', async () => {
    await ask(`SET a ${'x'.repeat(50_000)}`, 'GET a', 'MGET a b', ['SET', 'large', large]);
    await ask(...times(20, 'GET a'), 'MGET b a a', 'GET large', 'MGET a large b', 'EXISTS a b', 'TTL b');
    await ask('HSET h f v', 'HGET h f', 'GET b', ['EVAL', "redis.call('get', 'a') for i = 1, 1e6 do end", '0']);
    expect(await info('stats')).toMatchObject({ keyspace_hits: '30', keyspace_misses: '6' });
    expect(metric('keyspace_hits_total', 1)).toBe(0);
  });

  it('counts expired keys on every node, and RESETSTAT does not reset the metrics', async () => {
    await ask('SET a 1 PX 500', 'SET b 1 PX 500', 'DEL b', 'SADD s x', 'PEXPIRE s 500');
    await cluster.sleep(3_000);
    expect((await info('stats')).expired_keys).toBe('2');
    await ask('CONFIG RESETSTAT');
    expect((await info('stats')).expired_keys).toBe('0');
    expect([1, 2, 3].map((id) => metric('expired_keys_total', id))).toEqual([2, 2, 2]);
  });

  it('reports the same peak memory as MEMORY STATS', async () => {
    await ask(['SET', 'large', large]);
    await cluster.sleep(1_500);
    await ask('DEL large');
    await cluster.sleep(3_000);
    const { used_memory, used_memory_peak } = await info('memory');
    expect(Number(used_memory_peak) - Number(used_memory)).toBeGreaterThan(large.length / 2);
    for (const before of ['PING', 'SADD s x'])
      expect((await ask<unknown[]>(before, 'MEMORY STATS')).slice(0, 2)).toEqual([
        'peak.allocated',
        Number(used_memory_peak),
      ]);
  });
});

it('CLIENT LIST shows the idle time and the last command', async () => {
  await ask('CLIENT SETNAME a', 'GET a');
  await ask('CLIENT SETNAME b');
  await cluster.sleep(5_000);
  await ask('CLIENT SETNAME c', 'HSET h f v', 'HLEN h');
  const list = await ask('CLIENT LIST');
  expect(list).toMatch(/name=a .* idle=[45] .* cmd=get /);
  expect(list).toMatch(/name=b .* cmd=client\|setname /);
  expect(list).toMatch(/name=c .* idle=0 .* cmd=hlen /);
});

describe('SLOWLOG', () => {
  it("records slow commands on the client's node, excluding commit time and secrets", async () => {
    await ask('CONFIG SET slowlog-log-slower-than 0', 'CLIENT SETNAME me', 'HSET h f v');
    expect(await ask('SLOWLOG GET')).toEqual([
      [expect.any(Number), expect.any(Number), 0, ['HSET', 'h', 'f', 'v'], expect.stringContaining(':'), 'me'],
    ]);
    await ask('HKEYS h', 'KEYS *', 'MULTI', 'AUTH secret', 'SADD s x', 'EVAL return 1 k', 'EXEC');
    expect((await slow()).slice(1)).toEqual([
      ['HKEYS', 'h'],
      ['KEYS', '*'],
      ['EXEC', 'SADD s', `EVALSHA ${sha1('return')} k`],
    ]);
    expect(await connect(1).ask('SLOWLOG LEN')).toBe(0);
  });

  it.each([40, 70_000])('truncates the logged argument list of a request with %i arguments', async (count) => {
    await ask('CONFIG SET slowlog-log-slower-than 0', ['SADD', 's', 'x'.repeat(2_000), ...times(count - 3, 'y')]);
    expect(await slow()).toEqual([
      ['SADD', 's', `${'x'.repeat(128)}... (1872 more bytes)`, ...times(28, 'y'), `... (${count - 31} more arguments)`],
    ]);
  });

  it('keeps the newest entries, and CONFIG SET applies all of its settings or none', async () => {
    await ask('CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 2', 'HKEYS a', 'HKEYS b', 'HKEYS c');
    for (const bad of [
      'maxmemory 1',
      'slowlog-max-len 1',
      'slowlog-log-slower-than x',
      'slowlog-log-slower-than -2',
      'x',
    ])
      expect(await ask(`CONFIG SET slowlog-max-len 0 ${bad}`)).toMatch(/^ERR (CONFIG SET failed|syntax)/);
    expect((await slow()).join(' ')).toBe('HKEYS,b HKEYS,c');
    await ask('CONFIG SET slowlog-log-slower-than -1 slowlog-max-len 1', 'HKEYS d');
    expect((await slow()).join(' ')).toBe('HKEYS,c');
    expect(await ask('SLOWLOG GET -2')).toMatch(/^ERR count/);
  });

  it.each([
    'commits',
    'is killed',
  ])('a request that holds a key reservation is visible from any node, and is logged when it %s', async (end) => {
    const script = "for i = 1, 3000 do redis.call('set', ARGV[1] .. i, 1) end for i = 1, 1e7 do end return 1";
    const client = connect();
    client.send(['EVAL', script, '0', 'private']);
    while (Number(metric('reservation_age_seconds', 3)) < 0.2) await cluster.sleep(20);
    const [holder] = JSON.parse((await cluster.ask(cluster.node(3), 'SLOWLOG RUNNING'))!);
    expect(holder).toMatchObject({ node: 2, user: 'default', digest: sha1(script), 'holds-reservation': 1 });
    expect(holder.keys).toBeGreaterThanOrEqual(2_000);
    expect(metric('long_requests')).toBe(1);
    if (end === 'is killed') await ask('SCRIPT KILL');
    await client.take(1);
    expect(await ask('SLOWLOG RUNNING')).toEqual([]);
    expect(await slow()).toEqual([['EVAL', script, '0', 'private']]);
    expect((await ask<string[][]>('LATENCY LATEST')).map(([event]) => event)).toEqual(['command', 'reservation']);
    const log = cluster.node(2).lines.splice(0).join('\n');
    expect(log).toMatch(new RegExp(`user default .* eval ${sha1(script)}, keys: \\d{4}; ran \\d{3,} ms, waited`));
    expect(log).not.toContain('private');
  });
});

describe('MONITOR', () => {
  async function monitor(...before: string[]) {
    const client = connect();
    expect(await client.ask(...before, 'MONITOR')).toBe('OK');
    const lines = async () => {
      await cluster.sleep(200);
      return (await client.take(0)).map((line) => /^\d+\.\d{6} \[0 \S+\] (.*)$/.exec(line as string)![1]!);
    };
    return { ...client, lines };
  }
  const isAttached = async () => (await ask('CLIENT LIST')).includes('flags=O');

  it('shows each command of its node once, in order and as plain text, until RESET', async () => {
    const [first, second] = [await monitor(), await monitor()];
    expect(await first.lines()).toEqual(['"MONITOR"']);
    const sent = [...times(300, 'SET a 1'), 'HSET h f v', 'GET a', 'MULTI', 'INCR a', 'EXEC'];
    await ask(...sent, ['ECHO', '"\r\n\x1b\xff\\'], ['SET', 'large', large], ['DEL', ...times(99, 'k')]);
    await cluster.ask(cluster.node(2), 'GET "a b"');
    await connect(1).ask('PING');
    const lines = await first.lines();
    expect(lines).toEqual([
      ...sent.map((line) => line.replace(/\S+/g, '"$&"')),
      String.raw`"ECHO" "\"\r\n\x1b\xff\\"`,
      `"SET" "large" "${'x'.repeat(1_024)}... (${large.length - 1_024} more bytes)"`,
      `"DEL" ${'"k" '.repeat(62)}"... (37 more arguments)"`,
      '"GET" "a b"',
    ]);
    expect(await second.lines()).toEqual(lines);
    await first.ask('RESET');
    await ask('PING');
    expect([await first.lines(), await second.lines()]).toEqual([[], ['"PING"']]);
    expect(String(await ask('MULTI', 'MONITOR', 'EXEC', 'CLIENT INFO'))).toContain('flags=N');
  });

  it('hides passwords, even in malformed commands', async () => {
    const { lines } = await monitor();
    const commands = ['auth secret', 'AUTH a b secret', 'ACL SETUSER a >secret', 'ACL SETUSR a >secret', 'AUHT secret'];
    await ask(
      ...commands,
      'HELLO 2 AUTH a secret',
      'HELLO secret',
      'CONFIG SET requirepass secret',
      `AUTH secret${large}`,
    );
    for (const line of [...commands, 'SEQ 1 AUTH secret', 'SEQ x AUTH secret'])
      await cluster.ask(cluster.node(2), line);
    const shown = await lines();
    expect(shown).toHaveLength(14);
    expect(shown.join()).not.toContain('secret');
  });

  it('requires @admin like the other diagnostic commands, and ends when its user loses @admin', async () => {
    await ask('ACL SETUSER eve on nopass ~* +@all');
    await monitor('AUTH eve x');
    expect(await isAttached()).toBe(true);
    await ask('ACL SETUSER eve -@admin');
    expect(await isAttached()).toBe(false);
    for (const line of [
      'MONITOR',
      'SLOWLOG GET',
      'SLOWLOG RUNNING',
      'LATENCY LATEST',
      'CONFIG RESETSTAT',
      'CONFIG SET a b',
    ]) {
      expect(await ask('AUTH eve x', line), line).toMatch(/^NOPERM/);
      expect(await ask('AUTH eve x', ['EVAL', 'return redis.call(unpack(ARGV))', '0', ...line.split(' ')])).toMatch(
        /^ERR/,
      );
    }
    expect(await ask('AUTH eve x', 'MEMORY STATS')).toContain('keys.count');
  });

  it('closes a monitor that does not read', async () => {
    (await monitor()).socket.pause();
    const client = connect();
    for (let i = 0; i < 160; i++) await client.ask(['EXISTS', ...times(63, '\0'.repeat(1_000))]);
    expect(await isAttached()).toBe(false);
  });

  it('includes a host and port in the line that reports dropped commands', async () => {
    const { take } = await monitor();
    const overflow = vi.spyOn(WasmStore.prototype, 'takeMonitored').mockReturnValueOnce(7);
    await ask('PING');
    overflow.mockRestore();
    expect((await take(1))[0]).toMatch(/ \[0 [\d.]+:\d+\] "\(dropped\)" "7"$/);
  });

  it("counts the commands that are dropped when the store's monitor buffer overflows", () => {
    const { store } = withSteps();
    store.setMonitoring!(true);
    for (let i = 0; i < 10; i++) store.feed(store.open('resp'), Buffer.from(respRequest(['PING']).repeat(5_000)));
    store.ingest(1);
    let shown = 0;
    const dropped = store.takeMonitored!(() => shown++);
    expect([dropped > 0, shown + dropped]).toEqual([true, 50_000]);
    expect(store.takeMonitored!(() => expect.unreachable())).toBe(0);
  });
});
