/**
 * `GET /watch/PREFIX`: the keys under a prefix, then their changes, as server-sent events. It sends RANGE and CHANGES
 * on the session's link, like any client, and HISTORY CHANGES where the ring has run out.
 *
 * Invariants:
 * - At an event with an id, and at `ready`, the events since the last `reset` add up to the state at that revision. So
 *   a client resumes from any id, on any node of that cluster. The id of `reset` leads to another `reset`.
 * - A watch holds the text of one reply, which is leased from the pool `replies`. It asks for the next one only when
 *   the client has taken that.
 */

import { isUtf8 } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { endOf } from '../../shared/base/prefix.js';
import { MIB } from '../../shared/base/sizes.js';
import { isLockKey } from '../../shared/protocol/lock-keys.js';
import { Failure, ReplyDecoder, type RespValue, respRequest } from '../../shared/protocol/resp-client.js';
import type { HttpConnection } from './connection.js';
import { HttpError } from './limits.js';
import { escapeUnicodeBreaks, eventHeaders } from './replies.js';
import { pieceBytes } from './reply-queue.js';
import { isWatch } from './requests.js';
import type { Session } from './session.js';

type Change = readonly [type: string, key: string, value: string | null, revision: number];
type Entry = readonly [key: string, value: string | null, revision: number];

/** The changes up to `revision` are sent, and of the next one the ring's first `skip`, or the history's up to `key`. */
interface Cursor {
  readonly revision: number;
  readonly skip?: number | undefined;
  readonly key?: string | undefined;
}

interface ChangePage extends Cursor {
  readonly changes: readonly Change[];
}

/** An idle watch sends its revision this often, because proxies close silent streams. */
const pollMs = 15_000;
/** A listing aims at pages of this size, so that many readers that stall in it do not fill the pool `replies`. */
const pageBytes = 65_536;
const pageGrowth = 8;
const maxPageKeys = 1_000;
/** Tells EventSource to reconnect after a second. It is part of the first event. */
const retry = 'retry: 1000\n';
/** Stands for no revision. Some libraries would ignore an empty id, and resume from the one before it. */
const resetId = '9'.repeat(16);

/**
 * An id is a revision plus this number, so that of another cluster is almost surely no revision of this one. Ids have
 * 16 digits, because a node of 0.13 refuses any other form, and takes these for revisions that it has not reached.
 */
const idOffsetOf = (clusterId: Uint8Array): number => 1e15 + Number(Buffer.from(clusterId).readBigUInt64BE() >> 12n);

/** The changes no longer lead from the keys that were sent to the present ones. */
class MustList extends Error {}

/** Bytes as a JSON field, as `export` writes them. The text stays Latin-1, like all output of src/node/rest. */
function field(name: string, bytes: string): object {
  const buffer = /[\x80-\xff]/.test(bytes) && Buffer.from(bytes, 'latin1');
  return !buffer || isUtf8(buffer) ? { [name]: bytes } : { [`${name}Base64`]: buffer.toString('base64') };
}

/** The id comes last, because some libraries remember it even if the rest of its event never arrives. */
const event = (data: object, id?: number | string): string =>
  `data: ${escapeUnicodeBreaks(JSON.stringify(data))}\n${id === undefined ? '' : `id: ${id}\n`}\n`;

function eventOf([type, key, value, revision]: Change, id?: number): string {
  const content = type === 'set' ? field('value', value!) : type === 'modify' && { valueType: value };
  return event({ type, ...field('key', key), ...content, revision }, id);
}

/** A long string is listed as its change would report it. RANGE has null for one that fits no page. */
const changeOf = ([key, value, revision]: Entry): Change =>
  value === null || value.length > MIB ? ['modify', key, 'string', revision] : ['set', key, value, revision];

/** RESP2 has a map as a list of names and values. */
const fieldsOf = <T>(list: readonly RespValue[]): T =>
  Object.fromEntries(list.flatMap((name, at) => (at % 2 === 0 ? [[name, list[at + 1]]] : [])));

/** A change of a history, as the ring reports it. */
function asRingChange(fields: readonly RespValue[]): Change {
  type Stored = { type: string; key: string; value: string | null | [type: string]; revision: number };
  const { type, key, value, revision } = fieldsOf<Stored>(fields);
  if (Array.isArray(value)) return [type === 'set' ? 'modify' : type, key, value[0], revision];
  if (type === 'set' && value!.length > MIB) return ['modify', key, 'string', revision];
  return [type === 'evict' ? 'delete' : type, key, value, revision];
}

