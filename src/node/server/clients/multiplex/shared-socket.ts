/**
 * The node's end of a shared socket (src/shared/protocol/connections/multiplex.ts). The replies of one loop iteration
 * leave in one write.
 *
 * Invariants:
 * - A shared socket is no connection itself, but it closes with its last one. So the connection limit and the login
 *   timeout bound it too.
 * - Until its first connection has logged in, the node serves no other, lends nothing, and stops reading after
 *   `maxPreLoginBytes`. The socket closes with that connection. So it costs no more than an ordinary one.
 * - All else that it buffers is in the clients' memory: lent credit and held input in the pool `backlogs`, and output
 *   in `replies`.
 */

import type { Socket, Timers } from '../../../../shared/env/env.js';
import { FrameKind, FrameParser, maxVirtualConnections } from '../../../../shared/protocol/connections/multiplex.js';
import { maxPreLoginBytes } from '../../users/logins.js';
import type { ClientMemory } from '../memory/client-memory.js';
import { Allocation, type Holder } from '../memory/pool.js';
import { type Carrier, quotaBytes, VirtualSocket } from './virtual-socket.js';

/** The most credit beyond their windows for all connections. */
const maxLentBytes = 2 * 1024 ** 2;
/**
 * A socket borrows no more than it delivers in this time and two round trips. That fills a distant link, and bounds how
 * long large requests delay short ones.
 */
const minLendingMs = 50;
const maxRoundTripMs = 1_000;
/** After writing this many bytes, the node yields to other clients. */
const bytesPerSlice = 1024 ** 2;
/** A client that keeps opening connections without reading their refusals loses its socket. */
const maxClosedFramesBytes = 64 * 1024;

const invalidFrameReply =
  'ERR protocol after MULTIPLEX, this is not a frame, or it has no credit, or opens too many connections\n';

export interface SharedSocketHost {
  readonly memory: ClientMemory;
  readonly timers: Pick<Timers, 'defer'>;
  now(): number;
  /** Stops the node after an unexpected error. */
  fail(error: Error): void;
  /** Serves a new virtual connection, or destroys it. The first has `onLogin`, also called if it needs no login. */
  accept(socket: Socket, onLogin?: () => void): void;
}

