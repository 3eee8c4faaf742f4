/** The claim on an entry whose handler runs: its renewals, and the ways in which it can end early. */
import type { Timer } from '../core/platform.js';
import type { Answer } from '../core/reply.js';
import { type Consumer, inBackground } from './consumer.js';

const renewalsPerClaim = 3;
const hangWarningMinutes = 10;

export interface Delivered {
  readonly id: string;
  readonly deliveries: number;
}

export interface ClaimEnd {
  readonly kind: 'slow' | 'repeated' | 'not pending';
  readonly message: string;
  /** Whether the handler's own acknowledgement would look the same. */
  readonly mayBeAcknowledged: boolean;
}

export interface ClaimOptions {
  readonly claimAfterMs: number;
  readonly renewForMs: number;
  /** Whether nothing limits the handler's time. */
  readonly warnsOfHang: boolean;
  /** Called if the claim ends while the handler runs, perhaps more than once. */
  onEnd(end: ClaimEnd): void;
}

export class Claim {
  readonly id: string;
  readonly #deliveries: number;
  readonly #consumer: Consumer;
  readonly #options: ClaimOptions;
  readonly #renewUntilMs: number;
  /** Undefined after `release`. */
  #timer: Timer | undefined;
  #hangWarningAtMs: number;
  #wasMissing = false;

  constructor(consumer: Consumer, { id, deliveries }: Delivered, options: ClaimOptions) {
    this.id = id;
    this.#deliveries = deliveries;
    this.#consumer = consumer;
    this.#options = options;
    this.#renewUntilMs = consumer.core.now() + options.renewForMs;
    this.#hangWarningAtMs = consumer.core.now() + 60_000 * hangWarningMinutes;
    this.#schedule();
  }

  release(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedule(): void {
    const [consumer, { claimAfterMs }] = [this.#consumer, this.#options];
    this.#timer =
      consumer.core.now() < this.#renewUntilMs
        ? consumer.after(claimAfterMs / renewalsPerClaim, () => this.#onRenewalDue())
        : consumer.after(claimAfterMs, () => this.#onExpiry());
  }

  #warnOfHang(): void {
    if (!this.#options.warnsOfHang || this.#consumer.core.now() < this.#hangWarningAtMs) return;
    this.#hangWarningAtMs = Number.POSITIVE_INFINITY;
    const remedy = 'set jobTimeoutMs to end a job that hangs, or to Infinity if jobs may take this long';
    this.#consumer.warn('hang', `job ${this.id} has been running for ${hangWarningMinutes} minutes; ${remedy}`);
  }

  #onRenewalDue(): void {
    this.#warnOfHang();
    this.#schedule();
    this.#renew().catch(({ message }: Error) => {
      if (this.#timer) this.#consumer.warn('renewal', `the claim on ${this.id} was not renewed: ${message}`);
    });
  }

  async #renew(): Promise<void> {
    const [consumer, { id }] = [this.#consumer, this];
    const { core, key, group, name } = consumer;
    // XCLAIM removes a trimmed entry from the pending list, after which the handler's `xack` would return 0.
    const isInStream =
      ((await core.callUnordered('read', ['XRANGE', key, id, id], inBackground)) as Answer[]).length > 0;
    if (!this.#timer) return;
    // JUSTID keeps the renewal from counting as a delivery.
    if (isInStream) await core.callUnordered('write', ['XCLAIM', key, group, name, '0', id, 'JUSTID'], inBackground);
    const rows = await consumer.pending(inBackground, id, id, '1');
    if (!rows || !this.#timer) return;
    if (!rows[0]) this.#onMissing(isInStream);
    else if (!isInStream) consumer.warnOfDeleted(id);
    else if (rows[0].deliveries > this.#deliveries)
      this.#end('repeated', `entry ${id} was delivered again while its handler ran, because a renewal came late`);
  }

  /** A handler that has acknowledged its entry either has deleted it, or is about to return. */
  #onMissing(isInStream: boolean): void {
    const causes = 'it was acknowledged, or its consumer was deleted';
    const message = `entry ${this.id} is no longer pending while its handler runs: ${causes}`;
    this.#end('not pending', message, !isInStream || !this.#wasMissing);
    this.#wasMissing = true;
  }

  async #onExpiry(): Promise<void> {
    const remedy = 'raise renewForMs or claimAfterMs, or if it hangs, set jobTimeoutMs of work';
    const message = `the handler of entry ${this.id} has outlasted its claim; ${remedy}`;
    this.#end('slow', message, !(await this.#consumer.mayBePending(this.id)));
  }

  #end(kind: ClaimEnd['kind'], message: string, mayBeAcknowledged = false): void {
    if (this.#timer) this.#options.onEnd({ kind, message, mayBeAcknowledged });
    // Stop renewing. Otherwise no worker could claim the entry after its new worker has failed.
    if (kind === 'repeated') this.release();
  }
}
