/**
 * The retry sessions of a round's tasks. Each record is parsed once and encoded once, so the cost of a sequenced write
 * does not depend on the number of writes in flight.
 *
 * Invariant: only `keep` changes a record, so a task that is refused or returned after `plan` leaves no answer.
 */

import { type Effect, sessionEffectBytes } from '../../core/store/rounds.js';
import {
  PlainOutcome,
  parseSession,
  replyWithoutExecuting,
  type SessionRecord,
  type StoredReply,
  sessionSize,
} from '../../core/store/session-record.js';
import type { Sequenced, Store } from '../../core/store/store.js';

/** The answer that a session will store if its task becomes part of the round. */
export interface PlannedAnswer {
  readonly command: Sequenced;
  readonly answer: StoredReply;
  /** The change of the state's logical size. */
  readonly growth: number;
  /** The size of the session's effect with this answer. */
  readonly effectBytes: number;
}

export class RoundSessions {
  /** The bytes that the effects from `take` will add to the round. */
  bytes = 0;
  readonly #store: Pick<Store, 'session'>;
  readonly #logTime: number;
  readonly #records = new Map<number, SessionRecord>();
  readonly #changedSessions = new Set<number>();

  constructor(store: Pick<Store, 'session'>, logTime: number) {
    this.#store = store;
    this.#logTime = logTime;
  }

  /** The reply to a command that must not run: an error, or its earlier reply. */
  repliedTo(command: Sequenced): string | undefined {
    return replyWithoutExecuting(this.#records.get(command.session) ?? this.#load(command.session), command);
  }

  #load(number: number): SessionRecord | undefined {
    const record = parseSession(this.#store.session(number, this.#logTime));
    if (record) this.#records.set(number, record);
    return record;
  }

  /**
   * Computes the answer that the session will store for a new command. `substitute` gives a short line for one that is
   * too long. The result is valid until the next `keep`.
   */
  plan(command: Sequenced, line: string, substitute?: () => string | undefined): PlannedAnswer {
    const record = this.#records.get(command.session)!;
    const fullAnswer = record.answerFor(command, line);
    const shortLine = fullAnswer.outcome === PlainOutcome.replyLost && substitute?.();
    const answer = shortLine ? record.answerFor(command, shortLine) : fullAnswer;
    const bytes = record.bytesWith(command, answer.data.length);
    const growth = sessionSize(bytes) - sessionSize(record.bytes);
    return { command, answer, growth, effectBytes: sessionEffectBytes(bytes) };
  }

  keep({ command, answer, effectBytes }: PlannedAnswer): void {
    const record = this.#records.get(command.session)!;
    this.bytes += effectBytes - (this.#changedSessions.has(command.session) ? sessionEffectBytes(record.bytes) : 0);
    this.#changedSessions.add(command.session);
    record.add(command, answer);
  }

  /** One effect for each session that has changed. */
  take(): Effect[] {
    const numbers = [...this.#changedSessions];
    this.#changedSessions.clear();
    this.bytes = 0;
    return numbers.map((number) => ({ kind: 'session', number, record: this.#records.get(number)!.encode() }));
  }
}
