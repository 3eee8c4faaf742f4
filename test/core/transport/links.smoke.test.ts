import { beforeEach, describe, expect, it } from 'vitest';
import { encodeHello } from '../../../src/core/transport/codec.js';
import { FrameFlag, FrameKind, FrameWriter, greeting } from '../../../src/core/transport/frame.js';
import { type Refusal, refuse, refuseForNow } from '../../../src/core/transport/refusal.js';
import { createTransport } from '../../../src/core/transport/transport.js';
import type { Hello, PeerMessage, Transport, TransportHandlers } from '../../../src/core/transport/types.js';
import type { Disk, Env, Socket } from '../../../src/shared/env/env.js';
import { parseAddress } from '../../../src/shared/protocol/address.js';
import { calm } from '../../../src/testing/sim/network.js';
import { type SimHost, World } from '../../../src/testing/sim/world.js';
import { plainCrc32c } from '../log/crc32c.js';
import { append, forward, helloOf, texts, writtenBy } from './support.js';

/** A node that consists of a transport behind a port. */
class Peer {
  readonly id: number;
  readonly host: SimHost;
  transport!: Transport;
  env!: Env;
  messages: PeerMessage[] = [];
  links: string[] = [];
  /** Why each link was lost. */
  losses: string[] = [];
  refusals: string[] = [];
  warnings: string[] = [];
  debug: string[] = [];
  check: (hello: Hello) => Refusal | undefined = () => undefined;
  onMessage: (message: PeerMessage) => void = () => {};
  fields: Partial<Hello> = {};

  constructor(world: World, id: number) {
    this.id = id;
    this.host = world.addHost(`node${id}`);
    this.start();
  }

  start(): void {
    this.env = this.host.env({} as Disk);
    const handlers: TransportHandlers = {
      hello: () => helloOf(this.id, this.fields),
      validateHello: (hello) => this.check(hello),
      refused: (peer, address, { reason }) => this.refusals.push(`${peer} ${address} ${reason}`),
      linked: ({ id }) => this.links.push(`${id} up`),
      lost: ({ id }, why) => {
        this.links.push(`${id} down`);
        this.losses.push(why);
      },
      message: (message) => {
        this.messages.push(message);
        this.onMessage(message);
      },
      log: (level, text) => (level === 'warn' ? this.warnings : this.debug).push(text),
    };
    this.transport = createTransport({ id: this.id, env: this.env, crc32c: plainCrc32c, handlers });
    void this.env.network.listen('', 8080, (socket) => this.#accept(socket));
  }

  /** Like a node: the first chunk decides, and is passed on. */
  #accept(socket: Socket): void {
    const data = (bytes: Uint8Array): void => this.transport.accept(socket, bytes);
    socket.on({ data, end: () => socket.destroy(), drain: () => {}, close: () => {} });
  }

  connect(...peers: Peer[]): void {
    this.transport.connect(peers.map(({ id }) => ({ id, address: `node${id}:8080` })));
  }

  send(...messages: PeerMessage[]): void {
    for (const message of messages) this.transport.send(message);
    this.transport.flush();
  }
}

const heartbeat = (from: number, to: number, round: number): PeerMessage => ({
  type: 'heartbeat',
  from,
  to,
  term: 1,
  commit: 0,
  round,
  isNotice: false,
});

let world: World;
let one: Peer;
let two: Peer;

beforeEach(() => {
  world = new World('links');
  one = new Peer(world, 1);
  two = new Peer(world, 2);
});

function until(condition: () => boolean, deadlineMs = 10_000): void {
  if (!world.runUntil(condition, deadlineMs)) throw new Error(`not within ${deadlineMs} ms: ${condition}`);
}

/** Waits until both directions are up. */
function connected(): void {
  one.connect(two);
  two.connect(one);
  until(() => one.transport.isUp(2) && two.transport.isUp(1));
}

