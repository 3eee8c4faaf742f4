/** A node's end of a shared socket, with frames that are written by hand. */
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { nodeUri } from '../../../../src/shared/protocol/certificate-names.js';
import { maxVirtualConnections, windowBytes } from '../../../../src/shared/protocol/connections/multiplex.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

const MIB = 1024 ** 2;
const frame = (id: number, input: string, more = ''): string => `${id} ${input.length}${more}\n${input}`;

async function start(options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster('multiplex', ['wasm'], {
    memoryBytes: 256 * MIB,
    memoryLimitBytes: 32 * MIB,
    ...options,
  });
  cluster.startAll();
  await cluster.sleep(2_000);
  const node = cluster.node(1);
  const leased = () => node.running!.metrics().distributed_client_memory_bytes as Record<string, number>;
  const open = () => {
    const socket = cluster.dial(node);
    const client = {
      socket,
      text: '',
      isClosed: false,
      /** Returns the lines that arrive meanwhile, sorted by connection. */
      async send(input: string, ms = 200): Promise<string[]> {
        socket.writeLatin1(input);
        await cluster.sleep(ms);
        const lines = client.text.split('\n');
        client.text = lines.pop()!;
        return lines.sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
      },
    };
    const close = () => Object.assign(client, { isClosed: true });
    const data = (bytes: Uint8Array) => Object.assign(client, { text: client.text + Buffer.from(bytes).toString() });
    socket.on({ data, drain() {}, end: close, close });
    return client;
  };
  const share = async () => {
    const client = open();
    expect(await client.send('MULTIPLEX\n')).toEqual(['OK']);
    return client;
  };
  const expectNothingLeft = () =>
    cluster.until(() => node.running!.connections === 0 && Object.values(leased()).every((bytes) => bytes === 0));
  return { cluster, node, leased, open, share, expectNothingLeft };
}

describe('a virtual connection', () => {
  it('has its own transaction, which ends when it is closed', async () => {
    const { cluster, node, share, expectNothingLeft } = await start();
    const client = await share();
    const replies = await client.send(frame(1, 'BEGIN\nSET a') + frame(2, 'GET a\n') + frame(1, ' 1\nGET a\n'));
    expect(replies).toEqual(['1 OK', '1 OK', '1 "1"', '2 (nil)']);
    expect(await cluster.ask(node, 'STATUS')).toContain('"transactions":1,"connections":3');
    await client.send(frame(1, ''));
    expect(await cluster.ask(node, 'STATUS')).toContain('"transactions":0,"connections":2');
    await client.send(frame(2, ''));
    expect(client.isClosed).toBe(true);
    await expectNothingLeft();
  });

  it('has its own login, and is closed without one', async () => {
    const { share } = await start();
    const client = await share();
    const users =
      'ACL SETUSER app on >an-example-password ~app/* +@all\nACL SETUSER root on >another-password ~* &* +@all\n';
    await client.send(frame(1, `${users}AUTH root another-password\nACL SETUSER default off\n`), 3_000);
    const replies = await client.send(
      frame(2, 'AUTH app an-example-password\nGET app/a\nGET a\n') + frame(3, 'GET app/a\n') + frame(1, 'GET a\n'),
      3_000,
    );
    const denied = (id: number) => expect.stringMatching(`^${id} ERR denied`);
    expect(replies).toEqual(['1 (nil)', '2 OK', '2 (nil)', denied(2), denied(3)]);
    expect(await client.send('', 60_000)).toEqual(['3.']);
  });

  it('counts for the connection limit, and is refused by itself', async () => {
    const { share } = await start({ maxConnections: 2 });
    const client = await share();
    const replies = await client.send([1, 2, 3].map((id) => frame(id, 'PING\n')).join(''));
    expect(replies).toEqual(['1 PONG', '2 PONG', expect.stringMatching(/^3 ERR busy/), '3.']);
    const flood = Array.from({ length: 100 }, (_, at) => frame(4 + at, 'PING\n'));
    expect((await client.send(flood.join(''))).filter((line) => line.endsWith('.'))).toHaveLength(100);
    expect(await client.send(frame(1, 'PING\n'))).toEqual(['1 PONG']);
  });

  it('is told why it is refused if the node has come to need a certificate since the socket was opened', async () => {
    const { cluster, node, share } = await start();
    const users = 'ACL SETUSER root on >an-example-password ~* &* +@all\nAUTH root an-example-password\n';
    await (await share()).send(frame(1, `${users}ACL SETUSER default off\n`), 3_000);
    const policy = { dials: true, isRequired: true, asksClients: true, expires: Date.UTC(2100, 0) };
    node.tls = { ...policy, certificate: { holder: 'node', uris: [nodeUri(1)], hosts: [] } };
    cluster.clientTls = { ...policy, certificate: undefined };
    cluster.kill(node);
    cluster.restart(node);
    await cluster.sleep(3_000);
    const client = await share();
    const opening = 'AUTH root an-example-password\nACL SETUSER default on nopass\n';
    expect(await client.send(frame(1, opening), 3_000)).toEqual(['1 OK', '1 OK']);
    const replies = await client.send(frame(2, 'PING\n'));
    expect(replies).toEqual([expect.stringMatching(/^2 ERR protocol .* with a certificate only/), '2.']);
  });

  it('is listed and killed by itself', async () => {
    const { share } = await start();
    const client = await share();
    const [, id] = await client.send(frame(1, 'PING\n') + frame(2, 'CLIENT ID\nCLIENT SETNAME second\n'));
    const [list] = await client.send(frame(1, 'CLIENT LIST\n'));
    expect(list!.match(/ name=\w*/g)).toEqual([' name=', ' name=second']);
    const kill = frame(1, `CLIENT KILL ID ${id!.split(' ').at(-1)}\n`);
    expect(await client.send(kill)).toEqual(['1 (integer) 1', '2.']);
    expect(await client.send(frame(2, 'PING\n') + frame(1, 'PING\n'))).toEqual(['1 PONG']);
  });

  it.each(['MULTIPLEX', '*1', '@x'])('speaks only the line protocol, also if it begins with %s', async (line) => {
    const client = await (await start()).share();
    expect(await client.send(frame(1, `${line}\n`))).toEqual([expect.stringMatching(/^1 ERR syntax/)]);
  });
});

