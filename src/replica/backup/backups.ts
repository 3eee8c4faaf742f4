/**
 * Sends this node's state to administrators that save a backup or export keys. Any member can, leader or not.
 *
 *     read index ─▶ applied ─▶ answer ─▶ a snapshot that includes the index ─▶ its file, block by block ─▶ end
 *
 * A disk without space for a new snapshot sends its last one and the applied entries behind it, which the saving side
 * turns into one state (transfer.ts has the frames).
 *
 * ## Invariants
 *
 * - The node asks for the read index after the request has arrived, and sends a state at or after that index. So a
 *   backup holds every write that was acknowledged before it began, whatever `--read` says.
 * - All that is sent comes from the disk, one block at a time, when the socket has taken the one before. A slow reader
 *   pins no revision and keeps no entry in the log. If the log needs what it has not read yet, its backup fails.
 * - The permission is checked again before each step, because a node that was behind may not have known the users.
 */

import type { Socket, Timer } from '../../env/env.js';
import { toHex } from '../../log/bytes.js';
import { BLOCK_CONTENT } from '../../log/snapshots/snapshot-file.js';
import { LogError, type SnapshotReader } from '../../log/types.js';
import { recordToApply } from '../../store/rounds.js';
import type { SnapshotState } from '../../store/snapshot.js';
import { versionIn } from '../membership/versions.js';
import { NodeError } from '../options.js';
import type { Replica } from '../replica.js';
import { settingsIn } from '../settings.js';
import { decodeSnapshotMeta } from '../snapshots/snapshot-meta.js';
import { FrameEncoder, FrameKind } from './file.js';
import { SAVED } from './transfer.js';

/** Each takes two file descriptors and a few blocks of memory. One more ends the one that has stalled longest. */
export const maxTransfers = 8;
/** How often a transfer looks whether its index is applied, or its snapshot finished. */
const pollMs = 20;
/** While a snapshot is being written, the saving side gets a sign of life this often. */
const aliveMs = 1_000;
/** After this time without a new snapshot, the node sends the last one and its log. */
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
  readonly #encoder = new FrameEncoder();
  readonly #steps = this.#run();
  #phase: 'barrier' | 'frames' | 'sent' | 'failed' | 'closed' = 'barrier';
  /** The number of the open request for a read index. */
  #readId: number | undefined;
  #barrier: Barrier | undefined;
  #reader: SnapshotReader | undefined;
  #timer: Timer | undefined;
  #awaitsDrain = false;
  /** The beginning of what the client has sent after its request. */
  #heard = '';

  constructor(replica: Replica, socket: Socket, client: string, refusal: Refusal, closed: (isSaved: boolean) => void) {
    this.#replica = replica;
    this.#socket = socket;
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
    yield* this.#awaitSnapshot(barrier.index);
    this.#reader = this.#replica.log.openSnapshot();
    const contents = this.#reader && decodeSnapshotMeta(this.#reader.info);
    if (contents && contents.state.applied >= barrier.index) {
      yield this.#header(contents.state, contents.version, barrier);
      yield* this.#snapshot();
    } else yield* this.#snapshotAndLog(contents?.state, barrier);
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

  /** Waits until the disk has a snapshot that includes entry `index`, or cannot get one. */
  *#awaitSnapshot(index: number): Steps {
    const replica = this.#replica;
    const { log, snapshots, store, env, options } = replica;
    const deadline = replica.now() + snapshotPatienceMs;
    while ((log.snapshot?.index ?? 0) < index && replica.now() < deadline) {
      if (!snapshots.isTaking && !replica.applier.isBusy) {
        // A snapshot that may not fit would take the space that the log needs.
        if (log.hasSpace && env.disk.free(options.dataDir) >= store.stats().logicalBytes) snapshots.take();
        if (!snapshots.isTaking) return;
      }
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

  *#snapshot(): Steps {
    const reader = this.#reader;
    const block = new Uint8Array(BLOCK_CONTENT);
    for (let offset = 0; reader && offset < reader.size; offset += block.length)
      yield this.#encoder.frame(FrameKind.records, block.subarray(0, reader.read(offset, block)));
  }

  /** `base`: the state of the last snapshot; undefined if the node has taken none yet. */
  *#snapshotAndLog(base: SnapshotState | undefined, barrier: Barrier): Steps {
    const { store, log } = this.#replica;
    const { applied, revision, stateHash, keys, logicalBytes, limitBytes, checkpoint } = store.stats();
    const state = {
      applied,
      revision,
      stateHash,
      keys,
      logicalBytes,
      limitBytes,
      logTimeMs: store.logTime,
      checkpoint,
    };
    const version = versionIn(store);
    yield this.#encoder.frame(FrameKind.snapshot, lineOf({ base }));
    yield this.#header(state, version, barrier);
    yield* this.#snapshot();
    for (let next = (base?.applied ?? 0) + 1; next <= applied; ) {
      if (next < log.firstIndex() || applied > log.lastIndex())
        throw new NodeError('its log has dropped entries that were not sent yet');
      const entries = log.entries(next, applied, BLOCK_CONTENT);
      next += entries.length;
      const records = entries.map((entry) => recordToApply(entry, log, log.lastIndex()));
      yield Buffer.concat(records.map((record) => this.#encoder.frame(FrameKind.entry, record)));
    }
  }
}
