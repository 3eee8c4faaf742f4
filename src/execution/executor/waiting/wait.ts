/**
 * What a blocked command waits for, as plain data: its *sources*, and the arguments around them. So the command can be
 * put together again from all of its sources, or from some.
 *
 * A *wide* wait has too many sources for an object each. They stay in one string, which a `SourceTable` indexes.
 */

import { ValueType } from '../../../core/store/collections.js';
import { clientKey, storedKey } from '../../../shared/protocol/databases.js';
import type { Blocked } from '../../commands/keyspace.js';
import { Reader, Writer } from '../../commands/replies/wire.js';
import { type Id, idOf, idText } from '../../commands/streams/ids.js';
import { describeBlockedRead } from '../../commands/streams/reading.js';

type Args = readonly string[];

export interface Source {
  /** The key in stored form, even without databases, because they may be enabled during the wait. */
  readonly key: string;
  /** For XREAD, the id after which it reads. Otherwise empty. */
  readonly after: Id;
  /** Increases with the source's position in the command. */
  readonly order: number;
}

export interface Wait {
  /** 0 means no timeout. */
  readonly timeoutMs: number;
  /** The value type that the command needs. A key of another type does not wake the client. */
  readonly type: ValueType;
  /** The consumer group of an XREADGROUP. */
  readonly group: string | undefined;
  /** The command's arguments before the key count and keys (`head`), and after the keys and stream ids (`tail`). */
  readonly head: Args;
  readonly tail: Args;
  readonly hasCount: boolean;
  readonly sources: readonly Source[] | WideSources;
}

interface WideSources {
  /** The key and id of each source, encoded like the texts of a batch. */
  readonly encoded: string;
  readonly count: number;
}

/** A wait is wide if the total `weightOf` its keys exceeds this. Processing that weight takes a few milliseconds. */
export const maxWeight = 2_000;
export const weightOf = (key: string): number => 1 + (key.length >> 7);

/** Builds the wait for `sentArgs`, a blocking command that has found nothing. */
export function waitOf(sentArgs: Args, { timeoutMs, keys, args = sentArgs }: Blocked, database = 0): Wait {
  const name = args[0]!.toLowerCase();
  const storedKeys = keys.map((key) => storedKey(database, key));
  const sources = sourcesOf(storedKeys, name === 'xread' ? args.slice(-keys.length) : undefined);
  if (name.startsWith('x'))
    return { ...describeBlockedRead(args), timeoutMs, type: ValueType.stream, tail: [], hasCount: false, sources };
  const hasCount = name.endsWith('mpop');
  const [head, tail] = [args.slice(0, hasCount ? 2 : 1), args.slice((hasCount ? 3 : 1) + keys.length)];
  const type = name.startsWith('bz') ? ValueType.zset : ValueType.list;
  return { timeoutMs, type, group: undefined, head, tail, hasCount, sources };
}

function sourcesOf(keys: Args, ids: Args | undefined): Wait['sources'] {
  const startIdAt = (at: number): Id => (ids ? idOf(ids[at]!) : '');
  if (keys.reduce((sum, key) => sum + weightOf(key), 0) <= maxWeight)
    return keys.map((key, order) => ({ key, after: startIdAt(order), order }));
  const encodedChunks: Buffer[] = [];
  // Encode in chunks, because concatenating millions of small strings uses many times their length in memory.
  for (let at = 0; at < keys.length; ) {
    const writer = new Writer();
    for (const end = Math.min(at + maxWeight, keys.length); at < end; at++) {
      writer.text(keys[at]!);
      writer.text(startIdAt(at));
    }
    encodedChunks.push(Buffer.from(writer.content, 'latin1'));
  }
  return { encoded: Buffer.concat(encodedChunks).toString('latin1'), count: keys.length };
}

/** Rebuilds the command for the given subset of its sources. */
export function commandOf({ type, group, head, tail, hasCount }: Wait, sources: readonly Source[]): Args {
  const keys = sources.map(({ key }) => clientKey(key));
  const ids = type === ValueType.stream ? sources.map(({ after }) => (group === undefined ? idText(after) : '>')) : [];
  return [...head, ...(hasCount ? [String(keys.length)] : []), ...keys, ...ids, ...tail];
}

/** Hashes all bytes of a key. V8's built-in hash uses only the length of a long string. */
export function hashOf(key: string, seed: number): number {
  let hash = seed;
  for (let at = 0; at < key.length; at++) {
    hash = Math.imul(hash ^ key.charCodeAt(at), 0x5bd1e995);
    hash ^= hash >>> 15;
  }
  return hash;
}

function sourceFrom(reader: Reader): Source {
  const order = reader.at;
  return { key: reader.text(), after: reader.text(), order };
}

/** The sources of a wide wait: a hash table that a *scan* fills, one source at a time. */
export class SourceTable {
  readonly #sources: WideSources;
  readonly #seed: number;
  /** Open-addressing slots. Each holds a source's offset plus 1, or 0 if it is free. */
  readonly #slots: Int32Array;
  /** The scan position. It wraps around instead of resetting, so repeated `scanAgain` calls cannot starve a source. */
  #scan: Reader;
  #unscannedCount: number;

  constructor(sources: WideSources, seed: number) {
    this.#sources = sources;
    this.#seed = seed;
    this.#slots = new Int32Array(2 ** Math.ceil(Math.log2(2 * sources.count)));
    this.#scan = new Reader(sources.encoded);
    this.#unscannedCount = sources.count;
  }

  get isScanned(): boolean {
    return this.#unscannedCount === 0;
  }

  /** Lets the scan visit every source once more. */
  scanAgain(): void {
    this.#unscannedCount = this.#sources.count;
  }

  /** Returns the next source, and indexes it so that `find` can look up its key. */
  scanNext(): Source {
    if (this.#scan.isDone) this.#scan = new Reader(this.#sources.encoded);
    this.#unscannedCount--;
    const source = sourceFrom(this.#scan);
    const slot = this.#slotOf(source.key, hashOf(source.key, this.#seed));
    const indexedSource = this.#sourceIn(slot);
    // If two sources have the same key, keep the source with the lower stream id, which finds every entry that the
    // other would.
    if (indexedSource && indexedSource.after <= source.after) return indexedSource;
    this.#slots[slot] = source.order + 1;
    return source;
  }

  /** Looks up the source for a key. `hash` must be computed with this table's seed. */
  find(key: string, hash: number): Source | undefined {
    return this.#sourceIn(this.#slotOf(key, hash));
  }

  *[Symbol.iterator](): Generator<Source> {
    for (const reader = new Reader(this.#sources.encoded); !reader.isDone; ) yield sourceFrom(reader);
  }

  /** The slot that has the key, or else the free one for it. */
  #slotOf(key: string, hash: number): number {
    const mask = this.#slots.length - 1;
    let slot = hash & mask;
    while (this.#slots[slot] !== 0 && this.#sourceIn(slot)!.key !== key) slot = (slot + 1) & mask;
    return slot;
  }

  #sourceIn(slot: number): Source | undefined {
    const offset = this.#slots[slot]! - 1;
    return offset < 0 ? undefined : sourceFrom(new Reader(this.#sources.encoded, offset));
  }
}
