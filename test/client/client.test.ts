/**
 * The client with nodes that die, freeze or answer what makes no sense. contract.proc.test.ts covers a
 * node that works.
 */
import { Duplex } from 'node:stream';
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { parseAddress } from '../../src/client/address.js';
import { Client, ConnectionLost } from '../../src/client/client.js';
import { PortStream } from '../../src/node/embed/port-stream.js';
import { FakeNode } from '../cli/fake-node.js';
import { until } from '../support/cluster.js';

const nodes: FakeNode[] = [];
const clients: Client[] = [];
const workers: Worker[] = [];
afterEach(async () => {
  for (const client of clients.splice(0)) client.close();
  for (const node of nodes.splice(0)) node.kill();
  for (const worker of workers.splice(0)) await worker.terminate();
});

async function startFake(node = new FakeNode()): Promise<FakeNode> {
  await node.start();
  nodes.push(node);
  return node;
}

function watched(client: Client): Client {
  clients.push(client);
  return client;
}

/** A client of a node at the other end of the port, as an embedded node has it. */
const over = (port: MessagePort, address: string, replyTimeoutMs?: number): Client =>
  watched(Client.over(parseAddress(address), new PortStream(port), replyTimeoutMs));

interface Way {
  readonly way: string;
  connect(node: FakeNode, replyTimeoutMs?: number): Promise<Client>;
}

const ways: readonly Way[] = [
  {
    way: 'over TCP',
    connect: async (node, replyTimeoutMs) => watched(await Client.connect(node.address, 5_000, replyTimeoutMs)),
  },
  {
    way: 'over a message port',
    connect: async (node, replyTimeoutMs) => {
      const { port1, port2 } = new MessageChannel();
      node.serve(new PortStream(port1, { allowHalfOpen: true }));
      return over(port2, node.address, replyTimeoutMs);
    },
  },
];

describe.each(ways)('a client $way', ({ connect }) => {
  it('reports requests without an answer as unknown when the connection ends', async () => {
    const node = await startFake();
    const client = await connect(node);
    node.script = (line) => (line === 'GET a' ? 'die' : undefined);
    const [answered, ...others] = [client.set('a', '1'), client.get('a'), client.get('b')];
    expect(await answered).toBe(true);
    for (const call of others) await expect(call).rejects.toBeInstanceOf(ConnectionLost);
    await expect(client.get('b')).rejects.toBeInstanceOf(ConnectionLost);
    await expect(client.get('b')).rejects.toMatchObject({ name: 'ConnectionLost' });
  });

  it('refuses a reply whose form does not fit the command, and continues', async () => {
    const node = await startFake();
    const client = await connect(node);
    node.script = (line) => (line === 'GET a' ? '(integer) 1' : line === 'GET b' ? 'well, no' : undefined);
    await expect(client.get('a')).rejects.toThrow('expected a reply of kind value, not integer');
    await expect(client.get('b')).rejects.toThrow('not a reply of the line protocol: "well, no"');
    expect(await client.line('PING')).toBe('PONG');
  });
});

/** A stream that keeps what is written to it. */
function startKeeping(): { client: Client; written: Buffer[] } {
  const written: Buffer[] = [];
  const stream = new Duplex({
    read: () => {},
    write: (bytes, _, done) => {
      written.push(bytes);
      done();
    },
  });
  return { client: watched(Client.over(parseAddress('127.0.0.1:1'), stream, Infinity)), written };
}

describe('requests that are sent at once', () => {
  it('the first request and large requests are written separately, and the rest are batched in order', async () => {
    const { client, written } = startKeeping();
    const lost = [...'abcdef'].map((key) =>
      client.set(key, key === 'd' ? Buffer.alloc(100_000, 'x') : key).catch(() => {}),
    );
    await new Promise((resolve) => setImmediate(resolve));
    expect(written.map((bytes) => `${bytes.toString('latin1', 0, 20)} ${bytes.length}`)).toEqual([
      'SET a a\n 8',
      'SET b b\nSET c c\n 16',
      'SET d xxxxxxxxxxxxxx 100007',
      'SET e e\nSET f f\n 16',
    ]);
    client.close();
    await Promise.all(lost);
  });

  it('are written even if the client is closed right afterwards', async () => {
    const { client, written } = startKeeping();
    const lost = [client.set('a', '1'), client.set('b', '2')].map((call) => call.catch((error: unknown) => error));
    client.close();
    for (const error of await Promise.all(lost)) expect(error).toBeInstanceOf(ConnectionLost);
    expect(written.map(String)).toEqual(['SET a 1\n', 'SET b 2\n']);
  });
});

