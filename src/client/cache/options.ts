/** The options of `db.cache`, and their defaults. */
import { checkInteger, checkNames, checkTimeout, checkTtl } from '../db/arguments.js';

/** The options of `db.cache`. */
export interface CacheOptions {
  /** The TTL of an entry, unless its call gives another. */
  readonly ttlMs: number;
  /** How long this process may go on returning a value that another process has replaced or deleted. Default: 1,000. */
  readonly maxStaleMs?: number | undefined;
  /** Maximum memory for local copies, in bytes; 0 disables them. Default: 32 MiB. */
  readonly maxLocalBytes?: number | undefined;
  /**
   * A request times out when the cluster has answered no request for this long, and at the latest after ten times as
   * long. Default: 500.
   */
  readonly timeoutMs?: number | undefined;
  /** How long `getOrSet` waits for another computation, before it computes too. Default: 10,000. */
  readonly maxWaitMs?: number | undefined;
  /**
   * How long a computation may block its thread and still be stored. After this time another process takes over from
   * one that has died. Default: 5,000.
   */
  readonly leaseMs?: number | undefined;
  /** `msgpack` keeps Date, Map, Set, BigInt and nested bytes, and decodes the value at each hit. Default: `json`. */
  readonly encoding?: 'json' | 'msgpack' | undefined;
}

export function settingsOf(options: Partial<CacheOptions> = {}) {
  checkNames('cache', options, [
    'ttlMs',
    'maxStaleMs',
    'maxLocalBytes',
    'timeoutMs',
    'maxWaitMs',
    'leaseMs',
    'encoding',
  ]);
  const { ttlMs, maxStaleMs = 1_000, maxLocalBytes = 32 * 1024 ** 2, timeoutMs = 500, maxWaitMs = 10_000 } = options;
  const { leaseMs = 5_000, encoding = 'json' } = options;
  checkTimeout(timeoutMs);
  if (encoding !== 'json' && encoding !== 'msgpack')
    throw new TypeError(`encoding must be 'json' or 'msgpack', not '${String(encoding)}'`);
  return {
    ttlMs: checkTtl(ttlMs),
    maxStaleMs: checkInteger('maxStaleMs', maxStaleMs, 30),
    maxLocalBytes: checkInteger('maxLocalBytes', maxLocalBytes, 0),
    maxWaitMs: checkInteger('maxWaitMs', maxWaitMs, 1),
    leaseMs: checkInteger('leaseMs', leaseMs, 100),
    timeoutMs,
    encoding,
  };
}
export type Settings = ReturnType<typeof settingsOf>;
