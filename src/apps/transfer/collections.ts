/**
 * Reads and writes collections in parts of bounded size, using Redis commands. `export` and the
 * import from Redis read with the same commands, so no code here knows how a node stores a collection.
 */
import { maxFieldDateMs } from '../../execution/commands/fields/deadlines.js';
import { entriesUpTo } from '../../execution/commands/rdb/streams.js';
import { Failure, type RespValue } from '../../shared/protocol/resp-client.js';
import type { Expiry } from './expiry.js';
import { type Args, isExpiring, type Part, type Row, reasons, type Section, type Skip } from './source.js';

/** Sends a command. Resolves with its reply in RESP2. */
export type Ask = (args: Args) => Promise<RespValue>;

/** Resolves like HPEXPIRETIME, with a date, -1 or -2 per field; or to undefined if that is unsupported. */
export type FieldTtls = (key: string, fields: Args) => Promise<readonly number[] | undefined>;

type Rows = readonly [section: Section, rows: readonly Row[]];

/** A `Part` (see source.ts) ends when it has `partRows` rows, or as soon as its size reaches `partBytes`. */
export const partRows = 1_000;
export const partBytes = 256 * 1024;
/** The first request for a collection's elements asks for only this many, because they may be large. */
const firstPageSize = 32;

export const bytesIn = (row: Row): number => row.reduce((sum, arg) => sum + arg.length, 0);

/** Splits rows into part-sized groups. */
export function split(rows: readonly Row[]): (readonly Row[])[] {
  const parts: Row[][] = [];
  let bytes = partBytes;
  for (const row of rows) {
    if (bytes >= partBytes || parts.at(-1)!.length === partRows) {
      parts.push([]);
      bytes = 0;
    }
    parts.at(-1)!.push(row);
    bytes += bytesIn(row);
  }
  return parts;
}

// Reading

export const lengthCommands = { hash: 'HLEN', list: 'LLEN', set: 'SCARD', zset: 'ZCARD', stream: 'XLEN' } as const;

/** Thrown when a key is deleted or replaced while being read, in cases where Redis reports no error. */
const noSuchKey = new Failure('ERR no such key');

/** The reason to skip a key, if the reply is an error that concerns only this key. */
export function skipReasonFor(reply: unknown): string | undefined {
  if (!(reply instanceof Failure)) return undefined;
  if (/^(WRONGTYPE|NOGROUP|ERR no such key)/.test(reply.text)) return reasons.gone;
  return /^NOPERM .*permissions to access/.test(reply.text) ? reasons.denied : undefined;
}

/**
 * Yields the parts of a collection. Ends with a Skip if the key disappears meanwhile or access is denied. Throws any
 * other Failure that `ask` returns.
 */
export async function* partsOf(
  ask: Ask,
  keyInfo: Pick<Part, 'key' | 'type' | 'expiresMs'>,
  fieldTtls?: FieldTtls,
): AsyncGenerator<Part | Skip, void> {
  const reader = new CollectionReader(ask, keyInfo.key, fieldTtls);
  let pendingPart: Omit<Part, 'isLast'> | undefined;
  let skipReason: string | undefined;
  try {
    for await (const [section, page] of reader.read(keyInfo.type))
      for (const rows of split(page)) {
        if (pendingPart) yield { ...pendingPart, isLast: false };
        pendingPart = { ...keyInfo, section, rows, isFirst: !pendingPart };
      }
  } catch (error) {
    skipReason = skipReasonFor(error);
    if (skipReason === undefined) throw error;
    if (skipReason === reasons.gone && (await ask(['TYPE', keyInfo.key])) !== 'none') skipReason = reasons.replaced;
  }
  if (pendingPart && skipReason === undefined) yield { ...pendingPart, isLast: true, hasChanged: reader.hasChanged };
  else yield { key: keyInfo.key, skipped: skipReason ?? reasons.gone };
}

