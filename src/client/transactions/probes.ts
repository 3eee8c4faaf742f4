/**
 * *Probes*: the reads from which the reply to an awaited HSET follows. The kernel serves them, and the commit validates
 * them, so the write itself stays held, and only the leader runs it.
 *
 * Invariants:
 * - A probe is an ordinary HEXISTS, which the node checks against the user's permissions.
 * - The commit checks a probe by its reply, as it would check the write. So other fields cause no conflict.
 */
import { ReplayLimit } from '../../shared/base/format.js';
import { revokedReason } from '../../shared/protocol/needs.js';
import { DistributedError, hasCode, replyOf } from '../core/errors.js';
import type { FoundNode } from '../core/greeting.js';
import type { Answer } from '../core/reply.js';
import type { Word } from '../line-codec.js';

/** Beyond this, the checks would cost the leader more than the write itself costs the node. */
const maxFields = 4;
/** A larger attempt nears the size at which reads check revisions. A character takes up to three bytes. */
const maxAttemptLength = ReplayLimit.readBytes / 4;
/** What a replay needs for a command, beside its words and its reply. */
const commandLength = 24;

/** The connections whose user has lost a permission since the greeting. */
const denying = new WeakSet<FoundNode>();

function lengthOf(value: Answer | Word | readonly Word[]): number {
  if (typeof value === 'string' || ArrayBuffer.isView(value)) return (value as Word).length;
  return Array.isArray(value) ? value.reduce((sum, item) => sum + lengthOf(item), 0) : 1;
}

export class Probes {
  #attemptLength = 0;
  /** The connection on which this attempt has sent probes. */
  #node: FoundNode | undefined;

  /** Must be called for each command that is sent, and for each reply. */
  count(value: Answer | readonly Word[]): void {
    if (this.#attemptLength <= maxAttemptLength) this.#attemptLength += commandLength + lengthOf(value);
  }

  /** Resolves with the reply that the write would get. Returns undefined if the write itself must be sent. */
  answer(write: readonly Word[], node: FoundNode, send: (args: readonly Word[]) => Promise<Answer>) {
    if (write[0] !== 'HSET' || write.length % 2 === 1 || write.length > 2 + 2 * maxFields) return undefined;
    if (!node.takesProbes || denying.has(node)) return undefined;
    const [, key] = write;
    const fields = write.filter((_, at) => at >= 2 && at % 2 === 0);
    if (this.#attemptLength + fields.length * key!.length + lengthOf(fields) > maxAttemptLength) return undefined;
    if (fields.some((field, at) => typeof field !== 'string' || fields.indexOf(field) !== at)) return undefined;
    this.#node = node;
    return Promise.all(fields.map((field) => send(['HEXISTS', key!, field]))).then(
      (answers) => answers.filter((exists) => exists === 0).length,
      (error: unknown) => Promise.reject(hasCode(error, 'denied') ? this.#withdraw() : error),
    );
  }

  /** The error with which a failed COMMIT ends the attempt. The leader has repeated its probes. */
  commitError(error: unknown): unknown {
    return this.#node && hasCode(error, 'denied') && replyOf(error)?.line.includes(revokedReason)
      ? this.#withdraw()
      : error;
  }

  /** A writer need not be allowed to read, so the next attempt asks with the write itself. */
  #withdraw(): DistributedError {
    denying.add(this.#node!);
    return new DistributedError('aborted', 'the user may not read this hash, so the transaction runs again');
  }
}
