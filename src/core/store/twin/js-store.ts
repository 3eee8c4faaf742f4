/**
 * The store in plain TypeScript over `Map`. It is the twin of the kernel: both produce the same bytes (store.ts,
 * docs/internals/formats.md).
 *
 * ## Concept
 *
 * All bytes of clients and records are latin1 strings with one character per byte. V8 keeps such a string in one block,
 * hashes and compares it natively, and slices and joins it without copying. The twin converts strings back to bytes in
 * two places: where it encodes an entry, and where it hands out replies.
 *
 *     connection   input and mode of one client        entries     own entries and the items that wait for them
 *     front        parses lines, dispatches commands   encode      the open entry
 *     text         splits lines, builds HELP replies   apply       committed records: origins, slices
 *     options      options of SET                      validate    whether an entry is well-formed
 *     reads        batches of reads                    operations  executes the operations of an entry
 *     deferred-reads  postponed reads                  sessions    SESSION, SEQ, FENCE
 *     keys         KEYS, in slices                     table       records, versions, pins
 *     transaction  own writes and checks               expiry      the index of deadlines
 *     replies      limits and routes replies           round       applies the effects of a round
 *     output       replies and events in order         system      system records
 *     items        lists of unanswered commands        snapshot    writes and loads snapshots
 *
 * ## Invariants
 *
 * - Reads, BEGIN, `stats` and replies never show an effect of `apply` before it is published.
 * - Replicated state depends only on the staged records, never on connections, pins or slices.
 *
 * ## Caveats
 *
 * The pauses of the garbage collector grow with the number of keys, and V8's heap limit bounds that number. When the
 * estimated size of the records approaches the limit, `apply` returns `no-memory`. `seed` is unused, because V8 seeds
 * its own hashes.
 */

import { getHeapStatistics } from 'node:v8';
import { HEADER_BYTES } from '../../../shared/base/format.js';
import { allocate } from '../../../shared/base/latin1.js';
import { ValueType } from '../collections.js';
import { type Config, encodeConfig } from '../config.js';
import { crc32c } from '../crc32c.js';
import { lastSequence, originBytes } from '../origins.js';
import { sessionKey } from '../session-record.js';
import { type LoadFailure, SnapshotGuard, type SnapshotState } from '../snapshot.js';
import {
  type Batch,
  defaultLimits,
  type GiveUpReason,
  type KeyRange,
  type LiveRecord,
  originKey,
  type Protocol,
  type SampledKey,
  type SealedEntry,
  type Store,
  type StoreOptions,
  type StoreSink,
  type StoreStats,
  versions,
} from '../store.js';
import { Texts } from '../texts.js';
import { Applier } from './apply.js';
import { Entries } from './front/entries.js';
import { Front } from './front/front.js';
import { Reads, type View } from './front/reads.js';
import { Replies } from './front/replies.js';
import { TransactionRunner } from './front/transaction.js';
import { resolveLargeString } from './large.js';
import { SnapshotLoader, SnapshotWriter } from './snapshot.js';
import { Table } from './table.js';

/** The share of V8's heap that records may take, by the table's estimate. */
const HEAP_SHARE = 0.85;

export class JsStore extends Front implements Store {
  readonly kind = 'js';
  readonly versions = versions;
  readonly crc32c = crc32c;
  private readonly applier: Applier;
  private readonly origin: Uint8Array;
  private readonly guard = new SnapshotGuard();
  private readonly heapLimitBytes = HEAP_SHARE * getHeapStatistics().heap_size_limit;
  private writer: SnapshotWriter | undefined;
  private loader: SnapshotLoader | undefined;
  private result = allocate(65_536);

  constructor(options: StoreOptions) {
    const table = new Table();
    const limits = { ...defaultLimits, ...options.limits };
    const texts = new Texts(limits);
    const replies = new Replies(texts, limits.maxReply);
    const reads = new Reads(table, texts, replies, limits.maxReply);
    const newestView: View = {
      find: (key) => resolveLargeString(table, table.current(key)),
      count: () => table.liveKeys(),
      time: () => table.time,
    };
    const entries = new Entries(options, texts, replies, reads, newestView);
    const transactions = new TransactionRunner(table, texts, limits);
    const isUnloaded = () => options.starts > 1 && this.applied === 0;
    super({ table, texts, limits, replies, reads, entries, transactions, isUnloaded, now: options.now });
    this.origin = originBytes(options);
    this.applier = new Applier(table, texts, options, entries, this.heapLimitBytes);
  }

  override open(protocol: Protocol = 'line'): number {
    if (protocol !== 'line') throw new Error('JsStore speaks the line protocol alone');
    return super.open();
  }

  catchingUp(): void {}

  identify(): void {}