describe('a link', () => {
  it('comes up in both directions when both nodes dial at the same moment, and carries messages', () => {
    connected();
    expect([one.links, two.links]).toEqual([['2 up'], ['1 up']]);
    one.send(heartbeat(1, 2, 5), { type: 'readIndex', from: 1, to: 2, term: 3, id: 9 });
    two.send(forward(1, 100));
    until(() => two.messages.length === 2 && one.messages.length === 1);
    expect(two.messages).toEqual([heartbeat(1, 2, 5), { type: 'readIndex', from: 1, to: 2, term: 3, id: 9 }]);
    expect(one.messages).toEqual([forward(1, 100)]);
  });

  it('buffers messages until a flush or ping, and drops them if the link is down or the node is unknown', () => {
    one.send(heartbeat(1, 2, 1));
    connected();
    one.transport.send(heartbeat(1, 2, 2));
    world.run(400);
    expect(two.messages).toEqual([]);
    one.transport.send(heartbeat(1, 3, 3));
    one.transport.flush();
    until(() => two.messages.length > 0);
    expect(two.messages).toEqual([heartbeat(1, 2, 2)]);
  });

  it('a peer that fails revalidation is told why, and its links close in both directions', () => {
    const three = new Peer(world, 3);
    connected();
    one.connect(two, three);
    three.connect(one);
    until(() => one.transport.isUp(3) && three.transport.isUp(1));
    one.transport.review();
    one.send(heartbeat(1, 2, 1), heartbeat(1, 3, 1));
    until(() => two.messages.length === 1 && three.messages.length === 1);
    one.check = (hello) => (hello.id === 2 ? refuse('it was removed') : undefined);
    one.transport.review();
    expect(one.transport.isUp(2)).toBe(false);
    expect(one.links).toEqual(['2 up', '3 up', '2 down']);
    // Messages that it sent before it learned of the refusal do not count any more.
    two.send(heartbeat(2, 1, 7));
    until(() => !two.transport.isUp(1));
    expect(two.refusals).toContain('1 node1:8080 it was removed');
    world.run(1_000);
    expect(one.messages).toEqual([]);
    expect(one.transport.isUp(2)).toBe(false);
    expect(one.transport.isUp(3)).toBe(true);
    one.check = () => undefined;
    until(() => one.transport.isUp(2) && two.transport.isUp(1));
  });

  it('never calls a handler from inside connect, send, flush or close', () => {
    connected();
    one.links.length = 0;
    one.send(heartbeat(1, 2, 1));
    one.transport.connect([]);
    one.transport.close();
    two.transport.close();
    expect([one.links, one.messages, two.messages]).toEqual([[], [], []]);
  });

  it('counts as up only after the peer answers, because a paused process still accepts connections', () => {
    two.host.pause();
    one.connect(two);
    world.run(10_000);
    expect([one.links, one.transport.isUp(2)]).toEqual([[], false]);
    expect(one.debug.some((text) => text.includes('no answer within 2 s'))).toBe(true);
    two.host.resume();
    until(() => one.transport.isUp(2), 3000);
  });

  it('is not reported as up while the peer has not accepted it', () => {
    two.check = () => refuse('no');
    one.connect(two);
    world.run(5000);
    expect([one.links, two.links]).toEqual([[], []]);
  });

  it('delivers large messages, interleaved with heartbeats, over a network that splits and merges chunks', () => {
    world.network.conditions = { ...calm, splitChance: 0.5, joinChance: 0.5 };
    connected();
    const large = [append(0, [3_000_000, 5]), append(2, [900_000])];
    two.send(...large);
    for (let round = 1; round <= 5; round++) two.send(heartbeat(2, 1, round));
    until(() => one.messages.length === 7);
    expect(one.messages.slice(0, 5).map((message) => message.type)).toEqual(Array(5).fill('heartbeat'));
    expect(texts(one.messages.slice(5))).toEqual(texts(large));
  });
});

