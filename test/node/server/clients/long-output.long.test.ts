/** Replies and messages that are too long for the node's own thread. */
import { afterEach, describe, expect, it, vi } from 'vitest';
import { Crc64 } from '../../../../src/execution/commands/rdb/format.js';
import { ChunkWriter, encodeInChunks } from '../../../../src/execution/commands/replies/chunks.js';
import * as replies from '../../../../src/execution/commands/replies/reply.js';
import { scriptTask } from '../../../../src/execution/executor/long/task.js';
import { respRequest, respValue } from '../../../../src/shared/protocol/resp-client.js';
import { Queues } from '../../../execution/commands/collections/queues.js';

const MIB = 1024 ** 2;
const element = 'v'.repeat(MIB / 2);
/** Replies have up to 16 MiB, which is also the budget of long output. */
const small = { memoryBytes: 128 * MIB, memoryLimitBytes: 32 * MIB };
const repeated = (mib: number): string => `EVAL return('v'):rep(${mib * MIB}) 0`;
const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;

/** A connection that keeps the bytes that it gets. */
function connect(cluster: Queues, id = 2) {
  const socket = cluster.dial(cluster.node(id));
  const chunks: Uint8Array[] = [];
  const state = { bytes: 0, isClosed: false };
  const data = (bytes: Uint8Array) => {
    chunks.push(bytes);
    state.bytes += bytes.length;
  };
  const close = () => Object.assign(state, { isClosed: true });
  socket.on({ data, end: close, drain: () => {}, close });
  const send = (...lines: string[]) =>
    socket.write(Buffer.from(lines.map((line) => respRequest(line.split(' '))).join('')));
  const take = (): string => {
    state.bytes = 0;
    return Buffer.concat(chunks.splice(0)).toString('latin1');
  };
  return {
    socket,
    state,
    send,
    async gets(expected: string): Promise<void> {
      await cluster.until(() => state.bytes >= expected.length || state.isClosed);
      const text = take();
      expect(text === expected, text.slice(0, 200)).toBe(true);
    },
    async ask(line: string): Promise<string> {
      send(line, 'ECHO end');
      await cluster.until(() => Buffer.concat(chunks.slice(-2)).subarray(-9).toString() === bulk('end'));
      return take();
    },
  };
}

async function fill(cluster: Queues, command: string, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await cluster.run(`${command} ${element}`);
}

async function sentMiB(cluster: Queues): Promise<number> {
  return Number(/total_net_output_bytes:(\d+)/.exec(await connect(cluster).ask('INFO stats'))![1]) / MIB;
}

afterEach(() => void vi.restoreAllMocks());

it('chunked encoding gives the same bytes as `encode` for every kind of reply', () => {
  const { Elements, Fields, NestedFields, Pairs, Push, double, encode, nullArray, ok } = replies;
  const entries = [['a', double('1.5')] as const, ['b', [null, nullArray, 'x'.repeat(2.5 * MIB)]] as const];
  const reply = [
    ok,
    7,
    new Fields(entries),
    new NestedFields(entries),
    new Pairs(entries),
    new Elements([new Push([])]),
  ];
  for (const isResp3 of [false, true]) {
    const { chunks } = encodeInChunks(reply, isResp3) as replies.LongReply;
    expect(Buffer.concat(chunks).toString('latin1') === encode(reply, isResp3)).toBe(true);
    expect(Math.max(...chunks.map(({ length }) => length))).toBeLessThan(2 * MIB);
  }
  expect(new ChunkWriter().finish()).toBe('');
});