  setProtocol(): void {
    throw new Error('JsStore speaks the line protocol alone');
  }

  markExecAborted(): void {
    this.setProtocol();
  }

  randomKey(): undefined {
    this.setProtocol();
  }

  allow(): void {
    throw new Error('JsStore knows no permissions');
  }

  drain(sink: StoreSink): void {
    this.parts.replies.output.drain(sink);
  }

  get openCommands(): number {
    return this.parts.entries.open.commands;
  }

  get openBytes(): number {
    return this.parts.entries.open.bytes;
  }

  get openSince(): number {
    return this.parts.entries.open.items.since;
  }

  seal(): SealedEntry | undefined {
    const sealed = this.parts.entries.seal();
    if (sealed !== undefined) this.entryClosed();
    return sealed;
  }

  sealBatch(): Batch {
    return { origin: this.origin, sequence: this.parts.entries.sealBatch() };
  }

  giveUp(sequence: number, why: GiveUpReason, mayHaveLeft: boolean): SealedEntry {
    return this.parts.entries.giveUp(sequence, why, mayHaveLeft);
  }

  giveUpOpen(why: GiveUpReason): void {
    this.parts.entries.giveUpOpen(why);
    this.entryClosed();
  }

  get gatheredReads(): number {
    return this.parts.reads.gathering.length;
  }

  get gatheredSince(): number {
    return this.parts.reads.gathering.since;
  }

  sealReads(): boolean {
    return this.parts.reads.seal();
  }

  get readsShowTime(): boolean {
    return this.parts.reads.showTime;
  }

  evalReads(isStale = false): boolean {
    return !this.guard.loading && this.parts.reads.evaluate(isStale);
  }

  resumeReads(): boolean {
    return this.guard.loading || this.parts.reads.resume();
  }

  get deferredConnections(): number {
    return this.parts.reads.deferredCount;
  }

  /** Always false: unlike the kernel (assembly/front/txn/gates.ts), this store never delays transactions. */
  readonly delaying = false;
  readonly nextWaitDeadline = Number.POSITIVE_INFINITY;

  failReads(why: GiveUpReason): void {
    this.parts.reads.fail(why);
  }

  stage(record: Uint8Array): boolean {
    this.guard.requireNoLoad('stage');
    return this.applier.stage(record);
  }

  /** The twin has nothing to sweep: a wipe frees memory immediately. */
  sweep(): boolean {
    return false;
  }

  apply(): 'done' | 'more' | 'no-memory' {
    this.guard.requireNoLoad('apply');
    const outcome = this.applier.apply();
    if (!this.applier.inProgress) this.parts.entries.flush();
    return outcome;
  }

  get applied(): number {
    return this.applier.applied;
  }

  get logTime(): number {
    return this.parts.table.publishedTime;
  }

  historyBytes(id: number): number {
    return this.parts.table.history.bytesOf(id);
  }

  get earliestDeadline(): number | undefined {
    return this.parts.table.nextToExpire?.deadline;
  }

  configRecord(config: Config): { readonly record: Uint8Array; readonly payloadCrc: number } {
    const record = encodeConfig(config);
    return { record, payloadCrc: crc32c(record.subarray(HEADER_BYTES)) };
  }

  system(key: string): Uint8Array | undefined {
    const value = this.applier.systemValue(key);
    return value === undefined ? undefined : Uint8Array.from(Buffer.from(value, 'latin1'));
  }

  sequenceOf(origin: Uint8Array): number {
    return lastSequence(this.system(originKey(origin.subarray(0, 16))), origin);
  }

  get loading(): boolean {
    return this.guard.loading;
  }

  read(key: string, timeMs: number): LiveRecord | undefined {
    this.guard.requireNoLoad('read');
    const { table } = this.parts;
    const record = table.at(key, table.published, timeMs);
    // Return a copy, because writes change a record in place.
    return record && { type: record.type, value: record.value, revision: record.revision, deadline: record.deadline };
  }

  page(key: string): string | undefined {
    this.guard.requireNoLoad('read');
    const { pages } = this.parts.table;
    return pages.at(key, pages.published, 0)?.value;
  }

  /** Lists a key range by scanning all keys, because this store has no ordered index. */
  keys(from: string, to: string, limit: number, timeMs: number): string[] {
    this.guard.requireNoLoad('keys');
    const { table } = this.parts;
    const keys: string[] = [];
    for (const key of table.allKeys()) {
      if (key >= from && (to === '' || key < to) && table.at(key, table.published, timeMs)) keys.push(key);
    }
    return keys.sort().slice(0, limit);
  }

  keysBefore(from: string, to: string, limit: number, timeMs: number): string[] {
    return this.keys(from, to, Number.POSITIVE_INFINITY, timeMs).reverse().slice(0, limit);
  }

