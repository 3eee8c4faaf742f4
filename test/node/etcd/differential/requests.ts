/** Random requests, valid and invalid, on few keys so that they meet. */
import { SeededRandom } from '../../../../src/testing/sim/random.js';
import type { Call, Message } from '../support/client.js';
import { change, everyKey, type Pair } from './pair.js';
import type { Variable } from './side.js';

/** etcd's sort is stable only for up to 12 keys. */
const keys = ['a', 'a/1', 'a/2', 'a\xff', 'c', 'c\0', 'c/1', 'e', 'e/\xc3\xbc', 'g', '\x01', '\xff\xff'];
const bounds = [...keys, 'a/', 'a0', 'b', 'd', 'f'];
const prefixes = [
  { key: 'a', range_end: 'b' },
  { key: 'a/', range_end: 'a0' },
  { key: 'c', range_end: 'd' },
  { key: 'e', range_end: 'f' },
];
const values = ['', '1', '2', '10', 'x', '\0', '\xff\xfe', 'long '.repeat(60)];
/** The last three do not fit into a double. */
const leaseIds = ['1', '2', '-3', '9007199254740993', '9223372036854775807', '-9223372036854775808'];
const farFuture = 1e12;

const enumValue =
  (index: number, name: string): Variable =>
  (_, isJson) =>
    isJson ? name : index;

export class Requests {
  readonly random: SeededRandom;
  readonly #pair: Pair;
  /**
   * Avoids what etcd 3.5.16 lets a user do without permission, and we refuse: nested transactions, `prev_kv` or a
   * lease in a transaction's put, and listing or renewing the leases of others.
   */
  isRestricted = false;

  constructor(seed: string, pair: Pair) {
    this.random = new SeededRandom(seed);
    this.#pair = pair;
  }