describe('Client.connect', () => {
  it('rejects an invalid address and quotes it', async () => {
    const node = await startFake();
    const { host, port } = parseAddress(node.address);
    for (const address of [undefined, null, host, port, {}, [node.address], { host }, { host, port: port + 65_536 }])
      await expect(Client.connect(address as unknown as string), JSON.stringify(address)).rejects.toMatchObject({
        name: 'AddressError',
        message: expect.stringMatching(/ is not an address; .*host:port/),
      });
    expect(node.connections).toBe(0);
  });

  it('refuses wrong timeouts', async () => {
    const { address } = await startFake();
    await expect(Client.connect(address, { timeoutMs: 1 } as unknown as number)).rejects.toThrow(
      'the time-out of the connection is a number',
    );
    await expect(Client.connect(address, 5_000, 0)).rejects.toThrow(
      new TypeError('the time-out of replies is a number of milliseconds above 0, not 0'),
    );
  });

  it('says why there is no connection', async () => {
    const node = await startFake();
    node.kill();
    await expect(Client.connect(node.address)).rejects.toThrow(`${node.address}: connection refused`);
  });
});

/** Answers one request every 50 ms. */
class SlowNode extends FakeNode {
  override serve(stream: Duplex): void {
    let owed = 0;
    stream.on('data', (data) => {
      owed += String(data).split('\n').length - 1;
    });
    const timer = setInterval(() => {
      if (owed === 0) return;
      stream.write('PONG\n');
      owed--;
    }, 50);
    stream.once('close', () => clearInterval(timer));
  }
}

describe.each(ways)('a node that does not answer a client $way', ({ connect }) => {
  it('the client disconnects after the reply timeout, and fails all pending requests', async () => {
    const node = await startFake();
    node.script = () => 'silent';
    const client = await connect(node, 200);
    const lost = new ConnectionLost('no answer within 200 ms');
    const started = performance.now();
    const calls = [client.set('a', '1'), client.get('a'), client.line('PING')];
    for (const call of calls) await expect(call).rejects.toEqual(lost);
    expect(performance.now() - started).toBeGreaterThanOrEqual(200);
    await expect(client.get('a')).rejects.toEqual(lost);
    await until('the connection is closed', 10_000, () => node.connections === 0);
  });

  it('the client times out even if it keeps sending requests', async () => {
    const node = await startFake();
    node.script = () => 'silent';
    const client = await connect(node, 200);
    let lost: unknown;
    const send = () => client.get('a').catch((error: unknown) => (lost = error));
    const timer = setInterval(send, 10);
    await until('it is given up', 10_000, () => lost !== undefined).finally(() => clearInterval(timer));
    expect(lost).toBeInstanceOf(ConnectionLost);
  });

  it.each([
    '{"longRequests":1,"reservedMs":null}',
    '{"longRequests":0,"reservedMs":20000}',
  ])('the client keeps waiting while the node reports %s, and times out afterwards', async (busy) => {
    const node = await startFake();
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    try {
      const answers = [busy, busy, '{"longRequests":0,"reservedMs":null}'];
      node.script = (line) => (line === 'STATUS' ? answers.shift() : 'silent');
      let lost: unknown;
      (await connect(node)).get('a').catch((error: unknown) => (lost = error));
      const pass = async (checks: number) => {
        vi.advanceTimersByTime(3_000 * checks);
        await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
      };
      await pass(1);
      for (const left of [2, 1, 0]) {
        await pass(8);
        await until('the node was asked', 10_000, () => answers.length === left && node.connections === 1);
        expect(lost).toBeUndefined();
      }
      await pass(4);
      expect(lost).toEqual(new ConnectionLost('no answer within 30000 ms'));
    } finally {
      vi.useRealTimers();
    }
  });

  it.each([
    ['{"requestTimeoutMs":60000}', 65_000],
    ['{"requestTimeoutMs":5000}', 30_000],
    ['{}', 30_000],
    ['silent', 30_000],
  ])('the client derives its reply timeout from the node’s request timeout: for %s, %i ms', async (status, limitMs) => {
    const node = await startFake();
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    try {
      let asked = false;
      node.script = (line) => {
        asked ||= line === 'STATUS';
        return line === 'STATUS' ? status : 'silent';
      };
      const client = await connect(node);
      let lost: unknown;
      client.get('a').catch((error: unknown) => (lost = error));
      let passedMs = 0;
      for (; lost === undefined && passedMs < 100_000; passedMs += 3_000) {
        vi.advanceTimersByTime(3_000);
        await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
        const isAnswered = () => asked && (status === 'silent' || node.connections === 1);
        if (passedMs === 24_000) await until('the node was asked', 10_000, isAnswered);
      }
      expect(lost).toEqual(new ConnectionLost(`no answer within ${limitMs} ms`));
      expect(passedMs).toBeGreaterThan(limitMs);
      expect(passedMs).toBeLessThan(limitMs + 10_000);
    } finally {
      vi.useRealTimers();
    }
  });

  it('the client does not time out while a slow node keeps answering', async () => {
    const client = await connect(await startFake(new SlowNode()), 300);
    const started = performance.now();
    const replies = await Promise.all(Array.from({ length: 12 }, () => client.line('PING')));
    expect(replies).toEqual(Array(12).fill('PONG'));
    expect(performance.now() - started).toBeGreaterThan(300);
  });

  it('the client stays connected if its reply timeout is disabled', async () => {
    const client = await connect(await startFake(), Infinity);
    expect(await client.line('PING')).toBe('PONG');
  });
});