const sizeOf = (value: RespValue): number =>
  Array.isArray(value) ? value.reduce((sum: number, one) => sum + sizeOf(one), 0) : String(value).length + 1;

const rowsOf = (args: Args, width: number): Row[] =>
  Array.from({ length: args.length / width }, (_, i) => args.slice(i * width, (i + 1) * width));

/** Looks up `names` in a flat name/value list, omitting those that an older Redis lacks. */
function valuesOf(list: readonly RespValue[], ...names: Args): Row {
  const indexes = names.map((name) => list.findIndex((one, i) => i % 2 === 0 && one === name));
  // Map nil to -1: XINFO reports an unknown `entries-read` as nil, but XGROUP expects -1.
  return indexes.filter((index) => index >= 0).map((index) => String(list[index + 1] ?? -1));
}

export function numberOf(id: string): bigint {
  const [ms, sequence] = id.split('-').map(BigInt);
  return (ms! << 64n) + sequence!;
}

/** The next possible id, if any. Needed because Redis before 6.2 has no exclusive ranges. */
function idAfter(id: string): string | undefined {
  const next = numberOf(id) + 1n;
  return next >> 128n > 0n ? undefined : `${next >> 64n}-${BigInt.asUintN(64, next)}`;
}

class CollectionReader {
  hasChanged = false;
  readonly #ask: Ask;
  readonly #key: string;
  readonly #fieldTtls: FieldTtls | undefined;
  /** The page size for the next request, and the size used for the last one. */
  #pageSize = firstPageSize;
  #lastPageSize = 0;
  #hasFieldTtls = false;

  constructor(ask: Ask, key: string, fieldTtls: FieldTtls | undefined) {
    this.#ask = ask;
    this.#key = key;
    this.#fieldTtls = fieldTtls;
  }

