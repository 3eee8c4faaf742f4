/**
 * The process that measures one store. Each kind of store has its own process, so that the garbage and the compiled
 * code of one do not affect another. It handles the requests of its parent (store.ts) one at a time and is idle between
 * them.
 */

import { createHash } from 'node:crypto';
import { writeRecordHeader } from '../../core/log/record.js';
import type { Store, StoreOptions } from '../../core/store/store.js';
import { BareMap } from './bare-map.js';
import { Histogram } from './statistics.js';
import {
  type BatchList,
  type BenchOperation,
  type DataShape,
  fillBatches,
  makeList,
  type Subject,
} from './workload.js';

export type StoreKind = 'wasm' | 'js' | 'map';

export type Request =
  | { readonly type: 'load'; readonly kind: StoreKind; readonly shape: DataShape }
  | { readonly type: 'check'; readonly operation: BenchOperation; readonly batch: number }
  | { readonly type: 'prepare'; readonly operation: BenchOperation; readonly batch: number }
  | { readonly type: 'measure'; readonly seconds: number };

export interface FillResult {
  readonly opsPerSecond: number;
  readonly maxPauseMs: number;
  readonly bytesPerKey: number;
}
export interface CheckResult {
  /**
   * `results` is the SHA-256 of all replies to a fixed number of batches. `state` is the state hash after them; empty
   * for the map.
   */
  readonly results: string;
  readonly state: string;
}
export interface Measurement {
  /** Commands per second of this process's CPU time. */
  readonly opsPerSecond: number;
  readonly p99Micros: number;
  readonly maxPauseMs: number;
}

/**
 * Number of commands between two readings of the clock, so that reading it costs little. Larger batches are timed one
 * by one.
 */
const GROUP_COMMANDS = 64;
/**
 * Fraction of each `measure` call spent measuring throughput. In the remainder, calls are timed singly to get the p99.
 */
const GROUP_SHARE = 0.75;
const CHECK_COMMANDS = 4096;

class StoreSubject implements Subject {
  readonly #store: Store;
  readonly #slot: number;
  #sequence = 0;

  constructor(store: Store) {
    this.#store = store;
    this.#slot = store.open();
  }
  run(operations: Uint8Array): Uint8Array {
    return this.#store.run(operations);
  }
  encode(lines: Uint8Array): Uint8Array {
    this.#store.feed(this.#slot, lines);
    this.#store.ingest(0);
    const entry = this.#store.seal();
    if (!entry) throw new Error('bench store: the lines made no entry');
    this.#sequence = entry.sequence;
    return entry.record;
  }
  /** Abandons the sealed entry and applies an empty entry in its place, so that the store frees the sealed one. */
  discard(): void {
    const store = this.#store;
    const { record, payloadCrc } = store.giveUp(this.#sequence, 'stopping', true);
    const fields = { index: store.applied + 1, term: 1, logTime: 0, wall: 0, type: 1 };
    writeRecordHeader(record, fields, payloadCrc, store.crc32c);
    store.stage(record);
    while (store.apply() === 'more');
    store.drain({ output() {}, event() {} });
  }
  revision(): number {
    return this.#store.stats().revision;
  }
  stateHash(): string {
    return this.#store.stats().stateHash;
  }
  bytesOutsideV8(): number {
    return this.#store.kind === 'wasm' ? this.#store.stats().reservedBytes : 0;
  }
}

async function makeSubject(kind: StoreKind): Promise<Subject> {
  if (kind === 'map') return new BareMap();
  const options: StoreOptions = { identity: new Uint8Array(16).fill(7), starts: 1, nonce: 1, seed: seedBytes() };
  if (kind === 'wasm') return new StoreSubject(new (await import('../../core/store/wasm-store.js')).WasmStore(options));
  return new StoreSubject(new (await import('../../core/store/twin/js-store.js')).JsStore(options));
}

function seedBytes(): Uint8Array {
  return Uint8Array.from({ length: 16 }, (_, i) => i * 17 + 3);
}

/** One row of the report: cycles through a list of batches. */
class Row {
  readonly #subject: Subject;
  readonly #operation: BenchOperation;
  readonly #batchSize: number;
  readonly #list: BatchList;
  #cursor = 0;

