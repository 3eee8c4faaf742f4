/**
 * One end of a simulated connection. A part of it is the `Socket` that the process uses. The other part is the work of
 * the operating system, which continues while the process is paused: it receives bytes, acknowledges them, and answers
 * packets of connections that no longer exist.
 *
 *     write → queue → (window) → pipe → inbox of the other end → data handler → acknowledgement → window opens
 */
import type { Encryption, Socket, SocketHandlers } from '../../shared/env/env.js';
import type { Pipe, SimNetwork } from './network.js';
import type { SimHost } from './world.js';

/** The largest chunk that a process reads at once. */
const MAX_CHUNK_BYTES = 65_536;
/** Maximum delay of a read that `joinChance` has postponed. */
const MAX_LATE_MS = 1;

/** A simulated socket error. It has no stack trace, which would dominate the cost of a refused connection. */
export class NetworkError extends Error {
  readonly code: string;
  constructor(code: string, message: string) {
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    super(`${code}: ${message}`);
    Error.stackTraceLimit = stackTraceLimit;
    this.code = code;
  }
}

export class SimSocket implements Socket {
  readonly remote: string;
  readonly host: SimHost;
  readonly outgoing: Pipe;
  encryption: Encryption | undefined;
  /** Receives incoming data instead of the handlers during the TLS handshake (tls.ts). */
  #onHandshakeData: ((bytes: Uint8Array) => void) | undefined;
  readonly #network: SimNetwork;
  readonly #life: number;
  /** The other end, once connected. */
  #peer: SimSocket | undefined;
  #onConnected: (() => void) | undefined;
  #handlers: SocketHandlers | undefined;

  #queue: Uint8Array[] = [];
  queued = 0;
  /** Whether the process must get a `drain` event when the queue is empty. */
  #needsDrain = false;
  /** The number of sent bytes that the other process has not read, as far as this end knows. */
  #unreadBytes = 0;
  /** Whether the send window is full and this end has sent a window probe. */
  #hasSentWindowProbe = false;
  #ended = false;
  #finSent = false;

  #inbox: Uint8Array[] = [];
  /** The number of bytes that the process has read and this end has not acknowledged. */
  #unacknowledgedBytes = 0;
  /** Whether the peer has sent a window probe that is not yet acknowledged. */
  #isProbed = false;
  #paused = false;
  #isReadScheduled = false;
  #finArrived = false;
  #finSeen = false;

  /** Whether the process can no longer use the socket. The machine answers further data with a reset. */
  #closed = false;
  /** Whether the machine has forgotten the connection. */
  #vanished = false;

  constructor(network: SimNetwork, outgoing: Pipe, remote: string, onConnected: (() => void) | undefined) {
    this.#network = network;
    this.outgoing = outgoing;
    this.host = outgoing.from;
    this.#life = this.host.life;
    this.remote = remote;
    this.#onConnected = onConnected;
  }

  get peerHost(): SimHost {
    return this.outgoing.to;
  }

  // Methods that the process calls.

  /** Sets the handlers. With undefined, incoming data is buffered until handlers are set again. */
  on(handlers: SocketHandlers | undefined): void {
    this.#handlers = handlers;
    this.#read();
  }

