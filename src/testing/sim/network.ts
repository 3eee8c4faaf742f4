/**
 * The network between simulated hosts: connections that behave like TCP, and their failures.
 *
 * Each connection has a *pipe* in each direction. It carries packets (data, acknowledgements, FIN, RST) in order, each
 * with a random delay. If the route from one host to another is cut, packets wait, because TCP repeats them, and they
 * arrive when the route is open again. A cut affects one direction, so a connection may be able to send but not to
 * receive. Packets also wait for a machine that is off or suspended. After a loss of power, a machine answers packets
 * of its old connections with a reset.
 *
 * The network splits chunks at random places and joins them with their neighbours. If a receiver does not read, the
 * window fills up, and then the sender's `queued` grows. Connections can also break at random (`resetChance`).
 */

import { Fifo } from '../../shared/base/fifo.js';
import { ListenError, type Listener, type Network, type Socket } from '../../shared/env/env.js';
import { NetworkError, SimSocket } from './socket.js';
import type { SimHost, World } from './world.js';

export interface Conditions {
  /** The range of the delay of a packet, in ms. The delay is random for each packet. */
  readonly delayMs: readonly [number, number];
  /** The probability that a chunk is split at a random place, both when it is sent and when it is read. */
  readonly splitChance: number;
  /** The probability that a process reads up to 1 ms late, so that chunks join. */
  readonly joinChance: number;
  /** The probability that a packet is lost. TCP sends it again, and all later packets wait for it. */
  readonly lossChance: number;
  readonly bytesPerMs: number;
  /** The probability, for each data packet, that its connection breaks. */
  readonly resetChance: number;
  /** The number of bytes that the system buffers for a receiver that does not read. */
  readonly windowBytes: number;
  /** Simulates an MTU black hole: a packet with more bytes than this never arrives, and blocks all later packets. */
  readonly mostPacketBytes?: number;
}

export const calm: Conditions = {
  delayMs: [0.1, 1],
  splitChance: 0.1,
  joinChance: 0.1,
  lossChance: 0,
  bytesPerMs: Number.POSITIVE_INFINITY,
  resetChance: 0,
  windowBytes: 262_144,
};

/** The range of the time, in ms, after which TCP sends a lost packet again. */
const RETRANSMIT_MS = [200, 400] as const;
/** A dial fails if there is no answer after this time. */
const CONNECT_TIMEOUT_MS = 30_000;
const FIRST_EPHEMERAL_PORT = 40_000;

interface BoundListener extends Listener {
  readonly accept: (socket: Socket) => void;
}

/** One direction of a connection. */
export class Pipe {
  readonly from: SimHost;
  readonly to: SimHost;
  readonly #network: SimNetwork;
  readonly #packets = new Fifo<{ readonly arrive: () => void; readonly bytes: number }>();
  readonly #eventName: string;
  readonly #arriveNow = (): void => this.#arrive();
  #lastArrival = 0;
  /** The number of packets that are due but cannot arrive. */
  #blockedPackets = 0;

  constructor(network: SimNetwork, from: SimHost, to: SimHost) {
    this.#network = network;
    this.from = from;
    this.to = to;
    this.#eventName = `packet ${from.name} ${to.name}`;
  }

  send(packet: () => void, bytes = 0): void {
    this.#packets.push({ arrive: packet, bytes });
    this.#schedule(bytes);
  }

  /** Tries again to deliver the packets that wait. */
  retry(): void {
    const blockedCount = this.#blockedPackets;
    this.#blockedPackets = 0;
    for (let i = 0; i < blockedCount; i++) this.#schedule();
  }

  #schedule(bytes = 0): void {
    const { world } = this.#network;
    const { transfer, delay } = this.#network.time(this.from, this.to, bytes);
    const arrival = Math.max(this.#lastArrival, world.now + delay) + transfer;
    this.#lastArrival = arrival;
    world.schedule(arrival - world.now, undefined, this.#eventName, this.#arriveNow);
  }

  #arrive(): void {
    // Each event delivers the first packet in the pipe, not the one that scheduled it. That keeps them in order.
    const isCut = this.#network.isCut(this.from, this.to, this.#packets.first!.bytes);
    if (isCut || !this.to.reachable) {
      if (isCut) this.#network.world.strike('cut');
      this.#blockedPackets++;
      this.#network.held.add(this);
    } else this.#packets.shift()!.arrive();
  }
}

