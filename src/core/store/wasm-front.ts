/**
 * A front of the kernel (assembly/front/): takes bytes from clients, and gives replies. This class copies bytes into
 * and out of linear memory; the kernel does everything else. It creates no JavaScript object per command.
 *
 * `feed` copies a chunk into the staging region, and one call of `ingest` parses all staged chunks. `drain` walks the
 * output blocks and passes ranges of kernel memory to the sink. The state half takes the open entry of the front, and
 * leaves outcomes for it, which `answer` makes into replies (assembly/memory/fronts.ts).
 *
 * ## Invariants
 *
 * - The front writes nothing to a block that `drain` passes to the sink until the sink returns. Calls that the sink
 *   makes fill other blocks.
 * - A closed connection gets no output: `drain` skips its replies, even those written before the client disconnected.
 */

import { pad4 } from '../../shared/base/format.js';
import { type Latin1Buffer, latin1View } from '../../shared/base/latin1.js';
import { DATABASE_COUNT, type DatabaseMode, databaseModes } from '../../shared/protocol/databases.js';
import {
  type Args,
  type Denial,
  denialOfLine,
  denialOfResp,
  denialOfWatch,
  type Permissions,
  Refusal,
} from '../../shared/protocol/permissions.js';
import { address, copyBytes, type Kernel, type KernelExports } from '../kernel/kernel.js';
import {
  type CommandStats,
  commandsByNumber,
  FailedCalls,
  numbersOfRedisCommands,
  RESP_BASE,
  readCommandStats,
} from './command-stats.js';
import { type MonitorVisitor, readMonitored } from './excerpts.js';
import { MAX_AUTHOR_BYTES } from './history.js';
import { maxArgs } from './packed-args.js';
import {
  type DatabaseSize,
  type GiveUpReason,
  type KeyTest,
  type LargeInput,
  type Protocol,
  type Sequenced,
  StoreEvent,
  type StoreLimits,
  type StoreSink,
} from './store.js';

/** Pseudo command id for authorizing the prefixes of CHANGES (assembly/front/permissions.ts). */
const WATCHED_PREFIXES = 0;

const TWO_32 = 4_294_967_296;
/**
 * Short arguments are sliced from one decoded string of this size, to save native calls. A slice retains the whole
 * string.
 */
const SHARED_TEXT_BYTES = 256;
const CONN_BYTES = 128;
const BLOCK_HEADER = 16;
/** Request flags. They must match assembly/front/output.ts. */
const REQUEST_SEQUENCED = 1 << 31;
const REQUEST_RAW = 1 << 30;
const REQUEST_IN_TRANSACTION = 1 << 29;
const SEQUENCE_BYTES = 28;
export const giveUpReasons: readonly GiveUpReason[] = ['no-leader', 'timeout', 'stopping', 'disk-full', 'overloaded'];

type Writable<T> = { -readonly [K in keyof T]: T[K] };

export interface FrontCounters {
  readonly parsed: number;
  readonly encoded: number;
  readonly reads: number;
  readonly transactions: number;
}

export class WasmFront {
  /** Address of the front's memory region, which also identifies the front to the state half. */
  readonly region: number;
  readonly failedCalls = new FailedCalls();
  protected readonly kernel: Kernel;
  private readonly exports: KernelExports;
  /** Views of kernel memory that cover at least the front's whole region. */
  private readonly u8: Uint8Array;
  private readonly u32: Uint32Array;
  private readonly f64: Float64Array;
  private readonly argsAt: number;
  private readonly connectionsAt: number;
  private readonly releasedAt: number;
  private readonly alive: number;
  private readonly aliveMask: number;
  private readonly allDoneCode: number;
  private readonly maxEntry: number;
  private readonly needsPinCode: number;
  private readonly maxStaging: number;
  private readonly now: () => number;
  private nowMs = 0;
  /** Address of the buffer for MONITOR, or 0. */
  private monitoredAt = 0;
  /** The result of the last permission check. The kernel may check a command several times before it replies. */
  private denial: Denial | undefined;
  /** The permission denials that the kernel has sent to clients since the last `drain`. */
  private readonly refused: [slot: number, denial: Denial, isQueued: boolean][] = [];
  /** The keys that tracking clients have read since the last `drain`, by slot. */
  private readonly tracked = new Map<number, string[]>();
  private latin1: Latin1Buffer | undefined;
  /** The arguments that `authorize` checks. The object is reused to avoid an allocation per command. */
  private readonly args: Writable<Args> = { bytes: new Uint8Array(0), table: new Uint32Array(0), at: 0, count: 0 };
  /** The permissions of restricted connections, by slot. Undefined means that the client has not logged in. */
  private readonly permissions: (Permissions | undefined)[] = [];
  private readonly owners: ((() => number) | undefined)[] = [];
  private readonly authors: ((() => string) | undefined)[] = [];

