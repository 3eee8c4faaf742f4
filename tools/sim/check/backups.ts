/**
 * Checks that a backup is the state of one moment, and holds all writes that were acknowledged before it began.
 *
 * A client writes the numbers 1, 2, 3 … to a ring of keys: number n to the key at position n modulo the size of the
 * ring, and only after n − 1 was acknowledged. So at every moment the ring holds exactly the last numbers up to some n.
 * A backup that mixes two moments has a gap in them, and a stale one has too low an n.
 */
import { Violation } from './violation.js';

export interface RingBackup {
  /** The backup's name in error messages. */
  readonly name: string;
  /** The number at each position; 0: the key is absent. */
  readonly ring: readonly number[];
  /** The highest number that was acknowledged when the backup began, and the highest that was sent when it ended. */
  readonly acknowledged: number;
  readonly sent: number;
}

export function checkBackup({ name, ring, acknowledged, sent }: RingBackup): void {
  const last = Math.max(...ring);
  const isMoment = ring.every((n, at) => n === Math.max(0, last - ((last - at + ring.length) % ring.length)));
  if (!isMoment || last > sent)
    throw new Violation('backup', `${name} holds ${ring.join(' ')}, the state of no moment; ${sent} was sent last`);
  if (last < acknowledged)
    throw new Violation('backup', `${name} ends with write ${last}; ${acknowledged} had been acknowledged before it`);
}
