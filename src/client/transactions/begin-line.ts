/**
 * Chooses the option of a BEGIN, which ties the node's count of conflicts to a call instead of its connection
 * (assembly/front/txn/gates.ts).
 *
 * A retry waits in the contention queue for as long as that advances. A new call takes over the connection's count only
 * if it begins with the key of the last conflict there.
 */
import type { Encoder } from '../core/call.js';
import type { DistributedError } from '../core/errors.js';
import type { Pipeline } from '../core/pipeline.js';
import type { Word } from '../line-codec.js';
import { conflictKeyOf, quotedPartOf } from './conflict-key.js';

const contendedKeys = new WeakMap<Pipeline, string>();

export function recordConflict(pipeline: Pipeline, conflict: DistributedError): void {
  contendedKeys.set(pipeline, conflictKeyOf(conflict));
}

export class BeginLine {
  readonly #pipeline: Pipeline;
  readonly #lostAttemptMs: number | undefined;
  /** The key of an earlier call's conflict, until this attempt has used it or has sent its BEGIN. */
  #unusedKey: string | undefined;

  /** `lostAttemptMs`: the duration of the call's previous attempt, if that has conflicted. */
  constructor(pipeline: Pipeline, lostAttemptMs: number | undefined) {
    this.#pipeline = pipeline;
    this.#lostAttemptMs = lostAttemptMs;
    this.#unusedKey = lostAttemptMs === undefined ? contendedKeys.get(pipeline) : undefined;
  }

  /** The request. If it may need an option, it is encoded when it is sent, after the function's first calls. */
  get request(): readonly Word[] | Encoder {
    if (this.#lostAttemptMs === undefined && this.#unusedKey === undefined) return ['BEGIN'];
    return Object.assign(() => this.#encode(), { operation: 'BEGIN' });
  }

  addCommand([, key]: readonly Word[]): void {
    if (this.#unusedKey !== undefined && key !== undefined && quotedPartOf(key) === this.#unusedKey)
      this.#unusedKey = undefined;
  }

  #encode(): string {
    const isUnrelated = this.#unusedKey !== undefined;
    this.#unusedKey = undefined;
    if (isUnrelated) contendedKeys.delete(this.#pipeline);
    if (!this.#pipeline.node!.takesBeginOptions) return 'BEGIN\n';
    if (this.#lostAttemptMs !== undefined) return `BEGIN RETRY ${Math.ceil(this.#lostAttemptMs)}\n`;
    return isUnrelated ? 'BEGIN NEW\n' : 'BEGIN\n';
  }
}