describe('a shared socket', () => {
  it.each([
    ['a line', 'PING\n'],
    ['the id 0', frame(0, 'PING\n')],
    ['an id that skips one', frame(3, 'PING\n')],
    ['input without credit', `1 ${windowBytes + 1}\n`],
    ['too many connections', Array.from({ length: maxVirtualConnections + 1 }, (_, at) => frame(at + 1, 'P')).join('')],
  ])('is closed after %s', async (_, input) => {
    const { share, expectNothingLeft } = await start();
    const client = await share();
    expect([await client.send(input), client.isClosed]).toEqual([[expect.stringMatching(/^ERR protocol/)], true]);
    await expectNothingLeft();
  });

  it('sends its last frames when the node stops, and lets it stop at once', async () => {
    const { cluster, node, share } = await start();
    const client = await share();
    await client.send(frame(1, 'PING\n') + frame(2, 'BLPOP l 0\n'));
    let hasStopped = false;
    void node.running!.stop().then(() => (hasStopped = true));
    expect(await client.send('', 500)).toEqual(['1.', expect.stringMatching(/^2 /), '2.']);
    await client.send(frame(1, '') + frame(2, ''));
    expect([client.isClosed, hasStopped]).toEqual([true, true]);
    cluster.assertHealthy();
  });

  it('leaves nothing behind after random frames', async () => {
    const { cluster, open, expectNothingLeft } = await start();
    const input = fc.constantFrom(
      '',
      'BEGIN\n',
      'SET a 1\n',
      'COMMIT\n',
      'QUIT\n',
      'BLPOP l 0\n',
      '"',
      'x'.repeat(40_000),
    );
    const more = fc.constantFrom('', ' 1', ' 999999999999999');
    const valid = fc.tuple(fc.integer({ min: 1, max: 3 }), input, more).map((parts) => frame(...parts));
    const part = fc.oneof({ weight: 12, arbitrary: valid }, fc.string({ unit: 'binary-ascii' }));
    for (const parts of fc.sample(fc.array(part), 60)) {
      const client = open();
      for (const text of [`MULTIPLEX\n${frame(2, ' ')}`, ...parts]) await client.send(text, 3);
      client.socket.destroy();
    }
    await expectNothingLeft();
    cluster.assertHealthy();
  });

  it('lends credit only for input that waits, at the pace of the socket, within a bound, and counts it', async () => {
    const { open, leased, expectNothingLeft } = await start();
    const client = open();
    const input = 'x'.repeat(windowBytes);
    expect(await client.send(`MULTIPLEX\n${frame(1, input)}`)).toEqual(['OK', `1!${windowBytes}`]);
    await client.send(frame(2, input, ' 500000'), 1_000);
    expect(leased().backlogs).toBeGreaterThan(0);
    expect(leased().backlogs).toBeLessThan(1.1 * windowBytes);
    const lines = `EXISTS ${'k'.repeat(1_000)}\n`.repeat(60);
    const burst = Array.from({ length: 60 }, (_, at) => frame(3 + at, lines, ' 9000000'));
    await client.send(burst.join(''));
    expect(leased().backlogs).toBe(2 * MIB);
    client.socket.destroy();
    await expectNothingLeft();
  });

  it('takes credit back from connections beyond its memory, but accepts their first window', async () => {
    const { share, expectNothingLeft } = await start();
    for (let round = 0; round < 2; round++) {
      const client = await share();
      const lines = await client.send(Array.from({ length: 100 }, (_, at) => frame(at + 1, 'PING\n')).join(''));
      expect(lines.filter((line) => line.endsWith('!-61440'))).toHaveLength(15);
      expect(await client.send(frame(100, `SET k ${'v'.repeat(windowBytes - 12)}\n`))).toContain('100 OK');
      client.socket.destroy();
      await expectNothingLeft();
    }
  });

  it('frees the output that a client has not read when it disconnects', async () => {
    const { cluster, node, share, leased, expectNothingLeft } = await start();
    await cluster.ask(node, `SET k ${'v'.repeat(15_000)}`);
    const client = await share();
    client.socket.pause();
    await client.send(Array.from({ length: 50 }, (_, at) => frame(at + 1, 'GET k\n')).join(''));
    expect(leased().replies).toBeGreaterThan(0);
    client.socket.destroy();
    await cluster.sleep(1_000);
    expect(leased().replies).toBe(0);
    await expectNothingLeft();
  });

  it('counts the output of a client that does not read, and serves the rest when it reads again', async () => {
    const { cluster, node, share, leased, expectNothingLeft } = await start();
    await cluster.ask(node, `SET k ${'v'.repeat(15_000)}`);
    const client = await share();
    client.socket.pause();
    await client.send(Array.from({ length: 200 }, (_, at) => frame(at + 1, 'GET k\n')).join(''));
    const { windowBytes: inTransit } = cluster.world.network.conditionsOf(node.host, node.host);
    expect(leased().replies).toBeGreaterThan(200 * 15_000 - inTransit);
    client.socket.resume();
    expect((await client.send('', 2_000)).join('').match(/v/g)).toHaveLength(200 * 15_000);
    expect(leased().replies).toBe(0);
    client.socket.destroy();
    await expectNothingLeft();
  });
});

