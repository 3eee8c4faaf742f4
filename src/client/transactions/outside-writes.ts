/**
 * Records the writes that one run of a transaction's function makes outside the transaction, through `db` or a nested
 * transaction, and tells whether they have caused its conflict. A rerun would repeat such a write, and conflict.
 */
import { toLatin1 } from '../../shared/base/latin1.js';
import { atomicClauses } from '../../shared/protocol/commands.js';
import { redisRows } from '../../shared/protocol/redis-commands.js';
import { keysIn } from '../../shared/protocol/redis-keys.js';
import type { DistributedError } from '../core/errors.js';
import type { Answer } from '../core/reply.js';
import type { Word } from '../line-codec.js';
import { conflictKeyOf, quotedBytes } from './conflict-key.js';

/** What a command uses of a key: its string `value`, its `length`, `all` its content, or one field after a dot. */
type Part = 'value' | 'length' | 'all' | `.${string}`;

function partRead([name, , field]: readonly string[]): Part | undefined {
  if (name === 'GET' || name === 'MGET' || name === 'ENTRY' || name === 'INCR') return 'value';
  if (name === 'HGET' || name === 'HINCRBY') return `.${field}`;
  if (name === 'HGETALL') return 'all';
  return name === 'LLEN' ? 'length' : undefined;
}

/** Lists only certain changes. HSET, for example, may write the value that a field already has. */
function partsChanged([name, , field, amount]: readonly string[], reply: Answer): Part[] {
  if (name === 'INCR' || name === 'INCRBY' || (name === 'SET' && reply === true)) return ['value'];
  if (name === 'HINCRBY' && amount !== '0') return [`.${field}`, 'all'];
  return name === 'LPUSH' || name === 'RPUSH' ? ['length'] : [];
}

const clauseLengths = new Map(
  [...atomicClauses.conditions, ...atomicClauses.effects].map((usage) => [
    usage.split(' ')[0],
    usage.split(' ').length,
  ]),
);

/** The keys whose values an ATOMIC has set. */
function* keysSetBy(args: readonly string[], reply: Answer): Generator<string> {
  if ((args[0] !== 'ATOMIC' && args[0] !== 'IFHELD') || 'failed' in Object(reply)) return;
  for (let at = args[0] === 'ATOMIC' ? 1 : 0; at < args.length; at += clauseLengths.get(args[at]) ?? args.length)
    if (args[at]!.startsWith('SET')) yield args[at + 1]!;
}

/** ATOMIC and ENTRY have no row, so each of their arguments counts as a key. */
function keysOf(args: readonly string[]): readonly string[] {
  const row = redisRows.get(args[0]!.toLowerCase());
  return row ? keysIn(row.keys, args) : args;
}

export class OutsideWrites {
  /** The names of the commands. */
  readonly commands = new Set<string>();
  /** Whether a write was made before BEGIN had succeeded. The snapshot may include it, so it may be harmless. */
  hasEarlyWrite = false;
  #hasBegun = false;
  /** The changed parts of each written key. A further write might undo a change of a collection. */
  readonly #changes = new Map<string, readonly Part[]>();
  readonly #reads = new Map<string, Set<Part>>();
  /** The bounds of the transaction's listings. A conflict names only the start of one. */
  readonly #ranges: (readonly [string, string])[] = [];

  onBegun(): void {
    this.#hasBegun = true;
  }

  /** Records a command of the transaction itself. */
  addRead(words: readonly Word[]): void {
    const args = words.map(toLatin1);
    if (args[0] === 'RANGE' && args.length > 2) this.#ranges.push([args[1]!, args[2]!]);
    const part = partRead(args);
    if (part) for (const key of keysOf(args)) this.#reads.set(key, (this.#reads.get(key) ?? new Set<Part>()).add(part));
  }

  addWrite(words: readonly Word[], outcome: Promise<Answer>): void {
    const args = words.map(toLatin1);
    this.hasEarlyWrite ||= !this.#hasBegun;
    const record = (reply: Answer): void => {
      this.commands.add(args[0]!);
      const parts = partsChanged(args, reply);
      for (const key of keysOf(args))
        this.#changes.set(key, this.#changes.has(key) && parts[0] !== 'value' ? [] : parts);
      for (const key of keysSetBy(args, reply)) this.#changes.set(key, ['value']);
    };
    outcome.then(record, () => {});
  }

  /** Whether the writes have caused this conflict. */
  haveCaused(conflict: DistributedError): 'yes' | 'maybe' | 'no' {
    const named = conflictKeyOf(conflict);
    const isNamed = (key: string): boolean => key.slice(0, quotedBytes) === named;
    const isListed = (key: string): boolean =>
      this.#ranges.some(([from, to]) => key >= from && (to === '' || key < to));
    const suspects = [...this.#changes].filter(([key]) => isNamed(key) || isListed(key));
    if (suspects.some(([key, parts]) => isNamed(key) && parts.some((part) => this.#reads.get(key)?.has(part))))
      return 'yes';
    return suspects.length > 0 ? 'maybe' : 'no';
  }
}
