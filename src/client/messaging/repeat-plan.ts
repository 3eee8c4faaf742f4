/**
 * When a consumer takes *repeats*, entries that were delivered before.
 *
 * A named consumer first passes once over its own pending entries. But an entry that is still pending after two
 * deliveries may be what has crashed the process. If a starting consumer finds one, then for a while:
 * - new entries come first, so that each start gets some work done;
 * - repeats begin with the least delivered entry, or those behind a crashing one would never run;
 * - repeats run one at a time, or entries that die together would all become dead letters.
 */

export const scanStart = '0-0';

export interface PendingEntry {
  readonly id: string;
  readonly owner: string;
  readonly idleMs: number;
  readonly deliveries: number;
}

interface Start {
  /** The group's first pending entries. */
  readonly pending: readonly PendingEntry[];
  /** The last entry that the group has delivered. */
  readonly lastId: string;
  readonly name: string | undefined;
  readonly nowMs: number;
  readonly claimAfterMs: number;
}

export class RepeatPlan {
  /** The rest of the pass over the name's own entries: ranges of ids after `cursor` and up to `end`. */
  ownRanges: { cursor: string; readonly end: string }[] = [];
  /** Where an iterator's first scan for idle entries begins. */
  firstClaim = scanStart;
  newFirstUntilMs = Number.NEGATIVE_INFINITY;
  oneAtATimeUntilMs = Number.NEGATIVE_INFINITY;
  /** The iterator that has, or is about to take, a repeat. */
  holder: object | undefined;

  begin({ pending, lastId, name, nowMs, claimAfterMs }: Start): void {
    if (name !== undefined) this.ownRanges = [{ cursor: scanStart, end: lastId }];
    if (pending.every(({ deliveries }) => deliveries < 2)) return;
    this.oneAtATimeUntilMs = nowMs + 2 * claimAfterMs;
    const available = pending.filter(({ owner, idleMs }) => idleMs >= claimAfterMs || owner === name);
    const [first] = available.sort((a, b) => a.deliveries - b.deliveries);
    if (!first) return;
    // Without this bound, short-lived workers with a backlog would never get to a repeat.
    if (first.idleMs < claimAfterMs * 2 ** first.deliveries) this.newFirstUntilMs = nowMs + claimAfterMs / 2;
    this.firstClaim = first.id;
    const previous = pending[pending.indexOf(first) - 1];
    if (name === undefined || !previous) return;
    this.ownRanges = [
      { cursor: previous.id, end: lastId },
      { cursor: scanStart, end: previous.id },
    ];
  }
}
