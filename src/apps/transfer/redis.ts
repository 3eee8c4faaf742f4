/**
 * Reads the keys of a running Redis by SCAN, with their TTLs. It only reads. The strings of a page of keys take
 * two or three round trips: lengths first, so that values are fetched in groups of bounded size, and oversized values
 * are skipped. Collections are read in groups too, whose first pages share their round trips.
 */

import { randomUUID } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Address, formatAddress, withoutLogin } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { encodeLine } from '../../client/line-codec.js';
import { dial, type TlsOptions } from '../../client/tls.js';
import { readUrl } from '../../client/url.js';
import { maxLimits } from '../../execution/commands/limits.js';
import { toLatin1 } from '../../shared/base/latin1.js';
import { passwordVariants } from '../../shared/base/secret-text.js';
import { lacksCa, whyClosed } from '../../shared/env/reasons.js';
import { DATABASE_COUNT, isDatabase } from '../../shared/protocol/databases.js';
import { Failure, ReplyDecoder, type RespValue, respRequest } from '../../shared/protocol/resp-client.js';
import { parseStatus } from '../../shared/protocol/status.js';
import { CliError, printable, printNotice } from '../terminal/report.js';
import { type Ask, partsOf, skipReasonFor } from './collections.js';
import { type Read, readerOf, waitForOpen } from './download.js';
import {
  type Args,
  type Findings,
  type Item,
  isCollectionType,
  type Part,
  reasons,
  type Skip,
  type Source,
} from './source.js';

const pageKeys = 2_000;
const groupBytes = 1024 ** 2;
const groupCollections = 64;
const statusTimeoutMs = 5_000;
const { valueBytes } = maxLimits;

/** Parses the source's URL. `tls` is used only for `rediss://`. Throws CliError. */
export function parseUrl(text: string, tls: TlsOptions): Address {
  const url = readUrl(text);
  if (url) return { ...url, tls: url.tls && tls, password: url.password || process.env.REDISCLI_AUTH || undefined };
  const form = 'redis://[[user:]password@]host[:port][/database], with special characters percent-encoded';
  throw new CliError(`'${withoutLogin(text)}' is not a Redis address; it should be ${form}`, 2);
}

/**
 * The arguments of AUTH to try in turn. A single word before the @ is a password, as for redis-cli, or else a user that
 * needs none. It is tried as a password first, because Redis logs refused user names, which would leak a password.
 */
function loginsOf({ user, password }: Address): Args[] {
  if (password !== undefined)
    return passwordVariants(password).map((one) => (user === undefined ? [one] : [user, one]));
  return user === undefined ? [] : [[user], [user, '']];
}

/** Connects to the source. Avoids `dial` for a plain URL, because `dial` would apply the cluster's TLS options. */
const dialSource = (url: Address) => (url.tls ? dial(url) : { socket: connect(url.port, url.host), opens: 'connect' });

/**
 * The id of the cluster, if the source is a node of Distributed. Only the line protocol's STATUS has it. A server with
 * a `run_id` is Redis, and need not be asked.
 */
export async function clusterIdOf(url: Address): Promise<string | undefined> {
  const { socket, opens } = dialSource(url);
  const read = readerOf(socket, statusTimeoutMs);
  const lines = [...loginsOf(url).map((login) => ['AUTH', ...login]), ['STATUS']];
  let text = '';
  try {
    await waitForOpen(socket, opens);
    socket.write(Buffer.concat(lines.map((line) => encodeLine(line))));
    for (let bytes = await read(); bytes; bytes = await read()) {
      text += bytes.toString('latin1');
      if (text.split('\n').length > lines.length) break;
    }
  } catch {
    // Ignore errors: a server that does not speak the line protocol is not a Distributed node.
  }
  socket.destroy();
  return parseStatus(text.split('\n')[lines.length - 1] ?? '').cluster ?? undefined;
}

export const selfImportMessage =
  'the source is this cluster itself, whose keys the import would damage; check the URL and --at';

/** Advice for Redis errors, by error code. */
const remedies: readonly (readonly [RegExp, string])[] = [
  [/^(NOAUTH|WRONGPASS)/, 'set REDISCLI_AUTH to its password, and put a user in the address: redis://user@host'],
  [/^NOPERM/, 'its user needs the permissions +@read +select'],
];

/** Pipelines the commands of one event loop turn as a batch, sent after the previous batch's replies. */
export function autoPipeline(send: (commands: readonly Args[]) => Promise<RespValue[]>): Ask {
  const queuedCommands: Args[] = [];
  let replies = Promise.resolve<RespValue[]>([]);
  return async (args) => {
    const index = queuedCommands.push(args) - 1;
    if (index === 0) replies = replies.then(() => nextTurn()).then(() => send(queuedCommands.splice(0)));
    return (await replies)[index]!;
  };
}