describe('a shared socket without a login', () => {
  const token = '7'.repeat(64);
  const login = `AUTH root ${token}\n`;
  const frames = (count: number, input: string) =>
    Array.from({ length: count }, (_, at) => frame(at + 1, input)).join('');
  async function startWithUser() {
    const started = await start();
    const admin = started.open();
    await admin.send(`ACL SETUSER root on >${token} ~* &* +@all\n${login}ACL SETUSER default off\n`, 3_000);
    admin.socket.destroy();
    return started;
  }

  it('is one connection, and serves the others after its login', async () => {
    const { node, share } = await startWithUser();
    const client = await share();
    await client.send(frames(50, 'GET k\n') + frame(50, ''));
    expect(node.running!.connections).toBe(1);
    const replies = await client.send(frame(1, login), 3_000);
    expect(replies.filter((line) => line.includes('ERR denied'))).toHaveLength(48);
    expect(node.running!.connections).toBe(49);
  });

  it('has 10 s from its start, which a further connection does not extend', async () => {
    const { cluster, open, expectNothingLeft } = await startWithUser();
    const client = open();
    await cluster.sleep(8_000);
    expect(await client.send('MULTIPLEX\n', 2_500)).toEqual(['OK', '1.']);
    await client.send(frame(2, 'P') + frame(1, ''));
    expect(client.isClosed).toBe(true);
    await expectNothingLeft();
  });

  it('is not read beyond 64 KiB, and borrows nothing', async () => {
    const { cluster, share, leased, expectNothingLeft } = await startWithUser();
    const client = await share();
    await client.send(frame(1, 'x'.repeat(20_000), ' 9000000') + frames(20, 'x'.repeat(40_000)));
    expect([client.socket.queued > 0, leased().backlogs]).toEqual([true, 0]);
    await cluster.sleep(20_000);
    await expectNothingLeft();
  });
});
