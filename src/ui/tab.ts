/** One open page: its stream of events, its feed of changes and its console. All end with the stream. */
import { randomUUID } from 'node:crypto';
import type { ServerResponse } from 'node:http';
import type { Address } from '../client/address.js';
import type { Bytes, ReplyTable, Requests, ServerEvent } from './api.js';
import { Feed } from './feed.js';
import type { Link } from './link.js';
import { UiError } from './problem.js';

/** A tab with more unread event bytes than this is disconnected. It reconnects by itself. */
const maxUnreadBytes = 4 * 1024 ** 2;
/** A console command is interrupted after this long, so that a blocking command cannot hang the console. */
const maxCommandMs = 30_000;

/** The CLI's `ClusterClient`. It fails over between nodes, and never runs the rest of a lost transaction. */
export interface LineClient {
  send(line: Buffer): void;
  /** Gives a line this reply instead of sending it. An open transaction then cannot commit. */
  refuse(reply: string, line: Buffer): void;
  /** Fails all pending commands with an error reply. */
  interrupt(): void;
  close(): void;
  readonly lacksCommit: boolean;
  readonly database: number;
  readonly nodes: readonly Address[];
  readonly authLine: Buffer | undefined;
}

/** What the console shares with the CLI on a terminal. */
export interface Shell {
  open(database: number, handlers: { reply(line: Buffer): void; quit(): void }): LineClient;
  /** Converts single quotes and unquoted JSON into a line of the protocol; undefined if one of them is not closed. */
  convert(typedLine: string): string | undefined;
  /** The reply to a converted line that must not be sent. */
  typedRefusal(line: string): string | undefined;
  /** Formats a reply as tables, or returns undefined if tables cannot show all of it. */
  replyTables(line: string, reply: string): readonly ReplyTable[] | undefined;
  adviceFor(line: string, reply: string): string | undefined;
  /** Finds out whether a line writes a table's key. */
  findBypass(
    line: string,
    client: LineClient,
  ): Promise<{ warning: string; needsConsent: boolean } | undefined> | undefined;
  readonly declinedReply: string;
}

export class Tab {
  readonly id = randomUUID();
  readonly #stream: ServerResponse;
  readonly #shell: Shell;
  #feed: Feed | undefined;
  #console: LineClient | undefined;
  #onReply: ((reply: string) => void) | undefined;

  constructor(stream: ServerResponse, shell: Shell) {
    this.#stream = stream;
    this.#shell = shell;
  }

  send(event: ServerEvent): void {
    if (this.#stream.writableLength > maxUnreadBytes) this.#stream.destroy();
    else this.#stream.write(`data: ${JSON.stringify(event)}\n\n`);
  }

  async watch(prefix: Bytes | null, chooseLink: () => Link): Promise<void> {
    this.#feed?.close();
    this.#feed = prefix === null ? undefined : new Feed(prefix, chooseLink, (event) => this.send(event));
    await this.#feed?.started;
  }

  async run(typedLine: string, database: number, consent?: boolean): Promise<Requests['console']['reply']> {
    if (this.#onReply) throw new UiError('refused', 'The console is still waiting for the reply to the last command.');
    const line = this.#shell.convert(typedLine);
    if (line === undefined)
      throw new UiError(
        'invalid',
        'A quote or bracket is not closed, so nothing was sent. Close it, or quote the word.',
      );
    this.#console ??= this.#shell.open(database, {
      reply: (reply) => this.#onReply?.(reply.toString()),
      quit: () => {
        this.#console = undefined;
      },
    });
    const client = this.#console;
    const refusal = consent === false ? this.#shell.declinedReply : this.#shell.typedRefusal(line);
    // The console is also busy during the lookup.
    this.#onReply = () => {};
    const bypass = consent === undefined && !refusal ? await this.#shell.findBypass(line, client) : undefined;
    this.#onReply = undefined;
    if (this.#stream.closed) throw new UiError('unreachable', 'The page lost its connection, so nothing was sent.');
    if (bypass?.needsConsent)
      return {
        reply: bypass.warning,
        needsConsent: true,
        inTransaction: client.lacksCommit,
        database: client.database,
      };
    const timer = setTimeout(() => client.interrupt(), maxCommandMs);
    const reply = await new Promise<string>((resolve) => {
      this.#onReply = resolve;
      if (refusal) client.refuse(refusal, Buffer.from(line));
      else client.send(Buffer.from(line));
    });
    this.#onReply = undefined;
    clearTimeout(timer);
    return {
      reply,
      tables: this.#shell.replyTables(line, reply),
      advice: this.#shell.adviceFor(line, reply) ?? bypass?.warning,
      inTransaction: this.#console?.lacksCommit ?? false,
      database: client.database || undefined,
    };
  }

  close(): void {
    this.#feed?.close();
    this.#console?.close();
    this.#onReply?.('UNKNOWN disconnected the page lost its connection, so the command may have taken effect');
  }
}
