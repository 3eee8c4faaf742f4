/** The keys with one prefix, whose values have one type. */
import type { CallOptions, Fence } from '../core/core.js';
import { checkInteger, checkOptions, checkString, fenceOf } from './arguments.js';
import { Atomic } from './atomic.js';
import type { Scope } from './codecs.js';
import { isSet, Keys, type SetOptions } from './keys.js';

export interface Entry<T> {
  readonly value: T;
  /** The revision of the last write to the key, for `ifRevision` and `check`. */
  readonly revision: number;
  /** Milliseconds until the key expires; undefined if it never does. */
  readonly ttlMs: number | undefined;
}

export interface DeleteOptions extends CallOptions {
  /** Writes only if the key has this revision; 0: only if it is absent. */
  readonly ifRevision?: number;
  /** Writes only while this lock is held. Otherwise the call rejects with the code `lock-lost`. */
  readonly fence?: Fence;
}

export interface PutOptions extends SetOptions, DeleteOptions {}

export class Space<T, In = T> extends Keys<T, In> {
  protected readonly scope: Scope<T, In>;

  constructor(scope: Scope<T, In>) {
    super(scope.core, scope.prefix, scope.codec);
    this.scope = scope;
  }

  /** The value of a key with its revision and lifetime; undefined if there is no such key. */
  entry(key: string, options?: CallOptions): Promise<Entry<T> | undefined> {
    const { core, prefix, codec } = this.scope;
    checkOptions('entry', options);
    return core.read(['ENTRY', prefix + checkString('key', key)], options).then((answer) => {
      const [entry] = (answer as { entries: ([Buffer, number, number] | null)[] }).entries;
      if (!entry) return undefined;
      const [value, revision, ttlMs] = entry;
      return { value: codec.decode(value, key), revision, ttlMs: ttlMs < 0 ? undefined : ttlMs };
    });
  }

  /** Sets a key. Resolves with false if `ifAbsent` or `ifRevision` did not hold. */
  override set(key: string, value: In, options?: PutOptions): Promise<boolean> {
    if (options === undefined) return super.set(key, value);
    checkOptions('set', options, 'ttlMs', 'ifAbsent', 'ifRevision', 'fence');
    if (!needsAtomic(options)) return super.set(key, value, options);
    const atomic = this.atomic().set(key, value, { ttlMs: options.ttlMs });
    if (isSet('ifAbsent', options.ifAbsent)) {
      if ('ifRevision' in options)
        throw new TypeError('set takes one of the options ifAbsent and ifRevision, not both');
      atomic.check(key, { exists: false });
    }
    return commit(atomic, key, options).then(({ ok }) => ok);
  }

  /** Deletes a key. Resolves with false if it was absent, or if `ifRevision` did not hold. */
  override delete(key: string, options?: DeleteOptions): Promise<boolean> {
    checkOptions('delete', options, 'ifRevision', 'fence');
    if (options === undefined || !needsAtomic(options)) return super.delete(key, options);
    return commit(this.atomic().delete(key), key, options).then((result) => result.ok && result.deleted > 0);
  }

  /** Begins a conditional write of several keys: `atomic().check(…).set(…).commit()`. */
  atomic(): Atomic<In> {
    return new Atomic(this.scope);
  }
}

/** `ifRevision: entry?.revision` must not become a write without a condition, so undefined counts, as an error. */
const needsAtomic = (options: DeleteOptions): boolean => 'ifRevision' in options || 'fence' in options;

function commit<In>(atomic: Atomic<In>, key: string, options: DeleteOptions) {
  if ('ifRevision' in options) atomic.check(key, { revision: checkInteger('ifRevision', options.ifRevision, 0) });
  const { signal, timeoutMs } = options;
  const fence = fenceOf(options);
  return atomic.commit(fence ? { signal, timeoutMs, fence } : { signal, timeoutMs });
}
