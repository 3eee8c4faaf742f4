/**
 * Replies that are too long for their session. A round's entry holds all its replies, so the session stores only where
 * the reply is, and the leader answers a retry from its log. So a pop keeps its element through a failover.
 * Every member keeps a copy of such an entry for a minute. If the copies get too large, it keeps its log instead,
 * unless its disk is short of space.
 *
 * The stored line begins like any `lost`, which is what an older leader sends to the client. Its numbers are in base
 * 36, so that it fits the 63 bytes that a session always keeps.
 */

import type { ReplicaApi } from '../../core/replica/api.js';
import { indexOf, isRound, readRound } from '../../core/store/rounds.js';
import { bufferOf } from '../../shared/base/bytes.js';
import type { Clock } from '../../shared/env/env.js';
import { messages } from '../../shared/protocol/commands.js';
import { lostHead } from '../../shared/protocol/lost-delivery.js';
import { type Reply, Status } from '../commands/replies/reply.js';
import { readResults, splitResults } from './batch.js';

const head = `${lostHead}@`;
const headBytes = Buffer.from(head);
/** Six times the default timeout of a call. */
const retentionMs = 60_000;
const markIntervalMs = 1_000;
const maxCopiedBytes = 16 * 1024 ** 2;

/** The line that stands for a reply. `position` counts the earlier replies of the round at this log index. */
export const pointerTo = (index: number, position: number): string =>
  `${head}${index.toString(36)}.${position.toString(36)}`;

/** Reads the replies of earlier rounds, for the round after the entry `baseIndex`. */
export class LoggedReplies {
  readonly #retention: ReplyRetention;
  readonly #baseIndex: number;
  /** A client resends its whole pipeline, whose replies share an entry. */
  #last: { readonly index: number; readonly record: Buffer; readonly replies: readonly Reply[] } | undefined;

  constructor(retention: ReplyRetention, baseIndex: number) {
    this.#retention = retention;
    this.#baseIndex = baseIndex;
  }

  /** Returns the reply for a session's stored line, or undefined if it is in the round that is still open. */
  resolve(line: string): string | undefined {
    if (!line.startsWith(head)) return line;
    const [index, position] = Array.from(line.slice(head.length).split('.'), (text) => Number.parseInt(text, 36));
    if (index === this.#baseIndex + 1) return undefined;
    if (index! > this.#baseIndex) return messages.replyLost;
    if (!this.#last || this.#last.index !== index) this.#last = this.#read(index!);
    // A restored cluster has the session, but another log. Only the right entry has stored this line.
    const reply = this.#last.record.includes(line) && this.#last.replies[position!];
    if (reply instanceof Status) return reply.text;
    return typeof reply === 'string' ? reply.slice(0, -1) : messages.replyLost;
  }

  #read(index: number) {
    const record = Buffer.from(this.#retention.recordAt(index) ?? []);
    const round = record.length > 0 && readRound(record);
    const batches = round ? splitResults(round.results).slice(0, round.origins.length) : [];
    return { index, record, replies: batches.flatMap(readResults).flatMap(({ replies }) => replies) };
  }
}

/** Keeps the entries whose replies a retry may ask for. */
export class ReplyRetention {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #log: ReplicaApi['log'];
  readonly #maxBytes: number;
  /** By index, oldest first. */
  readonly #copies = new Map<number, { readonly record: Uint8Array; readonly at: number }>();
  #copiedBytes = 0;
  /** Entries that the log must keep, oldest first. Each also stands for those of the next `markIntervalMs`. */
  readonly #marks: { readonly index: number; readonly at: number }[] = [];

  constructor({ env, log, options }: Pick<ReplicaApi, 'env' | 'log' | 'options'>) {
    this.#clock = env.clock;
    this.#log = log;
    this.#maxBytes = Math.min(maxCopiedBytes, (options.memoryBytes ?? Number.POSITIVE_INFINITY) / 64);
  }

  recordAt(index: number): Uint8Array | undefined {
    return index < this.#log.firstIndex()
      ? this.#copies.get(index)?.record
      : this.#log.entries(index, index, 1)[0]!.bytes;
  }

  /** A value that looks like a pointer only keeps an entry too many. */
  applied(record: Uint8Array): void {
    if (!isRound(record) || !bufferOf(record).includes(headBytes)) return;
    const at = this.#clock.monotonic();
    const last = this.#marks.at(-1);
    if (last && at - last.at < markIntervalMs) return;
    this.#dropExpired();
    if (this.#copiedBytes + record.length > this.#maxBytes) this.#marks.push({ index: indexOf(record), at });
    else if (!this.#copies.has(indexOf(record))) {
      this.#copies.set(indexOf(record), { record: new Uint8Array(record), at });
      this.#copiedBytes += record.length;
    }
  }

  get retainAfterIndex(): number {
    this.#dropExpired();
    return (this.#marks[0]?.index ?? Number.POSITIVE_INFINITY) - 1;
  }

  #dropExpired(): void {
    const oldest = this.#clock.monotonic() - retentionMs - markIntervalMs;
    while (this.#marks.length > 0 && this.#marks[0]!.at < oldest) this.#marks.shift();
    for (const [index, { record, at }] of this.#copies) {
      if (at >= oldest) break;
      this.#copies.delete(index);
      this.#copiedBytes -= record.length;
    }
  }
}
