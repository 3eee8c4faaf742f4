import type { CallOptions } from '../core/core.js';
import { DistributedError, hasCode } from '../core/errors.js';
import { checkInteger, checkOptions, checkString } from '../db/arguments.js';
import type { Scope } from '../db/codecs.js';
import { isLockKey } from './keys.js';
import { follow, isLargeString, type Update } from './prefix-updates.js';
import { unreachable, Wait } from './wait.js';

/** The options of a mirror's `changed`. */
export interface ChangedOptions extends CallOptions {
  /** Waits for a change after this revision; resolves at once if there was one. Default: the current revision. */
  readonly after?: number | undefined;
}

/** A local copy of the string keys under a prefix. It is kept up to date, one whole transaction at a time. */
export interface Mirror<T> extends ReadonlyMap<string, T> {
  /** The revision of the mirrored state. */
  readonly revision: number;
  /** Keys omitted from the mirror because their values cannot be decoded or exceed 1 MiB. */
  readonly errors: ReadonlyMap<string, Error>;
  /** Aborts when the mirror has ended. It keeps its last contents if it or its client was closed. */
  readonly signal: AbortSignal;
  /** Resolves after the next change. Rejects if the mirror ends first, or if its reads would throw. */
  changed(options?: ChangedOptions): Promise<void>;
  close(): void;
}

const retryMs = 500;

/** Opens a mirror. The signal applies only to the initial load, and does not end the mirror later. */
export function mirror<T, In>(scope: Scope<T, In>, prefix: string, options: CallOptions = {}): Promise<Mirror<T>> {
  const fullPrefix = scope.prefix + checkString('prefix', prefix);
  checkOptions('mirror', options);
  const timeoutMs = options.timeoutMs ?? scope.core.timeoutMs;
  const map = new LiveMap(scope, fullPrefix, timeoutMs);
  return map.changed({ ...options, timeoutMs }).then(
    () => map,
    (error) => {
      map.close();
      throw error;
    },
  );
}

const tooLarge = (key: string): DistributedError =>
  new DistributedError('too-large', `the value of ${JSON.stringify(key)} is too large for a mirror; read it with get`);

function throwReadOnly(): never {
  throw new TypeError('a mirror is read-only; write with the client');
}

class LiveMap<T, In> extends Map<string, T> implements Mirror<T> {
  readonly #scope: Scope<T, In>;
  readonly #cancellation: Wait;
  readonly #errors = new Map<string, Error>();
  readonly #listeners = new Set<() => void>();
  #revision = -1;
  /** The mirror's revision when its contents last changed. */
  #changedAt = -1;
  /** Why the cluster refuses to update the mirror, and the time from which reads throw that. */
  #refusal: { readonly error: DistributedError; readonly throwsFromMs: number } | undefined;