  /** `kernel` is the instance of this front. For `now`, see `StoreOptions`. */
  constructor(kernel: Kernel, limits: StoreLimits, now?: () => number) {
    this.kernel = kernel;
    this.exports = kernel.exports;
    this.region = kernel.own;
    this.u8 = kernel.u8;
    this.u32 = kernel.u32;
    this.f64 = kernel.f64;
    this.now = now ?? (() => this.nowMs);
    this.argsAt = kernel.own + kernel.constant('F_ARGS');
    this.connectionsAt = (kernel.own + kernel.constant('F_CONN')) / 4;
    this.releasedAt = (kernel.own + kernel.constant('F_CHANNEL') + kernel.constant('CH_RELEASED')) / 4;
    this.alive = kernel.constant('CONN_ALIVE');
    this.aliveMask = kernel.constant('CONN_ALIVE_MASK');
    this.allDoneCode = kernel.constant('ALL');
    this.needsPinCode = kernel.constant('ASK');
    const { maxKey, maxValue, maxLine, maxReply, maxTransaction, maxEntry } = limits;
    this.u32.set([maxKey, maxValue, maxLine, maxReply, maxTransaction, maxEntry], this.argsAt / 4);
    this.maxEntry = maxEntry;
    kernel.denied = (slot, isQueued) => void this.refused.push([slot, this.denial!, isQueued]);
    kernel.authorize = (slot, command, args, count) => this.authorize(slot, command, args, count);
    kernel.owner = (slot) => this.owners[slot]?.() ?? 0;
    let lastAuthor: string | undefined;
    kernel.author = (slot, to, isNamed) => {
      const name = this.authors[slot]?.();
      if (name === undefined || (isNamed && name === lastAuthor)) return -1;
      lastAuthor = name;
      return Buffer.from(kernel.bytesTo(to + MAX_AUTHOR_BYTES).buffer, to, MAX_AUTHOR_BYTES).write(name);
    };
    kernel.tracks = (slot, key, length) => this.noteTracked(slot, key, key + length);
    kernel.failed = (command, message) => this.failedCalls.addMessage(command, message);
    this.exports.frontInit();
    this.maxStaging = this.exports.maxStaging();
  }

  // ---- connections

  open(protocol: Protocol = 'line'): number {
    return this.exports.connOpen(protocol === 'resp' ? 1 : 0);
  }

  catchingUp(on: boolean): void {
    this.exports.catchingUp(on ? 1 : 0);
  }

  setProtocol(slot: number, version: 2 | 3, subscribes: boolean, tracks = false): void {
    this.exports.setProtocol(slot, version, Number(subscribes), Number(tracks));
  }

  setDatabaseMode(mode: DatabaseMode): void {
    this.exports.setDatabaseMode(databaseModes.indexOf(mode));
  }

  setDatabase(slot: number, database: number, wasSelectRefused = false): void {
    this.exports.setDatabase(slot, database, Number(wasSelectRefused));
  }

  isClientMemoryLow(): boolean {
    return this.exports.isClientMemoryLow() !== 0;
  }

  uncommittedBytes(slot: number): number {
    return this.exports.uncommittedBytes(slot);
  }

  usedReservedPrefix(slot: number): boolean {
    return this.exports.usedReservedPrefix(slot) !== 0;
  }

  markExecAborted(slot: number): void {
    this.exports.markExecAborted(slot);
  }

  armOneShots(slot: number, modes: number): void {
    this.exports.armOneShots(slot, modes);
  }