  sampleKeys(ranges: readonly KeyRange[], count: number, timeMs: number, random: () => number): SampledKey[] {
    const keys = ranges.flatMap(([from, to]) => this.keys(from, to, Number.POSITIVE_INFINITY, timeMs));
    const sampledKeys = keys.length <= count ? keys : keys.filter(() => random() * keys.length < count);
    return sampledKeys.map((key) => ({ key, revision: this.revisionOf(key, timeMs) }));
  }

  typeOf(key: string, timeMs: number): LiveRecord['type'] | undefined {
    return this.read(key, timeMs)?.type;
  }

  stringLength(key: string, timeMs: number): number | undefined {
    const record = this.read(key, timeMs);
    return record?.type === ValueType.string ? record.value.length : undefined;
  }

  revisionOf(key: string, timeMs: number): number {
    return this.read(key, timeMs)?.revision ?? 0;
  }

  count(timeMs: number): number {
    this.guard.requireNoLoad('count');
    const { table } = this.parts;
    return table.revision === table.published ? table.liveKeys(timeMs) : table.publishedKeys;
  }

  session(number: number, timeMs: number): string | undefined {
    this.guard.requireNoLoad('read');
    return this.applier.systemValue(sessionKey(number), timeMs);
  }

  run(operations: Uint8Array): Uint8Array {
    this.guard.requireNoLoad('run');
    let text = '';
    const { replies } = this.parts;
    const reply = (line: string) => {
      text += `${replies.limited(line)}\n`;
    };
    this.applier.run(operations, { before() {}, session() {}, reply });
    if (text.length > this.result.length) this.result = allocate(2 * text.length);
    this.result.latin1Write(text, 0);
    return this.result.subarray(0, text.length);
  }

  snapshotBegin(): SnapshotState {
    this.guard.beginSnapshot();
    this.writer = new SnapshotWriter(this.parts.table);
    const { applied, revision, stateHash, keys, logicalBytes, limitBytes, checkpoint } = this.stats();
    return { applied, revision, stateHash, keys, logicalBytes, limitBytes, logTimeMs: this.logTime, checkpoint };
  }

  snapshotNext(maxBytes: number): Uint8Array | undefined {
    this.guard.requireSnapshot('snapshotNext');
    return this.writer!.next(maxBytes);
  }

  snapshotEnd(): void {
    this.guard.endSnapshot();
    this.writer!.end();
    this.writer = undefined;
  }

  loadBegin(): void {
    this.guard.beginLoad(this.applier.nothingStaged);
    this.rollBackIdle(Number.POSITIVE_INFINITY);
    this.parts.reads.endScan();
    this.applier.reset();
    const hasSpace = (keys: number, bytes: number) => this.applier.spaceFor(keys, bytes);
    this.loader = new SnapshotLoader(this.applier, this.parts.table, hasSpace);
  }

  loadChunk(chunk: Uint8Array): boolean {
    this.guard.requireLoad('loadChunk');
    const failure = this.guard.failure ?? this.loader!.take(chunk);
    if (failure !== undefined) this.guard.failLoad(failure);
    return failure === undefined;
  }

  /** Does nothing, because this store indexes each record as it is loaded. */
  loadIndex(): 'done' {
    this.guard.requireLoad('loadIndex');
    return 'done';
  }

  loadEnd(state: SnapshotState): 'ok' | LoadFailure {
    this.guard.requireLoad('loadEnd');
    const outcome = this.guard.endLoad(this.guard.failure ?? this.loader!.end(state));
    if (outcome === 'ok') this.parts.entries.answerLost(this.applier.lastOwnSequence);
    this.loader = undefined;
    return outcome;
  }

  capacity(): number {
    // The capacity is unknown: other code shares the JavaScript heap, and garbage shows only once it is collected.
    return 0;
  }

  stats(): StoreStats {
    const { applier } = this;
    return {
      revision: this.parts.table.published,
      applied: applier.applied,
      keys: this.parts.table.publishedKeys,
      stateHash: applier.hash.toString(),
      expiringKeys: this.parts.table.expiringKeys,
      logicalBytes: applier.logicalBytes,
      limitBytes: applier.limitBytes,
      residentBytes: applier.residentBytes,
      residentLimitBytes: applier.residentLimitBytes,
      arenaBytes: 0,
      usedBytes: applier.usedBytes,
      reservedBytes: this.parts.table.reservedBytes(),
      checkpoint: applier.checkpoint,
      transactions: this.transactions,
      counters: {
        parsed: this.parsed,
        encoded: this.encoded,
        checked: applier.operations.checked,
        applied: applier.operations.commands,
        reads: this.parts.reads.answeredCount,
      },
    };
  }
}