/**
 * A server in a thread of its own, which answers while the test keeps the event loop busy. It serves a TCP port and a
 * message port.
 */
async function startAnswering(): Promise<{ address: string; port: MessagePort; answered: Int32Array }> {
  const answered = new Int32Array(new SharedArrayBuffer(4));
  const { port1, port2 } = new MessageChannel();
  const program = `
    const { parentPort, workerData: { answered, port } } = require('node:worker_threads');
    const done = () => {
      Atomics.add(answered, 0, 1);
      Atomics.notify(answered, 0);
    };
    port.on('message', (message) => {
      if (!(message instanceof Uint8Array)) return;
      port.postMessage(Buffer.from('PONG\\n'));
      done();
    });
    const server = require('node:net').createServer((socket) => socket.on('data', () => socket.write('PONG\\n', done)));
    server.listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port));
  `;
  const worker = new Worker(program, { eval: true, workerData: { answered, port: port1 }, transferList: [port1] });
  workers.push(worker);
  const tcpPort = await new Promise<number>((resolve) => worker.once('message', resolve));
  return { address: `127.0.0.1:${tcpPort}`, port: port2, answered };
}

/** Keeps the event loop busy, like a long calculation. */
function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

describe('a node that answers while the application is busy', () => {
  it.each(['TCP', 'a message port'])('is not treated as unresponsive over %s', async (way) => {
    const { address, port, answered } = await startAnswering();
    const client = way === 'TCP' ? watched(await Client.connect(address, 5_000, 100)) : over(port, address, 100);
    const reply = client.line('PING');
    expect(Atomics.wait(answered, 0, 0, 60_000)).not.toBe('timed-out');
    block(300);
    expect(await reply).toBe('PONG');
  });

  it('connecting succeeds even if the event loop was blocked past the connect timeout', async () => {
    const { address } = await startAnswering();
    const connecting = Client.connect(address, 50);
    // The client dials in the next tick.
    await new Promise<void>((resolve) => process.nextTick(resolve));
    block(300);
    const client = watched(await connecting);
    expect(await client.line('PING')).toBe('PONG');
  });
});
