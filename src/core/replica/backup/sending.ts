/**
 * A connection on which a node sends frames (file.ts) to an administrator: a backup (backups.ts) or its log (feed.ts).
 *
 * ## Invariants
 *
 * - The node sends one block at a time, when the socket has taken the one before. So a slow reader delays no write.
 * - The permission is checked again before each step, because a node that was behind may not have known the users.
 */

import type { Socket, Timer } from '../../../shared/env/env.js';
import { NodeError } from '../../config/options.js';
import { LogError } from '../../log/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import type { ReadBarrier } from '../read-barrier.js';
import type { Snapshots } from '../snapshots/snapshots.js';
import { FrameEncoder, FrameKind } from './file.js';

export interface SendingDependencies
  extends Pick<ReplicaCore, 'store' | 'now' | 'env' | 'options' | 'raft' | 'wake' | 'guard'> {
  readonly consensus: Pick<Consensus, 'raftForInput'>;
  readonly reads: Pick<ReadBarrier, 'newId'>;
  readonly snapshots: Pick<Snapshots, 'loading' | 'hasDiverged' | 'take'>;
}

/** How often a waiting step checks whether its index is applied or its snapshot is finished. */
const pollMs = 20;

/** The other end of the connection. */
export interface Receiver {
  readonly socket: Socket;
  /** The client's name in log messages. */
  readonly client: string;
  /** Why the client may not have the data; undefined if it may. */
  refusal(): string | undefined;
}

/** A read index, with the wall-clock time and log time at which it was confirmed. */
export interface Barrier {
  readonly index: number;
  readonly wallMs: number;
  readonly logTimeMs: number;
  /** The wall-clock time just before the read index was requested. The index covers all writes acknowledged by then. */
  readonly requestedAtMs: number;
}

/** The steps of a transfer. Each yields bytes to send, a pause in ms, or undefined to be polled again. */
export type Steps<Result = void> = Generator<Uint8Array | number | undefined, Result>;

/** A transfer error for which retrying on this node is pointless. */
export class UnavailableError extends NodeError {
  /** A machine-readable code, sent in the answer's `code` field. */
  readonly kind: string;

  constructor(kind: string, message: string) {
    super(message);
    this.kind = kind;
  }
}

const lineOf = (value: object): Uint8Array => Buffer.from(`${JSON.stringify(value)}\n`);

export abstract class FrameSender<Dependencies extends SendingDependencies = SendingDependencies> {
  /** When the socket last took bytes. */
  lastProgressAt: number;
  protected readonly replica: Dependencies;
  protected readonly receiver: Receiver;
  protected readonly encoder: FrameEncoder;
  protected phase: 'barrier' | 'frames' | 'sent' | 'failed' | 'closed' = 'barrier';
  /** The name of the transferred data in log messages. */
  protected abstract readonly subject: string;
  readonly #onClosed: () => void;
  readonly #steps = this.run();
  /** The id of the pending read index request. */
  #readId: number | undefined;
  #requestedAtMs = 0;
  #barrier: Barrier | undefined;
  #timer: Timer | undefined;
  #awaitsDrain = false;

  constructor(replica: Dependencies, receiver: Receiver, onClosed: () => void) {
    this.replica = replica;
    this.receiver = receiver;
    this.encoder = new FrameEncoder(replica.store.crc32c);
    this.#onClosed = onClosed;
    this.lastProgressAt = replica.now();
  }

  /** Generates the steps of the transfer. A NodeError or LogError is reported to the client. */
  protected abstract run(): Steps;

  /** Receives what the client sends after its request. */
  protected abstract onData(bytes: Uint8Array): void;

  /** Frees resources after the last step. May be called more than once. */
  protected abstract release(): void;