export class SimNetwork {
  readonly world: World;
  /** The default conditions, for routes not configured with `between`. May be changed at any time. */
  conditions: Conditions = calm;
  /** Additional host names. May be changed at any time. */
  readonly aliases = new Map<string, SimHost>();
  readonly #routeConditions = new Map<string, Conditions>();
  readonly #cuts = new Set<string>();
  readonly #sockets = new Set<SimSocket>();
  /** The pipes whose packets are blocked by a cut route or an unreachable host. */
  readonly held = new Set<Pipe>();
  readonly #listeners = new Map<SimHost, Map<number, BoundListener>>();
  #nextPort = FIRST_EPHEMERAL_PORT;

  constructor(world: World) {
    this.world = world;
  }

  /** Sets the conditions for packets from `from` to `to`; undefined restores the default. */
  between(from: SimHost, to: SimHost, conditions: Conditions | undefined): void {
    if (conditions === undefined) this.#routeConditions.delete(routeOf(from, to));
    else this.#routeConditions.set(routeOf(from, to), conditions);
  }

  /** Cuts the route from `from` to `to`, but not the other direction. */
  cut(from: SimHost, to: SimHost): void {
    this.#cuts.add(routeOf(from, to));
  }

  /** Cuts the routes between the two groups, in both directions. */
  partition(group: readonly SimHost[], others: readonly SimHost[]): void {
    if (![group, others].every((hosts) => Array.isArray(hosts) && hosts.every((host) => host?.world === this.world)))
      throw new TypeError('network.partition takes two arrays of hosts; the host of a node is node.host');
    for (const a of group) {
      for (const b of others) {
        this.cut(a, b);
        this.cut(b, a);
      }
    }
  }

  /** Opens the route from `from` to `to` again. */
  open(from: SimHost, to: SimHost): void {
    this.#cuts.delete(routeOf(from, to));
    this.retry();
  }

  /** Opens all routes again. Packets that waited arrive. */
  heal(): void {
    this.#cuts.clear();
    this.retry();
  }

