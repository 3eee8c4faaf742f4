/**
 * Session records: which sequences have been answered, and how (docs/internals/formats.md, "System records").
 * assembly/apply/operations/sessions.ts explains the reasons for the rules.
 */

import { quote } from '../../../shared/base/quote.js';
import {
  encodeSessionHead,
  i64,
  Outcome,
  PlainOutcome,
  parseSession,
  plainOutcomeNames,
  QUOTED_KEY_BYTES,
  replyWithoutExecuting,
  type SessionRecord,
  type StoredReply,
  sessionKey,
  sessionSize,
  u64,
  WRITTEN_DATA_BYTES,
} from '../session-record.js';
import type { Sequenced } from '../store.js';
import type { Texts } from '../texts.js';
import type { SystemRecords } from './system.js';
import type { Table } from './table.js';

/** A session's TTL after its last write, in ms of log time. */
const SESSION_MS = 3_600_000;

/** The logical size of a newly registered session. */
export const newSessionSize = (owner: number): number => sessionSize(encodeSessionHead(1, owner).length);

/** How to process a command with a sequence. */
export type Verdict =
  /** Skip the command, and send this reply. */
  | { readonly reply: string }
  /** Execute the command. Storing its outcome adds at most this many logical bytes. */
  | { readonly growth: number };

export class Sessions {
  private readonly system: SystemRecords;
  private readonly users: Table;
  private readonly texts: Texts;
  /** The command that was validated last, and its session's record. */
  private current: { readonly command: Sequenced; readonly record: SessionRecord } | undefined;

  constructor(system: SystemRecords, userTable: Table, texts: Texts) {
    this.system = system;
    this.users = userTable;
    this.texts = texts;
  }

  /** Registers a session and returns its number, the current revision. The caller must increment the revision first. */
  register(owner: number): number {
    const sessionNumber = this.users.revision;
    this.write(sessionKey(sessionNumber), encodeSessionHead(1, owner));
    return sessionNumber;
  }

  /** Whether a live session has this number. */
  has(sessionNumber: number): boolean {
    return this.value(sessionNumber) !== undefined;
  }

  /** Renews the session's TTL. The caller must have incremented the revision. */
  renew(sessionNumber: number): void {
    this.write(sessionKey(sessionNumber), this.value(sessionNumber)!);
  }

  /** Ends a session at a revision of its own, unless it has ended already. */
  close(sessionNumber: number): void {
    if (this.has(sessionNumber)) this.system.remove(sessionKey(sessionNumber), ++this.users.revision);
  }

  unknownSessionError(sessionNumber: number): string {
    return this.texts.number('sessionUnknown', sessionNumber);
  }

  private value(sessionNumber: number): string | undefined {
    return this.system.current(sessionKey(sessionNumber))?.value;
  }

  /** Writes a session's record at the current revision. */
  write(key: string, value: string): void {
    const deadline = Math.min(this.users.time + SESSION_MS, Number.MAX_SAFE_INTEGER);
    this.system.write(key, value, deadline);
  }

  /**
   * Validates a command with a sequence. Its answer will have at most `maxReplyDataBytes` bytes after the outcome.
   * `from` is the lowest sequence still unanswered; 0: not stated.
   */
  validate(
    sessionNumber: number,
    sequence: number,
    lowestSequence: number,
    maxReplyDataBytes: number,
    isOrdered: boolean,
  ): Verdict {
    const record = parseSession(this.value(sessionNumber));
    const command = { session: sessionNumber, sequence, lowest: lowestSequence, ordered: isOrdered };
    const reply = replyWithoutExecuting(record, command, this.texts);
    if (reply !== undefined) return { reply };
    this.current = { command, record: record! };
    return { growth: sessionSize(record!.bytesWith(command, maxReplyDataBytes)) - sessionSize(record!.bytes) };
  }

  /**
   * Stores the reply to the last validated command, at the revision that the caller has taken for it. `key` is the
   * conflicting key, if any.
   */
  recordReply(reply: string, key: string | undefined): void {
    const { command, record } = this.current!;
    record.add(command, this.outcomeOf(reply, key));
    this.write(sessionKey(command.session), record.encode());
  }

  private outcomeOf(reply: string, key: string | undefined): StoredReply {
    const { fixed } = this.texts;
    if (key !== undefined) {
      if (key.length > QUOTED_KEY_BYTES) return { outcome: Outcome.conflictLong, data: key.slice(0, QUOTED_KEY_BYTES) };
      return { outcome: Outcome.conflict, data: String.fromCharCode(key.length) + key };
    }
    const integerMatch = /^\(integer\) (.*)$/.exec(reply);
    if (integerMatch !== null) return { outcome: Outcome.integer, data: i64(BigInt(integerMatch[1]!)) };
    if (reply.startsWith('{')) {
      const { revision = 0, deleted = 0, failed } = JSON.parse(reply) as Readonly<Record<string, number>>;
      if (failed !== undefined) return { outcome: Outcome.failed, data: u64(failed) };
      return { outcome: Outcome.written, data: (u64(revision) + u64(deleted)).slice(0, WRITTEN_DATA_BYTES) };
    }
    const name = plainOutcomeNames.find((each) => fixed[each] === reply);
    if (name === undefined) throw new Error(`store: ${quote(reply)} is not a reply to a write`);
    return { outcome: PlainOutcome[name], data: '' };
  }
}
