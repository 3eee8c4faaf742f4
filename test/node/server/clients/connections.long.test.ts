/** The bound on replies that clients do not read. The sockets only count the bytes that they get. */

import { describe, expect, it } from 'vitest';
import { ReadBarrier } from '../../../../src/core/replica/read-barrier.js';
import type { Replica } from '../../../../src/core/replica/replica.js';
import { Users } from '../../../../src/core/replica/users/users.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { maxLimits } from '../../../../src/execution/commands/limits.js';
import { Connections } from '../../../../src/node/server/clients/connections.js';
import type { Socket, SocketHandlers, Tls } from '../../../../src/shared/env/env.js';
import { realSecrets } from '../../../../src/shared/env/real-secrets.js';
import { Harness, testOptions } from '../../../core/store/harness.js';
import { fake } from '../../../support/fake.js';

const mebibyte = 1_048_576;

class CountingSocket implements Socket {
  readonly remote: string;
  queued = 0;
  got = 0;
  destroyed = false;
  reads = true;
  handlers!: SocketHandlers;

  constructor(remote: string) {
    this.remote = remote;
  }

  write(bytes: Uint8Array): void {
    this.got += bytes.length;
    if (!this.reads) this.queued += bytes.length;
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    this.write(Buffer.from(bytes.subarray(start, end)));
  }

  writeLatin1(text: string): void {
    this.write(Buffer.from(text, 'latin1'));
  }

  /** The client begins to read. */
  drain(): void {
    this.reads = true;
    this.queued = 0;
    this.handlers.drain();
  }

  on(handlers: SocketHandlers): void {
    this.handlers = handlers;
  }

  destroy(): void {
    this.destroyed = true;
  }

  pause(): void {}
  resume(): void {}
  end(): void {}
}

function setUp(tls?: Tls, sized: { memoryBytes?: number } = {}) {
  const store = new JsStore(testOptions());
  const told: string[] = [];
  const users = new Users(
    fake({
      env: { network: {}, secrets: realSecrets },
      store,
      log: { bootstrap: undefined, firstIndex: () => 1, lastIndex: () => 0, term: () => 0 },
      application: { connections: { authorizeAll() {} } },
    }),
    undefined,
  );
  const replica = fake<Replica>({
    env: { timers: { after: () => ({ cancel() {} }), defer() {} }, clock: { monotonic: () => 0 }, network: { tls } },
    options: { ...sized, maxConnections: 10_000, log: (_, text) => void told.push(text) },
    store,
    links: { accept() {} },
    outbox: { decided() {}, fillGap() {} },
    now: () => 0,
    guardWith: (action, argument) => action(argument),
    wake() {},
    users,
  });
  const connections: Connections = new Connections(
    fake({
      get connections() {
        return connections;
      },
      env: replica.env,
      options: replica.options,
      replica,
      executor: { replica, limits: maxLimits, waiters: { onClientLeft() {} } },
      journal: { logLogin() {}, logTlsRefusal() {} },
      tracking: { flushed() {} },
      answerClient() {},
      controlReply: () => ({ reply: '{}', quit: false }),
      redisReply: () => '',
      execute: async () => '',
      forget() {},
    }),
  );
  const connect = (name: string): CountingSocket => {
    const socket = new CountingSocket(name);
    connections.accept(socket);
    return socket;
  };
  const say = (socket: CountingSocket, text: string): void => {
    socket.handlers.data(Buffer.from(text));
    let more: boolean;
    do {
      store.ingest(1);
      store.sealReads();
      more = !store.evalReads() || !store.resumeReads();
      connections.flush();
    } while (more || store.ready);
  };
  return { store, connections, told, connect, say };
}

/** Has a reply of some length, and needs no data in the store. */
const help = 'HELP\n';

describe('a node that stops', () => {
  it('does not wait for TLS handshakes', () => {
    const tls: Tls = { dials: true, isRequired: true, asksClients: false, fingerprint: '', expires: 0, accept() {} };
    const { connect, connections } = setUp(tls);
    const [securing, silent] = [connect('securing'), connect('silent')];
    securing.handlers.data(Buffer.from([0x16, 3, 1]));
    connections.stop();
    expect([securing.destroyed, silent.destroyed]).toEqual([true, false]);
  });
});

describe('unread replies', () => {
  it('a connection with over 1 MiB of unread replies is paused, without affecting other connections', () => {
    const { connect, say } = setUp();
    const [slow, other] = [connect('slow'), connect('other')];
    slow.reads = false;
    for (let i = 0; i < 100; i++) say(slow, help.repeat(1_000));
    expect(slow.queued).toBeGreaterThan(mebibyte);
    expect(slow.queued).toBeLessThan(2 * mebibyte);
    say(other, 'PING\n');
    expect(other.got).toBe(5);
    const before = slow.got;
    slow.drain();
    say(slow, help);
    expect(slow.got).toBeGreaterThan(before + mebibyte);
  });

  it('the short unread replies of 400 clients use about as much memory as the pool allows', () => {
    const { connect, say } = setUp();
    const clients = Array.from({ length: 400 }, (_, i) => connect(`client ${i}`));
    for (const socket of clients) {
      socket.reads = false;
      say(socket, help.repeat(1_000));
    }
    const unread = clients.reduce((sum, socket) => sum + socket.queued, 0);
    expect(unread).toBeGreaterThan(64 * mebibyte);
    expect(unread).toBeLessThan(128 * mebibyte);
    expect(clients.some((socket) => socket.destroyed)).toBe(false);
  });

  it('slow readers are not disconnected, however many request a long value at once', () => {
    const { store, connections, connect } = setUp();
    const writer = new Harness(store);
    expect(writer.send(writer.open(), `SET big ${'v'.repeat(mebibyte)}\n`)).toBe('OK\n');
    const reads: ReadBarrier = new ReadBarrier(
      fake({
        applier: { canServeRead: (index) => index <= store.applied, awaitsChain: false },
        options: { read: 'quorum', heartbeatMs: 100 },
        store,
        log: { lastIndex: () => 0 },
        consensus: { raftForInput: () => ({ leader: 1, readIndex: (id) => reads.onReadIndex(id, 0, 0) }) },
        meters: { read() {} },
        passingTime: { maxAgeMs: 100, requestRecentEntry() {} },
        application: { connections },
      }),
    );
    const clients = Array.from({ length: 450 }, (_, i) => connect(`client ${i}`));
    for (const client of clients) {
      client.reads = false;
      client.handlers.data(Buffer.from('GET big\n'));
    }
    const whole = mebibyte + '""\n'.length;
    for (let now = 0; clients.some(({ got }) => got < whole); now += 100) {
      store.ingest(now);
      reads.start(now);
      while (reads.evaluate(now)) connections.flush();
      connections.flush();
      expect(clients.reduce((sum, client) => sum + client.queued, 0)).toBeLessThanOrEqual(256 * mebibyte);
      // Ten clients read what they have got, beginning with those that asked last.
      const waiting = clients.filter(({ queued }) => queued > 0);
      for (const client of waiting.slice(-10)) client.drain();
      expect(now).toBeLessThan(10_000);
    }
    expect(clients.some(({ destroyed }) => destroyed)).toBe(false);
  });
});
