/**
 * What work on a View has read, and how its changes are written if all of that is still true. There are two ways:
 *
 * - `KeyReads` watches keys and writes with EXEC. It serves work that names its keys.
 * - `RangeReads` is a transaction of the line protocol, which can also depend on which keys there are.
 */
import type { RespValue } from '../../protocol/resp-client.js';
import { batchesOf, type Command } from '../batches.js';
import { maxFoundBytes } from '../listing/listing.js';
import { Failure } from '../reply.js';
import { bytesIn } from './bytes.js';
import type { Change, Loaded, State, View } from './view.js';

/** Sends commands together, and returns their replies. Rejects with the first error in them. */
export type Ask = (...commands: readonly (readonly string[])[]) => Promise<readonly RespValue[]>;

export type Changes = Pick<View, 'changes' | 'isCleared'>;

export interface Reads extends State {
  /** Reads values, and the deadlines of keys whose values are read before or now. */
  read(keys: readonly string[], deadlines: readonly string[]): Promise<void>;
  /** Writes what has changed. False: something that was read has changed, and nothing was written. */
  write(changes: Changes): Promise<boolean>;
  /** Ends without a write or a check. */
  drop(): Promise<unknown>;
}

const maxValueBytes = 64 * 1024 ** 2;
const tooLong = new Failure(`ERR a script may read ${maxValueBytes} bytes of values; nothing was done`);

abstract class Loading {
  readonly values = new Map<string, string | null>();
  readonly deadlines = new Map<string, Loaded>();
  readonly ranges = new Map<string, readonly string[]>();
  count: number | undefined;
  #valueBytes = 0;

  protected note(keys: readonly string[], values: readonly (string | null)[]): void {
    keys.forEach((key, i) => {
      this.values.set(key, values[i]!);
      this.#valueBytes += values[i]?.length ?? 0;
    });
    if (this.#valueBytes > maxValueBytes) throw tooLong;
  }
}

/** Keys that are read together. */
const readTogether = 100;

function* partsOf(keys: readonly string[]): Generator<readonly string[]> {
  for (let at = 0; at < keys.length; at += readTogether) yield keys.slice(at, at + readTogether);
}

export class KeyReads extends Loading implements Reads {
  readonly #ask: Ask;
  /** How often something was read. All values of one reading are of one moment, which needs no check. */
  #readings = 0;
  readonly #isWatching: boolean;

  /** `isWatching`: the connection watches keys already. */
  constructor(ask: Ask, isWatching: boolean) {
    super();
    this.#ask = ask;
    this.#isWatching = isWatching;
  }

  async read(keys: readonly string[], deadlines: readonly string[]): Promise<void> {
    // A deadline counts only if the value of its key is watched before.
    const readings = [
      ...[...partsOf(keys)].map((part) => () => this.#readValues(part)),
      ...[...partsOf(deadlines)].map((part) => () => this.#readDeadlines(part)),
    ];
    // A few leave together.
    for (let at = 0; at < readings.length; at += 2)
      await Promise.all(readings.slice(at, at + 2).map((reading) => reading()));
  }

  async #readValues(keys: readonly string[]): Promise<void> {
    this.#readings++;
    const values = await this.#ask(['WATCH', ...keys], ['MGET', ...keys]).then(
      ([, found]) => found as readonly (string | null)[],
      (error) => {
        if (error instanceof Failure && error.text.startsWith('ERR reply of more than')) return undefined;
        throw error;
      },
    );
    if (values) return this.note(keys, values);
    // Too long for one reply, so they may be of several moments. Of very many watched keys, the kernel guards those of
    // the last WATCH against coming and going (assembly/front/redis/watch.ts).
    this.#readings++;
    const [, ...found] = await this.#ask(['WATCH', ...keys], ...keys.map((key) => ['GET', key]));
    this.note(keys, found as readonly (string | null)[]);
  }

  async #readDeadlines(keys: readonly string[]): Promise<void> {
    this.#readings++;
    const commands = keys.flatMap((key) => [
      ['PTTL', key],
      ['PEXPIRETIME', key],
    ]);
    const times = (await this.#ask(...commands)) as readonly number[];
    keys.forEach((key, i) => {
      this.deadlines.set(key, { left: times[2 * i]!, date: times[2 * i + 1]! });
    });
  }