  allow(slot: number, permissions: Permissions | 'all' | 'none'): void {
    this.permissions[slot] = typeof permissions === 'string' ? undefined : permissions;
    this.exports.guard(slot, permissions === 'all' ? 0 : 1);
  }

  identify(slot: number, owner: () => number, author?: () => string): void {
    this.owners[slot] = owner;
    this.authors[slot] = author;
  }

  private authorize(slot: number, command: number, at: number, count: number): number {
    const { u8, u32 } = this.kernel;
    this.args.bytes = u8;
    this.args.table = u32;
    this.args.at = at >>> 2;
    this.args.count = count;
    const permissions = this.permissions[slot];
    if (command === WATCHED_PREFIXES) this.denial = denialOfWatch(permissions, this.args);
    else if (command < RESP_BASE) this.denial = denialOfLine(permissions, command, this.args);
    else this.denial = denialOfResp(permissions, command - RESP_BASE, this.args);
    return this.denial?.refusal ?? Refusal.none;
  }

  private noteTracked(slot: number, start: number, end: number): void {
    if (!this.latin1 || this.latin1.length < end) this.latin1 = latin1View(this.kernel.bytesTo(end));
    const key = this.latin1.latin1Slice(start, end);
    if (!this.tracked.get(slot)?.push(key)) this.tracked.set(slot, [key]);
  }

  close(slot: number): void {
    this.tracked.delete(slot);
    this.owners[slot] = this.authors[slot] = undefined;
    this.exports.connClose(slot);
  }

