/**
 * Every reply passes through here. A reply that exceeds the limit is replaced by an error, and a reply to a closed
 * connection is dropped.
 */

import type { Texts } from '../../texts.js';
import type { Connection } from './connection.js';
import { Output } from './output.js';

export class Replies {
  readonly output = new Output();
  /** True while commands are answered without being executed. */
  failing = false;
  /** Called after each `answer`, that is, each reply to a command that had to wait. */
  onAnswered: (connection: Connection) => void = () => {};
  private readonly texts: Texts;
  private readonly maxReply: number;

  constructor(texts: Texts, maxReply: number) {
    this.texts = texts;
    this.maxReply = maxReply;
  }

  limited(line: string): string {
    return line.length > this.maxReply ? this.texts.fixed.replyTooLong : line;
  }

  /** A COMMIT that finds its transaction gone names the cause, if that is known. */
  private textFor(connection: Connection, line: string): string {
    const { failure } = connection;
    if (failure === undefined || line !== this.texts.fixed.fenced) return this.limited(line);
    connection.failure = undefined;
    return this.limited(this.texts.fixed.transactionFailed + failure);
  }

  /** Replies to a command that was never counted as unanswered, because it was answered as soon as it was parsed. */
  send(connection: Connection, line: string): void {
    const reply = this.textFor(connection, line);
    const { transaction, commandName } = connection;
    if (transaction?.expired === false && reply.startsWith('ERR '))
      connection.failure ??= `${commandName && `${commandName}: `}${reply.slice(4)}`;
    this.output.reply(connection, reply);
  }

  /** Replies to an unanswered command, and counts it as answered. */
  answer(connection: Connection, line: string): void {
    const reply = this.textFor(connection, line);
    if (!connection.closed) this.output.reply(connection, reply);
    connection.recordReply(reply.length);
    this.onAnswered(connection);
  }
}
