/**
 * `distributed/session`: a store for express-session and @fastify/session. It imports neither, so an application
 * installs only the one that it uses.
 *
 * A session is one key with its JSON, as connect-redis stores it, so servers with either store share their sessions.
 * A session id is a secret, and appears in no error message.
 *
 * Invariant: a session object that was loaded is written only while its key exists, so no request can undo a logout.
 */
/// <reference types="node" preserve="true" />
import { EventEmitter } from 'node:events';
import { observed } from './core/observed-promise.js';
import { argumentError, checkNames, checkString, checkTtl, maxTtlMs } from './db/arguments.js';
import { jsonCodec } from './db/codecs.js';
import type { Db } from './db/db.js';
import { isSet } from './db/keys.js';
import { type ExpressClasses, generatedClasses, loadedClasses, type SessionRequest } from './express-classes.js';

export interface SessionStoreOptions {
  /** A session's key is this prefix and its id. Default: `sess:`. */
  readonly prefix?: string | undefined;
  /** The TTL of a session whose cookie has no expiry date. Default: one day. */
  readonly ttlMs?: number | undefined;
  /** Whether a request that does not change its session renews the TTL, with express-session. Default: true. */
  readonly touch?: boolean | undefined;
}

type Callback<Result = never> = (error: Error | null, result?: Result) => void;

interface CookieData {
  readonly expires?: Date | string | false | null;
  readonly originalMaxAge?: number | null;
}

interface StoredSession {
  cookie?: CookieData;
}

const codec = jsonCodec<StoredSession>();
const dayMs = 86_400_000;
const pageSessions = 200;

/**
 * Writes a session only if its generation is unchanged. Takes the id, the expected generation, the session and its TTL.
 * @fastify/session keeps a session's key when it regenerates the session, and changes the generation. That library
 * writes on every request, so with a transaction instead of a script the concurrent requests of one browser would
 * conflict. cjson refuses lone surrogates, so their escapes are changed before decoding.
 */
const compareAndSetScript = String.raw`
local stored = redis.call('GET', KEYS[1])
if not stored then return 0 end
local metadata = cjson.decode((stored:gsub('\\ud', '\\u0'))).__fastifySessionMetadata
if (metadata and metadata.generation or ARGV[1]) ~= ARGV[2] then return 0 end
if tonumber(ARGV[4]) > 0 then redis.call('SET', KEYS[1], ARGV[3], 'PX', ARGV[4]) else redis.call('DEL', KEYS[1]) end
return 1`;

/** A session store for express-session and `@fastify/session`. */
class SessionStore extends EventEmitter {
  /** Gives a request a new id and an empty session. express-session sets it on its store. */
  declare generate?: (request: object) => void;
  readonly #db: Db;
  readonly #prefix: string;
  readonly #ttlMs: number;
  readonly #isTouchEnabled: boolean;
  /**
   * The session objects that are known to have been stored, with their id and their cookie's date at that time.
   * The session of a user's request has no date here, because a request renews its session whenever it saves it.
   */
  readonly #stored = new WeakMap<object, { readonly id: string; readonly expiresAt?: number }>();
  /** The stand-ins for a request that `load` has made. */
  readonly #jobRequests = new WeakSet<object>();
  #classes: ExpressClasses | undefined;

  constructor(db: Db, options: SessionStoreOptions) {
    super();
    if (typeof db?.command !== 'function') throw argumentError('db', 'the result of connect()', db);
    checkNames('sessionStore', options, ['prefix', 'ttlMs', 'touch']);
    const { prefix = 'sess:', ttlMs = dayMs, touch = true } = options;
    this.#db = db;
    this.#prefix = checkString('prefix', prefix);
    this.#ttlMs = checkTtl(ttlMs);
    this.#isTouchEnabled = isSet('touch', touch);
  }