  feed(slot: number, chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length; at += this.maxStaging) {
      this.feedPiece(slot, chunk.length <= this.maxStaging ? chunk : chunk.subarray(at, at + this.maxStaging));
    }
  }

  private feedPiece(slot: number, piece: Uint8Array): void {
    const target = this.reserveInput(piece.length);
    copyBytes(piece, this.u8, target);
    this.exports.addInput(slot, piece.length);
  }

  /** Returns the address for a chunk of input. When the staging region is full, parses its content first. */
  private reserveInput(bytes: number): number {
    const target = address(this.exports.reserveInput(bytes));
    if (target !== 0) return target;
    this.ingest(this.now());
    return address(this.exports.reserveInput(bytes));
  }

  finish(slot: number): void {
    this.reserveInput(0);
    this.exports.stagedFin(slot);
  }

  holdLongReplies(on: boolean): void {
    this.exports.holdLongReplies(on ? 1 : 0);
  }

  pause(slot: number, on: boolean): void {
    this.exports.connPause(slot, on ? 1 : 0);
  }

  release(slot: number): void {
    this.exports.requestAnswered(slot);
  }

  ingest(nowMs: number): void {
    this.nowMs = nowMs;
    this.exports.ingest(nowMs);
  }

  refuseHeld(sinceMs: number, why: GiveUpReason): void {
    this.exports.refuseHeld(sinceMs, giveUpReasons.indexOf(why));
  }

  get ready(): boolean {
    return this.exports.ready() !== 0;
  }

  keepTransactionAlive(slot: number): void {
    this.exports.keepTransactionAlive(slot, this.now());
  }

  rollBackIdle(idleSinceMs: number): void {
    this.exports.rollBackIdle(idleSinceMs);
  }

  refuseStaleReads(on: boolean): void {
    this.exports.refuseStaleReads(on ? 1 : 0);
  }

  leaveWritesToHost(on: boolean): void {
    this.exports.leaveWritesToHost(on ? 1 : 0);
  }

  holdWrites(isReserved: KeyTest | undefined): void {
    const { kernel } = this;
    if (isReserved) kernel.reserves = (at, length) => isReserved(kernel.bytesTo(at + length), at, at + length);
    else kernel.reserves = () => false;
    this.exports.setReserved(isReserved ? 1 : 0);
  }

  limitEntries(bytes: number): void {
    this.exports.limitEntries(Math.min(bytes, this.maxEntry));
  }

  acceptOnlyDeletions(on: boolean): void {
    this.exports.acceptOnlyDeletions(on ? 1 : 0);
  }

  /** Releases all revisions that clients hold: transactions are rolled back, and a running KEYS will begin again. */
  releaseRevisions(): void {
    this.exports.releaseRevisions();
  }

  /** Processes the state half's notifications. `ingest`, `ready` and `answer` do so too. */
  readChannel(): void {
    this.exports.readChannel();
  }

  // ---- output

  /** Answers the requests whose outcomes the state half has released. False when there are more: call again. */
  answer(): boolean {
    return this.exports.answer() !== 0;
  }

  /** The replies to the last call of `WasmState.run()`. The result is valid until the next call. */
  draft(): Uint8Array {
    this.exports.draft();
    const from = this.u32[this.argsAt / 4]!;
    const to = from + this.u32[this.argsAt / 4 + 1]!;
    return this.kernel.view(from, to);
  }

  drain(sink: StoreSink): void {
    if (this.refused.length > 0) for (const refused of this.refused.splice(0)) sink.refused?.(...refused);
    for (let block = this.exports.outputNext(); block !== 0; block = this.exports.outputNext()) {
      this.emitBlock(address(block), sink);
    }
    if (this.tracked.size === 0) return;
    for (const [slot, keys] of this.tracked) sink.tracked?.(slot, keys);
    this.tracked.clear();
  }

  /** Passes the records of one output block to the sink (layout: assembly/front/output.ts). */
  private emitBlock(block: number, sink: StoreSink): void {
    const end = this.kernel.wordsTo(block + BLOCK_HEADER)[(block >>> 2) + 1]!;
    const u8 = this.kernel.bytesTo(end);
    const u32 = this.kernel.wordsTo(end);
    let memory: Latin1Buffer | undefined;
    let at = block + BLOCK_HEADER;
    while (at + 8 <= end) {
      const tag = u32[at >>> 2]!;
      const start = at + 8;
      const stop = start + u32[(at >>> 2) + 1]!;
      const kind = tag >>> 16;
      const slot = tag & 0xffff;
      if (stop > start && this.isAlive(slot)) {
        if (kind === 0) sink.output(slot, u8, start, stop);
        else if (kind === StoreEvent.request) {
          memory ??= latin1View(u8);
          emitRequest(sink, slot, memory, start, stop);
        } else if (kind === StoreEvent.large) {
          memory ??= latin1View(u8);
          sink.large?.(slot, u32[start >>> 2] as LargeInput, memory.subarray(start + 4, stop));
        } else sink.event(kind as StoreEvent, slot, u32[start >>> 2]! + u32[(start >>> 2) + 1]! * TWO_32);
      }
      at = address(pad4(stop));
    }
  }

  private isAlive(slot: number): boolean {
    return (this.u32[this.connectionsAt + slot * (CONN_BYTES / 4)]! & this.aliveMask) === this.alive;
  }

  // ---- the open entry

  get openCommands(): number {
    return address(this.exports.openCommands());
  }

  get openBytes(): number {
    return address(this.exports.openBytes());
  }

  get openSince(): number {
    return this.exports.openSince();
  }

  // ---- reads

  get gatheredReads(): number {
    return address(this.exports.gathered());
  }

  get gatheredSince(): number {
    return this.exports.gatheredSince();
  }

  sealReads(): boolean {
    return this.exports.sealReads() !== 0;
  }

  get readsShowTime(): boolean {
    return this.exports.readsShowTime() !== 0;
  }

  /**
   * Answers the reads in flight, or defers them. False when reads are left. Undefined when the state half must
   * first pin revisions for this front (`WasmState.pinRevisions`).
   */
  evalReads(isStale = false): boolean | undefined {
    return this.outcome(this.exports.evalReads(Number(isStale)));
  }

  /** Answers deferred reads. The result is as for `evalReads`. */
  resumeReads(): boolean | undefined {
    return this.outcome(this.exports.resumeReads());
  }

  private outcome(code: number): boolean | undefined {
    return code === this.needsPinCode ? undefined : code === this.allDoneCode;
  }

  /** Whether clients have released revisions that the state half has not yet unpinned. */
  get hasReleasedRevisions(): boolean {
    return this.u32[this.releasedAt] !== 0;
  }

  get deferredConnections(): number {
    return this.exports.deferredConnections();
  }

  isContending(slot: number): boolean {
    return this.exports.waitsAtGate(slot) !== 0;
  }

  get delaying(): boolean {
    return this.exports.transactionsWait() !== 0;
  }

  get nextWaitDeadline(): number {
    return this.exports.waitsDue();
  }

  /** For tests: how often a prefix of CHANGES was indexed or found for a key, or a poll was told of a change. */
  get watchWork(): number {
    return this.exports.watchWork();
  }

  failReads(why: GiveUpReason): void {
    this.exports.giveUpReads(giveUpReasons.indexOf(why));
  }

  commandStats(): CommandStats {
    const counts = (name: string) => this.f64.subarray((this.region + this.kernel.constant(name)) / 8);
    const keyCounts = this.u32.subarray(this.kernel.constant('KEY_COUNTS_STATE') / 4);
    return readCommandStats(counts('COMMAND_COUNTS'), counts('ERROR_COUNTS'), keyCounts);
  }

  /** Returns each database's key counts (layout: `DatabaseSize` in assembly/table/database-sizes.ts). */
  databaseSizes(): readonly DatabaseSize[] {
    const sizes = this.u32.subarray(this.kernel.constant('DATABASE_SIZES_STATE') / 4);
    return Array.from({ length: DATABASE_COUNT }, (_, n) => ({ keys: sizes[3 * n]!, expiringKeys: sizes[3 * n + 1]! }));
  }

  countLargeRequest(slot: number, name: string): void {
    this.exports.countRequest(slot, numbersOfRedisCommands.get(name) ?? 0);
  }

  countFinalWrite(name: string): void {
    this.exports.countCommand(numbersOfRedisCommands.get(name)!);
  }

  lastCommand(slot: number): string | undefined {
    return commandsByNumber.get(this.exports.lastCommand(slot));
  }

  setMonitoring(on: boolean): boolean {
    this.monitoredAt = address(this.exports.setMonitoring(on ? 1 : 0));
    return this.monitoredAt !== 0;
  }

  takeMonitored(visit: MonitorVisitor): number {
    const at = this.monitoredAt;
    if (at === 0) return 0;
    const head = this.kernel.wordsTo(at + 8).subarray(at / 4, at / 4 + 2);
    const [bytes, droppedCount] = head;
    readMonitored(Buffer.from(this.kernel.view(at + 8, at + 8 + bytes!)), visit);
    head.fill(0);
    return droppedCount!;
  }

  counters(): FrontCounters {
    this.exports.frontStats();
    const [parsed, encoded, reads, transactions] = this.f64.subarray(this.argsAt / 8, this.argsAt / 8 + 4);
    return { parsed: parsed!, encoded: encoded!, reads: reads!, transactions: transactions! };
  }
}