describe('a long reply', () => {
  it("long replies of commands, scripts and EXEC arrive in order, in the client's RESP version", async () => {
    const cluster = await Queues.start('kinds');
    await fill(cluster, 'RPUSH l', 18);
    const list = `*18\r\n${bulk(element).repeat(18)}`;
    const client = connect(cluster);
    client.send('LLEN l', 'LRANGE l 0 -1', 'INCR n', repeated(17), 'GET none');
    await client.gets(`:18\r\n${list}:1\r\n${bulk('v'.repeat(17 * MIB))}$-1\r\n`);
    await client.ask('HELLO 3 SETNAME c');
    client.send('MULTI', 'GET none', 'LRANGE l 0 -1', 'CLIENT GETNAME', 'LPOP l 18', 'INCR n', 'EXEC', 'LLEN l');
    await client.gets(`+OK\r\n${'+QUEUED\r\n'.repeat(5)}*5\r\n_\r\n${list}${bulk('c')}${list}:2\r\n:0\r\n`);
  });

  it('DUMP returns the same long payload when run directly, in an EXEC or in a script', async () => {
    const cluster = await Queues.start('dump');
    await cluster.run(`SETRANGE k ${8 * MIB} x`);
    const body = `\0\x80\0\x80\0\x01${'\0'.repeat(8 * MIB)}x\x0a\0`;
    const payload = bulk(body + new Crc64().add(Buffer.from(body, 'latin1')).bytes.toString('latin1'));
    const client = connect(cluster);
    client.send('DUMP k', "EVAL return\tredis.call('dump','k') 0");
    await client.gets(payload.repeat(2));
    expect(await cluster.ask(cluster.node(2), 'DUMP k')).toMatch(/^ERR too-large reply of more than 8388608 /);
    client.send('MULTI', 'DUMP k', 'DEL k', 'EXEC');
    await client.gets(`+OK\r\n${'+QUEUED\r\n'.repeat(2)}*2\r\n${payload}:1\r\n`);
  });

  it("a pop is refused without effect if its reply would exceed the protocol's size limit", async () => {
    const cluster = await Queues.start('limit', small);
    await fill(cluster, 'RPUSH l', 33);
    expect(await cluster.run('LPOP l 33', 2)).toMatch(/^ERR reply of more than 16777216 bytes; .*more memory for/);
    expect(await cluster.ask(cluster.node(2), 'LPOP l 17')).toMatch(/^ERR too-large reply of more than 8388608 /);
    expect(await cluster.run('LLEN l')).toBe('(integer) 33');
    expect(await cluster.run('CONFIG GET max-reply-bytes proto-max-bulk-len')).toMatch(/16777216.*4194304/);
  });

  it('XREAD and XREADGROUP return only as many entries as fit in a reply, even after blocking', async () => {
    const cluster = await Queues.start('streams', { ...small, memoryLimitBytes: 64 * MIB });
    await cluster.run('XGROUP CREATE s g 0 MKSTREAM');
    await fill(cluster, 'XADD s * f', 40);
    const client = connect(cluster);
    const count = async (line: string) => (respValue(await client.ask(line))!.value as string[][][])[0]![1]!.length;
    expect(await count('XREAD BLOCK 0 STREAMS s 0')).toBe(31);
    expect(await count('XREADGROUP GROUP g c BLOCK 0 STREAMS s >')).toBe(31);
    expect(await count('XREADGROUP GROUP g c STREAMS s >')).toBe(9);
    expect(await count('XREADGROUP GROUP g c STREAMS s 0')).toBe(31);
  });

  it('waits for reading clients to release memory, but is not blocked by a client that never reads', async () => {
    const cluster = await Queues.start('budget', small);
    const clients = Array.from({ length: 5 }, () => connect(cluster));
    for (const client of clients) {
      client.socket.pause();
      client.send(repeated(12));
    }
    await cluster.sleep(2_000);
    expect(Math.floor((await sentMiB(cluster)) / 12)).toBe(2);
    expect(await cluster.run('SADD s a', 2)).toBe('(integer) 1');
    const [deaf, ...others] = clients;
    for (const client of others) client.socket.resume();
    for (const client of others) await client.gets(bulk('v'.repeat(12 * MIB)));
    const [second, last] = others;
    second!.socket.pause();
    second!.send(repeated(12));
    await cluster.sleep(500);
    last!.send(repeated(12));
    await last!.gets(bulk('v'.repeat(12 * MIB)));
    deaf!.socket.resume();
    await cluster.until(() => deaf!.state.isClosed);
  });
});

it.each([
  ['a streamed read', 'MGET k k k k k k k k k', 24],
  ['a read', 'GET k', 24],
  ['a script that only reads', "EVAL_RO return\tredis.call('get','k') 0", 16],
])('%s waits while unread replies fill the budget', async (_, line, count) => {
  const cluster = await Queues.start('crowd', small);
  await cluster.run(`SETRANGE k ${MIB} x`);
  const clients = Array.from({ length: count + 1 }, () => connect(cluster));
  for (const { socket } of clients) socket.pause();
  for (const client of clients) client.send(line);
  await cluster.sleep(2_000);
  expect(await sentMiB(cluster)).toBeLessThan(16);
  for (const { socket } of clients.slice(0, -1)) socket.destroy();
  clients.at(-1)!.socket.resume();
  const value = bulk(`${'\0'.repeat(MIB)}x`);
  await clients.at(-1)!.gets(line.startsWith('MGET') ? `*9\r\n${value.repeat(9)}` : value);
});

it('long messages reach the subscribers of every node in order, from PUBLISH and from scripts', async () => {
  const cluster = await Queues.start('messages');
  const subscribers = [1, 2, 3].map((id) => connect(cluster, id));
  for (const subscriber of subscribers) {
    subscriber.send('SUBSCRIBE c');
    await subscriber.gets(`*3\r\n${bulk('subscribe')}${bulk('c')}:1\r\n`);
  }
  const texts = ['first', 'abc'.repeat(11 * MIB), 'between', 'w'.repeat(3 * MIB), 'last'];
  const lines = texts.map((text) => `PUBLISH c ${text}`);
  lines[3] = `EVAL return\tredis.call('publish','c',('w'):rep(${3 * MIB})) 0`;
  const publisher = connect(cluster);
  publisher.send(...lines);
  await publisher.gets(':3\r\n'.repeat(5));
  const expected = texts.map((text) => `*3\r\n${bulk('message')}${bulk('c')}${bulk(text)}`).join('');
  for (const subscriber of subscribers) await subscriber.gets(expected);
});