  /** Has each field with its probability. */
  #some(fields: Record<string, readonly [probability: number, value: unknown]>): Message {
    const chosen = Object.entries(fields).filter(([, [probability]]) => this.random.chance(probability));
    return Object.fromEntries(chosen.map(([name, [, value]]) => [name, value]));
  }

  #list<T>(maxLength: number, make: () => T): T[] {
    return Array.from({ length: this.random.integer(0, maxLength) }, make);
  }

  #enum(...names: string[]): Variable {
    const index = this.random.integer(0, names.length - 1);
    return enumValue(index, names[index]!);
  }

  #key(): string {
    return this.random.chance(0.01) ? '' : this.random.pick(keys);
  }

  #span(): Message {
    const { random } = this;
    const kind = random.float();
    if (kind < 0.35) return { key: this.#key() };
    if (kind < 0.6) return random.pick(prefixes);
    if (kind < 0.75) return everyKey;
    if (kind < 0.85) return { key: random.pick(bounds), range_end: '\0' };
    // These can be empty or reversed, for which etcd's permissions follow no rule.
    return this.isRestricted
      ? { key: 'a', range_end: 'd' }
      : { key: random.pick(bounds), range_end: random.pick(bounds) };
  }

  /** The index of a change, mostly a recent one. */
  pastChange(): number {
    const { lastChange } = this.#pair;
    return Math.max(0, lastChange - this.random.integer(0, this.random.pick([1, 8, 40])));
  }

  /** A revision to read at. The one before a change lies in a gap of ours, and means the same state. */
  #revision(): unknown {
    const index = this.pastChange();
    if (this.random.chance(0.1)) return this.random.pick([change(index, farFuture), '9223372036854775807', '1']);
    return change(index, index > 0 && this.random.chance(0.3) ? -1 : 0);
  }

  lease(): unknown {
    const granted = this.#pair.etcd.leases.length;
    if (granted === 0 || this.random.chance(0.6)) return this.random.pick(leaseIds);
    const index = Math.max(0, granted - this.random.integer(1, 3));
    return ((side) => side.leases[index]) satisfies Variable;
  }

  range(): Message {
    const { random } = this;
    const options = this.#some({
      limit: [0.35, random.pick([1, 1, 2, 3, 5, 100, -1])],
      revision: [0.25, this.#revision()],
      sort_order: [0.35, this.#enum('NONE', 'ASCEND', 'DESCEND')],
      sort_target: [0.35, this.#enum('KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE')],
      serializable: [0.1, true],
      keys_only: [0.15, true],
      count_only: [0.1, true],
      min_mod_revision: [0.1, change(this.pastChange(), random.integer(0, 1))],
      max_mod_revision: [0.1, change(this.pastChange(), -random.integer(0, 1))],
      min_create_revision: [0.1, change(this.pastChange(), random.integer(0, 1))],
      max_create_revision: [0.1, change(this.pastChange(), -random.integer(0, 1))],
    });
    return { ...this.#span(), ...options };
  }

  put(isPlain = false): Message {
    const ignored = this.#some({ ignore_value: [0.08, true], ignore_lease: [0.1, true] });
    const options = this.#some({
      value: [ignored.ignore_value ? 0.1 : 1, this.random.pick(values)],
      lease: [isPlain ? 0 : ignored.ignore_lease ? 0.1 : 0.25, this.lease()],
      prev_kv: [isPlain ? 0 : 0.4, true],
    });
    return { key: this.#key(), ...ignored, ...options };
  }

  #delete(span = this.random.chance(0.5) ? { key: this.#key() } : this.#span()): Message {
    return { ...span, ...this.#some({ prev_kv: [0.5, true] }) };
  }

  #comparison(): Message {
    const { random } = this;
    const revision = random.chance(0.4) ? '0' : change(this.pastChange());
    const result = this.#enum('EQUAL', 'GREATER', 'LESS', 'NOT_EQUAL');
    // The ids that the servers choose have no common order.
    const equality = random.pick([enumValue(0, 'EQUAL'), enumValue(3, 'NOT_EQUAL')]);
    const operand = random.pick<Message>([
      { target: enumValue(0, 'VERSION'), version: random.integer(0, 3) },
      { target: enumValue(1, 'CREATE'), create_revision: revision },
      { target: enumValue(2, 'MOD'), mod_revision: revision },
      { target: enumValue(3, 'VALUE'), value: random.pick(values) },
      { target: enumValue(4, 'LEASE'), lease: '0' },
      { target: enumValue(4, 'LEASE'), lease: this.lease(), result: equality },
      // An operand of another target counts as zero.
      { target: this.#enum('VERSION', 'CREATE', 'MOD', 'VALUE', 'LEASE'), version: 2 },
    ]);
    return { ...(random.chance(0.5) ? { key: this.#key() } : this.#span()), result, ...operand };
  }

  /**
   * etcd's check for duplicate keys misses a deletion without an end, and one in a later nested transaction. A key
   * could then have two events in one revision, where a history has one. So these are not generated.
   */
  #operations(depth: number, mayDelete: boolean): Message[] {
    let hasNested = false;
    return this.#list(depth === 0 ? 4 : 2, () => {
      const kind = this.random.float();
      if (kind < 0.35) return { request_put: this.put(this.isRestricted) };
      if (kind < 0.5 && mayDelete) {
        const request = this.#delete();
        return { request_delete_range: request.range_end === '\0' ? { ...request, range_end: 'z' } : request };
      }
      if (kind < 0.8 || depth === 3 || this.isRestricted) return { request_range: this.range() };
      const nested = this.#txn(depth + 1, mayDelete && !hasNested);
      hasNested = true;
      return { request_txn: nested };
    });
  }

  #txn(depth = 0, mayDelete = true): Message {
    const compare = this.#list(2, () => this.#comparison());
    return { compare, success: this.#operations(depth, mayDelete), failure: this.#operations(depth, mayDelete) };
  }

  /** A transaction at the limit of 128 operations, which nested ones share with their parents. */
  #longTxn(): Message {
    const reads = (length: number) => Array.from({ length }, () => ({ request_range: { key: 'a', count_only: true } }));
    const length = this.random.integer(127, 130);
    return this.random.pick<Message>([
      { success: reads(length) },
      { failure: reads(length) },
      { compare: Array.from({ length }, () => ({ key: 'a' })) },
      { success: [...reads(99), { request_txn: { success: reads(length - 100) } }] },
    ]);
  }

  compaction(): Message {
    const revision = change(this.pastChange(), this.random.chance(0.1) ? farFuture : 0);
    return { revision, physical: this.random.chance(0.5) };
  }

  /** A watcher, without its start. */
  watcher(): Message {
    const options = this.#some({
      prev_kv: [0.5, true],
      filters: [0.3, this.#list(2, () => this.#enum('NOPUT', 'NODELETE'))],
      watch_id: [0.3, this.random.integer(1, 6)],
      fragment: [0.2, true],
    });
    return { ...this.#span(), ...options };
  }

  keyCall(): [Call, Message] {
    const kind = this.random.float();
    if (kind < 0.3) return ['KV/Put', this.put()];
    if (kind < 0.6) return ['KV/Range', this.range()];
    if (kind < 0.66) return ['KV/DeleteRange', this.#delete()];
    return ['KV/Txn', kind < 0.98 ? this.#txn() : this.#longTxn()];
  }

  validKeyCall(): [Call, Message] {
    const body = { key: this.random.pick(keys) };
    if (this.random.chance(0.25)) return ['KV/Txn', { success: [{ request_put: body }] }];
    return [this.random.pick<Call>(['KV/Put', 'KV/Range', 'KV/DeleteRange']), body];
  }

  /** A call on the queue `a/`, whose contenders have some of the random keys. `first` has won, so others would wait. */
  queueCall(first: { readonly key: string; readonly creation: number } | undefined): [Call, Message] {
    const { random } = this;
    const [name, lease, value] = [btoa('a'), random.pick(['1', '2']), random.pick(values)];
    const key = first && random.chance(0.7) ? first.key : this.#key();
    const rev = change(first && random.chance(0.7) ? first.creation : this.pastChange());
    const candidate = this.#some({ leader: [0.95, { name, key, rev, lease }] });
    const calls: [Call, Message][] = [
      ['Lock/Unlock', { key }],
      ['Election/Proclaim', { ...candidate, value }],
      ['Election/Resign', candidate],
      ['Election/Leader', { name }],
    ];
    const contentions: [Call, Message][] = [
      ['Lock/Lock', { name, lease }],
      ['Election/Campaign', { name, lease, value }],
    ];
    return random.pick(!first && random.chance(0.8) ? contentions : calls);
  }

  leaseCall(): [Call, Message] {
    const { random } = this;
    const TTL = random.pick([1_000, 5_000, 86_000, '9000000000', '9000000001']);
    const ofAnyLease: [Call, Message][] = [
      ['Lease/LeaseKeepAlive', { ID: this.lease() }],
      ['Lease/LeaseLeases', {}],
    ];
    return random.pick<[Call, Message]>([
      ['Lease/LeaseGrant', { TTL }],
      ['Lease/LeaseGrant', { TTL, ID: random.pick(leaseIds) }],
      ['Lease/LeaseGrant', { TTL, ID: random.pick(leaseIds) }],
      ['Lease/LeaseRevoke', { ID: this.lease() }],
      ['Lease/LeaseTimeToLive', { ID: this.lease(), keys: random.chance(0.8) }],
      ...(this.isRestricted ? [] : ofAnyLease),
    ]);
  }
}
