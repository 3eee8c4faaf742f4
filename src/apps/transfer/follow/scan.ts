/**
 * Following without PSYNC: a scan copies all keys, and each key that a keyspace event names is copied again.
 *
 * The subscription begins before the scan, and a key leaves the set of changed keys before it is read. So the last
 * write to a key is always followed by a copy. Some writes have no event, which is why `--finish` compares.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../../client/address.js';
import { whyClosed } from '../../../shared/env/reasons.js';
import { Failure, ReplyDecoder, respRequest } from '../../../shared/protocol/resp-client.js';
import { CliError, printNotice } from '../../terminal/report.js';
import { differences } from '../compare.js';
import { fetchKeys, keyPages, Redis } from '../redis.js';
import type { Args } from '../source.js';
import { pluralize } from '../streams.js';
import type { Copy } from './copy.js';
import { FatalError, pauseAfter, redisGoneAdvice } from './errors.js';
import { hasOtherPrimary, identityOf, isSameServer, scanDistrustReason, untrustedError } from './identity.js';
import { isCopyComplete } from './position-record.js';
import { askSource, type Info, infoOf, librariesOf, openSource, sizesIn } from './source-info.js';

const pageKeys = 1_000;
const maxSetBytes = 32 * 1024 ** 2;
/**
 * How often the importer checks its connections and its ownership. It also recopies all streams then, because XACK and
 * XREADGROUP emit no event, but spends at most a tenth of its time on that.
 */
const idleMs = 10_000;

/** Names of keys by database, in bounded memory. */
class KeySet {
  size = 0;
  bytes = 0;
  #keys = new Map<number, Set<string>>();

  /** Returns false if the set is full. */
  add(database: number, key: string): boolean {
    const keys = this.#keys.get(database) ?? new Set();
    if (keys.has(key)) return true;
    if (this.bytes > maxSetBytes) return false;
    // Copy the key, because a slice would keep its whole input chunk alive.
    this.#keys.set(database, keys.add(Buffer.from(key, 'latin1').toString('latin1')));
    this.bytes += key.length + 64;
    this.size++;
    return true;
  }

  /** Yields the keys in pages, and empties the set. */
  *pages(): Generator<readonly [database: number, keys: Args]> {
    const keysByDatabase = this.#keys;
    [this.#keys, this.bytes, this.size] = [new Map(), 0, 0];
    for (const [database, set] of keysByDatabase)
      for (let at = 0, keys = [...set]; at < keys.length; at += pageKeys)
        yield [database, keys.slice(at, at + pageKeys)];
  }
}

/** Checks that keyspace events are on, without changing the setting. Most managed services hide it. */
export async function checkEvents(url: Address): Promise<void> {
  const reply = await askSource(url, ['CONFIG', 'GET', 'notify-keyspace-events']);
  const classes = Array.isArray(reply) ? (reply[1] as string | undefined) : undefined;
  const remedy = 'set notify-keyspace-events to EA in Redis';
  if (classes === undefined) printNotice(`cannot verify that keyspace events are on; unless they are, ${remedy}`);
  else if (!/[KE]/.test(classes) || !(classes.includes('A') || [...'g$lshzxet'].every((one) => classes.includes(one))))
    throw new FatalError(`--scan needs keyspace events of all types; ${remedy}`);
}

const subscription = ['PSUBSCRIBE', '__key*__:*'];
const noEvents = ({ text }: Failure): FatalError =>
  new FatalError(`--scan needs +psubscribe +ping &__key*__:*, but ${text}`);

/** Checks that Redis permits PSUBSCRIBE and PING. Throws the same error as a real subscription would. */
export async function probeEvents(url: Address): Promise<void> {
  for (const command of [subscription, ['PING']]) {
    const reply = await askSource(url, command);
    if (reply instanceof Failure) throw noEvents(reply);
  }
}

/** Copies keys as they are now. A key that Redis lacks is deleted. */
async function recopy(redis: Redis, copy: Copy, database: number, keys: Args, streams?: KeySet): Promise<void> {
  await select(redis, database);
  async function* commands() {
    for await (const piece of fetchKeys(redis, keys))
      for (const item of piece) {
        if ('rows' in item && item.type === 'stream') streams?.add(database, item.key);
        yield [database, copy.rewriter.item(item, streams !== undefined)] as const;
      }
  }
  await copy.write(commands());
}

async function select(redis: Redis, database: number): Promise<void> {
  redis.expect((await redis.ask([['SELECT', `${database}`]]))[0]);
}

export class Scanner {
  readonly #url: Address;
  readonly #copy: Copy;
  readonly #streams = new KeySet();
  #changedKeys = new KeySet();
  /** The number of keys copied by the running scan; undefined once it has finished. */
  #scannedCount: number | undefined = 0;

