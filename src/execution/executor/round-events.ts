/**
 * A round's keyspace events. If any write event class is enabled, they follow the batch results as one more text:
 *
 *     the first and the last revision of its requests
 *     for each request with events: its revision, and its events as a text (src/execution/commands/events.ts)
 *
 * A request without effects uses the previous revision. The round of a chain has the events of all its pieces.
 */

import { indexOf, isRound, readRound } from '../../core/store/rounds.js';
import { Reader, Writer } from '../commands/replies/wire.js';
import { splitResults } from './batch.js';

export interface RoundEvents {
  readonly first: number;
  readonly last: number;
  readonly requests: readonly { readonly revision: number; readonly events: string }[];
}

/** The maximum number of bytes that a request's events add to the round's results. */
export const eventBytes = (events: string): number => (events === '' ? 0 : 12 + events.length);

export class EventWriter {
  readonly #firstRevision: number;
  readonly #requests = new Writer();

  constructor(firstRevision: number) {
    this.#firstRevision = firstRevision;
  }

  /** Adds a request's events. `revisions` counts the round's revisions so far, including this request's. */
  add(events: string, revisions: number): void {
    if (events === '') return;
    this.#requests.number(this.#firstRevision + revisions - 1);
    this.#requests.text(events);
  }

  finish(revisions: number): string {
    const head = new Writer();
    head.number(this.#firstRevision);
    head.number(this.#firstRevision + revisions - 1);
    return head.content + this.#requests.content;
  }
}

/** Reads an applied entry's keyspace events. Undefined unless it is a valid round that was run with events enabled. */
export function roundEventsOf(record: Uint8Array): RoundEvents | undefined {
  const round = isRound(record) ? readRound(record) : undefined;
  if (!round || round.base !== indexOf(record) - 1) return undefined;
  const text = splitResults(round.results)[round.origins.length];
  if (text === undefined) return undefined;
  // Copy the text, because a slice would keep the round's replies in memory while its events are queued.
  const reader = new Reader(Buffer.from(text, 'latin1').toString('latin1'));
  const [first, last] = [reader.number(), reader.number()];
  const requests = [];
  while (!reader.isDone) requests.push({ revision: reader.number(), events: reader.text() });
  return { first, last, requests };
}