const mayPass = ({ status, message }: HttpError): boolean =>
  status === 503 || /^(CLUSTERDOWN|TRYAGAIN|UNKNOWN) /.test(message);

const isShown = ([type, key]: Change): boolean => type !== 'touch' && !isLockKey(key);

class Watch {
  readonly #client: HttpConnection;
  readonly #session: Session;
  readonly #response: ServerResponse;
  readonly #prefix: string;
  /** The events that `#flush` has yet to send. */
  #text = retry;
  /** The last change of a page of history. Only the next page tells whether it ends its transaction, and gets an id. */
  #withheld: Change | undefined;
  #pageKeys = pageGrowth;
  #idOffset = 0;

  constructor(client: HttpConnection, response: ServerResponse, prefix: string) {
    this.#client = client;
    this.#session = client.session!;
    this.#response = response;
    this.#prefix = prefix;
  }

  /** Rejects when the stream has to end. */
  async run(lastId: string): Promise<void> {
    const { revision } = await this.#ask('CHANGES', 'AFTER', 'NOW', 'WAIT', 0, this.#prefix);
    if (this.#response.req.method === 'HEAD') return;
    this.#idOffset = idOffsetOf(this.#session.clusterId!);
    const last = /^\d+$/.test(lastId) ? Number(lastId) - this.#idOffset : -1;
    let cursor: Cursor | undefined = last >= 0 && last <= revision ? { revision: last } : undefined;
    for (let waitMs = 0; ; await this.#flush()) {
      try {
        cursor = cursor ? await this.#addChanges(cursor, waitMs) : await this.#list();
        waitMs = pollMs;
      } catch (error) {
        if (!(error instanceof MustList)) throw error;
        cursor = undefined;
      }
    }
  }

  /** Each page has its own revision. So after each, the keys of earlier pages get their changes up to that revision. */
  async #list(): Promise<Cursor> {
    this.#text += event({ type: 'reset' }, resetId);
    let cursor: Cursor | undefined;
    for (let from: string | null = this.#prefix; from !== null; ) {
      const pageStart: string = from;
      const { revision, next } = await this.#addPage(pageStart);
      await this.#flush();
      for (; cursor && cursor.revision < revision; await this.#flush())
        cursor = await this.#addChanges(cursor, 0, ([, key, , at]) => key < pageStart && at <= revision);
      cursor = { revision };
      if (next !== null) await this.#client.pacer.pause();
      from = next;
    }
    this.#text += this.#ready(cursor!.revision);
    return cursor!;
  }

  #ready(revision: number): string {
    return event({ type: 'ready', revision }, this.#idOffset + revision);
  }

  async #addPage(from: string): Promise<{ revision: number; next: string | null }> {
    type Page = { entries: readonly Entry[]; next: string | null };
    const { entries, revision, next } = await this.#ask<Page>(
      'RANGE',
      from,
      endOf(this.#prefix),
      'LIMIT',
      this.#pageKeys,
      'REVISIONS',
    );
    for (const change of entries.map(changeOf)) if (isShown(change)) this.#text += eventOf(change);
    const fittingKeys = Math.ceil((entries.length * pageBytes) / Math.max(1, this.#text.length));
    this.#pageKeys = Math.max(1, Math.min(fittingKeys, pageGrowth * this.#pageKeys, maxPageKeys));
    return { revision, next };
  }

  /** During a listing, `isMissing` selects the changes, and these get no ids. */
  async #addChanges(after: Cursor, waitMs: number, isMissing?: (change: Change) => boolean): Promise<Cursor> {
    const { changes, revision, skip, key } = await this.#readChanges(after, waitMs);
    if (changes.some(([type]) => type === 'flush')) throw new MustList();
    const shown = changes.filter((change) => isShown(change) && isMissing?.(change) !== false);
    for (const [at, change] of shown.entries()) {
      const isLast = !isMissing && change[3] <= revision && shown[at + 1]?.[3] !== change[3];
      this.#text += eventOf(change, isLast ? this.#idOffset + change[3] : undefined);
    }
    // The revision also advances with other keys. A client that resumes from it needs less of the history.
    if (!isMissing && !skip && key === undefined && shown.at(-1)?.[3] !== revision)
      this.#text += `event: progress\n${this.#ready(revision)}`;
    return { revision, skip, key };
  }

  async #readChanges(after: Cursor, waitMs: number): Promise<ChangePage> {
    const withheld = this.#withheld;
    this.#withheld = undefined;
    if (after.key !== undefined) return this.#readHistory([after.revision + 1, 'KEY', after.key], withheld);
    const position = ['AFTER', after.revision, ...(after.skip ? ['SKIP', after.skip] : [])];
    try {
      return await this.#ask<ChangePage>('CHANGES', ...position, 'WAIT', waitMs, this.#prefix);
    } catch (error) {
      if (!(error instanceof MustList)) throw error;
      // A history orders a transaction by key, so one that is partly sent begins again, as after a reconnect.
      return this.#readHistory([after.revision]);
    }
  }

