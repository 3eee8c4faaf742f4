/**
 * The events of one request, with Redis' names and classes. A round logs one net effect for each key, so the events are
 * logged separately (src/execution/executor/round-events.ts).
 *
 *     events   for each: its name, and its stored key, as texts of wire.ts; or `lostEvents`
 */

import { Reader, Writer } from './replies/wire.js';

/** Redis' event classes: generic, string, list, set, hash, sorted set and stream. */
export type EventClass = 'g' | '$' | 'l' | 's' | 'h' | 'z' | 't';

const maxEvents = 100_000;
const maxBytes = 8 * 1024 ** 2;

/** Replaces the events if they are too many or unknown. Nodes then disconnect their subscribers. */
export const lostEvents = '\0';

/** A request's events. The list is immutable, so a rollback only has to restore the earlier list. */
export interface EventList {
  readonly count: number;
  readonly encoded: string;
}

export const noEvents: EventList = { count: 0, encoded: '' };
const overflowedEvents: EventList = { count: maxEvents, encoded: lostEvents };

export function withEvent({ count, encoded }: EventList, name: string, storedKey: string): EventList {
  if (count === maxEvents || encoded.length + storedKey.length > maxBytes) return overflowedEvents;
  const writer = new Writer();
  writer.text(name);
  writer.text(storedKey);
  return { count: count + 1, encoded: encoded + writer.content };
}

export type KeyEvent = readonly [name: string, storedKey: string];

export function* eventsIn(encoded: string): Generator<KeyEvent> {
  for (const reader = new Reader(encoded); !reader.isDone; ) yield [reader.text(), reader.text()];
}
