/**
 * Finds the keys of a cluster that a source lacks, for `import --delete-extra`. The names of both sides go to a
 * temporary file in buckets, so only one bucket of them is in memory at a time.
 */
import type { Address } from '../../client/address.js';
import { defaultLimits } from '../../core/store/store.js';
import { DATABASE_COUNT, isDatabase } from '../../shared/protocol/databases.js';
import { ownerKey } from '../../shared/protocol/lock-keys.js';
import { Failure } from '../../shared/protocol/resp-client.js';
import { CliError } from '../terminal/report.js';
import { ClusterReader } from './cluster-reader.js';
import { split } from './collections.js';
import { isDataKey } from './position.js';
import { keyPages } from './redis.js';
import { hashOf } from './scratch.js';
import { type Args, type Origin, reasons } from './source.js';
import { Spool } from './spool.js';

const bucketCount = 256;
const blockBytes = 16 * 1024;

const bucketOf = (name: string): number => (hashOf(name) >>> 8) % bucketCount;

/** A disk-backed set of names. A name is one character for the database, followed by the key. */
class Names {
  readonly #spool = new Spool(1024 ** 2);
  readonly #buckets = Array.from({ length: bucketCount }, () => ({ blocks: [] as number[], rest: '' }));

  add(database: number, key: string): void {
    const name = String.fromCharCode(database) + key;
    const bucket = this.#buckets[bucketOf(name)]!;
    bucket.rest += `${JSON.stringify(name)},`;
    if (bucket.rest.length < blockBytes) return;
    bucket.blocks.push(this.#spool.add(Buffer.from(bucket.rest, 'latin1'), 0));
    bucket.rest = '';
  }

  *inBucket(index: number): Generator<string> {
    const { blocks, rest } = this.#buckets[index]!;
    const namesIn = (block: string): Args => JSON.parse(`[${block.slice(0, -1)}]`);
    for (const position of blocks) yield* namesIn(this.#spool.read(position));
    yield* namesIn(rest);
  }
}

const absentReasons: readonly (string | undefined)[] = [reasons.expired, reasons.gone, reasons.empty];

/**
 * Drops the keys that have an owner key. No export has a leased key, and deleting it would give the lease to a rival. A
 * key whose lease another write has ended is dropped too, until the owner's next renewal or the end of its TTL.
 */
async function withoutLeased(cluster: ClusterReader, keys: Args): Promise<Args> {
  const parts = split(keys.map((key) => [ownerKey(key)]));
  const replies = await Promise.all(parts.map((rows) => cluster.askOne(['MGET', ...rows.flat()])));
  const owners = replies.flatMap((reply) => cluster.expect(reply));
  const ofEtcd = await leasedByEtcd(cluster, keys);
  return keys.filter((key, at) => owners[at] === null && !ofEtcd.has(key));
}

/** A node without the command has no history, and so none of etcd's leases. */
async function leasedByEtcd(cluster: ClusterReader, keys: Args): Promise<ReadonlySet<unknown>> {
  const parts = split(keys.map((key) => [key]));
  const replies = await Promise.all(parts.map((rows) => cluster.askOne(['HISTORY', 'LEASED', ...rows.flat()])));
  const known = replies.filter((reply) => !(reply instanceof Failure && /^ERR unknown command/i.test(reply.text)));
  return new Set(known.flatMap((reply) => cluster.expect(reply)));
}

export class ExtraKeys {
  /** The number of cluster keys within the source's scope. */
  total = 0;
  readonly #sourceNames = new Names();
  readonly #clusterNames = new Names();
  readonly #databases = new Set<number>();
  #isEmpty = true;

  /** Protects a source key from deletion, even a skipped one, unless the source no longer has it. */
  spare(database: number, key: string, skipped: string | undefined): void {
    if (!isDatabase(database) || key.length > defaultLimits.maxKey) return;
    this.#databases.add(database);
    if (absentReasons.includes(skipped)) return;
    this.#sourceNames.add(database, key);
    this.#isEmpty = false;
  }

  /**
   * Lists the cluster's keys within the source's scope: keys with the source's prefix, in databases where the source
   * has keys. `allDatabases` includes every database, unless the source covers only one. Call this after reading the
   * whole source.
   */
  async search(
    addresses: readonly Address[],
    { prefix = '', database: onlyDatabase }: Origin,
    allDatabases = false,
    select = async (_database: number, keys: Args) => keys,
  ) {
    if (this.#isEmpty)
      throw new CliError('the source has no keys, so --delete-extra deletes nothing; to delete all keys, use FLUSHDB');
    if (allDatabases && onlyDatabase === undefined)
      for (const one of Array(DATABASE_COUNT).keys()) this.#databases.add(one);
    const cluster = new ClusterReader(addresses);
    try {
      for (const database of this.#databases) {
        if (!(await cluster.select(database))) continue;
        for await (const keys of keyPages(async (args) => cluster.expect(await cluster.askOne(args)))) {
          const inScope = keys.filter((one) => one.startsWith(prefix) && isDataKey(database, one));
          for (const key of await select(database, await withoutLeased(cluster, inScope))) {
            this.#clusterNames.add(database, key);
            this.total++;
          }
        }
      }
    } finally {
      cluster.close();
    }
  }

  /** Yields each extra key once, in pages. Call after `search`. */
  *pages(): Generator<readonly [database: number, keys: Args]> {
    for (let bucket = 0; bucket < bucketCount; bucket++) {
      const extraNames = new Set(this.#clusterNames.inBucket(bucket));
      for (const name of this.#sourceNames.inBucket(bucket)) extraNames.delete(name);
      for (const database of this.#databases) {
        const keys = [...extraNames].filter((name) => name.charCodeAt(0) === database).map((name) => name.slice(1));
        if (keys.length > 0) yield [database, keys];
      }
    }
  }

  count(): number {
    let count = 0;
    for (const [, keys] of this.pages()) count += keys.length;
    return count;
  }
}
