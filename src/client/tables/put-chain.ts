/**
 * Sends the puts that wait for one record (record-order.ts) in one round trip. Each has an ATOMIC of its own, so that
 * watches and histories see every version, on the condition that the record has the text of the put before it.
 *
 * Invariant: no put is sent again after a later one may have been stored. That can follow a failed condition only if
 * another client has written the very text that the later put expects. The failed put then counts as stored and
 * replaced at once, so each ATOMIC also checks the unique values of all puts before it.
 */
import type { CallOptions } from '../core/core.js';
import type { DistributedError } from '../core/errors.js';
import type { Access, Stored } from './access.js';
import type { IndexEntry } from './layout.js';
import type { Encoded } from './schema/records.js';
import { atomicOf, type Plan, planOf } from './write.js';

interface Put {
  readonly ttlMs: number;
  readonly record: Encoded;
  readonly options: CallOptions;
}

/** The conditions of a chain can grow with the square of its length. */
export const maxChainPuts = 100;
const maxTextLength = 256 * 1024;

/**
 * Sends as many puts as it can, from the first on. Each result says whether its put is stored; if not, it has had no
 * effect, and neither has a later one.
 */
export function sendChain(access: Access, stored: Stored | undefined, puts: readonly Put[]): Promise<boolean>[] {
  const { table, guess: catalog } = access;
  if (!catalog || !access.knowsDurable(catalog)) return [];
  let old = stored;
  const claims = new Map<string, IndexEntry>();
  const sent: Promise<boolean>[] = [];
  let length = 0;
  for (const { ttlMs, record, options } of puts) {
    length += record.text.length;
    if (length > maxTextLength) break;
    let plan: Plan;
    try {
      plan = planOf(table, catalog.indexes, { id: record.id, ttlMs, next: record }, old, record);
    } catch {
      // Its caller finds the reason alone.
      break;
    }
    for (const claim of plan.claims) claims.set(claim.key, claim);
    const oldText = sent.length > 0 ? old!.text : undefined;
    const atomic = atomicOf(table, catalog, [{ ...plan, oldText, claims: [...claims.values()] }]);
    sent.push(access.writeAtomic(atomic, options).then((failed) => failed === undefined));
    // The text does not tell whether the record has a TTL. Assuming one makes the next put rewrite its entries.
    old = { text: record.text, revision: 0, ttlMs: 0 };
  }
  return resultsOf(sent);
}

function resultsOf(sent: readonly Promise<boolean>[]): Promise<boolean>[] {
  const results: Promise<boolean>[] = [];
  let isLaterStored = Promise.resolve(false);
  for (const own of sent.toReversed()) {
    const later = isLaterStored;
    const result = own.then((isStored) => isStored || later);
    results.unshift(result);
    isLaterStored = result.catch((error: DistributedError) => (error.definite ? later : Promise.reject(error)));
    isLaterStored.catch(() => {});
  }
  return results;
}