describe('a lost link', () => {
  it('is reported, and dialled again after 50 ms', () => {
    connected();
    world.network.breakConnections(one.host, two.host);
    until(() => one.links.length === 2 && two.links.length === 2);
    expect([one.links[1], two.links[1]]).toEqual(['2 down', '1 down']);
    const lostAt = world.now;
    until(() => one.links.length === 3 && two.links.length === 3);
    expect(world.now - lostAt).toBeLessThan(60);
    one.send(heartbeat(1, 2, 1));
    until(() => two.messages.length === 1);
  });

  it('is reported with its cause', () => {
    connected();
    const lose = (how: () => void): void => {
      how();
      until(() => one.links.at(-1) === '2 down');
      world.network.heal();
      two.check = () => undefined;
      until(() => one.transport.isUp(2) && two.transport.isUp(1));
    };
    lose(() => world.network.breakConnections(one.host, two.host));
    lose(() => world.network.cut(two.host, one.host));
    lose(() => {
      two.check = () => refuse('it was removed');
      two.transport.review();
    });
    lose(() => {
      two.host.kill();
      two.host.restart();
      two.start();
      two.connect(one);
    });
    expect(one.losses).toEqual([
      'reset by the other side (ECONNRESET)',
      'timed out: nothing was heard for 2 s',
      'it refused this node: it was removed',
      'closed by the other side',
    ]);
  });

  it('is dialled again at least every 300 ms, and comes up when the peer starts late', () => {
    two.host.kill();
    one.connect(two);
    const dials: number[] = [];
    world.observe = (time, host, what) => {
      if (host === 'node1' && what === 'close') dials.push(time);
    };
    world.run(10_000);
    const gaps = dials.slice(1).map((time, at) => time - dials[at]!);
    expect(Math.max(...gaps)).toBeLessThanOrEqual(305);
    expect(Math.min(...gaps.slice(4))).toBeGreaterThan(140);
    expect(new Set(gaps.slice(4).map(Math.round)).size).toBeGreaterThan(3);
    two.host.restart();
    two.start();
    until(() => one.transport.isUp(2), 310);
  });

  it('comes up again when the peer has restarted, however it stopped', () => {
    connected();
    for (const end of ['kill', 'powerOff'] as const) {
      two.host[end]();
      world.run(100);
      two.host.restart();
      two.start();
      two.connect(one);
      until(() => two.transport.isUp(1) && one.links.at(-1) === '2 down', 3000);
      until(() => one.transport.isUp(2));
      one.send(heartbeat(1, 2, 1));
      until(() => two.messages.at(-1)?.type === 'heartbeat');
      two.messages.length = 0;
    }
  });

  it('is detected within three seconds after the peer loses power', () => {
    connected();
    two.host.powerOff();
    const from = world.now;
    until(() => one.links.at(-1) === '2 down');
    expect(world.now - from).toBeGreaterThan(1500);
    expect(world.now - from).toBeLessThan(3000);
  });

  it('is detected if one direction is cut, even by the node that did not dial', () => {
    one.connect(two);
    until(() => one.transport.isUp(2));
    world.network.cut(two.host, one.host);
    until(() => one.links.at(-1) === '2 down', 3000);
    world.network.heal();
    until(() => one.transport.isUp(2));
    world.network.cut(one.host, two.host);
    two.debug.length = 0;
    until(() => two.debug.some((text) => text.includes('nothing was heard')), 3000);
  });

  it('an idle link or a briefly paused peer is not reported as lost', () => {
    connected();
    world.run(60_000);
    one.host.pause();
    world.run(1500);
    one.host.resume();
    world.run(60_000);
    expect([one.links, two.links]).toEqual([['2 up'], ['1 up']]);
  });

  it('a link stays up while its peer reads a large message slowly but steadily', () => {
    // At 50 kB a second, the answer to a ping waits for five seconds behind what the socket had before it.
    world.network.conditions = { ...calm, windowBytes: 2000, delayMs: [20, 20] };
    connected();
    two.send(append(0, [800_000]));
    until(() => one.messages.length === 1, 60_000);
    expect(world.now).toBeGreaterThan(15_000);
    expect([one.links, two.links]).toEqual([['2 up'], ['1 up']]);
    two.send(append(0, [800_000]));
    world.run(1000);
    one.host.pause();
    until(() => two.links.at(-1) === '1 down', 3000);
  });

  it('drops the messages that were queued for it', () => {
    connected();
    two.send(append(0, [5_000_000]));
    world.run(2);
    world.network.breakConnections(one.host, two.host);
    until(() => two.links.length === 3);
    two.send(heartbeat(2, 1, 1));
    until(() => one.messages.length > 0);
    world.run(1000);
    expect(one.messages).toEqual([heartbeat(2, 1, 1)]);
  });
});

