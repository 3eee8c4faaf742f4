import dns from 'node:dns';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, it, vi } from 'vitest';
import { NameResolver, systemNames } from '../../../src/shared/env/names.js';
import { realNetwork } from '../../../src/shared/env/real-network.js';
import { RealSocket } from '../../../src/shared/env/real-socket.js';
import { certificateOf, issuer, tlsOf } from '../../support/certificates.js';
import { describeNetwork, onlyTls } from './network-contract.js';

const DEADLINE_MS = 10_000;

async function until(condition: () => boolean): Promise<void> {
  const deadline = performance.now() + DEADLINE_MS;
  while (!condition()) {
    if (performance.now() > deadline) throw new Error(`not within ${DEADLINE_MS} ms: ${condition}`);
    await delay(1);
  }
}

/** On one machine, everything that is about to happen does so within a few iterations of the event loop. */
async function settle(): Promise<void> {
  for (let i = 0; i < 5; i++) await delay(1);
}

describeNetwork('real', () => ({ network: realNetwork(), host: '127.0.0.1', until, settle }));

const tls = tlsOf(issuer, await certificateOf(issuer, { names: ['127.0.0.1'] }));
describeNetwork('encrypted', () => {
  const network = onlyTls(realNetwork(systemNames, tls));
  return { network, host: '127.0.0.1', until, settle };
});

describe('the real network', () => {
  it('reads no further chunk of a long input while it is paused', async () => {
    const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1').end(Buffer.alloc(1e6));
    const [stream] = await once(server, 'connection');
    await until(() => !client.connecting);
    await settle();
    const socket = new RealSocket(stream, 'client');
    let [bytes, fullChunks] = [0, 0];
    const data = ({ length }: Uint8Array): void => {
      bytes += length;
      if (length === 65_536 && ++fullChunks <= 2) socket.pause();
    };
    socket.on({ data, end() {}, drain() {}, close() {} });
    for (const count of [1, 2]) {
      socket.resume();
      await until(() => fullChunks === count);
      await settle();
      expect(stream.bytesRead).toBe(bytes);
    }
    socket.resume();
    await until(() => bytes === 1e6);
    socket.destroy();
    server.close();
  });

  it('says why it cannot listen on an address of another machine', async () => {
    await expect(realNetwork().listen('192.0.2.1', 0, () => {})).rejects.toMatchObject({
      code: 'other',
      message: expect.stringContaining('192.0.2.1:0'),
    });
  });

  it('listens on 127.0.0.1 for localhost, even if localhost resolves to ::1 first', async () => {
    const lookup = vi.spyOn(dns, 'lookup');
    lookup.mockImplementation(((host: string, ...rest: unknown[]) => {
      const found = rest.at(-1) as (error: null, ...result: unknown[]) => void;
      const [address, family] = host === 'localhost' ? ['::1', 6] : [host, 4];
      // From Node.js 22 on, a server asks for all addresses.
      if ((rest[0] as dns.LookupOptions).all) found(null, [{ address, family }]);
      else found(null, address, family);
    }) as typeof dns.lookup);
    const network = realNetwork();
    const listener = await network.listen('localhost', 0, () => {});
    let connected = false;
    const socket = network.dial('127.0.0.1', listener.port, () => {
      connected = true;
    });
    await until(() => connected);
    socket.destroy();
    listener.close();
    lookup.mockRestore();
  });

  it('closes a socket with an error if its host has no address', async () => {
    let error: Error | undefined;
    const none = () => Promise.reject(new Error('no address'));
    const socket = realNetwork(new NameResolver({ system: none, servers: none })).dial('host.invalid', 1, () => {});
    socket.on({
      data: () => {},
      end: () => {},
      drain: () => {},
      close: (reason) => {
        error = reason;
      },
    });
    await until(() => error !== undefined);
    expect(error).toBeInstanceOf(Error);
  });
});
