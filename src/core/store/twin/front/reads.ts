/**
 * Reads: the gathering batch, the batch in flight, and the deferred reads. Also evaluates each kind of read, including
 * the reads that joined an entry.
 */

import { quote } from '../../../../shared/base/quote.js';
import { type DatabaseMode, databaseOf } from '../../../../shared/protocol/databases.js';
import type { GiveUpReason, LiveRecord } from '../../store.js';
import type { Texts } from '../../texts.js';
import { resolveLargeString } from '../large.js';
import { isCollection } from '../steps.js';
import type { Table } from '../table.js';
import type { Connection } from './connection.js';
import { DeferredReads, lineOf } from './deferred-reads.js';
import { type ItemArgs, ItemKind, ItemList, type KeysQuery } from './items.js';
import { KeysScan } from './keys.js';
import { OUTPUT_LIMIT_BYTES } from './output.js';
import type { Replies } from './replies.js';

/** The most keys that one time slice processes: for ordinary reads, and for KEYS. */
const SLICE_KEYS = 2_048;
const SLICE_LISTED = 4_096;
/** A read whose reply is longer than this is deferred, so that short replies go first. */
const SHORT_REPLY_BYTES = 16_384;
/** A connection's turn ends once it has produced this many reply bytes, so that other connections are served. */
export const QUOTA_BYTES = 65_536;

/** The state on which a read is evaluated. */
export interface View {
  find(key: string): LiveRecord | undefined;
  count(): number;
  /** Log time. */
  time(): number;
}

export class Reads {
  /** Reads answered outside transactions. */
  answeredCount = 0;
  gathering = new ItemList();
  /** Whether the last batch has skipped the read barrier. */
  areStale = false;
  /** Called when a BEGIN is executed. */
  onBegin: (connection: Connection) => void = () => {};
  private readonly table: Table;
  private readonly texts: Texts;
  private readonly replies: Replies;
  private readonly maxReply: number;
  private readonly published: View;
  /** The batch sealed last has a read that depends on the current log time: TTL, PTTL or BEGIN. */
  showTime = false;
  private inFlightBatch: ItemList | undefined;
  private at = 0;
  private readonly deferred = new DeferredReads();
  databases: DatabaseMode = 'off';
  /** The KEYS scan in progress, and its connection. */
  private scan: KeysScan | undefined;
  private scanner: Connection | undefined;

  constructor(table: Table, texts: Texts, replies: Replies, maxReply: number) {
    this.table = table;
    this.texts = texts;
    this.replies = replies;
    this.maxReply = maxReply;
    this.published = {
      find: (key) => resolveLargeString(table, table.at(key, table.published, table.publishedTime), table.published),
      count: () => table.publishedKeys,
      time: () => table.publishedTime,
    };
  }

  /** See `Store.sealReads`. */
  seal(): boolean {
    if (this.inFlightBatch !== undefined || this.gathering.length === 0) return false;
    this.inFlightBatch = this.gathering;
    this.gathering = new ItemList();
    this.showTime = this.inFlightBatch.showsTime;
    this.at = 0;
    return true;
  }

  /** See `Store.evalReads`. */
  evaluate(isStale: boolean): boolean {
    const { inFlightBatch } = this;
    if (inFlightBatch === undefined) return true;
    this.areStale = isStale;
    let keysLeft = SLICE_KEYS;
    const { output } = this.replies;
    const outputLimit = output.queuedBytes + OUTPUT_LIMIT_BYTES;
    while (this.at < inFlightBatch.length) {
      if (keysLeft <= 0 || output.queuedBytes >= outputLimit) return false;
      keysLeft -= this.step(inFlightBatch, this.at);
    }
    this.inFlightBatch = undefined;
    return true;
  }

  /** See `Store.resumeReads`. */
  resume(): boolean {
    const { output } = this.replies;
    const outputLimit = output.queuedBytes + OUTPUT_LIMIT_BYTES;
    let keysLeft = SLICE_KEYS;
    for (;;) {
      if (keysLeft <= 0 || output.queuedBytes >= outputLimit) return false;
      const connection = this.deferred.next();
      if (connection === undefined) return true;
      keysLeft -= this.serve(connection);
      this.deferred.enqueue(connection);
    }
  }

  /** Number of connections that have deferred reads. */
  get deferredCount(): number {
    return this.deferred.connections.size;
  }