describe('a refused peer', () => {
  it('is told the reason, and the refusing node logs one warning however often the peer redials', () => {
    two.check = () => refuse('node 1 belongs to another cluster');
    one.connect(two);
    world.run(5000);
    expect(two.warnings).toEqual(['refused node 1 at node1:8080: node 1 belongs to another cluster']);
    expect(two.debug.filter((text) => text.startsWith('refused')).length).toBeGreaterThan(10);
    expect(one.refusals).toEqual(['2 node2:8080 node 1 belongs to another cluster']);
    expect(one.warnings).toEqual([]);
  });

  it('is told each new refusal reason, and is accepted once the check passes', () => {
    two.check = () => refuse('first');
    one.connect(two);
    world.run(1000);
    two.check = () => refuse('second');
    world.run(1000);
    expect(one.refusals.map((text) => text.split(' ').at(-1))).toEqual(['first', 'second']);
    expect(two.warnings).toHaveLength(2);
    two.check = () => undefined;
    until(() => one.transport.isUp(2));
    world.run(1000);
    two.check = () => refuse('second');
    world.network.breakConnections(one.host, two.host);
    world.run(1000);
    expect([one.refusals.length, two.warnings.length]).toEqual([3, 3]);
  });

  it('causes no warning while the refusal is temporary, whatever its text', () => {
    two.check = () => refuseForNow('node 2 is busy');
    one.connect(two);
    until(() => one.refusals.length > 0);
    expect(one.refusals).toEqual(['2 node2:8080 node 2 is busy']);
    expect([one.warnings, two.warnings]).toEqual([[], []]);
    expect(two.debug).toContain('refused node 1 at node1:8080: node 2 is busy');
  });

  it('is also told the reason when the dialling node refuses it', () => {
    one.check = () => refuse('your folder is not the one I know');
    one.connect(two);
    world.run(2000);
    expect(one.warnings).toEqual(['refused node 2 at node2:8080: your folder is not the one I know']);
    expect(two.refusals[0]).toBe('1 node1:8080 your folder is not the one I know');
    expect([one.links, two.links]).toEqual([[], []]);
  });

  it.each(['dialling', 'dialled'])('no longer counts as stopped once the %s node refuses permanently', (side) => {
    const refuser = side === 'dialling' ? one : two;
    two.host.kill();
    one.connect(two);
    until(() => one.transport.isStopped(2));
    refuser.check = () => refuseForNow('it is starting');
    two.host.restart();
    two.start();
    world.run(1000);
    expect(one.transport.isStopped(2)).toBe(true);
    refuser.check = () => refuse('it was removed');
    until(() => !one.transport.isStopped(2));
  });

  it('is told if its protocol version differs', () => {
    one.fields = { protocol: 2 };
    one.connect(two);
    world.run(1000);
    expect(one.refusals).toEqual([expect.stringContaining('version 2 of the peer protocol')]);
    expect(two.warnings).toHaveLength(1);
  });

  it('is told if its node ID is a duplicate, or differs from the ID that was dialled', () => {
    const twin = new Peer(world, 3);
    twin.fields = { id: 2 };
    twin.connect(two);
    one.transport.connect([{ id: 5, address: 'node2:8080' }]);
    world.run(1000);
    expect(twin.refusals).toEqual([expect.stringContaining('ids must differ')]);
    expect(one.warnings).toEqual([expect.stringContaining('it is node 2, not node 5')]);
    expect([one.links, twin.links, two.links]).toEqual([[], [], []]);
  });
});