  static {
    for (const name of ['get', 'has', 'keys', 'values', 'entries', 'forEach', Symbol.iterator] as const) {
      const read = Map.prototype[name];
      function checkedRead(this: LiveMap<unknown, unknown>, ...args: unknown[]): unknown {
        if (this.#staleError) throw this.#staleError;
        return Reflect.apply(read, this, args);
      }
      Object.defineProperty(LiveMap.prototype, name, { value: checkedRead, writable: true, configurable: true });
    }
  }

  constructor(scope: Scope<T, In>, prefix: string, timeoutMs: number) {
    super();
    this.#scope = scope;
    this.#cancellation = new Wait(scope.core, { timeoutMs: Number.POSITIVE_INFINITY }, () =>
      unreachable(scope.core, 'the mirror ended'),
    );
    this.#follow(prefix, timeoutMs)
      .catch((error) => this.#cancellation.abort(error))
      .finally(() => this.#notify());
  }

  /** The error of a read, if the contents are no longer updated although nobody has closed the mirror. */
  get #staleError(): unknown {
    if (this.signal.aborted && !hasCode(this.signal.reason, 'closed')) return this.signal.reason;
    return this.#refusal && this.#scope.core.now() >= this.#refusal.throwsFromMs ? this.#refusal.error : undefined;
  }

  override get size(): number {
    if (this.#staleError) throw this.#staleError;
    return super.size;
  }

  get revision(): number {
    return this.#revision;
  }

  get errors(): ReadonlyMap<string, Error> {
    return this.#errors;
  }

  get signal(): AbortSignal {
    return this.#cancellation.signal;
  }

  override set(): never {
    throwReadOnly();
  }

  override delete(): never {
    throwReadOnly();
  }

  override clear(): never {
    throwReadOnly();
  }

  changed(options: ChangedOptions = {}): Promise<void> {
    checkOptions('changed', options, 'after');
    const after = options.after === undefined ? undefined : checkInteger('after', options.after, 0);
    const wait = new Wait(this.#scope.core, options, () =>
      this.#revision < 0
        ? unreachable(this.#scope.core, 'the mirror has no state')
        : new DistributedError('timeout', 'the mirror did not change in time'),
    );
    return wait.run(async () => {
      this.signal.throwIfAborted();
      if (after !== undefined && this.#changedAt > after) return;
      let listener = (): void => {};
      await new Promise<void>((resolve) => {
        listener = () => {
          if (this.#changedAt > (after ?? -1) || wait.signal.aborted || this.signal.aborted || this.#staleError)
            resolve();
        };
        this.#listeners.add(listener);
        wait.signal.addEventListener('abort', listener);
      });
      this.#listeners.delete(listener);
      wait.signal.throwIfAborted();
      this.signal.throwIfAborted();
      if (this.#staleError) throw this.#staleError;
    });
  }

  close(): void {
    this.#cancellation.abort(new DistributedError('closed', 'the mirror was closed'));
  }

  /** After a refusal, such as `denied`, it loads the keys again until that succeeds. Only the first load may fail. */
  async #follow(prefix: string, timeoutMs: number): Promise<void> {
    const { core } = this.#scope;
    for (;;) {
      try {
        for await (const update of follow(core, prefix, this.#cancellation)) {
          this.signal.throwIfAborted();
          this.#apply(update);
        }
      } catch (error) {
        if (this.signal.aborted || this.#revision < 0 || !(error instanceof DistributedError)) throw error;
        this.#refusal = { error, throwsFromMs: this.#refusal?.throwsFromMs ?? core.now() + timeoutMs };
        if (this.#staleError) this.#notify();
        await new Promise<void>((resolve) => core.after(retryMs, resolve));
      }
    }
  }

  /** Applies an update synchronously, so that no code sees it half applied. */
  #apply({ isState, changes, revision }: Update): void {
    let isChanged = isState;
    this.#refusal = undefined;
    if (isState) this.#clearState();
    for (const change of changes) {
      const key = change.key.slice(this.#scope.prefix.length);
      // Ignore writes to a collection, unless it replaces a string key that the mirror knows.
      const isCollection = change.type === 'modify' && !isLargeString(change);
      if (isLockKey(change.key) || (isCollection && !this.has(key) && !this.#errors.has(key))) continue;
      isChanged = true;
      this.#errors.delete(key);
      if (change.type === 'flush') this.#clearState();
      else if (change.type === 'set') this.#put(key, change.value!);
      else super.delete(key);
      if (isLargeString(change)) this.#errors.set(key, tooLarge(change.key));
    }
    this.#revision = revision;
    if (!isChanged) return;
    this.#changedAt = revision;
    this.#notify();
  }

  #put(key: string, bytes: Buffer): void {
    try {
      super.set(key, this.#scope.codec.decode(bytes, this.#scope.prefix + key));
    } catch (error) {
      super.delete(key);
      this.#errors.set(key, error as Error);
    }
  }

  #clearState(): void {
    super.clear();
    this.#errors.clear();
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }
}
