/** A rate limit with fixed windows: a counter that expires. The first call begins a window. */
import type { CallOptions } from '../core/core.js';
import { checkInteger, checkNames, checkOptions, checkString } from '../db/arguments.js';
import { rethrowWithKey } from '../db/keys.js';
import type { LockScope } from './lock.js';

/** The longest TTL that a node accepts. */
const maxWindowMs = 1e13;

export interface LimitOptions extends CallOptions {
  /** The maximum total cost per window. */
  readonly max: number;
  readonly windowMs: number;
  /** The cost of this call, charged even if it is denied. Default: 1. */
  readonly cost?: number | undefined;
}

/** The decision of a rate limit about one request. */
export interface Limit {
  readonly allowed: boolean;
  /** The quota left in the current window. */
  readonly remaining: number;
  /** The time until the window ends. */
  readonly resetMs: number;
}

export function limit({ core, prefix }: LockScope, name: string, options: LimitOptions): Promise<Limit> {
  const key = prefix + checkString('key', name);
  checkNames('limit', options, ['max', 'windowMs', 'cost', 'signal', 'timeoutMs']);
  checkOptions('limit', options, 'max', 'windowMs', 'cost');
  const { max, windowMs, cost = 1, signal, timeoutMs } = options;
  checkInteger('max', max, 0);
  checkInteger('windowMs', windowMs, 1, maxWindowMs);
  checkInteger('cost', cost, 1);
  // Create the counter with a separate SET, because INCR with PX cannot share a commit with collection commands. Ignore
  // the SET's errors: INCR reports them too.
  core.write(['SET', key, '0', 'PX', `${windowMs}`, 'NX'], { signal, timeoutMs }).catch(() => {});
  const countReply = core.write(['INCR', key, `${cost}`], { signal, timeoutMs });
  // If PTTL fails, assume a full window. Rejecting would wrongly suggest that the call was not counted.
  const ttlReply = core.read(['PTTL', key], { signal, timeoutMs }).then(Number, () => windowMs);
  return Promise.all([countReply.then(Number, rethrowWithKey(key)), ttlReply]).then(async ([count, leftMs]) => {
    // Add a missing TTL, or the limit would never reset. The TTL is missing if the key expired between SET and INCR.
    if (leftMs === -1) await core.write(['PEXPIRE', key, `${windowMs}`], { signal, timeoutMs }).catch(() => {});
    const resetMs = leftMs === -1 ? windowMs : Math.max(0, leftMs);
    return { allowed: count <= max, remaining: Math.max(0, max - count), resetMs };
  });
}