  async #readHistory(position: readonly (string | number)[], withheld?: Change): Promise<ChangePage> {
    type Page = { changes: readonly RespValue[][]; key: string | null };
    const range = [this.#prefix, endOf(this.#prefix)];
    await this.#client.pacer.pause();
    const page = await this.#ask<Page>('HISTORY', 'CHANGES', ...range, ...position, 'COMPLETE').catch((error) => {
      // A listing serves whatever the node's reason is: the user may, for example, lack the command.
      throw error instanceof HttpError && error.status === 400 && !mayPass(error) ? new MustList() : error;
    });
    const { revision, key } = page;
    const changes = [...(withheld ? [withheld] : []), ...page.changes.map(asRingChange).filter(isShown)];
    if (key === null) return { changes, revision };
    if (changes.at(-1)?.[3] === revision) this.#withheld = changes.pop();
    return { changes, revision: revision - 1, key };
  }

  /** Sends a command, and resolves with the fields of its reply. */
  async #ask<T>(...args: readonly (string | number)[]): Promise<T & { revision: number }> {
    const session = this.#session;
    session.check();
    session.link.send(respRequest(args.map(String)));
    const reply = await this.#receive().catch((error) => Promise.reject(session.refusal ?? error));
    // The token may have been revoked during the wait.
    session.check();
    if (reply instanceof Failure)
      throw /^ERR compacted/.test(reply.text) ? new MustList() : new HttpError(400, reply.text);
    return fieldsOf(reply as readonly RespValue[]);
  }

  /** A short reply, which is all that a reader needs who keeps up, does not wait behind the long ones of others. */
  async #receive(): Promise<RespValue> {
    const { link } = this.#session;
    await link.written();
    if (link.queued > 0) {
      link.isOutputHeld = true;
      await this.#client.pacer.turn(link.queued);
      link.isOutputHeld = false;
    }
    let reply: RespValue | undefined;
    for (const decoder = new ReplyDecoder(); reply === undefined; ) [reply] = decoder.push(await link.next())!;
    return reply;
  }

  /** May never settle if the connection closes, which releases the lease. */
  async #flush(): Promise<void> {
    const client = this.#client;
    const text = this.#text;
    this.#text = '';
    if (!client.writable) return;
    if (!this.#response.headersSent) this.#response.writeHead(200, eventHeaders);
    client.replyAllocation.resize(text.length + (this.#withheld?.[2]?.length ?? 0));
    client.enter('sending');
    for (let at = 0; at < text.length; at += pieceBytes) {
      const piece = text.slice(at, at + pieceBytes);
      client.allowTimeFor(piece.length);
      await new Promise((resolve) => this.#response.write(piece, 'latin1', resolve));
    }
    client.replyAllocation.release();
    client.enter('running');
  }
}

/** Ends a stream, with a comment that gives the reason. Its client reconnects, and then gets any error as a status. */
export function endWatch(client: HttpConnection, response: ServerResponse, error?: HttpError): void {
  client.enter('sending');
  const head = response.headersSent ? '' : retry;
  if (!response.headersSent) response.writeHead(200, eventHeaders);
  response.end(error ? `${head}: ${error.json}\n` : head, 'latin1');
}

/** EventSource gives up after any status but 200. So an error that may pass must look like the end of a stream. */
export const mustReconnect = ({ method, url, headers }: IncomingMessage, error: HttpError): boolean =>
  isWatch(method!, url!) && /text\/event-stream/i.test(headers.accept ?? '') && mayPass(error);

export async function watch(client: HttpConnection, response: ServerResponse, prefix: string, idInUrl = '') {
  const lastId = String(response.req.headers['last-event-id'] || idInUrl);
  const session = client.session!;
  const leave = (): void => session.link.destroy();
  client.releaseBody();
  // End the watch on FIN, because a half-close cannot be distinguished from a disconnect.
  client.once('end', leave);
  if (client.readableEnded) leave();
  client.onTick = () => session.refusal && leave();
  try {
    await new Watch(client, response, prefix).run(lastId);
    endWatch(client, response);
  } catch (error) {
    if (!(error instanceof HttpError) || !response.headersSent) throw error;
    endWatch(client, response, error);
  } finally {
    client.off('end', leave);
    client.onTick = undefined;
  }
}
