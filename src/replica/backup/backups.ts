/**
 * Sends this node's state to administrators that save a backup or export keys. Any member can, leader or not.
 *
 *     read index ─▶ applied ─▶ answer ─▶ a snapshot that includes the index ─▶ its file, block by block ─▶ end
 *
 * A node without disk space for a snapshot sends the same frames (transfer.ts) from its memory (pinned-state.ts).
 *
 * ## Invariants
 *
 * - The node asks for the read index after the request has arrived, and sends a state at or after that index. So a
 *   backup holds every write that was acknowledged before it began, whatever `--read` says.
 * - The node sends one block at a time, when the socket has taken the one before. A slow reader delays no write: if
 *   the node needs the disk space or the memory of what is not read yet, the backup fails.
 * - The permission is checked again before each step, because a node that was behind may not have known the users.
 */

import type { Socket, Timer } from '../../env/env.js';
import { toHex } from '../../log/bytes.js';
import { BLOCK_CONTENT } from '../../log/snapshots/snapshot-file.js';
import { LogError, type SnapshotReader } from '../../log/types.js';
import type { SnapshotState } from '../../store/snapshot.js';
import { versionIn } from '../membership/versions.js';
import { NodeError } from '../options.js';
import type { Replica } from '../replica.js';
import { settingsIn } from '../settings.js';
import type { PinnedState } from '../snapshots/pinned-state.js';
import { decodeSnapshotMeta } from '../snapshots/snapshot-meta.js';
import { FrameEncoder, FrameKind } from './file.js';
import { SAVED } from './transfer.js';

/** Each takes two file descriptors and a few blocks of memory. One more ends the one that has stalled longest. */
export const maxTransfers = 8;
/** How often a transfer looks whether its index is applied, or its snapshot finished. */
const pollMs = 20;
/** While a snapshot is being written, the saving side gets a sign of life this often. */
const aliveMs = 1_000;
/** A snapshot may take any time, but not this long for one step. */
const snapshotPatienceMs = 120_000;

/** Why the client may not have the state; undefined if it may. */
type Refusal = () => string | undefined;

