/**
 * `distributed/session`: a store for express-session and @fastify/session. It imports neither, so an application
 * installs only the one that it uses.
 *
 * A session is one key with its JSON, as connect-redis stores it, so servers with either store share their sessions.
 * A session id is a secret, and appears in no error message.
 */
/// <reference types="node" preserve="true" />
import { EventEmitter } from 'node:events';
import { argumentError, checkNames, checkString, checkTtl, maxTtlMs } from './db/arguments.js';
import { jsonCodec } from './db/codecs.js';
import type { Db } from './db/db.js';
import { isSet } from './db/keys.js';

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

/** The fields that express-session keeps on a request. */
interface SessionRequest {
  sessionID: string;
  session: { readonly cookie: object };
}

/** express-session's classes. For cookies only the prototype is available, because it has no `constructor`. */
interface ExpressClasses {
  readonly Session: new (request: object, data: object) => SessionRequest['session'];
  readonly cookiePrototype: object;
}

/** Unlike the codec of `db.space`, this one does not warn about the Date in each cookie. */
const codec = jsonCodec<StoredSession>();
const dayMs = 86_400_000;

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

class SessionStore extends EventEmitter {
  /** Gives a request a new id and an empty session. express-session sets it on its store. */
  declare generate?: (request: object) => void;
  readonly #db: Db;
  readonly #prefix: string;
  readonly #ttlMs: number;
  readonly #isTouchEnabled: boolean;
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
  get<Data>(id: string, callback: Callback<Data | null>): void {
    checkCallback(callback);
    settle(callback, () => this.#read(id) as Promise<Data | null>);
  }

  set(id: string, session: object, callback?: Callback): void {
    settle(callback, async () => {
      const [key, ttlMs] = [this.#key(id), this.#ttlOf(session)];
      await (ttlMs > 0 ? this.#db.set(key, codec.encode(session) as string, { ttlMs }) : this.#db.delete(key));
    });
  }

  /** Renews the TTL. It does not bring back a session that was destroyed meanwhile. */
  touch(id: string, session: object, callback?: Callback): void {
    settle(callback, async () => {
      if (!this.#isTouchEnabled) return;
      const ttlMs = this.#ttlOf(session);
      await (ttlMs > 0 ? this.#db.expire(this.#key(id), { ttlMs }) : this.#db.delete(this.#key(id)));
    });
  }

  destroy(id: string, callback?: Callback): void {
    settle(callback, async () => void (await this.#db.delete(this.#key(id))));
  }

  /** For @fastify/session: fails with the code `ENOENT` if the session was destroyed or regenerated meanwhile. */
  compareAndSet(id: string, generation: string, session: object, callback?: Callback): void {
    settle(callback, async () => {
      const args = [id, checkString('generation', generation), codec.encode(session), this.#ttlOf(session)];
      if (await this.#db.command('EVAL', compareAndSetScript, 1, this.#key(id), ...args)) return;
      throw Object.assign(new Error('the session has expired, or was destroyed or regenerated'), { code: 'ENOENT' });
    });
  }

  /** For express-session: replaces the session of a request with a new one. */
  regenerate(request: object, callback: Callback): void {
    this.destroy((request as SessionRequest).sessionID, (error) => {
      this.#generate(request);
      callback(error);
    });
  }

  /** For express-session: like `get`, but the result has the methods of a session, or is undefined. */
  load<Session>(id: string, callback: Callback<Session>): void {
    checkCallback(callback);
    settle(callback, async () => {
      const storedSession = await this.#read(id);
      if (storedSession)
        return this.createSession<Session>({ sessionID: id, sessionStore: this, headers: {} }, storedSession);
      return undefined;
    });
  }

  /** For express-session: gives a request the session that `get` has read. */
  createSession<Session>(request: object, data: object): Session {
    this.#classes ??= this.#findClasses(request as SessionRequest);
    const storedSession = data as StoredSession;
    storedSession.cookie = restoreCookie(this.#classes.cookiePrototype, storedSession.cookie);
    const session = new this.#classes.Session(request, storedSession);
    (request as SessionRequest).session = session;
    return session as Session;
  }

  /** Gets express-session's classes by generating a throwaway session. The request keeps its session id. */
  #findClasses(request: SessionRequest): ExpressClasses {
    const { sessionID } = request;
    try {
      this.#generate(request);
    } finally {
      request.sessionID = sessionID;
    }
    const { constructor: Session, cookie } = request.session;
    return { Session, cookiePrototype: Object.getPrototypeOf(cookie) } as ExpressClasses;
  }

  #generate(request: object): void {
    if (!this.generate) throw new TypeError('this method needs express-session; pass the store to session() first');
    this.generate(request);
  }

  async #read(id: string): Promise<StoredSession | null> {
    const text = await this.#db.get(this.#key(id));
    return text ? codec.decode(Buffer.from(text), `${this.#prefix}<session id>`) : null;
  }

  #key(id: string): string {
    return this.#prefix + checkString('the session id', id);
  }

  /** The session's TTL in ms: zero or less if its cookie has expired. */
  #ttlOf({ cookie }: StoredSession): number {
    const expiresAt = cookie?.expires ? new Date(cookie.expires).getTime() : Number.NaN;
    return Number.isNaN(expiresAt) ? this.#ttlMs : Math.min(expiresAt - Date.now(), maxTtlMs);
  }
}

/** Rebuilds a cookie from its stored fields, as express-session's Cookie constructor would. */
function restoreCookie(prototype: object, { expires = null, originalMaxAge = null, ...fields }: CookieData = {}) {
  // The setter of `expires` overwrites `originalMaxAge`, so the order matters.
  const expiryFields = { expires: typeof expires === 'string' ? new Date(expires) : expires, originalMaxAge };
  return Object.assign(Object.create(prototype) as CookieData, { path: '/', httpOnly: true }, fields, expiryFields);
}

function checkCallback(callback: unknown): void {
  if (typeof callback !== 'function') throw argumentError('callback', 'a function', callback);
}

/** Calls back exactly once. Without a callback, as in `request.session.destroy()`, a failure is a process warning. */
function settle<Result>(callback: Callback<Result> | undefined, work: () => Promise<Result | undefined>): void {
  new Promise<Result | undefined>((resolve) => resolve(work())).then(
    (result) => callback?.(null, result),
    (error: Error) => (callback ? callback(error) : process.emitWarning(`a session write failed: ${error.message}`)),
  );
}

export type { SessionStore };

/** A store for the option `store` of express-session or @fastify/session. */
export function sessionStore(db: Db, options: SessionStoreOptions = {}): SessionStore {
  return new SessionStore(db, options);
}