  async write({ changes, isCleared }: Changes): Promise<boolean> {
    const writes = [...(isCleared ? [['FLUSHALL']] : []), ...changes.flatMap(commandFor)];
    const batches = batchesOf(writes);
    if (batches.length > 1) return this.#writeMany(batches);
    if (writes.length > 0 || this.#readings > 1 || this.#isWatching)
      return (await this.#ask(['MULTI'], ...writes, ['EXEC'])).at(-1) !== null;
    await this.drop();
    return true;
  }

  async #writeMany(batches: readonly (readonly Command[])[]): Promise<boolean> {
    try {
      await this.#ask(['MULTI']);
      for (const batch of batches) await this.#ask(...batch);
    } catch (error) {
      await this.#ask(['DISCARD']).catch(() => {});
      throw error;
    }
    return (await this.#ask(['EXEC']))[0] !== null;
  }

  drop(): Promise<unknown> {
    return this.#ask(['UNWATCH']);
  }
}

/** The command that makes a change, if there is something to do. */
function commandFor({ key, value, deadline, before }: Change): readonly Command[] {
  if (value === null) return before === null ? [] : [['DEL', key]];
  if (deadline === 'none') return [['SET', key, value]];
  if (deadline === 'kept') return [['SET', key, value, 'KEEPTTL']];
  const [option, ms] = 'date' in deadline ? ['PXAT', deadline.date] : ['PX', deadline.lifetime];
  return [['SET', key, value, option as string, String(ms)]];
}

/** As many keys of ranges can a transaction depend on that writes (docs/commands.md). */
const maxKeys = 1_000_000;
/** Keys that one RANGE lists. */
const pageKeys = 10_000;
/** The longest time to live of the line protocol, ms. */
const longestMs = 1e13;
const tooMany = new Failure(
  `ERR scripts, and commands between MULTI and EXEC, can list ${maxKeys} keys of ${maxFoundBytes} bytes in all, and here are more; nothing was done`,
);
/** Errors after which nothing was written, and the work can begin again. */
const again = /^ERR (conflict|aborted) /;

export class RangeReads extends Loading implements Reads {
  /** Asks on a connection that has begun a transaction. */
  readonly #ask: Ask;
  readonly #now: () => number;
  /** PTTL tells the time that was left then. */
  readonly #begunAt: number;
  #keys = 0;
  #bytes = 0;

  /** `now`: the wall clock, ms. */
  constructor(ask: Ask, now: () => number) {
    super();
    this.#ask = ask;
    this.#now = now;
    this.#begunAt = now();
  }

  async read(keys: readonly string[], deadlines: readonly string[]): Promise<void> {
    for (const part of partsOf(keys)) {
      const replies = (await this.#ask(...part.map((key) => ['GET', key]))) as readonly string[];
      this.note(
        part,
        replies.map((reply) => (reply === '(nil)' ? null : bytesIn(parsed(reply) as string))),
      );
    }
    for (const key of deadlines) {
      const left = Number(/-?\d+/.exec((await this.#ask(['PTTL', key]))[0] as string)![0]);
      this.deadlines.set(key, { left, date: left < 0 ? left : this.#begunAt + left });
    }
  }

  async range(prefix: string): Promise<void> {
    const found: string[] = [];
    let bytes = 0;
    for (let from: string | null = prefix; from !== null; ) {
      const [reply] = await this.#ask(['RANGE', from, endOf(prefix), 'LIMIT', String(pageKeys)]);
      const page = parsed(reply!) as { readonly keys: readonly string[]; readonly next: string | null };
      for (const text of page.keys) {
        const key = bytesIn(text);
        found.push(key);
        bytes += key.length;
      }
      if (this.#keys + found.length > maxKeys || this.#bytes + bytes > maxFoundBytes) throw tooMany;
      from = page.next === null ? null : bytesIn(page.next);
    }
    this.#keys += found.length;
    this.#bytes += bytes;
    this.ranges.set(prefix, found);
  }

  /**
   * Makes sure that the changes can be written. A transaction of the line protocol deletes keys one by one, so all must
   * be known if all were deleted.
   */
  async prepare({ isCleared }: Changes): Promise<void> {
    if (isCleared && !this.ranges.has('')) await this.range('');
  }

  async countAll(): Promise<void> {
    this.count = Number(/\d+/.exec((await this.#ask(['COUNT']))[0] as string)![0]);
  }

  async write({ changes, isCleared }: Changes): Promise<boolean> {
    const kept = new Set(changes.filter(({ value }) => value !== null).map(({ key }) => key));
    const deleted = isCleared
      ? this.ranges.get('')!.filter((key) => !kept.has(key))
      : changes.filter(({ value, before }) => value === null && before !== null).map(({ key }) => key);
    const writes = changes.flatMap((change) => this.#lineFor(change));
    for (let i = 0; i < deleted.length; i += 100) writes.push(['DEL', ...deleted.slice(i, i + 100)]);
    try {
      // A COMMIT writes the rest, if a node without memory has refused a command before it.
      for (const batch of batchesOf(writes)) await this.#ask(...batch);
      await this.#ask(['COMMIT']);
      return true;
    } catch (error) {
      if (error instanceof Failure && again.test(error.text)) return false;
      throw error;
    }
  }

  drop(): Promise<unknown> {
    return this.#ask(['ROLLBACK']);
  }

  #lineFor({ key, value, deadline, before }: Change): readonly Command[] {
    if (value === null) return [];
    if (deadline === 'none') return [['SET', key, value]];
    // Both keep the deadline, and the value is known to be the old one.
    if (deadline === 'kept') return value === before ? [] : [['CAS', key, before!, value]];
    // A time to live begins at COMMIT, which may be seconds after BEGIN.
    const ms = 'date' in deadline ? deadline.date - this.#now() : deadline.lifetime;
    return [['SET', key, value, 'PX', String(Math.min(Math.max(Math.round(ms), 1), longestMs))]];
  }
}

function parsed(reply: RespValue): unknown {
  return JSON.parse(Buffer.from(reply as string, 'latin1').toString('utf8'));
}

/** The first key after those with a prefix; empty: there is none. */
function endOf(prefix: string): string {
  let last = prefix.length - 1;
  while (prefix[last] === '\xff') last--;
  return last < 0 ? '' : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}