export class Backups {
  readonly #replica: Replica;
  readonly #transfers = new Set<Transfer>();
  #isStopped = false;
  /** The wall clock when a client last reported that it had stored a backup of this node; undefined: none has. */
  lastSavedMs: number | undefined;

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  /** Takes over a connection that has asked for a backup. `client` names it in the log. */
  serve(socket: Socket, client: string, refusal: Refusal): void {
    const { env, options } = this.#replica;
    if (this.#transfers.size >= maxTransfers) [...this.#transfers].sort((a, b) => a.movedAt - b.movedAt)[0]!.close();
    const transfer = new Transfer(this.#replica, socket, client, refusal, (isSaved) => {
      this.#transfers.delete(transfer);
      if (!isSaved) return;
      this.lastSavedMs = env.clock.wall();
      options.log('info', `${client} has saved a backup`, { event: 'backup.saved', client });
    });
    this.#transfers.add(transfer);
    if (this.#isStopped) transfer.close();
  }

  /** Raft's answer to a request for a read index; -1: no node could answer. `logTime`: the leader's, if known. */
  answer(id: number, index: number, logTime: number | undefined): void {
    if (this.#transfers.size === 0) return;
    for (const transfer of this.#transfers) transfer.answer(id, index, logTime);
  }

  stop(): void {
    this.#isStopped = true;
    for (const transfer of [...this.#transfers]) transfer.close();
  }
}

/** A read index, and both clocks when it was confirmed. */
interface Barrier {
  readonly index: number;
  readonly wallMs: number;
  readonly logTimeMs: number;
}

/** Bytes to send; undefined: there is nothing yet. */
type Steps<Result = void> = Generator<Uint8Array | undefined, Result>;

const lineOf = (value: object): Uint8Array => Buffer.from(`${JSON.stringify(value)}\n`);

class Transfer {
  /** When the socket last took bytes. */
  movedAt: number;
  readonly #replica: Replica;
  readonly #socket: Socket;
  readonly #client: string;
  readonly #refusal: Refusal;
  readonly #closed: (isSaved: boolean) => void;
  readonly #encoder: FrameEncoder;
  readonly #steps = this.#run();
  #phase: 'barrier' | 'frames' | 'sent' | 'failed' | 'closed' = 'barrier';
  /** The number of the open request for a read index. */
  #readId: number | undefined;
  #barrier: Barrier | undefined;
  #reader: SnapshotReader | undefined;
  #pinned: PinnedState | undefined;
  #timer: Timer | undefined;
  #awaitsDrain = false;
  /** The beginning of what the client has sent after its request. */
  #heard = '';

  constructor(replica: Replica, socket: Socket, client: string, refusal: Refusal, closed: (isSaved: boolean) => void) {
    this.#replica = replica;
    this.#socket = socket;
    this.#encoder = new FrameEncoder(replica.store.crc32c);
    this.#client = client;
    this.#refusal = refusal;
    this.#closed = closed;
    this.movedAt = replica.now();
    socket.on({
      data: (bytes) => this.#hear(bytes),
      end: () => this.close(),
      drain: () => (this.#awaitsDrain ? this.#next() : undefined),
      close: () => this.close(),
    });
    socket.resume();
    replica.env.timers.defer(this.#next);
  }

  answer(id: number, index: number, logTime: number | undefined): void {
    if (id !== this.#readId) return;
    this.#readId = undefined;
    const { env, store } = this.#replica;
    if (index >= 0)
      this.#barrier = { index, wallMs: Math.floor(env.clock.wall()), logTimeMs: logTime ?? store.logTime };
  }

  close(isSaved = false): void {
    if (this.#phase === 'closed') return;
    this.#end('closed');
    this.#socket.destroy();
    this.#closed(isSaved);
  }

  get #isOver(): boolean {
    return this.#phase !== 'barrier' && this.#phase !== 'frames';
  }

  #hear(bytes: Uint8Array): void {
    if (this.#heard.length < SAVED.length) this.#heard += String.fromCharCode(...bytes.subarray(0, SAVED.length));
    if (this.#phase === 'sent' && this.#heard === SAVED) this.close(true);
  }

  #end(phase: 'sent' | 'failed' | 'closed'): void {
    this.#phase = phase;
    this.#timer?.cancel();
    this.#reader?.close();
    this.#reader = undefined;
    this.#pinned?.close();
    if (this.#readId !== undefined) this.#replica.raft?.cancelRead(this.#readId);
  }

  readonly #next = (): void => {
    this.#awaitsDrain = false;
    if (!this.#isOver) this.#replica.guard(() => this.#step());
  };

  #step(): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      this.#fail(refusal, false);
      return;
    }
    try {
      if (this.#replica.snapshots.wrong) throw new NodeError('its state differs from that of the other members');
      const { done, value } = this.#steps.next();
      if (done) this.#end('sent');
      else if (value) this.#send(value);
      else this.#timer = this.#replica.env.timers.after(pollMs, this.#next);
    } catch (error) {
      if (!(error instanceof NodeError || error instanceof LogError)) throw error;
      // The next attempt must not find the same damaged file.
      if (error instanceof LogError && error.code === 'corrupt') this.#replica.snapshots.take();
      this.#fail(error.message, true);
    }
  }

  #send(bytes: Uint8Array): void {
    this.movedAt = this.#replica.now();
    this.#socket.write(bytes);
    this.#awaitsDrain = this.#socket.queued > 0;
    if (!this.#awaitsDrain) this.#replica.env.timers.defer(this.#next);
  }

  /** `again`: another attempt, or another node, may succeed. */
  #fail(error: string, again: boolean): void {
    this.#replica.options.log('warn', `no backup for ${this.#client}: ${error}`, {
      event: 'backup.failed',
      client: this.#client,
    });
    const hasBegun = this.#phase === 'frames';
    this.#end('failed');
    const frame = () => this.#encoder.frame(FrameKind.failure, Buffer.from(error));
    this.#socket.write(hasBegun ? frame() : lineOf({ error, leader: null, again }));
    this.#socket.end();
  }

  *#run(): Steps {
    // Databases stay enabled, and the backup is no older than this state.
    const databases = settingsIn(this.#replica.store).databases === 'on';
    const barrier = yield* this.#catchUp();
    this.#phase = 'frames';
    yield lineOf({ done: true, databases });
    yield* this.#awaitState(barrier.index);
    yield* this.#pinned ? this.#fromMemory(this.#pinned, barrier) : this.#fromDisk(barrier);
    const end = this.#encoder.frame(FrameKind.end);
    // Not yielded: the client may report success as soon as it has these bytes.
    this.#socket.write(end);
  }

  /** Waits until this node has applied all that was acknowledged before the request. */
  *#catchUp(): Steps<Barrier> {
    const replica = this.#replica;
    const deadline = replica.now() + replica.options.requestTimeoutMs;
    while (!this.#barrier || replica.store.applied < this.#barrier.index || replica.snapshots.loading) {
      if (replica.now() > deadline)
        throw new NodeError(this.#barrier ? 'it is behind the other members' : 'it reaches no leader with a majority');
      if (!this.#barrier && this.#readId === undefined && replica.raft) {
        this.#readId = replica.reads.newId();
        replica.consensus.raftForInput()?.readIndex(this.#readId);
        replica.wake();
      }
      yield;
    }
    return this.#barrier;
  }

  /** Waits until the disk has a snapshot that includes entry `index`. If it cannot get one, pins the state. */
  *#awaitState(index: number): Steps {
    const replica = this.#replica;
    const { log, snapshots, store, env, options } = replica;
    let hasTried = false;
    while ((log.snapshot?.index ?? 0) < Math.max(index, 1)) {
      // A snapshot that may not fit would take the space that the log needs.
      const mayBegin = !hasTried && !snapshots.isTaking && log.hasSpace;
      if (mayBegin && env.disk.free(options.dataDir) >= store.stats().logicalBytes) {
        snapshots.take();
        hasTried = snapshots.isTaking;
      }
      const isStuck = snapshots.stalledMs > snapshotPatienceMs;
      if (!snapshots.isTaking || isStuck) this.#pinned = snapshots.pin();
      if (this.#pinned) return;
      if (isStuck)
        throw new NodeError(`its disk has written nothing of a snapshot for ${snapshotPatienceMs / 1_000} s`);
      yield replica.now() - this.movedAt >= aliveMs ? this.#encoder.frame(FrameKind.alive) : undefined;
    }
  }

  #header(state: SnapshotState, dataVersion: number, { wallMs, logTimeMs }: Barrier): Uint8Array {
    const { env, log } = this.#replica;
    // Log time stands still between entries, so the state of an idle cluster has the date of its last entry.
    const dateMs = Math.floor(Math.min(wallMs + state.logTimeMs - logTimeMs, env.clock.wall()));
    const cluster = toHex(log.founding!.clusterId);
    return this.#encoder.header({ dataVersion, dateMs, savedMs: Math.max(dateMs, wallMs), cluster, state });
  }

  *#fromDisk(barrier: Barrier): Steps {
    const reader = this.#replica.log.openSnapshot()!;
    this.#reader = reader;
    const { state, version } = decodeSnapshotMeta(reader.info)!;
    yield this.#header(state, version, barrier);
    const block = new Uint8Array(BLOCK_CONTENT);
    for (let offset = 0; offset < reader.size; offset += block.length)
      yield this.#encoder.frame(FrameKind.records, block.subarray(0, reader.read(offset, block)));
  }

  *#fromMemory(pinned: PinnedState, barrier: Barrier): Steps {
    const { options, store } = this.#replica;
    const client = this.#client;
    options.log('info', `cannot write a snapshot, so ${client} gets its backup from memory`, {
      event: 'backup.from-memory',
      client,
    });
    yield this.#header(pinned.state, versionIn(store), barrier);
    for (let chunk = pinned.next(BLOCK_CONTENT); chunk; chunk = pinned.next(BLOCK_CONTENT))
      yield this.#encoder.frame(FrameKind.records, chunk);
  }
}
