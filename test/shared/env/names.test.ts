/** Slow lookups of names. The tests provide the answers, and ask no name server. */
import { createServer, type Server } from 'node:net';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { type Addresses, NameResolver, type NameService } from '../../../src/shared/env/names.js';
import { realNetwork } from '../../../src/shared/env/real-network.js';

const at = (address: string): Addresses => [{ address, family: 4 }];
const unknown = (name: string): Error => Object.assign(new Error(`no address for ${name}`), { code: 'ENOTFOUND' });

/** Answers when the test says so, and counts the requests. */
class Slow implements NameService {
  readonly asked: string[] = [];
  readonly askedServers: string[] = [];
  readonly served = new Map<string, string>();
  /** Peak number of system lookups that were in flight at once. */
  peak = 0;
  readonly #open = new Map<string, (answer: Addresses | Error) => void>();

  system(name: string): Promise<Addresses> {
    this.asked.push(name);
    return new Promise((resolve, reject) => {
      this.#open.set(name, (answer) => (answer instanceof Error ? reject(answer) : resolve(answer)));
      this.peak = Math.max(this.peak, this.#open.size);
    });
  }

  servers(name: string): Promise<Addresses> {
    this.askedServers.push(name);
    const address = this.served.get(name);
    return address === undefined ? Promise.reject(unknown(name)) : Promise.resolve(at(address));
  }

  get inFlight(): string[] {
    return [...this.#open.keys()];
  }

  /** Answers the lookup of `name` that is in flight. */
  async answer(name: string, answer: Addresses | Error): Promise<void> {
    while (!this.#open.has(name)) await new Promise((resolve) => setImmediate(resolve));
    const settle = this.#open.get(name)!;
    this.#open.delete(name);
    settle(answer);
  }
}

let service: Slow;
let names: NameResolver;

beforeEach(() => {
  service = new Slow();
  names = new NameResolver(service);
});

describe('a DNS lookup', () => {
  it('runs one at a time, and all dials for the same name share its answer', async () => {
    const found = ['slow', 'slow', 'a', 'b', 'slow', 'a'].map((name) => names.find(name));
    await service.answer('slow', at('127.0.0.1'));
    await service.answer('a', at('127.0.0.2'));
    await service.answer('b', at('127.0.0.3'));
    expect((await Promise.all(found)).map(([first]) => first!.address.at(-1)).join('')).toBe('112312');
    expect(service.asked).toEqual(['slow', 'a', 'b']);
    expect(service.peak).toBe(1);
  });

  it('uses the last known address if the system resolver is slow', async () => {
    const first = names.find('a');
    await service.answer('a', at('127.0.0.2'));
    expect(await first).toEqual(at('127.0.0.2'));
    const slow = names.find('slow');
    expect(await names.find('a')).toEqual(at('127.0.0.2'));
    expect(service.inFlight).toEqual(['slow']);
    await service.answer('slow', at('127.0.0.1'));
    await slow;
  });

  it('queries the name servers directly if the system resolver is slow and no address is cached', async () => {
    service.served.set('a', '127.0.0.2');
    const slow = names.find('slow');
    expect(await names.find('a')).toEqual(at('127.0.0.2'));
    expect(service.asked).toEqual(['slow']);
    // The system has precedence, because it reads the hosts file.
    await service.answer('slow', at('127.0.0.1'));
    await service.answer('a', at('127.0.0.9'));
    await slow;
    void names.find('slow');
    expect(await names.find('a')).toEqual(at('127.0.0.9'));
  });

  it('follows an address change, and keeps the last address if a later lookup fails', async () => {
    for (const address of ['127.0.0.2', '127.0.0.3']) {
      const found = names.find('a');
      await service.answer('a', at(address));
      expect(await found).toEqual(at(address));
    }
    const found = names.find('a');
    await service.answer('a', unknown('a'));
    expect(await found).toEqual(at('127.0.0.3'));
  });

  it('fails if there is no address, and the next dial tries again', async () => {
    const failed = names.find('a').catch((error: unknown) => error);
    await service.answer('a', unknown('a'));
    expect(await failed).toMatchObject({ code: 'ENOTFOUND' });
    const found = names.find('a');
    await service.answer('a', at('127.0.0.2'));
    expect(await found).toEqual(at('127.0.0.2'));
  });
});

describe('a dial', () => {
  let server: Server;
  afterEach(() => void server.close());

  it('reaches a peer while other names are being looked up', async () => {
    server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await new Promise((resolve) => server.once('listening', resolve));
    const { port } = server.address() as { port: number };
    const network = realNetwork(names);
    const quiet = { data: () => {}, end: () => {}, drain: () => {}, close: () => {} };
    const slow = ['x', 'y', 'z'].map((name) => network.dial(name, port, () => {}));
    for (const socket of slow) socket.on(quiet);
    service.served.set('peer', '127.0.0.1');
    await new Promise<void>((resolve) => network.dial('peer', port, resolve).on(quiet));
    expect(service.inFlight).toEqual(['x']);
    for (const socket of slow) socket.destroy();
  });
});
