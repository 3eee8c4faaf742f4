/**
 * Finds the keys in which a cluster differs from a running Redis. It only reads, and its memory does not grow with the
 * data: it scans Redis and compares each key with its copy, and then scans the cluster for keys that Redis lacks.
 *
 * Both sides may be in use, and a copy may lag. So a key that differs is read three more times, and is reported only if
 * it never agrees. If both sides have changed meanwhile, it is undecided.
 */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../client/address.js';
import { DATABASE_COUNT } from '../../shared/protocol/databases.js';
import { Failure } from '../../shared/protocol/resp-client.js';
import { CliError, printable } from '../terminal/report.js';
import { ClusterReader } from './cluster-reader.js';
import type { Ask } from './collections.js';
import { type Allowances, compareKey, type Mismatch, type ObservedValue, type Pair } from './compare-key.js';
import { comparableKeys } from './compare-tables.js';
import { displayKey } from './import-stats.js';
import { isDataKey, POSITION_KEY } from './position.js';
import { databasesIn, isShard, keyPages, Redis, readsAllKeys } from './redis.js';
import type { Args } from './source.js';

export interface Difference {
  /** The database number in the cluster. */
  readonly database: number;
  readonly key: string;
  /** `missing`: only Redis has the key. `extra`: only the cluster has it. */
  readonly kind: Mismatch['kind'] | 'undecided';
  readonly what: string;
}

export const describeDifference = ({ database, key, kind, what }: Difference): string =>
  `${kind} ${displayKey(key)}${database === 0 ? '' : ` in database ${database}`} (${printable(what)})`;

export interface CompareOptions {
  /** The cluster database to compare. If this or the Redis URL names one, the other side defaults to 0. */
  readonly db?: number | undefined;
  /** By how much two TTLs may differ. An import extends them by the time that their commands wait. */
  readonly ttlToleranceMs?: number | undefined;
  readonly allows?: Allowances;
  /** Whether the indexes of a table may have other tokens. A mirror must have the same. */
  readonly ignoresTokens?: boolean;
  /** Called after each page of keys is checked. */
  readonly onProgress?: (side: 'source' | 'cluster', keys: number) => void;
}

const keysAtOnce = 64;
/** Up to this many differing keys are rechecked together, sharing the pauses. */
const maxSuspects = 10_000;
const pausesMs = [100, 400, 1_000];

/** Yields the keys that differ. A key may rarely be yielded twice, as SCAN can repeat keys. Throws CliError. */
export async function* differences(
  url: Address,
  addresses: readonly Address[],
  options: CompareOptions = {},
): AsyncGenerator<Difference> {
  const [redis, cluster] = [await Redis.open(url), new ClusterReader(addresses)];
  try {
    const info = String(await redis.askOne(['INFO']));
    if (isShard(info)) throw new CliError('this is one node of a Redis Cluster, which has only some of the keys');
    const [source, copy] = [checkedAsk(redis), checkedAsk(cluster)];
    if (!(await readsAllKeys(source))) throw new CliError('the Redis user may read only some keys; it needs ~*');
    if (!(await readsAllKeys(copy))) throw new CliError('this user may read only some keys; pass another with --user');
    const isShifted = cluster.expect(await copy(['EXISTS', POSITION_KEY])) === 1;
    const usedDatabases = databasesIn(info);
    for (const [sourceDatabase, database] of databasePairs(url, options, usedDatabases)) {
      const selectReply = sourceDatabase === (url.database ?? 0) ? 'OK' : await source(['SELECT', `${sourceDatabase}`]);
      if (usedDatabases.includes(sourceDatabase)) redis.expect(selectReply);
      const pair = {
        source: selectReply instanceof Failure ? emptyDatabase : source,
        copy: (await cluster.select(database)) ? copy : emptyDatabase,
        fieldTtls: redis.fieldTtls.bind(redis),
        isShifted,
        toleranceMs: options.ttlToleranceMs ?? 5_000,
        allows: options.allows,
      };
      yield* new Comparison(pair, database, options).run();
    }
  } catch (error) {
    throw error instanceof Failure ? new CliError(`cannot compare: ${error.text}`) : error;
  } finally {
    redis.close();
    cluster.close();
  }
}