/** The server does not answer, or has closed the connection. */
export class Unreachable extends CliError {}

export class Redis {
  readonly #name: string;
  readonly #socket: Socket;
  readonly #read: Read;
  readonly #decoder = new ReplyDecoder();
  #supportsFieldTtls = true;
  readonly askOne = autoPipeline((commands) => this.ask(commands));

  private constructor(name: string, socket: Socket) {
    this.#name = name;
    this.#socket = socket;
    this.#read = readerOf(socket);
  }

  static async open(url: Address): Promise<Redis> {
    const { socket, opens } = dialSource(url);
    const redis = new Redis(`Redis at ${formatAddress(url)}`, socket.setNoDelay());
    await waitForOpen(socket, opens).catch((error: Error) => {
      if (lacksCa(error)) throw redis.#readError(`${whyClosed(error)}; pass --redis-ca`);
      throw redis.#readError(whyClosed(error), Unreachable);
    });
    const ask = (commands: readonly Args[]) =>
      redis.ask(commands).catch((error: Error) => {
        if (!url.tls) error.message += '; if it speaks TLS, use rediss://';
        throw error;
      });
    // A server that requires TLS must get no password. It closes the connection, or refuses as a node does.
    let [answer] = url.tls || loginsOf(url).length === 0 ? [] : await ask([['PING']]);
    if (answer instanceof Failure && answer.text.startsWith('ERR protocol ')) redis.expect(answer);
    for (const login of loginsOf(url)) {
      [answer] = await ask([['AUTH', ...login.map(toLatin1)]]);
      if (!(answer instanceof Failure)) break;
    }
    // A failed login ends the import even if the default user may read, because that user may see other keys.
    redis.expect(answer);
    const select = url.database ? [['SELECT', String(url.database)]] : [];
    for (const reply of await ask([...select, ['SCAN', '0', 'COUNT', '1']])) redis.expect(reply);
    return redis;
  }

  /** Connects to a node of the cluster, with the TLS and the login of this program. */
  static async openNode(address: Address): Promise<Redis> {
    const login = await Connection.checkedLogin(address).catch((error: Error) => {
      throw new CliError(error.message);
    });
    const { socket, opens } = dial(address, { noDelay: true });
    const node = new Redis(formatAddress(address), socket);
    await waitForOpen(socket, opens).catch((error: Error) => {
      throw node.#readError(whyClosed(error));
    });
    const [answer] = await node.ask(login ? [['AUTH', toLatin1(login.user), toLatin1(login.password)]] : []);
    const [selectReply] = await node.ask(address.database ? [['SELECT', `${address.database}`]] : []);
    const refusal = [login?.isOptional ? undefined : answer, selectReply].find((one) => one instanceof Failure);
    if (!refusal) return node;
    node.close();
    throw node.#readError(refusal.text);
  }

  /** Sends the commands together, and resolves with their replies. */
  async ask(commands: readonly Args[]): Promise<RespValue[]> {
    this.#socket.write(commands.map(respRequest).join(''), 'latin1');
    const replies: RespValue[] = [];
    while (replies.length < commands.length) {
      const bytes = await this.#read().catch((error: Error) => error);
      if (bytes === undefined || bytes instanceof Error) throw this.#readError(whyClosed(bytes), Unreachable);
      const decoded = this.#decoder.push(bytes.toString('latin1'));
      if (!decoded) throw this.#readError('it does not answer as Redis does');
      replies.push(...decoded);
    }
    return replies;
  }

