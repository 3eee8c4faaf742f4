/** An HTTP client's socket as the stream that node:http reads, with its deadline and the memory of its body. */
import { STATUS_CODES } from 'node:http';
import { Duplex } from 'node:stream';
import type { Socket, Tls } from '../../shared/env/env.js';
import { TLS_HANDSHAKE } from '../../shared/protocol/connections/sniff.js';
import type { ClientMemory } from '../server/clients/memory/client-memory.js';
import { Allocation, type Holder } from '../server/clients/memory/pool.js';
import { HttpError, keepAliveSeconds, minBytesPerSecond, transferSeconds } from './limits.js';
import type { Pacer } from './pacer.js';
import type { Session } from './session.js';

/** The seconds that each phase may take. The node's own timeouts bound a running request. */
const phaseSeconds = {
  idle: keepAliveSeconds + transferSeconds,
  receiving: transferSeconds,
  running: Number.POSITIVE_INFINITY,
  sending: transferSeconds,
  closing: 2,
};

export class HttpConnection extends Duplex {
  socket: Socket;
  session: Session | undefined;
  phase: keyof typeof phaseSeconds = 'receiving';
  /** Start functions of the pipelined requests, in order. The first request is in progress. */
  readonly requests: (() => void)[] = [];
  /** Called every second while the connection serves a subscription or a watch. */
  onTick: (() => void) | undefined;
  /** One of these two allocations reserves memory for the current request's body until the response is sent. */
  readonly allocation: Allocation;
  readonly largeAllocation: Allocation;
  /** The events that a watch has yet to send. */
  readonly replyAllocation: Allocation;
  readonly pacer: Pacer;
  #awaitsMemory = false;
  #transferredBytes = 0;
  #secondsLeft = transferSeconds;
  #isInHandshake = false;
  #onDrain: (() => void) | undefined;

  constructor(socket: Socket, tls: Tls | undefined, { pools }: ClientMemory, pacer: Pacer) {
    super({ decodeStrings: false });
    this.socket = socket;
    this.pacer = pacer;
    const holder: Holder = {
      isAwaited: () => this.#awaitsClient,
      transferredBytes: () => this.#transferredBytes,
      evict: () => this.#timeOut(),
    };
    this.allocation = new Allocation(pools.http_bodies, holder);
    this.largeAllocation = new Allocation(pools.large_http_bodies, holder);
    this.replyAllocation = new Allocation(pools.replies, { ...holder, hasOnlyRead: () => true });
    this.#attach(socket, tls);
  }

  /** Starts reading from `socket`. If `tls` is given, checks whether the first bytes begin a TLS handshake. */
  #attach(socket: Socket, tls?: Tls): void {
    this.socket = socket;
    this.#isInHandshake = false;
    let isFirst = true;
    const close = (): void => void this.destroy();
    const data = (bytes: Uint8Array): void => {
      this.#isInHandshake = isFirst && tls !== undefined && bytes[0] === TLS_HANDSHAKE;
      isFirst = false;
      if (this.phase === 'idle') this.enter('receiving');
      if (this.#isInHandshake) tls!.accept(socket, bytes, (encrypted) => this.#attach(encrypted), close);
      else if (this.phase !== 'closing' && !this.push(bytes)) socket.pause();
    };
    const drain = (): void => {
      const done = this.#onDrain;
      this.#onDrain = undefined;
      done?.();
    };
    socket.on({ data, drain, close, end: () => (this.phase === 'closing' ? close() : this.push(null)) });
  }

  enter(phase: keyof typeof phaseSeconds): void {
    if (this.phase === 'closing') return;
    this.phase = phase;
    this.#secondsLeft = phaseSeconds[phase];
  }

  allowTimeFor(bytes: number): void {
    this.#transferredBytes += bytes;
    if (this.phase !== 'closing') this.#secondsLeft += bytes / minBytesPerSecond;
  }

  /** Whether the connection is waiting for the client. Only that time counts towards its deadline. */
  get #awaitsClient(): boolean {
    if (this.phase === 'receiving') return !this.#awaitsMemory;
    return this.phase === 'sending' ? this.socket.queued > 0 : this.phase !== 'running';
  }

  /** Pauses the socket while waiting for memory. Pausing only the request would buffer a chunk in each stream. */
  setAwaitsMemory(waits: boolean): void {
    if (this.#awaitsMemory === waits) return;
    this.#awaitsMemory = waits;
    if (waits) this.socket.pause();
    else this._read();
  }

  releaseBody(): void {
    this.setAwaitsMemory(false);
    this.allocation.release();
    this.largeAllocation.release();
  }

  /** To be called every second. */
  tick(): void {
    this.onTick?.();
    if (this.#awaitsClient && --this.#secondsLeft < 0) this.#timeOut();
  }

  #timeOut(): void {
    this.refuse(new HttpError(408, 'ERR the request arrived too slowly; nothing was done'));
  }

  /** Closes the connection. If a request is being received, sends this error response first. */
  refuse({ status, json }: HttpError): void {
    this.releaseBody();
    if (this.phase !== 'receiving' || this.#isInHandshake || !this.writable) return void this.destroy();
    const headers = `Content-Type: application/json\r\nContent-Length: ${json.length}\r\nConnection: close`;
    this.enter('closing');
    this.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${json}`);
  }

  override _read(): void {
    if (!this.#isInHandshake && !this.#awaitsMemory) this.socket.resume();
  }

  /** Strings are written as Latin-1, the encoding used throughout src/node/rest. */
  override _write(chunk: string | Buffer, _encoding: string, done: () => void): void {
    if (typeof chunk !== 'string') this.socket.write(chunk);
    else if (chunk !== '') this.socket.writeLatin1(chunk);
    if (this.socket.queued === 0) done();
    else this.#onDrain = done;
  }

  /**
   * Ends the output, but keeps reading and discarding input. Otherwise a TCP reset could overtake the response, and the
   * client would repeat its request.
   */
  override _final(done: () => void): void {
    this.enter('closing');
    this.socket.resume();
    this.socket.end();
    done();
  }

  override _destroy(_error: Error | null, done: () => void): void {
    this.enter('closing');
    this.releaseBody();
    this.replyAllocation.release();
    this.session?.link.destroy();
    this.socket.destroy();
    done();
  }
}
