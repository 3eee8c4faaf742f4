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
  // INCR with PX would do both, but cannot share a commit with calls on collections. INCR reports any error.
  core.write(['SET', key, '0', 'PX', `${windowMs}`, 'NX'], { signal, timeoutMs }).catch(() => {});
  const counting = core.write(['INCR', key, `${cost}`], { signal, timeoutMs });
  // The call has been counted even if this read fails, so its error must not say that nothing happened.
  const timing = core.read(['PTTL', key], { signal, timeoutMs }).then(Number, () => windowMs);
  return Promise.all([counting.then(Number, rethrowWithKey(key)), timing]).then(async ([count, leftMs]) => {
    // A counter without a TTL would refuse forever. INCR creates one if the window has ended just after the SET.
    if (leftMs === -1) await core.write(['PEXPIRE', key, `${windowMs}`], { signal, timeoutMs }).catch(() => {});
    const resetMs = leftMs === -1 ? windowMs : Math.max(0, leftMs);
    return { allowed: count <= max, remaining: Math.max(0, max - count), resetMs };
  });
}