/** Passes on a command (layout: assembly/front/output.ts). Its arguments become Latin-1 strings. */
function emitRequest(sink: StoreSink, slot: number, memory: Latin1Buffer, start: number, stop: number): void {
  const head = memory.readInt32LE(start);
  const sequenced = (head & REQUEST_SEQUENCED) !== 0 ? sequenceAt(memory, start + 4) : undefined;
  const args: string[] = [];
  let at = start + 4 + (sequenced ? SEQUENCE_BYTES : 0);
  const count = head & (REQUEST_IN_TRANSACTION - 1);
  const packed = count > maxArgs ? { blocks: [Buffer.from(memory.subarray(at, stop))], count } : undefined;
  let text = '';
  let textAt = at;
  for (let left = packed ? 1 : count; left > 0; left--) {
    const length = memory.readUInt32LE(at);
    const end = at + 4 + length;
    if (end > textAt + text.length) {
      textAt = at + 4;
      text = memory.latin1Slice(textAt, Math.max(end, Math.min(textAt + SHARED_TEXT_BYTES, stop)));
    }
    args.push(text.slice(end - length - textAt, end - textAt));
    at += 4 + pad4(length);
  }
  sink.request?.(slot, args, (head & REQUEST_RAW) !== 0, sequenced, packed, (head & REQUEST_IN_TRANSACTION) !== 0);
}

function sequenceAt(memory: Buffer, at: number): Sequenced {
  return {
    session: memory.readDoubleLE(at),
    sequence: memory.readDoubleLE(at + 8),
    lowest: memory.readDoubleLE(at + 16),
    ordered: memory.readUInt32LE(at + 24) !== 0,
  };
}