/** Wraps a side's `askOne` to throw login and command permission errors. Other errors are returned as replies. */
const checkedAsk =
  (side: Redis | ClusterReader): Ask =>
  async (args) => {
    const reply = await side.askOne(args);
    const isRefused = reply instanceof Failure && /^(NOAUTH|NOPERM .*command)/.test(reply.text);
    return isRefused ? side.expect(reply) : reply;
  };

const emptyDatabase: Ask = async ([name]) => (name === 'SCAN' ? ['0', []] : name === 'TYPE' ? 'none' : 0);

function databasePairs(
  { database }: Address,
  { db }: CompareOptions,
  usedDatabases: readonly number[],
): [number, number][] {
  if (database !== undefined || db !== undefined) return [[database ?? 0, db ?? 0]];
  return [...new Set([...Array(DATABASE_COUNT).keys(), ...usedDatabases])].map((number) => [number, number]);
}

interface Suspect extends Mismatch {
  readonly hasChanged: readonly [source: boolean, copy: boolean];
}

const digestOf = (seen: ObservedValue): ObservedValue =>
  typeof seen === 'number' ? seen : createHash('sha256').update(seen, 'latin1').digest('base64');

/** Compares one database. */
class Comparison {
  readonly #pair: Pair;
  readonly #database: number;
  readonly #options: CompareOptions;
  readonly #suspects = new Map<string, Suspect>();

  constructor(pair: Pair, database: number, options: CompareOptions) {
    this.#pair = pair;
    this.#database = database;
    this.#options = options;
  }

  async *run(): AsyncGenerator<Difference> {
    const { source, copy } = this.#pair;
    for (const side of ['source', 'cluster'] as const)
      for await (const page of keyPages(side === 'source' ? source : copy)) {
        const keys = page.filter((key) => isDataKey(this.#database, key));
        const compared = this.#options.ignoresTokens ? await comparableKeys([source, copy], keys) : keys;
        await this.#check(side === 'source' ? compared : await this.#absentInSource(compared));
        this.#options.onProgress?.(side, keys.length);
        if (this.#suspects.size >= maxSuspects) yield* this.#recheckSuspects();
      }
    yield* this.#recheckSuspects();
  }

  async #absentInSource(keys: Args): Promise<Args> {
    const counts = await Promise.all(keys.map((key) => this.#pair.source(['EXISTS', key])));
    return keys.filter((_, i) => counts[i] !== 1);
  }

  async #check(keys: Args): Promise<void> {
    for (let at = 0; at < keys.length; at += keysAtOnce)
      await Promise.all(
        keys.slice(at, at + keysAtOnce).map(async (key) => this.#recordResult(key, await compareKey(this.#pair, key))),
      );
  }

  #recordResult(key: string, mismatch: Mismatch | undefined): void {
    if (!mismatch) return void this.#suspects.delete(key);
    const previousSuspect = this.#suspects.get(key);
    const seen = [digestOf(mismatch.seen[0]), digestOf(mismatch.seen[1])] as const;
    const hasSideChanged = (side: 0 | 1): boolean => {
      const [oldValue = seen[side], newValue] = [previousSuspect?.seen[side], seen[side]];
      // Dates are compared with a tolerance. Texts must be equal, because their numeric distance is NaN.
      const isSame = oldValue === newValue || Math.abs(Number(oldValue) - Number(newValue)) <= this.#pair.toleranceMs;
      return previousSuspect?.hasChanged[side] || !isSame;
    };
    this.#suspects.set(key, { ...mismatch, seen, hasChanged: [hasSideChanged(0), hasSideChanged(1)] });
  }

  async *#recheckSuspects(): AsyncGenerator<Difference> {
    for (const ms of pausesMs) {
      if (this.#suspects.size > 0) await sleep(ms);
      await this.#check([...this.#suspects.keys()]);
    }
    for (const [key, { kind, what, hasChanged }] of this.#suspects)
      yield { database: this.#database, key, what, kind: hasChanged.every(Boolean) ? 'undecided' : kind };
    this.#suspects.clear();
  }
}