  /** Answers reads of one connection until its quota is used up. Returns the number of keys looked up. */
  private serve(connection: Connection): number {
    const { output } = this.replies;
    const queuedBytesBefore = output.queuedBytes;
    let keys = 0;
    while (
      connection.deferred !== undefined &&
      keys < SLICE_KEYS &&
      output.queuedBytes - queuedBytesBefore < QUOTA_BYTES
    ) {
      const { deferred, deferredAt } = connection;
      const args = deferred.args[deferredAt];
      keys += Array.isArray(args) ? args.length : 1;
      if (deferred.kinds[deferredAt] === ItemKind.keys) {
        if (this.scanner !== undefined && this.scanner !== connection) return keys;
        if (!this.stepKeys(connection, args as KeysQuery)) return SLICE_KEYS;
      } else {
        const line = this.reply(connection, deferred.kinds[deferredAt]!, args);
        this.deferred.answered(connection);
        this.replies.answer(connection, line);
      }
    }
    return keys;
  }

  /** Called when a pause of the connection begins or ends. */
  paused(connection: Connection): void {
    if (!connection.paused) this.deferred.enqueue(connection);
    // Ends the scan so that the KEYS of other connections need not wait for it. It will start again from the beginning.
    else if (this.scanner === connection) this.endScan();
  }

  /** Drops the deferred reads for a client that has disconnected. */
  drop(connection: Connection): void {
    if (this.scanner === connection) this.endScan();
    connection.unanswered -= this.deferred.take(connection).length;
  }

  /** See `Store.failReads`. */
  fail(why: GiveUpReason): void {
    if (why === 'stopping') for (const connection of this.deferred.connections) this.failDeferred(connection);
    const { inFlightBatch } = this;
    if (inFlightBatch === undefined) return;
    this.replies.failing = true;
    for (; this.at < inFlightBatch.length; this.at++) {
      const connection = inFlightBatch.connections[this.at]!;
      const line = lineOf(inFlightBatch, this.at, this.failure(why));
      // The error must follow the replies to the deferred reads.
      if (connection.deferred !== undefined) this.deferred.push(connection, ItemKind.constant, line);
      else this.replies.answer(connection, line);
    }
    this.replies.failing = false;
    this.inFlightBatch = undefined;
  }

  private failDeferred(connection: Connection): void {
    if (this.scanner === connection) this.endScan();
    const items = this.deferred.take(connection);
    for (let at = 0; at < items.length; at++) {
      this.replies.answer(connection, lineOf(items, at, this.failure('stopping')));
    }
  }

  /** The reply to a command that was given up and had no effect. */
  failure(why: GiveUpReason): string {
    const { noLeader, readTimeout, stopping, diskFull, overloaded } = this.texts.fixed;
    if (why === 'overloaded') return overloaded;
    if (why === 'disk-full') return diskFull;
    return why === 'no-leader' ? noLeader : why === 'timeout' ? readTimeout : stopping;
  }

  /** Answers the item at `at`, or defers it. Returns the number of keys looked up. */
  private step(inFlightBatch: ItemList, at: number): number {
    this.at++;
    const connection = inFlightBatch.connections[at]!;
    const kind = inFlightBatch.kinds[at]!;
    const args = inFlightBatch.args[at];
    if (connection.closed) this.replies.answer(connection, '');
    else if (connection.paused || connection.deferred !== undefined) this.deferred.push(connection, kind, args);
    else {
      const line = this.shortReply(connection, kind, args);
      if (line === undefined) this.deferred.push(connection, kind, args);
      else this.replies.answer(connection, line);
    }
    return Array.isArray(args) ? args.length : 1;
  }

  /** Returns the reply; undefined when it is long or takes long to produce. */
  private shortReply(connection: Connection, kind: ItemKind, args: ItemArgs): string | undefined {
    if (kind === ItemKind.keys) return undefined;
    if (kind === ItemKind.get) {
      const record = this.published.find(args as string);
      if (record !== undefined && record.value.length > SHORT_REPLY_BYTES) return undefined;
      this.answeredCount++;
      return valueLine(record, this.texts);
    }
    if (kind !== ItemKind.mget) return this.reply(connection, kind, args);
    const line = valueList(args as readonly string[], (key) => this.published.find(key), SHORT_REPLY_BYTES);
    if (line.length > SHORT_REPLY_BYTES) return undefined;
    this.answeredCount++;
    return line;
  }