describe('a second link from the same peer', () => {
  it('replaces the first', () => {
    connected();
    const first = one.transport;
    // A new transport of the same node while the old one still lives: this is how a restart looks from the other side.
    one.start = () => {};
    const again = createTransport({
      id: 1,
      env: one.env,
      crc32c: plainCrc32c,
      handlers: {
        hello: () => helloOf(1),
        validateHello: () => undefined,
        refused: () => {},
        linked: () => {},
        lost: () => {},
        message: () => {},
        log: () => {},
      },
    });
    again.connect([{ id: 2, address: 'node2:8080' }]);
    until(() => again.isUp(2) && !first.isUp(2));
    expect(two.debug.some((text) => text.includes('has dialled again'))).toBe(true);
    again.close();
    until(() => first.isUp(2));
  });
});

/** A test that speaks the peer protocol for node 2. */
class Hand {
  readonly socket: Socket;
  received = '';
  closed = false;

  constructor() {
    this.socket = one.env.network.dial('node2', 8080, () => {});
    this.socket.on({
      data: (bytes) => {
        this.received += Buffer.from(bytes).toString('latin1');
      },
      end: () => this.socket.destroy(),
      drain: () => {},
      close: () => {
        this.closed = true;
      },
    });
  }

  frame(kind: number, control: Uint8Array, total = 0): this {
    const writer = new FrameWriter(plainCrc32c);
    writer.frame(kind as FrameKind, total > 0 ? FrameFlag.first : FrameFlag.first | FrameFlag.last, total, 0, control);
    this.socket.write(writtenBy(writer));
    return this;
  }

  hello(): this {
    this.socket.write(greeting());
    return this.frame(FrameKind.hello, encodeHello(helloOf(1)));
  }
}

describe('invalid input on a link', () => {
  it('a malformed frame closes only its own link, with one warning', () => {
    connected();
    const hand = new Hand().hello();
    until(() => hand.received.length > 20);
    hand.frame(FrameKind.heartbeat, Uint8Array.of(1, 2, 3));
    until(() => hand.closed);
    expect(two.warnings).toEqual(['closed the link from node 1 at node1:8080: malformed control part']);
    expect(two.links).toEqual(['1 up']);
    expect(two.messages).toEqual([]);
  });

  it('an oversized message closes its link, with one warning', () => {
    connected();
    const hand = new Hand().hello();
    until(() => hand.received.length > 20);
    hand.frame(FrameKind.append, Uint8Array.of(0x95, 1, 0, 0, 0, 1), 67_108_865);
    until(() => hand.closed);
    expect(two.warnings).toEqual([
      'closed the link from node 1 at node1:8080: message of 67108865 bytes, more than 67108864',
    ]);
    expect(two.links).toEqual(['1 up']);
  });

  it('a message sent before the hello closes the connection, without being buffered', () => {
    const hand = new Hand();
    hand.socket.write(greeting());
    hand.frame(FrameKind.append, Uint8Array.of(0x95, 1, 0, 0, 0, 1), 60_000_000);
    until(() => hand.closed, 100);
    expect(two.warnings).toEqual(['closed the link from node1: frame of kind 18']);
  });

  it('a connection that sends no hello in time is closed', () => {
    const hand = new Hand();
    hand.socket.write(greeting());
    world.run(1900);
    expect(hand.closed).toBe(false);
    until(() => hand.closed, 200);
    expect(two.debug.some((text) => text.includes('no hello in time'))).toBe(true);
  });

  it("a peer with another protocol version is told this node's version, and is disconnected", () => {
    const hand = new Hand();
    hand.socket.write(greeting().with(4, 9));
    until(() => hand.closed, 3000);
    expect(hand.received.slice(0, 5)).toBe(Buffer.from(greeting()).toString('latin1'));
    expect(hand.received).toContain('this node speaks version 1 of the peer protocol');
    expect(two.warnings).toEqual([expect.stringContaining('speaks version 9')]);
  });

  it('the node does not wait forever for a refused peer to close its connection', () => {
    two.check = () => refuse('no');
    const hand = new Hand();
    hand.socket.on({ data: () => {}, end: () => {}, drain: () => {}, close: () => (hand.closed = true) });
    hand.hello();
    until(() => two.debug.some((text) => text.includes('is down: refused')), 2500);
  });

  it('the dialling node warns if the server does not speak the peer protocol', () => {
    const stranger = world.addHost('stranger');
    void stranger.env({} as Disk).network.listen('', 1, (socket) => {
      socket.on({ data: () => socket.writeLatin1('ERR what?\n'), end: () => {}, drain: () => {}, close: () => {} });
    });
    one.transport.connect([{ id: 2, address: 'stranger:1' }]);
    world.run(2000);
    expect(one.warnings).toEqual([expect.stringContaining('does not speak the peer protocol')]);
  });
});