describe('a slow subscriber', () => {
  const message = (text: string): string => `*3\r\n${bulk('message')}${bulk('c')}${bulk(text)}`;
  const closings = (cluster: Queues) => cluster.node(2).lines.filter((line) => line.includes('closed the subscriber'));

  async function subscribe(cluster: Queues, channel = 'c') {
    const subscriber = connect(cluster);
    subscriber.send(`SUBSCRIBE ${channel}`);
    await subscriber.gets(`*3\r\n${bulk('subscribe')}${bulk(channel)}:1\r\n`);
    return subscriber;
  }

  it.each([
    1, 2,
  ])('is disconnected once it has delayed a publisher on node %i for a total of one second', async (id) => {
    const cluster = await Queues.start('slow', small);
    const [aside, slow, fast] = [await subscribe(cluster, 'd'), await subscribe(cluster), await subscribe(cluster)];
    const text = 'v'.repeat(2 * MIB);
    for (const { socket } of [aside, slow]) socket.pause();
    await cluster.run(`PUBLISH d ${text}`, id);
    const publisher = connect(cluster, id);
    publisher.send(...Array(20).fill(`PUBLISH c ${text}`));
    // Each message that it reads ends a wait of less than a second.
    for (let read = 1; publisher.state.bytes < 20 * ':1\r\n'.length; read++) {
      expect(read).toBeLessThan(8);
      await cluster.sleep(500);
      slow.socket.resume();
      await cluster.until(() => slow.state.bytes >= read * text.length || slow.state.isClosed);
      slow.socket.pause();
    }
    expect(closings(cluster)).toEqual([expect.stringMatching(/need the memory of its \d\d MiB/)]);
    await fast.gets(message(text).repeat(20));
    aside.socket.resume();
    await aside.gets(message(text).replace('c', 'd'));
  });

  it('stays connected as long as no request needs the memory of its unread messages', async () => {
    const cluster = await Queues.start('harmless', small);
    const slow = await subscribe(cluster);
    const readers = [connect(cluster), connect(cluster), connect(cluster)];
    for (const { socket } of [slow, ...readers]) socket.pause();
    await cluster.run(`PUBLISH c ${'v'.repeat(3 * MIB)}`);
    for (const reader of readers) reader.send(repeated(12));
    await cluster.sleep(3_000);
    for (const { socket } of readers) socket.resume();
    await cluster.sleep(20_000);
    slow.socket.resume();
    await slow.gets(message('v'.repeat(3 * MIB)));
  });

  it('is disconnected after its backlog of short messages has delayed other reads for about a second', async () => {
    const cluster = await Queues.start('short', small);
    await cluster.run(`SET k ${element}`);
    (await subscribe(cluster)).socket.pause();
    await fill(cluster, 'PUBLISH c', 62);
    await cluster.sleep(3_000);
    expect(closings(cluster)).toEqual([]);
    const [reader, since] = [connect(cluster), cluster.now];
    reader.send(...Array(40).fill('GET k'));
    await reader.gets(bulk(element).repeat(40));
    expect(cluster.now - since).toBeLessThan(2_000);
    expect(closings(cluster)).toHaveLength(1);
  });
});

describe('a streamed read', () => {
  const value = `${'\0'.repeat(2 * MIB - 1)}x`;

  /** A client that has not read the reply to an MGET of 24 MiB yet. */
  async function stalled() {
    const cluster = await Queues.start('streamed');
    await cluster.run(`SETRANGE k ${2 * MIB - 1} x`);
    await cluster.run('HSET hash f 1');
    const client = connect(cluster);
    client.socket.pause();
    client.send('INCR n', `MGET hash${' k'.repeat(12)} none`, 'INCR n');
    await cluster.sleep(1_000);
    return { cluster, client };
  }

  it('returns a consistent snapshot, keeps its place in the pipeline, and needs no thread', async () => {
    const onThread = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
    const { cluster, client } = await stalled();
    await cluster.run('SETRANGE k 0 changed');
    await cluster.run('FLUSHALL');
    await cluster.sleep(1_000);
    client.socket.resume();
    await client.gets(`:1\r\n*14\r\n$-1\r\n${bulk(value).repeat(12)}$-1\r\n:1\r\n`);
    expect(onThread).not.toHaveBeenCalled();
  });

  it('ends the connection of a client that reads nothing, and drops its later commands', async () => {
    const { cluster, client } = await stalled();
    await cluster.sleep(31_000);
    client.socket.resume();
    await cluster.until(() => client.state.isClosed);
    expect(client.state.bytes).toBeLessThan(24 * MIB);
    expect(await cluster.run('GET n')).toBe('"1"');
  });
});