  private reply(connection: Connection, kind: ItemKind, args: ItemArgs): string {
    if (kind !== ItemKind.begin) return this.line(kind, args, this.published);
    this.onBegin(connection);
    return this.texts.fixed.ok;
  }

  /** The number of keys outside database 0. */
  private otherKeys(view: View): number {
    let count = 0;
    if (this.databases === 'on')
      for (const key of this.table.allKeys()) if (databaseOf(key) > 0 && view.find(key)) count++;
    return count;
  }

  /** Returns the reply for a precomputed item, or to GET, TTL, PTTL, MGET, EXISTS or COUNT. */
  line(kind: ItemKind, args: ItemArgs, view: View): string {
    if (kind === ItemKind.constant) return args as string;
    this.answeredCount++;
    if (kind === ItemKind.count) return `(integer) ${view.count() - this.otherKeys(view)}`;
    if (kind === ItemKind.get) return valueLine(view.find(args as string), this.texts);
    if (kind === ItemKind.ttl || kind === ItemKind.pttl) {
      return timeLeft(view.find(args as string)?.deadline, view.time(), kind === ItemKind.pttl);
    }
    const keys = args as readonly string[];
    if (kind === ItemKind.exists) return `(integer) ${countExisting(keys, view)}`;
    return valueList(keys, (key) => view.find(key), this.maxReply);
  }

  /** Returns the reply to GET key STALE. */
  stale(key: string): string {
    this.answeredCount++;
    const record = this.published.find(key);
    if (isCollection(record)) return this.texts.fixed.wrongType;
    const value = record === undefined ? 'null' : quote(record.value);
    return `${this.texts.number('staleReply', this.table.published)}${value}}`;
  }

  /** Runs a slice of KEYS. True when the command is answered. */
  private stepKeys(connection: Connection, { prefix, limit }: KeysQuery): boolean {
    this.scan ??= new KeysScan(this.table, prefix, limit, this.maxReply, this.databases !== 'off');
    this.scanner = connection;
    const { scan } = this;
    if (!scan.step(SLICE_LISTED)) return false;
    this.answeredCount++;
    this.endScan();
    this.deferred.answered(connection);
    this.replies.answer(connection, scan.text);
    return true;
  }

  /** Returns the length of the published value; 0 if there is none. */
  lengthOf(key: string): number {
    return this.published.find(key)?.value.length ?? 0;
  }

  /** Ends the current KEYS scan. If its command is still unanswered, it will start again from the beginning. */
  endScan(): void {
    this.scan?.end();
    this.scan = undefined;
    this.scanner = undefined;
  }
}

/**
 * Returns the reply to TTL or PTTL for a key with that deadline (0: no deadline; undefined: no such key). TTL rounds up
 * to whole seconds.
 */
export function timeLeft(deadline: number | undefined, time: number, inMs: boolean): string {
  if (deadline === undefined) return '(integer) -2';
  if (deadline === 0) return '(integer) -1';
  return `(integer) ${inMs ? deadline - time : Math.ceil((deadline - time) / 1_000)}`;
}

function countExisting(keys: readonly string[], view: Pick<View, 'find'>): number {
  let count = 0;
  for (const key of keys) if (view.find(key) !== undefined) count++;
  return count;
}

type Typed = Pick<LiveRecord, 'type' | 'value'>;

/** Returns the reply to GET. */
export function valueLine(record: Typed | undefined, { fixed }: Texts): string {
  return record === undefined ? fixed.nil : isCollection(record) ? fixed.wrongType : quote(record.value);
}

/** Returns the reply to MGET. */
export function valueList(
  keys: readonly string[],
  lookUp: (key: string) => Typed | undefined,
  maxReply: number,
): string {
  const element = (key: string) => {
    const record = lookUp(key);
    return record === undefined || isCollection(record) ? 'null' : quote(record.value);
  };
  return list(keys, element, maxReply);
}

/** Returns a JSON list. Stops when the list exceeds `maxReply`, because an error will replace it. */
function list(keys: readonly string[], element: (key: string) => string, maxReply: number): string {
  let text = '';
  for (const key of keys) {
    text += (text === '' ? '[' : ',') + element(key);
    if (text.length > maxReply) return text;
  }
  return text === '' ? '[]' : `${text}]`;
}