  start(): void {
    const { socket } = this.receiver;
    socket.on({
      data: (bytes) => this.onData(bytes),
      end: () => this.close(),
      drain: () => (this.#awaitsDrain ? this.#runNextStep() : undefined),
      close: () => this.close(),
    });
    socket.resume();
    this.replica.env.timers.defer(this.#runNextStep);
  }

  onReadIndex(id: number, index: number, logTime: number | undefined): void {
    if (id !== this.#readId) return;
    this.#readId = undefined;
    if (index < 0) return;
    const { env, store } = this.replica;
    const wallMs = Math.floor(env.clock.wall());
    this.#barrier = { index, wallMs, logTimeMs: logTime ?? store.logTime, requestedAtMs: this.#requestedAtMs };
  }

  close(): void {
    if (this.phase === 'closed') return;
    this.#end('closed');
    this.receiver.socket.destroy();
    this.#onClosed();
  }

  /** Returns the reply line that accepts the request, and switches to sending frames. */
  protected accept(answerFields: object): Uint8Array {
    this.phase = 'frames';
    return lineOf({ done: true, ...answerFields });
  }

  /** Requests a read index, and waits until `hasReached` returns true for it. */
  protected *catchUp(hasReached: (index: number) => boolean): Steps<Barrier> {
    const { replica } = this;
    const deadline = replica.now() + replica.options.requestTimeoutMs;
    for (this.#forgetBarrier(); !this.#barrier || replica.snapshots.loading || !hasReached(this.#barrier.index); ) {
      if (replica.now() > deadline)
        throw new NodeError(this.#barrier ? 'it is behind the other members' : 'it reaches no leader with a majority');
      if (!this.#barrier && this.#readId === undefined && replica.raft) {
        this.#readId = replica.reads.newId();
        this.#requestedAtMs = Math.floor(replica.env.clock.wall());
        replica.consensus.raftForInput()?.readIndex(this.#readId);
        replica.wake();
      }
      yield;
    }
    return this.#barrier;
  }

  #forgetBarrier(): void {
    this.#barrier = undefined;
  }

  #end(phase: 'sent' | 'failed' | 'closed'): void {
    this.phase = phase;
    this.#timer?.cancel();
    this.release();
    if (this.#readId !== undefined) this.replica.raft?.cancelRead(this.#readId);
  }

  readonly #runNextStep = (): void => {
    this.#awaitsDrain = false;
    if (this.phase === 'barrier' || this.phase === 'frames') this.replica.guard(() => this.#step());
  };

  #step(): void {
    const refusal = this.receiver.refusal();
    if (refusal !== undefined) {
      this.#fail(refusal, false);
      return;
    }
    try {
      if (this.replica.snapshots.hasDiverged) throw new NodeError('its state differs from that of the other members');
      const { done, value } = this.#steps.next();
      if (done) this.#end('sent');
      else if (typeof value === 'object') this.#send(value);
      else this.#timer = this.replica.env.timers.after(value ?? pollMs, this.#runNextStep);
    } catch (error) {
      if (!(error instanceof NodeError || error instanceof LogError)) throw error;
      // Take a new snapshot, so that a retry does not read the same corrupt file.
      if (error instanceof LogError && error.code === 'corrupt') this.replica.snapshots.take();
      if (error instanceof UnavailableError) this.#fail(error.message, false, error.kind);
      else this.#fail(error.message, true);
    }
  }

  #send(bytes: Uint8Array): void {
    const { socket } = this.receiver;
    this.lastProgressAt = this.replica.now();
    socket.write(bytes);
    this.#awaitsDrain = socket.queued > 0;
    if (!this.#awaitsDrain) this.replica.env.timers.defer(this.#runNextStep);
  }

  /** Reports an error to the client. `again` means that a retry, or another node, may succeed. */
  #fail(error: string, again: boolean, code?: string): void {
    const { socket, client } = this.receiver;
    this.replica.options.log('warn', `no ${this.subject} for ${client}: ${error}`, { event: 'backup.failed', client });
    const hasBegun = this.phase === 'frames';
    this.#end('failed');
    const frame = () => this.encoder.frame(FrameKind.failure, Buffer.from(error));
    socket.write(hasBegun ? frame() : lineOf({ error, leader: null, again, code }));
    socket.end();
  }
}