  /** Breaks all connections between two hosts, like a router that has lost its connection table. */
  breakConnections(a: SimHost, b: SimHost): void {
    for (const socket of [...this.#sockets]) {
      if (socket.host !== a || socket.peerHost !== b) continue;
      this.world.strike('break');
      socket.break();
    }
  }

  /**
   * Makes connections half-open: `a` forgets its connections to `b`, and `b` does not notice until it sends something.
   */
  forgetConnections(a: SimHost, b: SimHost): void {
    for (const socket of [...this.#sockets]) {
      if (socket.host !== a || socket.peerHost !== b) continue;
      this.world.strike('half-open');
      socket.lose();
    }
  }

  /** Whether a packet of this size cannot arrive. */
  isCut(from: SimHost, to: SimHost, bytes: number): boolean {
    if (this.#cuts.size > 0 && this.#cuts.has(routeOf(from, to))) return true;
    const { mostPacketBytes } = this.conditionsOf(from, to);
    return mostPacketBytes !== undefined && bytes > mostPacketBytes;
  }

  conditionsOf(from: SimHost, to: SimHost): Conditions {
    if (this.#routeConditions.size === 0) return this.conditions;
    return this.#routeConditions.get(routeOf(from, to)) ?? this.conditions;
  }

  /** Returns a packet's random delay and its bandwidth-limited transfer time, both in ms. */
  time(from: SimHost, to: SimHost, bytes: number): { delay: number; transfer: number } {
    const { delayMs, lossChance, bytesPerMs } = this.conditionsOf(from, to);
    const { random } = this.world;
    const isLost = lossChance > 0 && random.chance(lossChance);
    if (isLost) this.world.strike('loss');
    const retransmitMs = isLost ? random.between(...RETRANSMIT_MS) : 0;
    return { delay: random.between(...delayMs) + retransmitMs, transfer: bytes / bytesPerMs };
  }

  /** Tries again to deliver all packets that wait. */
  retry(): void {
    const heldPipes = [...this.held];
    this.held.clear();
    for (const pipe of heldPipes) pipe.retry();
  }

  /** To be called when a process has closed a socket. */
  forget(socket: SimSocket): void {
    this.#sockets.delete(socket);
  }

  /** Called when the process on `host` dies. Its machine closes the sockets and ports. */
  processDied(host: SimHost): void {
    this.#listeners.delete(host);
    for (const socket of [...this.#sockets]) {
      if (socket.host === host) socket.abandon();
    }
  }

  machineDied(host: SimHost): void {
    this.#listeners.delete(host);
    for (const socket of [...this.#sockets]) {
      if (socket.host === host) socket.vanish();
    }
  }

  /** The network for the present process on `host`. It stops working when that process dies. */
  on(host: SimHost): Network {
    const { life } = host;
    const alive = (): boolean => host.life === life && host.up;
    return {
      listen: (_address, port, accept) =>
        alive() ? this.#listen(host, port, accept) : new Promise<never>(() => undefined),
      dial: (address, port, onConnected) => this.#dial(host, address, port, onConnected, alive()),
      isOwnAddress: (address) => address === host.name,
    };
  }

  #listen(host: SimHost, requestedPort: number, accept: (socket: Socket) => void): Promise<Listener> {
    const listenersByPort = this.#listeners.get(host) ?? new Map<number, BoundListener>();
    this.#listeners.set(host, listenersByPort);
    const port = requestedPort === 0 ? this.#nextPort++ : requestedPort;
    if (listenersByPort.has(port)) {
      return Promise.reject(new ListenError('taken', `${host.name}:${port} is in use already; choose another port`));
    }
    const listener: BoundListener = {
      port,
      accept,
      close: () => {
        if (listenersByPort.get(port) === listener) listenersByPort.delete(port);
      },
    };
    listenersByPort.set(port, listener);
    return Promise.resolve(listener);
  }

  #dial(host: SimHost, address: string, port: number, onConnected: () => void, alive: boolean): Socket {
    const isLocal = address === 'localhost' || address.startsWith('127.');
    const target = isLocal ? host : (this.aliases.get(address) ?? this.world.host(address));
    const forwardPipe = new Pipe(this, host, target ?? host);
    const returnPipe = new Pipe(this, target ?? host, host);
    const socket = new SimSocket(this, forwardPipe, `${address}:${port}`, onConnected);
    if (!alive) return socket;
    this.#sockets.add(socket);
    if (target === undefined) {
      socket.fail(new NetworkError('ENOTFOUND', `no host ${address}`));
      return socket;
    }
    const ownPort = this.#nextPort++;
    forwardPipe.send(() => this.#onSyn(socket, returnPipe, `${host.name}:${ownPort}`, port));
    this.world.schedule(CONNECT_TIMEOUT_MS, undefined, 'connect timeout', () => socket.giveUpConnecting());
    return socket;
  }

  /** Handles a SYN at the dialled machine. Its operating system accepts or refuses, even if the process is paused. */
  #onSyn(client: SimSocket, returnPipe: Pipe, remote: string, port: number): void {
    const host = returnPipe.from;
    const listener = host.up ? this.#listeners.get(host)?.get(port) : undefined;
    if (listener === undefined) {
      const { remote: address } = client;
      returnPipe.send(() => client.fail(new NetworkError('ECONNREFUSED', `no process listens on ${address}`)));
      return;
    }
    const server = new SimSocket(this, returnPipe, remote, undefined);
    this.#sockets.add(server);
    server.join(client);
    this.world.schedule(0, host, 'accept', () => listener.accept(server));
    returnPipe.send(() => client.join(server));
  }
}

function routeOf(from: SimHost, to: SimHost): string {
  return `${from.name} ${to.name}`;
}