  write(bytes: Uint8Array): void {
    if (this.#closed || this.#ended || bytes.length === 0) return;
    this.#queue.push(bytes);
    this.queued += bytes.length;
    this.#transmit();
    if (this.queued > 0) this.#needsDrain = true;
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    this.write(Buffer.from(bytes.subarray(start, end)));
  }

  writeLatin1(text: string): void {
    this.write(Buffer.from(text, 'latin1'));
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#read();
  }

  end(): void {
    if (this.#closed || this.#ended) return;
    this.#ended = true;
    this.#transmit();
  }

  destroy(): void {
    if (this.#closed) return;
    this.#hangUp();
    this.#close(undefined);
  }

  // Methods that the simulated machine and network call.

  /** Establishes the connection with its other end. */
  join(peer: SimSocket): void {
    if (this.#peer !== undefined || this.#vanished) return;
    this.#peer = peer;
    if (this.#closed) {
      this.#sendReset();
      return;
    }
    const onConnected = this.#onConnected;
    if (onConnected !== undefined) this.#scheduleEvent(0, 'connected', () => this.#closed || onConnected());
    this.#transmit();
    this.#drainIfNeeded();
  }

  /** Starts the TLS handshake on the dialling end. */
  greet(hello: Uint8Array, read: (bytes: Uint8Array) => void): void {
    this.write(hello);
    this.#needsDrain = false;
    this.#onHandshakeData = read;
  }

  /** Completes the TLS handshake. `rest`, the data after the peer's hello, goes to the handlers. */
  secure(encryption: Encryption, rest: Uint8Array): void {
    this.encryption = encryption;
    this.#onHandshakeData = undefined;
    if (rest.length > 0) this.#inbox.unshift(rest);
    this.#unacknowledgedBytes -= rest.length;
    this.#read();
  }

  /** Fails a connection attempt. */
  fail(error: NetworkError): void {
    if (this.#peer === undefined && !this.#closed) this.#close(error);
  }

  giveUpConnecting(): void {
    this.fail(new NetworkError('ETIMEDOUT', `${this.remote} does not answer`));
  }

  /** Breaks the connection. Both ends notice. */
  break(why = 'the connection was broken'): void {
    const peer = this.#peer;
    this.#reset(why);
    if (peer !== undefined) peer.#reset(why);
  }

  /** Closes the connection on behalf of a killed process. */
  abandon(): void {
    if (this.#closed) return;
    this.#hangUp();
    this.#closed = true;
    this.#network.forget(this);
  }

  /** Makes the machine forget the connection. Its own process notices, but the other end does not. */
  lose(): void {
    this.#vanished = true;
    this.#reset('the connection was lost');
  }

  /** Drops the connection without notifying either end, after a power loss. */
  vanish(): void {
    this.#closed = true;
    this.#vanished = true;
    this.#network.forget(this);
  }

  /** Sends FIN; or a reset if there is unread data, like an operating system when a process closes its socket. */
  #hangUp(): void {
    this.#queue = [];
    this.queued = 0;
    this.#ended = true;
    if (this.#peer === undefined) return;
    if (this.#inbox.length > 0) this.#sendReset();
    else this.#sendFin();
  }

  #send(packet: (peer: SimSocket) => void, bytes = 0): void {
    const peer = this.#peer;
    if (peer !== undefined) this.outgoing.send(() => packet(peer), bytes);
  }

  #sendFin(): void {
    if (this.#finSent) return;
    this.#finSent = true;
    this.#send((peer) => peer.#onFin());
  }

  #sendReset(): void {
    this.#send((peer) => peer.#reset('the other end has closed the connection'));
  }

  /** Sends as much of the queue as the window allows. */
  #transmit(): void {
    if (this.#peer === undefined) return;
    const { windowBytes, splitChance, resetChance } = this.#network.conditionsOf(this.host, this.peerHost);
    const { random } = this.#network.world;
    while (this.queued > 0 && this.#unreadBytes < windowBytes) {
      let length = Math.min(this.queued, windowBytes - this.#unreadBytes, MAX_CHUNK_BYTES);
      if (length > 1 && random.chance(splitChance)) length = random.integer(1, length - 1);
      const bytes = takeFrom(this.#queue, length);
      this.queued -= length;
      this.#unreadBytes += length;
      this.#send((peer) => peer.#onData(bytes), length);
      if (random.chance(resetChance)) {
        this.#network.world.strike('reset');
        this.#network.world.schedule(0, undefined, 'break', () => this.break());
      }
    }
    if (this.queued > 0 && !this.#hasSentWindowProbe) {
      // The window is closed, so this end asks the other one to acknowledge what it has read.
      this.#hasSentWindowProbe = true;
      this.#send((peer) => peer.#onWindowProbe());
    }
    if (this.#ended && this.queued === 0) {
      this.#sendFin();
      this.#closeIfDone();
    }
  }

  #onData(bytes: Uint8Array): void {
    if (this.#closed) {
      this.#sendReset();
      return;
    }
    this.#inbox.push(bytes);
    this.#read(true);
  }

  #onFin(): void {
    if (this.#closed) {
      // After a loss of power, the machine does not know the connection.
      if (this.#vanished) this.#sendReset();
      return;
    }
    this.#finArrived = true;
    this.#read();
  }

  #reset(why: string): void {
    if (this.#closed) return;
    this.#inbox = [];
    this.#close(new NetworkError('ECONNRESET', why));
  }

  #onAcknowledgement(bytes: number): void {
    this.#unreadBytes -= bytes;
    this.#hasSentWindowProbe = false;
    if (this.#closed) return;
    this.#transmit();
    this.#drainIfNeeded();
  }

  #drainIfNeeded(): void {
    if (!this.#needsDrain || this.queued > 0) return;
    this.#needsDrain = false;
    this.#scheduleEvent(0, 'drain', () => this.#closed || this.#handlers?.drain());
  }

  /**
   * Lets the process read, unless it is about to read already or has paused the socket. It reads at once if a packet
   * has just arrived (`byPacket`), and else in an event of its own.
   */
  #read(byPacket = false): void {
    if (this.#isReadScheduled || this.#paused || this.#closed || this.#handlers === undefined) return;
    if (this.#inbox.length === 0 && (!this.#finArrived || this.#finSeen)) return;
    const { random } = this.#network.world;
    const isReadDelayed = random.chance(this.#network.conditionsOf(this.peerHost, this.host).joinChance);
    if (byPacket && !isReadDelayed && this.host.state === 'running' && this.host.life === this.#life) {
      this.#deliver();
      return;
    }
    this.#isReadScheduled = true;
    this.#scheduleEvent(isReadDelayed ? random.between(0, MAX_LATE_MS) : 0, 'read', () => {
      this.#isReadScheduled = false;
      this.#deliver();
    });
  }

  #deliver(): void {
    if (this.#closed || this.#paused || this.#handlers === undefined) return;
    if (this.#inbox.length > 0) {
      const bytes = this.#takeChunk();
      this.#network.world.note(`read ${this.host.name}`, bytes);
      this.#acknowledge(bytes.length);
      this.#read();
      if (this.#onHandshakeData) this.#onHandshakeData(bytes);
      else handOver(bytes, this.#handlers);
    } else if (this.#finArrived && !this.#finSeen) {
      this.#finSeen = true;
      if (this.#onHandshakeData) this.destroy();
      else this.#handlers.end();
      this.#closeIfDone();
    }
  }

  /** Counts read bytes. Sends an acknowledgement if the peer has asked for one, or after a quarter of the window. */
  #acknowledge(bytes: number): void {
    this.#unacknowledgedBytes += bytes;
    const { windowBytes } = this.#network.conditionsOf(this.peerHost, this.host);
    if (this.#isProbed || this.#unacknowledgedBytes * 4 >= windowBytes) this.#sendAcknowledgement();
  }

  #sendAcknowledgement(): void {
    const acknowledgedBytes = this.#unacknowledgedBytes;
    this.#unacknowledgedBytes = 0;
    this.#isProbed = false;
    this.#send((peer) => peer.#onAcknowledgement(acknowledgedBytes));
  }

  #onWindowProbe(): void {
    if (this.#closed) return;
    if (this.#unacknowledgedBytes > 0) this.#sendAcknowledgement();
    else this.#isProbed = true;
  }

  #takeChunk(): Uint8Array {
    const { random } = this.#network.world;
    const availableBytes = this.#inbox.reduce((sum, bytes) => sum + bytes.length, 0);
    let length = Math.min(availableBytes, MAX_CHUNK_BYTES);
    const { splitChance } = this.#network.conditionsOf(this.peerHost, this.host);
    if (length > 1 && random.chance(splitChance)) length = random.integer(1, length - 1);
    return takeFrom(this.#inbox, length);
  }

  /** Closes the socket if both directions have ended. */
  #closeIfDone(): void {
    if (this.#finSent && this.#finSeen && !this.#closed) this.#close(undefined);
  }

  #close(error: Error | undefined): void {
    this.#closed = true;
    this.#queue = [];
    this.queued = 0;
    this.#network.forget(this);
    this.#scheduleEvent(0, 'close', () => this.#handlers?.close(error));
  }

  /** Schedules an event of the process that owns the socket, unless that process has died. */
  #scheduleEvent(ms: number, what: string, callback: () => void): void {
    if (this.host.life === this.#life) this.#network.world.schedule(ms, this.host, what, callback);
  }
}

/** Delivers data, then overwrites borrowed bytes, so that a receiver that keeps them fails in the simulation too. */
function handOver(bytes: Uint8Array, handlers: SocketHandlers): void {
  handlers.data(bytes);
  if (handlers.borrows) bytes.fill(0xdb);
}

/** Removes the first `length` bytes from `pieces` and returns a copy: sender and receiver must not share memory. */
function takeFrom(pieces: Uint8Array[], length: number): Uint8Array {
  const takenBytes = Buffer.allocUnsafe(length);
  if (pieces[0]!.length === length) {
    takenBytes.set(pieces.shift()!);
    return takenBytes;
  }
  let at = 0;
  while (at < length) {
    const piece = pieces[0]!;
    const part = piece.subarray(0, length - at);
    takenBytes.set(part, at);
    at += part.length;
    if (part.length === piece.length) pieces.shift();
    else pieces[0] = piece.subarray(part.length);
  }
  return takenBytes;
}