  constructor(subject: Subject, operation: BenchOperation, batch: number, shape: DataShape) {
    this.#subject = subject;
    this.#operation = operation;
    this.#batchSize = batch;
    this.#list = makeList(operation, shape, batch);
    this.#prepare();
  }

  /** Runs the first batches without timing, and returns hashes of the replies and of the state. */
  check(): CheckResult {
    const hash = createHash('sha256');
    const count = Math.min(this.#list.batches.length, Math.ceil(CHECK_COMMANDS / this.#batchSize));
    for (const batch of this.#list.batches.slice(0, count)) {
      if (this.#operation === 'encode') {
        hash.update(this.#subject.encode(batch));
        this.#subject.discard();
      } else {
        const result = this.#subject.run(batch);
        const error = firstError(result);
        if (error) throw new Error(`bench store: ${this.#operation}: ${error}`);
        hash.update(result);
      }
    }
    this.#cursor = count;
    const state = this.#subject.stateHash();
    return { results: hash.digest('hex'), state };
  }

  /** Measures for `seconds`. Each call resumes at the next batch, so that short calls cover all keys. */
  measure(seconds: number): Measurement {
    if (this.#operation === 'encode') return this.#measureEncode(seconds);
    const calls = new Histogram();
    const batchesPerGroup = Math.max(1, Math.floor(GROUP_COMMANDS / this.#batchSize));
    const throughputShare = batchesPerGroup === 1 ? 1 : GROUP_SHARE;
    const groupedPhase = this.#runPhase(
      seconds * 1000 * throughputShare,
      batchesPerGroup,
      batchesPerGroup === 1 ? calls : undefined,
    );
    let longest = groupedPhase.longest;
    if (batchesPerGroup > 1)
      longest = Math.max(longest, this.#runPhase(seconds * 1000 * (1 - throughputShare), 1, calls).longest);
    return {
      opsPerSecond: (groupedPhase.calls * this.#batchSize * 1000) / (groupedPhase.cpu || groupedPhase.elapsed),
      p99Micros: calls.quantile(0.99) / 1000,
      maxPauseMs: longest,
    };
  }

  /**
   * Runs batches for `budgetMs` ms of measured time, with `batchesPerGroup` of them between two readings of the clock.
   */
  #runPhase(budgetMs: number, batchesPerGroup: number, histogram: Histogram | undefined) {
    const { batches } = this.#list;
    const subject = this.#subject;
    let [elapsed, cpu, longest, calls] = [0, 0, 0, 0];
    while (elapsed < budgetMs) {
      if (this.#cursor === batches.length) this.restart();
      const cpuBefore = cpuMs();
      let before = performance.now();
      while (this.#cursor < batches.length && elapsed < budgetMs) {
        const end = Math.min(this.#cursor + batchesPerGroup, batches.length);
        calls += end - this.#cursor;
        for (let i = this.#cursor; i < end; i++) subject.run(batches[i]!);
        this.#cursor = end;
        const now = performance.now();
        const durationMs = now - before;
        before = now;
        elapsed += durationMs;
        if (durationMs > longest) longest = durationMs;
        histogram?.add(durationMs * 1e6);
      }
      cpu += cpuMs() - cpuBefore;
    }
    return { elapsed, cpu, longest, calls };
  }

  /** Measures `encode`. Discards each entry before the next one, outside the measured time. */
  #measureEncode(seconds: number): Measurement {
    const { batches } = this.#list;
    const histogram = new Histogram();
    const [startedAtMs, cpuBefore] = [performance.now(), cpuMs()];
    const deadline = startedAtMs + seconds * 4000;
    let elapsed = 0;
    while (elapsed < seconds * 1000 && performance.now() < deadline) {
      const lines = batches[this.#cursor % batches.length]!;
      this.#cursor++;
      const before = performance.now();
      this.#subject.encode(lines);
      const durationMs = performance.now() - before;
      this.#subject.discard();
      elapsed += durationMs;
      histogram.add(durationMs * 1e6);
    }
    // Estimate the calls' CPU time from their share of the elapsed time. Calling `cpuMs` for each is too slow.
    const cpu = ((cpuMs() - cpuBefore) * elapsed) / (performance.now() - startedAtMs);
    return {
      opsPerSecond: (histogram.count * this.#batchSize * 1000) / (cpu || elapsed),
      p99Micros: histogram.quantile(0.99) / 1000,
      maxPauseMs: histogram.max / 1e6,
    };
  }

  /**
   * Prepares a row of COMMITs: writes all keys once, and sets the revisions that the COMMITs expect. Before each turn,
   * this would leave garbage whose collection falls into some of the turns.
   */
  #prepare(): void {
    const { transactions } = this.#list;
    if (!transactions) return;
    let revision = this.#subject.revision();
    for (const batch of transactions.touch) this.#subject.run(batch);
    for (let i = 0; i < transactions.count; i++) {
      transactions.expect(i, revision + 1, revision + 2);
      revision += 2;
    }
  }

  /** Restores deleted keys, and prepares the list for another pass from its start. */
  restart(): void {
    const { restore, transactions } = this.#list;
    if (restore) for (const batch of restore.slice(0, this.#cursor)) this.#subject.run(batch);
    if (transactions && this.#cursor === this.#list.batches.length) {
      const before = this.#subject.revision() - transactions.count;
      for (let i = 0; i < transactions.count; i++) transactions.expect(i, before + i + 1, before + i + 1);
    }
    this.#cursor = 0;
  }
}

/** CPU time of all threads. Windows counts it in steps of 16 ms, so a difference may be 0. */
function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/** The first error among the replies; undefined if there is none. */
function firstError(result: Uint8Array): string | undefined {
  const text = Buffer.from(result.buffer, result.byteOffset, result.length).toString('latin1');
  return /^(ERR|UNKNOWN).*/m.exec(text)?.[0];
}

/** Bytes in use after a garbage collection: V8's memory, and the pages of the kernel, which V8 does not count. */
function memoryInUse(subject: Subject): number {
  for (let i = 0; i < 3; i++) globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external + subject.bytesOutsideV8();
}

let subject: Subject;
let shape: DataShape;
let row: Row | undefined;

async function handle(request: Request): Promise<FillResult | CheckResult | Measurement | null> {
  if (request.type === 'load') {
    shape = request.shape;
    subject = await makeSubject(request.kind);
    return fill();
  }
  if (request.type === 'measure') return row!.measure(request.seconds);
  row?.restart();
  // Let the previous row's batches be garbage-collected before creating new ones.
  row = undefined;
  row = new Row(subject, request.operation, request.batch, shape);
  return request.type === 'check' ? row.check() : null;
}

function fill(): FillResult {
  const before = memoryInUse(subject);
  let [elapsed, longest] = [0, 0];
  for (const batch of fillBatches(shape)) {
    const startedAtMs = performance.now();
    subject.run(batch);
    const durationMs = performance.now() - startedAtMs;
    elapsed += durationMs;
    if (durationMs > longest) longest = durationMs;
  }
  return {
    opsPerSecond: (shape.keys * 1000) / elapsed,
    maxPauseMs: longest,
    bytesPerKey: Math.max(0, memoryInUse(subject) - before) / shape.keys,
  };
}

process.on('message', (request: Request) => {
  handle(request).then(
    (result) => process.send?.({ result }),
    (error: unknown) => process.send?.({ error: error instanceof Error ? error.message : String(error) }),
  );
});
process.on('disconnect', () => process.exit(0));
