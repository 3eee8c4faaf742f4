/** The chains of requests that reserve all that they touch, and so need neither a write buffer nor a read set. */
import { historyMark } from '../../../core/store/history.js';
import { Quarters } from '../../../core/store/reserve.js';
import type { Effect } from '../../../core/store/rounds.js';
import { noEvents, withEvent } from '../../commands/events.js';
import { chainGrowth } from '../../commands/history/growth.js';
import type { Source } from '../../commands/keyspace.js';
import type { Attempt, ReadScope } from './attempt.js';
import { type Chain, writersOf } from './commit.js';
import { anyKey } from './footprint.js';

/** What a request reads if it depends on nothing but the keys of one range. */
export function rangeScope([from, to]: readonly [string, string]): ReadScope {
  const footprint = { seed: 0, hashes: new Float64Array(0), ranges: [[from, to, anyKey] as const] };
  return { footprint, earliestDeadline: Number.POSITIVE_INFINITY, hasFixedFootprint: true };
}

/** A chain of effects that do not depend on old values. Its summary is that of deletions. */
export function chainWithoutReads(effects: Iterable<Effect>, { reserving, limits }: Attempt): Chain {
  const pieces = Array.from(writersOf(effects, reserving.pieceBytes), (writer) => ({
    record: writer.finish(new Uint8Array(0)).record,
    ttls: '',
  }));
  const { eventClasses } = limits;
  return { pieces, wipes: false, growth: 0, onlyDeletes: true, quarters: Quarters.none, events: '', eventClasses };
}

/**
 * A chain of puts and deletions, with their growth and keyspace events. `touched` counts those of users' keys, and
 * `checkGrowth` throws if the growth so far is too much.
 */
export function chainOfWrites(
  writes: Iterable<Extract<Effect, { kind: 'put' | 'delete' }>>,
  attempt: Attempt,
  source: Source,
  touched: { keys: number },
  checkGrowth?: (bytes: number) => void,
): Chain {
  const { history, eventClasses } = attempt.limits;
  let [growth, events] = [0, noEvents];
  function* counted(): Generator<Effect> {
    for (const write of writes) {
      const { key } = write;
      const isPut = write.kind === 'put';
      if (key < historyMark) touched.keys++;
      if (key < historyMark && eventClasses.includes(isPut ? '$' : 'g'))
        events = withEvent(events, isPut ? 'set' : 'del', key);
      if (isPut) growth += chainGrowth(history, key, write.value.length, source.read(key, 0)?.value.length);
      checkGrowth?.(growth);
      yield write;
    }
  }
  const chain = chainWithoutReads(counted(), attempt);
  return { ...chain, growth, onlyDeletes: growth === 0, events: events.encoded };
}