  /** Implements `FieldTtls` with HPTTL. Returns undefined if the server lacks or refuses that command. */
  async fieldTtls(key: string, fields: Args): Promise<readonly number[] | undefined> {
    if (!this.#supportsFieldTtls) return undefined;
    const requestedAtMs = Date.now();
    const reply = await this.askOne(['HPTTL', key, 'FIELDS', `${fields.length}`, ...fields]);
    if (!(reply instanceof Failure)) return (reply as number[] | null)?.map((ms) => (ms < 0 ? ms : requestedAtMs + ms));
    if (skipReasonFor(reply)) throw reply;
    if (this.#supportsFieldTtls && !/^ERR unknown command/i.test(reply.text))
      printNotice(`cannot copy hash field TTLs, which needs HPTTL: ${reply.text}`);
    this.#supportsFieldTtls = false;
    return undefined;
  }

  /** Returns the reply, or throws if it is an error. */
  expect(reply: RespValue | undefined): RespValue {
    if (!(reply instanceof Failure)) return reply ?? null;
    const remedy = remedies.find(([error]) => error.test(reply.text));
    throw this.#readError(`${reply.text.replace(/\.$/, '')}${remedy ? `; ${remedy[1]}` : ''}`);
  }

  /** Hands the connection over, for a command whose answer is a stream. */
  detach(): { readonly socket: Socket; readonly read: Read } {
    return { socket: this.#socket, read: this.#read };
  }

  close(): void {
    this.#socket.destroy();
  }

  #readError(reason: string, kind = CliError): CliError {
    return new kind(`cannot read ${this.#name}: ${reason}`);
  }
}

const isWrongType = (reply: RespValue | undefined): boolean => reply instanceof Failure && reply.code === 'WRONGTYPE';

/** Whether an INFO reply comes from a node of a Redis Cluster. */
export const isShard = (info: string): boolean => /^cluster_enabled:1/m.test(info);
export const databasesIn = (info: string): number[] =>
  [...info.matchAll(/^db(\d+):keys=[1-9]/gm)].map(([, number]) => Number(number));

/** Tests for `~*` by probing a random key. SCAN cannot tell, because some servers hide unreadable keys. */
export const readsAllKeys = async (ask: Ask): Promise<boolean> =>
  skipReasonFor(await ask(['EXISTS', `\x01${randomUUID()}`])) !== reasons.denied;

/** The keys of a database, page by page. Throws the Failure of a refused SCAN. */
export async function* keyPages(ask: Ask): AsyncGenerator<Args> {
  for (let cursor: string | undefined; cursor !== '0'; ) {
    const page = await ask(['SCAN', cursor ?? '0', 'COUNT', String(pageKeys)]);
    if (page instanceof Failure) throw page;
    const [next, keys] = page as readonly [string, Args];
    cursor = next;
    yield keys;
  }
}

/** Connects to Redis, and returns its keys as a `Source`. The connection stays open until the process ends. */
export async function redisKeys(
  text: string,
  tls: TlsOptions,
  allDatabases = false,
  { libraries, refusePartial, origin = {} }: Partial<Findings> = {},
): Promise<Source> {
  const url = parseUrl(text, tls);
  if (allDatabases && url.database !== undefined)
    throw new CliError(`--all-databases copies every database; leave out the /${url.database}`, 2);
  const redis = await Redis.open(url);
  // Either command may fail: the user may lack permission, and Redis before 7.0 has no functions.
  const [reply, functionList] = await redis.ask([['INFO'], ['FUNCTION', 'LIST', 'WITHCODE']]);
  if (Array.isArray(functionList)) for (const library of functionList as Args[]) libraries?.add(library.at(-1)!);
  const info = String(reply);
  if (!/^run_id:/m.test(info)) origin.cluster = await clusterIdOf(url);
  if (!allDatabases) origin.database = url.database ?? 0;
  const isCluster = isShard(info);
  if (reply instanceof Failure) refusePartial?.('without INFO (+info), Redis may be one node of a Redis Cluster');
  if (isCluster) refusePartial?.('this is one node of a Redis Cluster');
  if (refusePartial && !(await readsAllKeys(redis.askOne))) refusePartial('the Redis user may read only some');
  if (isCluster) printNotice('this is one node of a Redis Cluster; import each of its masters');
  const usedDatabases = databasesIn(info);
  if (allDatabases) {
    if (reply instanceof Failure)
      throw new CliError(`--all-databases needs INFO (+info), which Redis refuses: ${reply.text}`);
    const unsupportedDatabase = usedDatabases.find((number) => !isDatabase(number));
    if (unsupportedDatabase === undefined) return scanAll(redis, isCluster, usedDatabases);
    throw new CliError(
      `Redis has keys in database ${unsupportedDatabase}, and a cluster has 0 to 15; import each one with --db`,
    );
  }
  const { database = 0 } = url;
  const others = usedDatabases.filter((number) => number !== database);
  if (others.length > 0) printNotice(`this copies database ${database}; Redis also has keys in ${others.join(', ')}`);
  return scan(redis, isCluster);
}

/**
 * Scans all databases, not only those in `usedDatabases`, because a Distributed node's INFO may have outdated key
 * counts.
 */
async function* scanAll(redis: Redis, isCluster: boolean, usedDatabases: readonly number[]): Source {
  yield* scan(redis, isCluster);
  for (let database = 1; database < DATABASE_COUNT; database++) {
    const [reply] = await redis.ask([['SELECT', String(database)]]);
    if (reply instanceof Failure && !usedDatabases.includes(database)) continue;
    redis.expect(reply);
    for await (const piece of scan(redis, isCluster)) yield piece.map((item) => ({ ...item, database }));
  }
}

async function* scan(redis: Redis, isCluster: boolean): Source {
  for await (const keys of keyPages(async (args) => redis.expect(await redis.askOne(args)))) {
    yield* fetchKeys(redis, keys, isCluster);
  }
}

/** Reads these keys of the selected database. An absent key is skipped as gone. */
export async function* fetchKeys(redis: Redis, keys: Args, isCluster = false): Source {
  const { groups, collections, skips } = await classifyKeys(redis, keys);
  yield skips;
  for (const group of groups) yield await fetchGroup(redis, group, isCluster);
  for (let at = 0; at < collections.length; at += groupCollections)
    yield* fetchCollections(redis, collections.slice(at, at + groupCollections));
}

type TypedKey = Pick<Part, 'key' | 'type'>;

interface ClassifiedKeys {
  /** The string keys, in groups of bounded size. */
  readonly groups: readonly Args[];
  readonly collections: readonly TypedKey[];
  readonly skips: readonly Skip[];
}

async function classifyKeys(redis: Redis, keys: Args): Promise<ClassifiedKeys> {
  const lengths = await redis.ask(keys.map((key) => ['STRLEN', key]));
  const others = keys.filter((_, i) => isWrongType(lengths[i]));
  const types = (await redis.ask(others.map((key) => ['TYPE', key]))).map((type) => String(redis.expect(type)));
  const reasonFor = (type: string): string =>
    type === 'none' ? reasons.gone : type === 'string' ? reasons.replaced : reasons.type(printable(type));
  const collections: TypedKey[] = [];
  const skips: Skip[] = [];
  for (const [i, key] of others.entries()) {
    const type = types[i]!;
    if (isCollectionType(type)) collections.push({ key, type });
    else skips.push({ key, skipped: reasonFor(type) });
  }
  const groups: string[][] = [];
  let bytes = groupBytes;
  for (const [i, key] of keys.entries()) {
    if (isWrongType(lengths[i])) continue;
    const deniedReason = skipReasonFor(lengths[i]);
    const length = deniedReason ? 0 : Number(redis.expect(lengths[i]));
    if (deniedReason || length > valueBytes)
      skips.push({ key, skipped: deniedReason ?? reasons.longValue(valueBytes) });
    else if (bytes + length < groupBytes) {
      groups.at(-1)!.push(key);
      bytes += length;
    } else {
      groups.push([key]);
      bytes = length;
    }
  }
  return { groups, collections, skips };
}

/** Reads the first parts of all collections in one pipeline, and then the rest of each. */
async function* fetchCollections(redis: Redis, collections: readonly TypedKey[]): Source {
  const requestedAtMs = Date.now();
  const ttls = await redis.ask(collections.map(({ key }) => ['PTTL', key]));
  const readers = collections.map(async function* ({ key, type }, i): AsyncGenerator<Part | Skip, void> {
    const skipped = skipReasonFor(ttls[i]);
    if (skipped) return yield { key, skipped };
    const ttlMs = Number(redis.expect(ttls[i]));
    const keyInfo = { key, type, expiresMs: ttlMs === -1 ? undefined : requestedAtMs + ttlMs };
    yield* partsOf(redis.askOne, keyInfo, redis.fieldTtls.bind(redis));
  });
  try {
    const firstParts = await Promise.all(readers.map((reader) => reader.next()));
    let piece: (Part | Skip)[] = [];
    for (const [i, reader] of readers.entries()) {
      piece.push(firstParts[i]!.value!);
      for await (const part of reader) {
        yield piece;
        piece = [part];
      }
    }
    yield piece;
  } catch (error) {
    if (error instanceof Failure) redis.expect(error);
    throw error;
  }
}

/**
 * Fetches strings and their TTLs; with `singly`, by one MGET per key. Redis refuses an MGET as a whole if its keys are
 * in different slots of a cluster, or if the user may only write one of them, which STRLEN does not reveal.
 */
async function fetchGroup(redis: Redis, keys: Args, singly: boolean): Promise<(Item | Skip)[]> {
  const reads = singly ? keys.map((key) => ['MGET', key]) : [['MGET', ...keys]];
  // Take the time before sending, so that network delay never lengthens a TTL.
  const requestedAtMs = Date.now();
  const replies = await redis.ask([...reads, ...keys.map((key) => ['PTTL', key])]);
  if (!singly && replies[0] instanceof Failure) return fetchGroup(redis, keys, true);
  const values = replies.slice(0, reads.length).flat();
  return keys.map((key, i) => {
    const skipped = skipReasonFor(values[i]);
    if (skipped) return { key, skipped };
    const [value, ttlMs] = [redis.expect(values[i]), Number(redis.expect(replies[reads.length + i]))];
    if (ttlMs === -2) return { key, skipped: reasons.gone };
    // MGET also answers nil for a key of another type.
    if (typeof value !== 'string') return { key, skipped: reasons.replaced };
    return { key, value, expiresMs: ttlMs === -1 ? undefined : requestedAtMs + ttlMs };
  });
}