export class SharedSocket implements Carrier, Holder {
  readonly socket: Socket;
  readonly memory: ClientMemory;
  readonly #host: SharedSocketHost;
  readonly #connections = new Map<number, VirtualSocket>();
  /** The connections that have something to send, in the order in which they are served. */
  readonly #scheduled = new Set<VirtualSocket>();
  readonly #withHeldInput = new Set<VirtualSocket>();
  readonly #lentCredit: Allocation;
  readonly #unsentOutput: Allocation;
  readonly #parser = new FrameParser({
    head: (id, length, moreBytes) => this.#onHead(id, length, moreBytes),
    input: (bytes, missingBytes) => this.#receiver?.receive(bytes, missingBytes),
  });
  /** The connections that the node serves once the first one has logged in. */
  readonly #awaitingLogin = new Set<VirtualSocket>();
  #hasLoggedIn = false;
  #preLoginBytes = 0;
  /** Set by the first input, which a client sends one round trip after the node's OK. */
  #lendingMs: number | undefined;
  #lastId = 0;
  /** The connection of the current frame, unless it is closed. */
  #receiver: VirtualSocket | undefined;
  /** The frames for the connections that the node has destroyed. */
  #closedFrames = '';
  #writtenBytes = 0;
  /** The input so far, with a weight that decays over `#lendingMs`, as of `inputAtMs`. */
  #recentInputBytes = 0;
  inputAtMs = 0;
  #isFlushScheduled = false;
  #isClosed = false;

  constructor(host: SharedSocketHost, socket: Socket) {
    this.#host = host;
    this.socket = socket;
    this.memory = host.memory;
    this.#lentCredit = new Allocation(host.memory.pools.backlogs);
    this.#unsentOutput = new Allocation(host.memory.pools.replies, this);
  }

  /** Takes over the socket. `input` has followed the line MULTIPLEX. */
  start(input: Uint8Array): void {
    this.socket.on({
      borrows: true,
      data: (bytes) => this.#guard(() => this.#receive(bytes)),
      end: () => this.#guard(() => this.#close()),
      drain: () => this.#scheduleFlush(),
      close: () => this.#close(),
    });
    this.#write('OK\n');
    this.inputAtMs = this.#host.now();
    const first = this.#add();
    this.#host.accept(first, () => this.#onLogin(first));
    if (input.length > 0) this.#receive(input);
  }

  #onLogin(first: VirtualSocket): void {
    if (this.#isClosed) return;
    this.#hasLoggedIn = true;
    first.admit();
    if (this.#preLoginBytes > maxPreLoginBytes) this.socket.resume();
    if (this.#awaitingLogin.size > 0) this.#scheduleFlush();
  }

  /** The waiting connections share the refusal of the first one, so that their callers learn its cause too. */
  #closeWithoutLogin(first: VirtualSocket): void {
    const refusal = /^ERR [^\n]{0,250}/.exec(first.outputBeforeLogin)?.[0];
    if (refusal && this.#awaitingLogin.size > 0)
      this.#write([...this.#awaitingLogin].map(({ id }) => `${id}${FrameKind.reply}${refusal}\n`).join(''));
    this.#close();
  }

  /** Like a real socket, this one still sends and closes after the node has halted, so the last replies arrive. */
  #guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.#host.fail(error as Error);
      this.#close();
    }
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isClosed) return;
    const nowMs = this.#host.now();
    this.#lendingMs ??= minLendingMs + 2 * Math.min(nowMs - this.inputAtMs, maxRoundTripMs);
    this.#recentInputBytes =
      this.#recentInputBytes * Math.exp((this.inputAtMs - nowMs) / this.#lendingMs) + bytes.length;
    this.inputAtMs = nowMs;
    if (!this.#hasLoggedIn) {
      this.#preLoginBytes += bytes.length;
      if (this.#preLoginBytes > maxPreLoginBytes) this.socket.pause();
    }
    const isValid = this.#parser.push(bytes);
    if (this.#isClosed) return;
    if (!isValid) this.#write(invalidFrameReply);
    if (!isValid || this.#connections.size === 0) this.#close();
  }

  #onHead(id: number, length: number, moreBytes: number): boolean {
    if (this.#isClosed || id === 0 || id > this.#lastId + 1) return false;
    if (id > this.#lastId) {
      if (this.#connections.size === maxVirtualConnections) return false;
      if (this.#hasLoggedIn) this.#serve(this.#add());
      else this.#awaitingLogin.add(this.#add());
    }
    const connection = this.#connections.get(id);
    this.#receiver = connection;
    // Input may still arrive for a connection that the node has destroyed.
    if (!connection) return true;
    connection.waitingBytes = moreBytes;
    if (length === 0) this.#remove(connection);
    return connection.hasCreditFor(length);
  }

  #add(): VirtualSocket {
    const connection = new VirtualSocket(this, ++this.#lastId);
    this.#connections.set(connection.id, connection);
    return connection;
  }

  #serve(connection: VirtualSocket): void {
    this.#awaitingLogin.delete(connection);
    this.#host.accept(connection);
    connection.admit();
  }

  #remove(connection: VirtualSocket): void {
    this.#connections.delete(connection.id);
    this.#scheduled.delete(connection);
    this.#withHeldInput.delete(connection);
    this.#awaitingLogin.delete(connection);
    this.#host.timers.defer(connection.close());
    if (connection.id === 1 && !this.#hasLoggedIn && !this.#isClosed) this.#closeWithoutLogin(connection);
  }

  abort(connection: VirtualSocket, frames: string): void {
    this.#remove(connection);
    this.#closedFrames += frames;
    if (this.#connections.size === 0 || this.#closedFrames.length > maxClosedFramesBytes) this.#close();
    else this.#scheduleFlush();
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const connection of this.#connections.values()) this.#remove(connection);
    this.#unsentOutput.release();
    this.socket.destroy();
  }

  /** Half of the pool stays for clients that write a whole pipeline before they read (backlog.ts). */
  spareCreditBytes(unpacedBytes: number): number {
    if (!this.#hasLoggedIn) return 0;
    const { bytes, pool } = this.#lentCredit;
    const maxBytes = Math.min(maxLentBytes, Math.floor(this.#recentInputBytes));
    return Math.max(
      0,
      Math.min(Math.max(maxBytes - bytes, unpacedBytes), Math.floor(pool.limitBytes / 2) - pool.bytes),
    );
  }

  lend(bytes: number): void {
    this.#lentCredit.resize(this.#lentCredit.bytes + bytes);
  }

  schedule(connection: VirtualSocket): void {
    if (!this.#connections.has(connection.id)) return;
    this.#scheduled.add(connection);
    this.#scheduleFlush();
  }

  scheduleInput(connection: VirtualSocket): void {
    this.#withHeldInput.add(connection);
    this.#scheduleFlush();
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#host.timers.defer(this.#guardedFlush);
  }

  /** What the flush schedules, it sends itself, unless it yields or the socket is full. */
  readonly #guardedFlush = (): void => {
    this.#guard(() => this.#flush());
    this.#isFlushScheduled = false;
    if (this.#canWrite || this.#withHeldInput.size > 0) this.#scheduleFlush();
  };

  #flush(): void {
    if (this.#withHeldInput.size > 0) this.#deliverHeldInput();
    if (this.#hasLoggedIn) for (const connection of this.#awaitingLogin) this.#serve(connection);
    const endBytes = this.#writtenBytes + bytesPerSlice;
    while (this.#canWrite && this.#writtenBytes < endBytes) this.#writeFrames();
    if (this.#isClosed) return;
    let unsentBytes = this.socket.queued + this.#closedFrames.length;
    for (const connection of this.#scheduled) unsentBytes += connection.unqueuedBytes;
    this.#unsentOutput.resize(unsentBytes);
  }

  #deliverHeldInput(): void {
    const connections = [...this.#withHeldInput];
    this.#withHeldInput.clear();
    for (const connection of connections) connection.deliverHeldInput();
  }

  get #canWrite(): boolean {
    return !this.#isClosed && (this.#scheduled.size > 0 || this.#closedFrames !== '') && this.socket.queued === 0;
  }

  /** Writes up to a quota of short output, and then long output: that of one connection, or the rest of the quota. */
  #writeFrames(): void {
    const senders: VirtualSocket[] = [];
    let frames = this.#closedFrames;
    this.#closedFrames = '';
    for (let pass = 0; pass < 2; pass++)
      for (const connection of this.#scheduled) {
        if (pass === 0 && !connection.hasShortOutput) continue;
        this.#scheduled.delete(connection);
        senders.push(connection);
        frames += connection.takeFrames();
        if (frames.length >= quotaBytes) break;
      }
    if (frames !== '') this.#write(frames);
    for (const connection of senders) connection.afterSending();
  }

  #write(text: string): void {
    this.#writtenBytes += text.length;
    this.socket.writeLatin1(text);
  }

  isAwaited(): boolean {
    return this.socket.queued > 0;
  }

  transferredBytes(): number {
    return this.#writtenBytes - (this.socket.inFlight ?? this.socket.queued);
  }

  evict(): void {
    this.#close();
  }
}
