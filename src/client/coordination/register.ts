/**
 * A registration: a lease that is taken again whenever it is lost, as soon as no other process has its key. So it
 * cannot be a fence.
 *
 * Invariant: only the first write takes the key from another owner. So the process that has started last keeps it.
 */
import { onAbort } from '../core/abort.js';
import type { CallOptions, Core, RequestOptions } from '../core/core.js';
import { DistributedError, withUnknownOutcome } from '../core/errors.js';
import type { Timer } from '../core/platform.js';
import { argumentError, checkOptions, checkString } from '../db/arguments.js';
import type { Scope } from '../db/codecs.js';
import type { Word } from '../line-codec.js';
import { type Claim, claim, discard, release } from './claims.js';
import { randomId } from './keys.js';
import { keptValue, type LeaseOptions, renewalFraction, retryFraction, ttlOf } from './lease.js';
import { maxTimerMs } from './wait.js';

/** A key that exists while its process runs, and that the client sets again after an outage. */
export interface Registration<In = string> {
  /** The complete key, with the prefix of its space. */
  readonly key: string;
  /** Changes the value. Rejects with the code `lock-lost` if another process has the key, or after `release`. */
  update(value: In, options?: CallOptions): Promise<void>;
  /** Ends the registration, and deletes the key. Resolves with false if this process did not have the key. */
  release(options?: CallOptions): Promise<boolean>;
  /** Releases the registration at the end of an `await using`, and never rejects. */
  [Symbol.asyncDispose](): Promise<void>;
}

export interface RegisterOptions extends LeaseOptions {
  /** Called for each failed renewal; with the code `lock-lost` if another process has the key. Default: a warning. */
  readonly onError?: ((error: DistributedError) => void) | undefined;
}

interface Settings extends Claim, Pick<RegisterOptions, 'onError'> {
  readonly ttlMs: number;
}

class RegisteredKey<In> implements Registration<In> {
  readonly key: string;
  readonly #scope: Scope<unknown, In>;
  readonly #core: Core;
  readonly #settings: Settings;
  readonly #stopListening: () => void;
  /** The last value that the cluster has confirmed. */
  #value: Word;
  /** Whether the key may have another value, from an update that has been rejected with an unknown outcome. */
  #mayDiffer = false;
  #pendingUpdates = 0;
  #timer: Timer | undefined;
  #releaseResult: Promise<boolean> | undefined;

  constructor(scope: Scope<unknown, In>, settings: Settings, value: Word, sentMs: number) {
    this.key = settings.name;
    this.#scope = scope;
    this.#core = scope.core;
    this.#settings = settings;
    this.#value = value;
    this.#renewAt(sentMs + settings.ttlMs * renewalFraction);
    this.#stopListening = onAbort(this.#core.signal, () => void this[Symbol.asyncDispose]());
  }

  update(content: In, options?: CallOptions): Promise<void> {
    const value = keptValue(this.#scope, content);
    checkOptions('update', options);
    if (this.#releaseResult) return Promise.reject(this.#lostError('was released'));
    this.#pendingUpdates++;
    return this.#write(value, options).finally(() => this.#pendingUpdates--);
  }

  release(options?: CallOptions): Promise<boolean> {
    checkOptions('release', options);
    this.#timer?.cancel();
    this.#stopListening();
    this.#releaseResult ??= release(this.#core, this.#settings, options);
    return this.#releaseResult;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch(() => {});
  }

  async #write(value: Word, options: RequestOptions | undefined): Promise<void> {
    const { name, id, ttlMs } = this.#settings;
    const answer = await this.#core
      .write(['LEASE', name, value, id, `${ttlMs}`, 'NX'], options)
      .catch((error: DistributedError) => {
        this.#mayDiffer ||= !error.definite;
        throw error;
      });
    if (answer === null) throw this.#lostError('is lost: another process has set its key');
    this.#value = value;
    this.#mayDiffer = false;
  }

  #renewAt(timeMs: number): void {
    const delayMs = Math.min(maxTimerMs, Math.max(0, timeMs - this.#core.leaseNow()));
    if (!this.#releaseResult) this.#timer = this.#core.after(delayMs, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const { name, id, ttlMs, onError } = this.#settings;
    const sentMs = this.#core.leaseNow();
    const timeoutMs = Math.min(ttlMs, maxTimerMs);
    const isWanted = () => !this.#releaseResult;
    try {
      const count = await this.#core.renew(['RENEW', id, `${ttlMs}`, name], timeoutMs, isWanted);
      // An update takes the key again by itself, and the old value must not follow it.
      if ((count === 0 || this.#mayDiffer) && isWanted() && this.#pendingUpdates === 0)
        await this.#write(this.#value, { timeoutMs, isUpkeep: true });
      this.#renewAt(sentMs + ttlMs * renewalFraction);
    } catch (cause) {
      if (!isWanted()) return;
      const error = cause as DistributedError;
      this.#renewAt(this.#core.leaseNow() + ttlMs * (error.code === 'lock-lost' ? renewalFraction : retryFraction));
      if (onError) onError(error);
      else this.#core.warn(`${JSON.stringify(name)} may not be registered: ${error.message}`, `register ${name}`);
    }
  }

  #lostError(what: string): DistributedError {
    return new DistributedError('lock-lost', `the registration of ${JSON.stringify(this.key)} ${what}`);
  }
}

export function register<In>(
  scope: Scope<unknown, In>,
  key: string,
  content: In,
  options: RegisterOptions = {},
): Promise<Registration<In>> {
  const { core, prefix } = scope;
  const name = prefix + checkString('key', key);
  const value = keptValue(scope, content);
  checkOptions('register', options, 'ttlMs', 'onError');
  const { signal, timeoutMs, onError } = options;
  if (onError !== undefined && typeof onError !== 'function') throw argumentError('onError', 'a function', onError);
  const settings = { name, id: randomId(core), ttlMs: ttlOf(options), onError };
  const sentMs = core.leaseNow();
  return claim(core, settings, ['LEASE', name, value, settings.id, `${settings.ttlMs}`], { signal, timeoutMs }).then(
    () => {
      if (!core.signal.aborted) return new RegisteredKey(scope, settings, value, sentMs);
      discard(core, settings);
      throw withUnknownOutcome(core.signal.reason as DistributedError);
    },
  );
}