  /**
   * Reads the whole collection. If that took several requests, rechecks the length to confirm that the key still
   * exists, because a deleted key looks like the end of the collection.
   */
  async *read(type: Part['type']): AsyncGenerator<Rows> {
    const lengthCommand = [lengthCommands[type], this.#key];
    // Not awaited, so it shares a round trip with the first page. Any connection error surfaces through that page.
    const lengthBefore = this.#ask(lengthCommand).catch(() => undefined);
    let pages = 0;
    for await (const page of this.#pages(type)) {
      pages++;
      yield page;
    }
    // Skip the check for a single page, or if the user may not run the length command.
    if (pages === 1 || (await lengthBefore) instanceof Failure) return;
    const lengthAfter = await this.#call<number>(...lengthCommand);
    // Length 0 means that the key is gone, except that a stream can be empty.
    if (lengthAfter === 0 && (type !== 'stream' || (await this.#call('TYPE', this.#key)) !== type)) throw noSuchKey;
    // With field TTLs, only growth counts as a change: expiry shrinks a hash without making HSCAN miss other fields.
    const growth = lengthAfter - Number(await lengthBefore);
    this.hasChanged = this.#hasFieldTtls ? growth > 0 : growth !== 0;
  }

  #pages(type: Part['type']): AsyncGenerator<Rows> {
    if (type === 'list') return this.#list();
    if (type === 'stream') return this.#stream();
    if (type === 'hash') return this.#hash();
    return type === 'set' ? this.#scan('SSCAN', 1) : this.#scan('ZSCAN', 2);
  }

  async #call<T>(...args: Args): Promise<T> {
    const reply = await this.#ask(args);
    if (reply instanceof Failure) throw reply;
    return reply as T;
  }

  /** Fetches a page, sized from the last one to fill a part. Retries with fewer elements if the reply is too long. */
  async #page<T extends readonly RespValue[]>(argsFor: (count: number) => Args): Promise<T> {
    for (; ; this.#pageSize = Math.ceil(this.#pageSize / 4)) {
      this.#lastPageSize = this.#pageSize;
      try {
        const reply = await this.#call<T>(...argsFor(this.#pageSize));
        this.#pageSize = Math.min(
          Math.ceil((this.#pageSize * partBytes) / sizeOf(reply)),
          4 * this.#pageSize,
          partRows,
        );
        return reply;
      } catch (error) {
        if (!(error instanceof Failure && /reply of more than/.test(error.text) && this.#pageSize > 1)) throw error;
      }
    }
  }

  async *#scan(command: string, width: number): AsyncGenerator<Rows> {
    let cursor = '0';
    do {
      const [next, args] = await this.#page<[string, Args]>((n) => [command, this.#key, cursor, 'COUNT', `${n}`]);
      yield ['value', rowsOf(args, width)];
      cursor = next;
    } while (cursor !== '0');
  }

  /** Reads a hash with its field TTLs. Omits fields that vanish between the two reads, as their TTLs are unknown. */
  async *#hash(): AsyncGenerator<Rows> {
    for await (const [section, rows] of this.#scan('HSCAN', 2)) {
      const fields = rows.map(([field]) => field!);
      const dates = (fields.length > 0 && (await this.#fieldTtls?.(this.#key, fields))) || [];
      this.#hasFieldTtls ||= dates.some((date) => date !== -1);
      const rowsWithExpiry = rows.map((row, i) => ((dates[i] ?? -1) < 0 ? row : [...row, `${dates[i]}`]));
      yield [section, rowsWithExpiry.filter((_, i) => dates[i] !== -2)];
    }
  }

  async *#list(): AsyncGenerator<Rows> {
    for (let from = 0; ; from += this.#lastPageSize) {
      const args = await this.#page<Args>((n) => ['LRANGE', this.#key, `${from}`, `${from + n - 1}`]);
      yield ['value', rowsOf(args, 1)];
      if (args.length < this.#lastPageSize) return;
    }
  }

  /** Pages of elements that begin with an id. */
  async *#byId<T extends readonly [string, ...RespValue[]]>(
    argsFor: (from: string, count: number) => Args,
  ): AsyncGenerator<readonly T[]> {
    for (let from: string | undefined = '-'; from !== undefined; ) {
      const start: string = from;
      const page = await this.#page<readonly T[]>((n) => argsFor(start, n));
      yield page;
      from = page.length < this.#lastPageSize ? undefined : idAfter(page.at(-1)![0]);
    }
  }

  /** Reads a stream. Entries are read before the metadata, so the last id covers them even if the stream grows. */
  async *#stream(): AsyncGenerator<Rows> {
    const key = this.#key;
    let [entries, firstId, lastId] = [0, 0n, '0-0'];
    for await (const page of this.#byId<[string, Args]>((from, n) => ['XRANGE', key, from, '+', 'COUNT', `${n}`])) {
      entries += page.length;
      firstId ||= numberOf(page[0]?.[0] ?? '0-0');
      lastId = page.at(-1)?.[0] ?? lastId;
      yield ['value', page.map(([id, fields]) => [id, ...fields])];
    }
    const info = await this.#call<RespValue[]>('XINFO', 'STREAM', key);
    const ids = valuesOf(info, 'last-generated-id', 'entries-added', 'max-deleted-entry-id');
    // If the metadata does not cover the entries, the stream was replaced meanwhile, and XSETID would refuse it.
    if (numberOf(ids[0]!) < numberOf(lastId) || Number(ids[1] ?? entries) < entries) throw noSuchKey;
    yield ['ids', [ids]];
    const infos = await this.#call<RespValue[][]>('XINFO', 'GROUPS', key);
    const groups = infos.map((group) => valuesOf(group, 'name', 'last-delivered-id', 'entries-read'));
    const extent = { count: BigInt(entries), firstId, lastId: numberOf(ids[0]!) };
    yield [
      'groups',
      groups.map(([name, id, entriesRead]) => [name!, id!, entriesRead ?? `${entriesUpTo(numberOf(id!), extent)}`]),
    ];
    for (const [name] of groups) yield* this.#group(name!);
  }

  async *#group(group: string): AsyncGenerator<Rows> {
    const consumers = await this.#call<RespValue[][]>('XINFO', 'CONSUMERS', this.#key, group);
    yield ['consumers', consumers.map((consumer) => [group, ...valuesOf(consumer, 'name')])];
    const argsFor = (from: string, n: number) => ['XPENDING', this.#key, group, from, '+', `${n}`];
    for await (const page of this.#byId<[string, string, number, number]>(argsFor))
      yield ['pending', page.map(([id, consumer, idleMs, count]) => [group, consumer, id, `${idleMs}`, `${count}`])];
  }
}

// Writing

/** The commands that add a part to its key. The caller deletes the key before the first part. */
export function commandsOf(part: Part, expiry: Expiry): Args[] {
  const { key, type, section, rows, isFirst } = part;
  if (type === 'stream') {
    // Create an empty stream by adding an entry that is trimmed at once.
    const creation = isFirst && section !== 'value' ? [['XADD', key, 'MAXLEN', '0', '0-1', '', '']] : [];
    return [
      ...creation,
      ...(section === 'ids' ? rows.flatMap(settableIds) : rows).map((row) => streamCommand(key, section, row)),
    ];
  }
  if (type === 'hash') return [...hashCommands(key, rows, expiry)];
  const name = { list: 'RPUSH', set: 'SADD', zset: 'ZADD' }[type];
  return [[name, key, ...rows.flatMap((row) => (type === 'zset' ? row.toReversed() : row))]];
}

/** Margin for a cluster clock that runs ahead, so that the maximum date is not refused. */
const maxSkewMs = 86_400_000;

/**
 * Yields one command per group of adjacent fields with equal expiry. That keeps their order, and sets TTLs atomically.
 */
function* hashCommands(key: string, rows: readonly Row[], expiry: Expiry): Generator<Args> {
  for (let from = 0, to = 0; from < rows.length; from = to) {
    const first = rows[from]!;
    while (to < rows.length && rows[to]![2] === first[2]) to++;
    const pairs = rows.slice(from, to).flatMap((row) => row.slice(0, 2));
    if (isExpiring(first)) {
      const dateMs = Math.floor(Math.min(Number(first[2]), maxFieldDateMs - maxSkewMs));
      yield ['HSETEX', key, ...expiry(dateMs), 'FIELDS', `${to - from}`, ...pairs];
    } else yield ['HSET', key, ...pairs];
  }
}

/**
 * Splits an `ids` row into two if its last id is below its MAXDELETEDID. XSETID refuses that combination in one call,
 * so the first row sets MAXDELETEDID and the second lowers the last id.
 */
function settableIds(row: Row): Row[] {
  const [lastId, , deletedId = '0-0'] = row;
  return numberOf(lastId!) < numberOf(deletedId) ? [row.with(0, deletedId), [lastId!]] : [row];
}

function streamCommand(key: string, section: Section, row: Row): Args {
  /** Returns the option `name` with the value `row[place]`, or nothing if the row is too short. */
  const option = (name: string, index: number): Args => (index < row.length ? [name, row[index]!] : []);
  switch (section) {
    case 'value':
      return ['XADD', key, ...row];
    case 'ids':
      return ['XSETID', key, row[0]!, ...option('ENTRIESADDED', 1), ...option('MAXDELETEDID', 2)];
    case 'groups':
      return ['XGROUP', 'CREATE', key, ...row.slice(0, 2), ...option('ENTRIESREAD', 2)];
    case 'consumers':
      return ['XGROUP', 'CREATECONSUMER', key, ...row];
    case 'pending':
      return ['XCLAIM', key, row[0]!, row[1]!, '0', row[2]!, 'IDLE', row[3]!, 'RETRYCOUNT', row[4]!, 'FORCE', 'JUSTID'];
  }
}