  /** Reads a session, or null if there is none. The result is not validated against `Data`. */
  get<Data>(id: string): Promise<Data | null>;
  get<Data>(id: string, callback: Callback<Data | null>): void;
  get(id: string, callback?: Callback<StoredSession | null>): unknown {
    return settle(callback, 'read', () => this.#read(id));
  }

  /**
   * Does nothing if this session object was loaded, and the session has ended since, as by a logout. A result of `get`
   * or `load` keeps its expiry, unless its cookie has got another date.
   */
  set(id: string, session: object): Promise<void>;
  set(id: string, session: object, callback?: Callback): void;
  set(id: string, session: StoredSession, callback?: Callback): unknown {
    return settle(callback, 'write', async () => {
      const key = this.#key(id);
      const wasStored = this.#stored.get(session)?.id === id;
      // The key's TTL is the session's true expiry, because `touch` does not rewrite the cookie.
      if (wasStored && this.#hasStoredDate(session))
        return void (await this.#db.command('SET', key, codec.encode(session), 'XX', 'KEEPTTL'));
      const ttlMs = this.#renewedTtlOf(session);
      const condition = wasStored ? ['XX'] : [];
      if (ttlMs <= 0) return void (await this.#db.delete(key));
      await this.#db.command('SET', key, codec.encode(session), 'PX', ttlMs, ...condition);
      if (isOfExpress(session)) this.#remember(id, session);
    });
  }

  /** Renews the TTL. It does not bring back a session that was destroyed meanwhile. */
  touch(id: string, session: object): Promise<void>;
  touch(id: string, session: object, callback?: Callback): void;
  touch(id: string, session: object, callback?: Callback): unknown {
    return settle(callback, 'write', async () => {
      if (!this.#isTouchEnabled) return;
      const ttlMs = this.#renewedTtlOf(session);
      await (ttlMs > 0 ? this.#db.expire(this.#key(id), { ttlMs }) : this.#db.delete(this.#key(id)));
    });
  }

  destroy(id: string): Promise<void>;
  destroy(id: string, callback?: Callback): void;
  destroy(id: string, callback?: Callback): unknown {
    return settle(callback, 'write', async () => void (await this.#db.delete(this.#key(id))));
  }

  /** All sessions, each with its `id`. */
  all<Data>(): Promise<(Data & { id: string })[]>;
  all<Data>(callback: Callback<(Data & { id: string })[]>): void;
  all(callback?: Callback<{ id: string }[]>): unknown {
    return settle(callback, 'read', async () => {
      const [ids, sessions] = [await this.ids(), [] as { id: string }[]];
      // Unlike `get`, `getMany` passes over a collection. With one key, large sessions cannot overfill its reply.
      const add = async (id: string): Promise<void> => {
        const session = this.#parse(id, ...(await this.#db.getMany([this.#key(id)])));
        if (session) sessions.push(Object.assign(session, { id }));
      };
      for (let at = 0; at < ids.length; at += pageSessions)
        await Promise.all(ids.slice(at, at + pageSessions).map(add));
      return sessions;
    });
  }

  ids(): Promise<string[]>;
  ids(callback: Callback<string[]>): void;
  ids(callback?: Callback<string[]>): unknown {
    return settle(callback, 'read', async () => {
      const ids: string[] = [];
      for await (const id of this.#db.space(this.#prefix).keys()) ids.push(id);
      return ids;
    });
  }

  length(): Promise<number>;
  length(callback: Callback<number>): void;
  length(callback?: Callback<number>): unknown {
    return settle(callback, 'read', async () => {
      let count = 0;
      for await (const _ of this.#db.keys(this.#prefix)) count++;
      return count;
    });
  }

  /** Deletes all keys with the store's prefix, which must not be empty. */
  clear(): Promise<void>;
  clear(callback?: Callback): void;
  clear(callback?: Callback): unknown {
    return settle(callback, 'write', async () => void (await this.#db.deletePrefix(this.#prefix)));
  }

  /** For @fastify/session: fails with the code `ENOENT` if the session was destroyed or regenerated meanwhile. */
  compareAndSet(id: string, generation: string, session: object): Promise<void>;
  compareAndSet(id: string, generation: string, session: object, callback?: Callback): void;
  compareAndSet(id: string, generation: string, session: object, callback?: Callback): unknown {
    return settle(callback, 'write', async () => {
      const args = [id, checkString('generation', generation), codec.encode(session), this.#ttlOf(session)];
      if (await this.#db.command('EVAL', compareAndSetScript, 1, this.#key(id), ...args)) return;
      throw Object.assign(new Error('the session has expired, or was destroyed or regenerated'), { code: 'ENOENT' });
    });
  }

  /** For express-session: replaces the session of a request with a new one, even if deleting the old one fails. */
  regenerate(request: object, callback: Callback): void {
    // Pass a callback, because a wrapper of `destroy` may not return its promise.
    const destroy = new Promise<undefined>((resolve, reject) =>
      this.destroy((request as SessionRequest).sessionID, (error) => (error ? reject(error) : resolve(undefined))),
    );
    void settle(callback, 'write', () => destroy.finally(() => this.#generate(request)));
  }

  /** For express-session: like `get`, but the result has the methods of a session, or is undefined. */
  load<Session>(id: string): Promise<Session | undefined>;
  load<Session>(id: string, callback: Callback<Session>): void;
  load(id: string, callback?: Callback<unknown>): unknown {
    return settle(callback, 'read', async () => {
      const data = await this.#read(id);
      const request = { sessionID: id, sessionStore: this, headers: {} };
      this.#jobRequests.add(request);
      return data ? this.createSession(request, data) : undefined;
    });
  }

  /** For express-session: gives a request the session that `get` has read. */
  createSession<Session>(givenRequest: object, givenData: object): Session {
    const [request, data] = [givenRequest as SessionRequest, givenData as StoredSession];
    this.#classes ??= loadedClasses() ?? generatedClasses(request, () => this.#generate(request));
    data.cookie = restoreCookie(this.#classes.cookiePrototype, data.cookie);
    request.session = new this.#classes.Session(request, data);
    const stored = this.#stored.get(data);
    if (stored) this.#stored.set(request.session, this.#jobRequests.has(request) ? stored : { id: stored.id });
    return request.session as Session;
  }

  #generate(request: object): void {
    if (!this.generate) throw new TypeError('this method needs express-session; pass the store to session() first');
    this.generate(request);
  }

  async #read(id: string): Promise<StoredSession | null> {
    return this.#parse(id, await this.#db.get(this.#key(id)));
  }

  #parse(id: string, text?: string): StoredSession | null {
    const session = text ? codec.decode(Buffer.from(text), `${this.#prefix}<session id>`) : null;
    if (session && typeof session === 'object') this.#remember(id, session);
    return session;
  }

  #remember(id: string, session: StoredSession): void {
    this.#stored.set(session, { id, expiresAt: expiryOf(session) });
  }

  /** Whether the session's cookie still has the date with which it was read or written. */
  #hasStoredDate(session: StoredSession): boolean {
    return this.#stored.get(session)?.expiresAt === expiryOf(session);
  }

  /**
   * `touch` renews only the key's TTL, so the date in a stored cookie falls behind, and may have passed. Unless the
   * application has set another date, this renews it, as express-session does at the end of each request.
   */
  #renewedTtlOf(session: StoredSession): number {
    const [{ cookie }, stored] = [session, this.#stored.get(session)];
    const originalMaxAge = cookie?.originalMaxAge;
    // The cookies of express-session update `originalMaxAge` whenever their date is set.
    const isRenewable = isOfExpress(session) || this.#hasStoredDate(session);
    if (cookie?.expires && typeof originalMaxAge === 'number' && isRenewable) {
      Object.assign(cookie, { expires: new Date(Date.now() + originalMaxAge), originalMaxAge });
      if (stored) this.#remember(stored.id, session);
    }
    return this.#ttlOf(session);
  }

  #key(id: string): string {
    return this.#prefix + checkString('the session id', id);
  }

  /** The session's TTL in ms: zero or less if its cookie has expired. */
  #ttlOf(session: StoredSession): number {
    const expiresAt = expiryOf(session);
    return Number.isNaN(expiresAt) ? this.#ttlMs : Math.min(expiresAt - Date.now(), maxTtlMs);
  }
}

/** Rebuilds a cookie from its stored fields, as express-session's Cookie constructor would. */
function restoreCookie(prototype: object, { expires = null, originalMaxAge = null, ...fields }: CookieData = {}) {
  // The setter of `expires` overwrites `originalMaxAge`, so the order matters.
  const expiryFields = { expires: typeof expires === 'string' ? new Date(expires) : expires, originalMaxAge };
  return Object.assign(Object.create(prototype) as CookieData, { path: '/', httpOnly: true }, fields, expiryFields);
}

/** The date of a session's cookie, or NaN if it has none. */
const expiryOf = ({ cookie }: StoredSession): number =>
  cookie?.expires ? new Date(cookie.expires).getTime() : Number.NaN;

const isOfExpress = (session: object): boolean => typeof Reflect.get(session, 'resetMaxAge') === 'function';

/**
 * Reports the outcome to the callback, or else through the promise. A failure that has no observer, as in
 * `request.session.destroy()`, is a process warning.
 */
function settle<Result>(callback: Callback<Result> | undefined, kind: 'read' | 'write', work: () => Promise<unknown>) {
  if (callback && typeof callback !== 'function') throw argumentError('callback', 'a function', callback);
  const outcome = work() as Promise<Result>;
  // As in connect-redis, a callback that throws is called again with its exception, which it can pass on to Express.
  if (callback)
    return outcome.then((result) => void callback(null, result)).catch((error: Error) => void callback(error));
  const observation = { hasSubscriber: false };
  outcome.catch(({ message }: Error) =>
    // An async function that returns the promise subscribes in a later microtask.
    process.nextTick(() => observation.hasSubscriber || process.emitWarning(`a session ${kind} failed: ${message}`)),
  );
  return observed(outcome, observation);
}

export type { SessionStore };

/** A store for the option `store` of express-session or @fastify/session. */
export function sessionStore(db: Db, options: SessionStoreOptions = {}): SessionStore {
  return new SessionStore(db, options);
}
