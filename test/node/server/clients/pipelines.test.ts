/** Clients that write a whole pipeline before they read, as the blocking ones of Python, Ruby and PHP do. */
import { describe, expect, it } from 'vitest';
import type { Socket } from '../../../../src/shared/env/env.js';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { told } from '../../../support/snapshots.js';

const mebibyte = 1_048_576;

/** Reads nothing until the system has taken its whole input; with `reads` false, nothing at all. */
class BlockingClient {
  readonly socket: Socket;
  readonly #chunks: Uint8Array[] = [];
  bytes = 0;
  isClosed = false;

  constructor(cluster: SimCluster, input: string, reads = true) {
    this.socket = cluster.world.network.on(cluster.clients).dial('node1', 8080, () => {});
    const close = (): void => {
      this.isClosed = true;
    };
    const data = (bytes: Uint8Array): void => {
      this.#chunks.push(bytes);
      this.bytes += bytes.length;
    };
    this.socket.on({ data, end: close, close, drain: () => reads && this.socket.resume() });
    this.socket.pause();
    this.socket.writeLatin1(input);
  }

  get text(): string {
    return Buffer.concat(this.#chunks).toString('latin1');
  }
}

/** One node whose clients share a budget of 16 MiB. */
async function started(seed: string): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm'], { memoryBytes: 128 * mebibyte });
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  return cluster;
}

const formats = {
  line: { request: (...words: string[]) => `${words.join(' ')}\n`, ok: 'OK\n', value: (v: string) => `"${v}"\n` },
  resp: {
    request: (...words: string[]) => respRequest(words),
    ok: '+OK\r\n',
    value: (v: string) => `$${v.length}\r\n${v}\r\n`,
  },
};

/** Pairs of a SET and a GET of 100 kB, and their replies. */
function pairs(count: number, key = 'k', { request, ok, value } = formats.line) {
  const values = Array.from({ length: count }, (_, i) => `${i}`.padEnd(100_000, 'v'));
  return {
    input: values.map((text) => request('SET', key, text) + request('GET', key)).join(''),
    output: values.map((text) => ok + value(text)).join(''),
  };
}

async function expectAll(cluster: SimCluster, client: BlockingClient, output: string): Promise<void> {
  await cluster.until(() => client.bytes >= output.length, 10_000);
  expect(client.text === output).toBe(true);
}

describe.each([
  'line',
  'resp',
] as const)('a pipeline that the client sends in full before reading any reply (%s)', (protocol) => {
  const format = formats[protocol];

  it('gets all its replies in order when the values are long', async () => {
    const cluster = await started('long');
    const { input, output } = pairs(80, 'k', format);
    await expectAll(cluster, new BlockingClient(cluster, input), output);
  });

  it('gets all its replies, if it has very many commands', async () => {
    const cluster = await started('many');
    const value = 'v'.repeat(30);
    expect(await cluster.ask(cluster.node(1), `SET some:key ${value}`)).toBe('OK');
    const client = new BlockingClient(cluster, format.request('GET', 'some:key').repeat(150_000));
    await expectAll(cluster, client, format.value(value).repeat(150_000));
  });

  it('the node waits indefinitely for the client to read, and handles FIN only after the last command', async () => {
    const cluster = await started('fin');
    const { input, output } = pairs(60, 'k', format);
    const client = new BlockingClient(cluster, input, false);
    client.socket.end();
    await cluster.sleep(100_000);
    expect(client.socket.queued).toBe(0);
    client.socket.resume();
    await expectAll(cluster, client, output);
    await cluster.until(() => client.isClosed);
  });
});

describe('a client that sends more than its share of the memory budget', () => {
  const flood = pairs(200, 'flood');

  it('is paused without delaying other clients, and is disconnected after 30 s', async () => {
    const cluster = await started('flood');
    // The second one finds the whole budget free again.
    for (const round of [1, 2]) {
      const flooder = new BlockingClient(cluster, flood.input, false);
      await cluster.sleep(1_000);
      expect(flood.input.length - flooder.socket.queued).toBeGreaterThan(7 * mebibyte);
      expect(flood.input.length - flooder.socket.queued).toBeLessThan(11 * mebibyte);
      const { input, output } = pairs(40);
      await expectAll(cluster, new BlockingClient(cluster, input), output);
      await cluster.sleep(28_000);
      expect(flooder.isClosed).toBe(false);
      await cluster.until(() => flooder.isClosed, 3_000);
      const line = /warn closed the connection of clients:\d+: the client has read no reply for 30 s, .* 16 MiB/;
      expect(told(cluster.node(1), 'closed')).toEqual(Array(round).fill(expect.stringMatching(line)));
    }
  });

  it('keeps its connection while it reads, however slowly', async () => {
    const cluster = await started('slow');
    const client = new BlockingClient(cluster, flood.input, false);
    for (let step = 0; step < 6; step++) {
      await cluster.sleep(20_000);
      const before = client.bytes;
      client.socket.resume();
      await cluster.until(() => client.bytes >= before + 150_000);
      client.socket.pause();
    }
    expect(client.socket.queued).toBeGreaterThan(0);
    client.socket.resume();
    await expectAll(cluster, client, flood.output);
  });

  it('is disconnected first when a smaller pipeline needs the memory that it holds', async () => {
    const cluster = await started('two');
    const flooder = new BlockingClient(cluster, flood.input, false);
    await cluster.sleep(100);
    const { input, output } = pairs(80);
    const client = new BlockingClient(cluster, input);
    await cluster.until(() => flooder.isClosed, 35_000);
    await expectAll(cluster, client, output);
  });
});

it('a subscriber that does not read is disconnected, and the log names the subscriber output limit', async () => {
  const cluster = await started('subscriber');
  const subscriber = new BlockingClient(cluster, respRequest(['SUBSCRIBE', 'news']), false);
  const publisher = cluster.client(cluster.node(1), 'resp');
  while ((await publisher.ask('PUBLISH news first')) !== '(integer) 1') await cluster.sleep(10);
  for (let i = 0; i < 35; i++) await publisher.ask(`PUBLISH news ${'m'.repeat(mebibyte)}`);
  subscriber.socket.resume();
  await cluster.sleep(2_000);
  expect(subscriber.isClosed).toBe(true);
  expect(told(cluster.node(1), 'closed')).toEqual([expect.stringMatching(/subscribers closed: 1; .* 32 MiB unread$/)]);
});
