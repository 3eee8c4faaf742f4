/**
 * Commands to one node, on a connection that opens when it is needed. Arguments and replies are JSON, whose strings are
 * the `Bytes` of the API, so keys and values pass through without conversion.
 */

import { type Address, Client, formatAddress } from '../../client/client.js';
import { ConnectionError } from '../../client/connection.js';
import { isErrorReply, parseError } from '../../client/error-reply.js';
import { endOf } from '../../shared/base/prefix.js';
import type { Bytes } from './api.js';
import { errorOf, messageOf, sentence, UiError, unknownOutcomeError } from './problem.js';

export type Args = readonly (Bytes | number)[];

/** Marks the connections of the page in CLIENT LIST and the slow log. */
export const pageClientName = 'distributed-ui';
const connectMs = 5_000;
/** The reply timeout. It exceeds a node's default request timeout, whose error is more informative. */
const replyTimeoutMs = 12_000;

export class Link {
  readonly address: Address;
  readonly #databaseLinks = new Map<number, Link>();
  #connection: { readonly client: Promise<Client>; isGivenUp: boolean } | undefined;

  constructor(address: Address) {
    this.address = address;
  }

  /** Returns the link to another database on this node. Closing this link (database 0) closes that one too. */
  to(database: number): Link {
    if (database !== 0 && !this.#databaseLinks.has(database))
      this.#databaseLinks.set(database, new Link({ ...this.address, database }));
    return this.#databaseLinks.get(database) ?? this;
  }

  /** Resolves with the parsed reply: null for `(nil)`, a number for an integer. Rejects with a UiError. */
  read<T>(...args: Args): Promise<T> {
    return this.#send(args, (reason) => this.#unreachable(reason));
  }

  /** Like `read`, but a lost connection leaves the outcome unknown. */
  write<T>(...args: Args): Promise<T> {
    return this.#send(args, unknownOutcomeError);
  }

  /** Closes the connection and fails pending commands. The next command reconnects. */
  close(): void {
    for (const other of this.#databaseLinks.values()) other.close();
    if (!this.#connection) return;
    this.#connection.isGivenUp = true;
    this.#connection.client.then(
      (client) => client.close(),
      () => {},
    );
    this.#connection = undefined;
  }

  async #connect(): Promise<Client> {
    const client = await Client.connect(this.address, connectMs, replyTimeoutMs);
    // A lost connection also fails the command that follows.
    client.line(`CLIENT SETNAME ${pageClientName}`).catch(() => {});
    return client;
  }

  async #send<T>(args: Args, lostError: (reason: string) => UiError): Promise<T> {
    this.#connection ??= { client: this.#connect(), isGivenUp: false };
    const connection = this.#connection;
    const fail = (error: UiError): never => {
      if (this.#connection === connection) this.#connection = undefined;
      throw error;
    };
    const client = await connection.client.catch((error: unknown) => fail(this.#connectError(error)));
    const reply = await client
      .line(args.map((arg) => JSON.stringify(arg)).join(' '))
      .catch((error: unknown) =>
        fail(lostError(connection.isGivenUp ? 'the connection was given up' : messageOf(error))),
      );
    if (isErrorReply(reply)) throw errorOf(parseError(reply));
    if (reply === 'OK') return reply as T;
    try {
      return JSON.parse(reply === '(nil)' ? 'null' : reply.replace(/^\(integer\) /, '')) as T;
    } catch {
      this.close();
      throw this.#unreachable('it is not a node of Distributed');
    }
  }

  #connectError(error: unknown): UiError {
    if (!(error instanceof ConnectionError)) return this.#unreachable(messageOf(error));
    return error.refusal?.definite ? errorOf(error.refusal) : this.#unreachable(error.reason);
  }

  #unreachable(reason: string): UiError {
    return new UiError('unreachable', sentence(`${formatAddress(this.address)} does not answer: ${reason}`));
  }
}

/** Matches a lone surrogate that encodes a byte. The `u` flag keeps it from matching half of a surrogate pair. */
const escapedByte = /([\udc80-\udcff])/u;

export function toBuffer(text: Bytes): Buffer {
  const parts = text.split(escapedByte);
  return Buffer.concat(parts.map((part, i) => (i % 2 ? Buffer.of(part.charCodeAt(0) & 0xff) : Buffer.from(part))));
}

/** The end of the range of all keys with a prefix, as RANGE takes it. */
export const prefixEnd = (prefix: Bytes): Bytes =>
  endOf(toBuffer(prefix).toString('latin1')).replace(/[\x80-\xff]/g, (byte) =>
    String.fromCharCode(0xdc00 + byte.charCodeAt(0)),
  );

/** The glob pattern that matches exactly this text. */
export const globOf = (text: Bytes): Bytes => text.replace(/[*?[\]\\]/g, '\\$&');

export interface KeyPage {
  readonly revision: number;
  readonly keys: readonly Bytes[];
  readonly next: Bytes | null;
}

export interface ChangePage {
  readonly revision: number;
  readonly skip?: number;
  readonly changes: readonly (readonly [type: string, key: Bytes, value: Bytes | null, revision: number])[];
}