  /** The server that the user has accepted with --yes. It counts for the first scan only. */
  #acceptedServer: Info | undefined;

  constructor(url: Address, copy: Copy, acceptedServer?: Info) {
    this.#acceptedServer = acceptedServer;
    this.#url = url;
    this.#copy = copy;
  }

  get progress(): string {
    if (this.#scannedCount !== undefined) return `copying: ${pluralize(this.#scannedCount, 'key')}`;
    return `following: ${pluralize(this.#changedKeys.size, 'key')} behind`;
  }

  /**
   * Follows Redis, and reconnects after errors. Each attempt starts with a full scan, as events may have been missed.
   */
  async run(): Promise<never> {
    for (;;) {
      const connections: Redis[] = [];
      try {
        while (connections.length < 2) connections.push(await Redis.open(this.#url));
        const [subscriber, reader] = connections as [Redis, Redis];
        const checkSubscription = await this.#subscribe(subscriber);
        // Identify the server after connecting: if it was replaced in between, the connections fail and copy nothing.
        await this.#follow(reader, await this.#identify(), checkSubscription);
      } catch (error) {
        await pauseAfter(error, isCopyComplete(this.#copy.position) === false ? undefined : redisGoneAdvice);
        await this.#copy.checkOwnership();
      } finally {
        for (const redis of connections) redis.close();
      }
    }
  }

  /** Checks and records the server's identity before anything is copied. Throws if the server is not trusted. */
  async #identify(): Promise<Info> {
    const [info, copy] = [await infoOf(this.#url), this.#copy];
    const isAccepted = this.#acceptedServer !== undefined && this.#acceptedServer.run_id === info.run_id;
    const reason = isAccepted ? undefined : scanDistrustReason(info, copy.position, await copy.keyCount());
    if (reason === undefined) {
      await copy.commit([], { ...identityOf(info), refusedRunId: undefined });
      this.#acceptedServer = undefined;
      return info;
    }
    // Record the refusal. Otherwise a restarted importer would accept the new server once it had enough keys.
    if (!isSameServer(info, copy.position)) await copy.commit([], { refusedRunId: info.run_id });
    throw untrustedError(reason, copy.position);
  }

  /** Subscribes to keyspace events. Resolves with a function that throws if events have been missed since. */
  async #subscribe(redis: Redis): Promise<() => void> {
    const { socket, read } = redis.detach();
    const changedKeys = new KeySet();
    this.#changedKeys = changedKeys;
    const decoder = new ReplyDecoder();
    const readEvents = async (): Promise<void> => {
      const bytes = await read().catch((error: Error) => error);
      if (!Buffer.isBuffer(bytes)) throw new CliError(`lost the keyspace events of Redis: ${whyClosed(bytes)}`);
      for (const reply of decoder.push(bytes.toString('latin1')) ?? []) {
        if (reply instanceof Failure) throw noEvents(reply);
        const [kind, , channel = '', message = ''] = reply as Args;
        const found = kind === 'pmessage' && /^__key(space|event)@(\d+)__:/.exec(channel);
        if (
          found &&
          !changedKeys.add(Number(found[2]), found[1] === 'event' ? message : channel.slice(found[0].length))
        )
          throw new CliError('keys change faster than they can be copied');
      }
    };
    socket.write(respRequest(subscription));
    await readEvents();
    const pingTimer = setInterval(() => socket.write(respRequest(['PING'])), 10_000);
    let subscriptionError: Error | undefined;
    void (async () => {
      while (!subscriptionError)
        subscriptionError = (await readEvents().then(undefined, (error: Error) => error)) ?? undefined;
      clearInterval(pingTimer);
    })();
    return () => {
      if (subscriptionError) throw subscriptionError;
    };
  }

  async #follow(redis: Redis, info: Info, checkSubscription: () => void): Promise<never> {
    const copySet = async (set: KeySet): Promise<void> => {
      checkSubscription();
      for (const [database, keys] of set.pages()) await recopy(redis, this.#copy, database, keys, this.#streams);
    };
    const startMs = performance.now();
    this.#scannedCount = 0;
    await this.#copy.replaceLibraries(await librariesOf(this.#url, info.run_id));
    for await (const [database, keys] of allKeys(info, redis, this.#copy)) {
      await recopy(redis, this.#copy, database, keys, this.#streams);
      this.#scannedCount += keys.length;
      checkSubscription();
      // Copy changed keys only when many have piled up, so a large, busy key is not recopied after every page.
      if (this.#changedKeys.bytes > maxSetBytes / 4) await copySet(this.#changedKeys);
    }
    await this.#copy.commit([], { isComplete: true });
    const seconds = Math.ceil((performance.now() - startMs) / 1_000);
    printNotice(
      `copied ${pluralize(this.#scannedCount, 'key')}, now following; --finish will compare them for about ${seconds} s`,
    );
    this.#scannedCount = undefined;
    for (let [checkMs, streamsDueMs] = [0, 0]; ; await sleep(50)) {
      await copySet(this.#changedKeys);
      if (performance.now() < checkMs) continue;
      // The SELECT keeps the idle connection open. The empty commit detects a takeover by another importer.
      await select(redis, 0);
      await this.#copy.commit([]);
      // Check for a full resync: a replica loads a new primary's snapshot without events or disconnections.
      if (info.role === 'slave' && hasOtherPrimary(await infoOf(this.#url), this.#copy.position.id))
        throw new CliError('Redis has loaded the data of another primary');
      const nowMs = performance.now();
      checkMs = nowMs + idleMs;
      if (nowMs < streamsDueMs) continue;
      await copySet(this.#streams);
      streamsDueMs = performance.now() + 10 * (performance.now() - nowMs);
    }
  }
}

/** The keys of Redis, and then those that only the copy has. */
async function* allKeys(info: Info, redis: Redis, copy: Copy): AsyncGenerator<readonly [database: number, keys: Args]> {
  for (const database of sizesIn(info).keys()) {
    const ask = async (args: Args) => redis.expect((await redis.ask([['SELECT', `${database}`], args]))[1]);
    for await (const keys of keyPages(ask)) yield [database, keys];
  }
  yield* extraKeys(redis, copy);
}

/** The keys that only the copy has. */
async function* extraKeys(redis: Redis, copy: Copy): AsyncGenerator<readonly [database: number, keys: Args]> {
  for await (const [database, keys] of copy.keys()) {
    await select(redis, database);
    const found = await redis.ask(keys.map((key) => ['EXISTS', key]));
    yield [database, keys.filter((_, i) => found[i] !== 1)];
  }
}

/** How many keys a repair would delete. */
export async function countExtraKeys(url: Address, copy: Copy): Promise<number> {
  const redis = await Redis.open(url);
  let count = 0;
  try {
    for await (const [, keys] of extraKeys(redis, copy)) count += keys.length;
    return count;
  } finally {
    redis.close();
  }
}

/**
 * Compares all keys, and recopies those that differ. Redis must have the `runId` in the position, and its writers must
 * have stopped. Resolves with the number of keys deleted because Redis lacks them.
 */
export async function repair(url: Address, copy: Copy, onKeys: (count: number) => void): Promise<number> {
  const differingKeys = new KeySet();
  const flush = async (): Promise<void> => {
    const redis = await openSource(url, copy.position.runId);
    for (const [database, keys] of differingKeys.pages()) await recopy(redis, copy, database, keys);
    redis.close();
  };
  let deletedCount = 0;
  for await (const one of differences(url, copy.members, { onProgress: (_, count) => onKeys(count) })) {
    while (!differingKeys.add(one.database, one.key)) await flush();
    if (one.kind === 'extra') deletedCount++;
  }
  await flush();
  return deletedCount;
}