describe('a transport handler', () => {
  it('an exception in a handler closes only the affected link', () => {
    connected();
    two.onMessage = () => {
      throw new Error('as planned');
    };
    one.send(heartbeat(1, 2, 1), heartbeat(1, 2, 2));
    until(() => one.links.includes('2 down'));
    expect(two.messages).toHaveLength(1);
    expect(two.warnings).toEqual([expect.stringMatching(/a handler failed: .*as planned/)]);
    two.onMessage = () => {};
    until(() => one.transport.isUp(2));
  });

  it('an exception while creating or validating a hello keeps the link down', () => {
    two.check = () => {
      throw new Error('cannot judge');
    };
    one.connect(two);
    world.run(1000);
    Object.defineProperty(one, 'fields', {
      get: () => {
        throw new Error('no hello');
      },
    });
    world.run(1000);
    expect(two.warnings[0]).toContain('cannot judge');
    expect(one.warnings[0]).toContain('no hello');
    expect(one.links).toEqual([]);
  });

  it('can safely close the transport', () => {
    connected();
    two.onMessage = () => two.transport.close();
    one.send(heartbeat(1, 2, 1), heartbeat(1, 2, 2));
    until(() => one.links.includes('2 down'));
    expect([two.messages.length, two.warnings]).toEqual([1, []]);
    const three = new Peer(world, 3);
    three.check = () => {
      three.transport.close();
      return undefined;
    };
    three.connect(one);
    world.run(1000);
    expect([three.links, three.warnings]).toEqual([[], []]);
  });
});

describe('a transport', () => {
  it('leaves no link and no timer behind when it is closed', () => {
    connected();
    one.transport.close();
    two.transport.close();
    world.run(3000);
    let events = 0;
    world.observe = (_, host) => {
      if (host !== '') events++;
    };
    world.run(60_000);
    expect(events).toBe(0);
  });

  it('drops peers that are no longer listed, and dials those that have moved', () => {
    connected();
    const three = new Peer(world, 3);
    one.connect(two, three);
    until(() => one.transport.isUp(3));
    expect(one.links).toEqual(['2 up', '3 up']);
    one.connect(three);
    expect([one.transport.isUp(2), one.transport.isUp(3)]).toEqual([false, true]);
    one.transport.connect([{ id: 3, address: 'node2:8080' }]);
    expect(one.transport.isUp(3)).toBe(false);
    until(() => one.warnings.length > 0);
    expect(one.warnings).toEqual([expect.stringContaining('it is node 2, not node 3')]);
  });

  it('parses host:port addresses, and explains the format if an address is invalid', () => {
    expect(parseAddress('127.0.0.1:8080')).toEqual({ host: '127.0.0.1', port: 8080 });
    expect(parseAddress('[::1]:1')).toEqual({ host: '::1', port: 1 });
    for (const bad of ['', 'a', ':1', 'a:', 'a:0', 'a:65536', 'a:1x', '[]:1']) {
      expect(() => parseAddress(bad)).toThrow(/must be host:port/);
    }
  });

  it('behaves the same for the same seed', () => {
    const run = (seed: number): string => {
      world = new World(seed);
      one = new Peer(world, 1);
      two = new Peer(world, 2);
      connected();
      two.send(append(0, [100_000]));
      world.run(3000);
      world.network.breakConnections(one.host, two.host);
      world.run(3000);
      return world.traceHash;
    };
    expect(run(1)).toBe(run(1));
    expect(run(1)).not.toBe(run(2));
  });
});
