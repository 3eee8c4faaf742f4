/**
 * Random steps: both stores give the same outcomes, and come to the same state. STEPS_SEED runs one seed alone,
 * STEPS_BATCHES sets the number of batches in all.
 */
import { describe, expect, test } from 'vitest';
import { EntryType, originKey } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Dice } from './dice.js';
import { Harness, spillAll, testOptions, textOf } from './harness.js';
import { Pair } from './pair.js';
import * as payloads from './payloads.js';
import { RandomSteps } from './random-steps.js';
import { step } from './steps.js';

const BATCHES_A_SEED = 2_000;
const batches = Number(process.env.STEPS_BATCHES ?? 16_000);
const given = process.env.STEPS_SEED;
const count = Math.max(1, Math.round(batches / BATCHES_A_SEED));
const seeds = given === undefined ? Array.from({ length: count }, (_, i) => 1 + i) : [Number(given)];

const origin = originKey(new Uint8Array(16).fill(payloads.peer.identity));

/** Uses few keys and values, so that steps often see each other's effects. */
class Play {
  readonly pair: Pair;
  private readonly dice: Dice;
  private readonly steps: RandomSteps;
  private sequence = 0;
  private session = 0;

  constructor(seed: number) {
    this.dice = new Dice(seed);
    this.pair = new Pair(
      new JsStore(testOptions()),
      new WasmStore(
        { ...testOptions(), arenas: seed % 3 === 0 ? undefined : spillAll },
        seed % 4 === 0 ? 'debug' : 'release',
      ),
    );
    this.steps = new RandomSteps(
      this.dice,
      () => this.key(),
      () => this.value(),
    );
    this.steps.wipes = seed % 3 !== 0;
    this.configure('version', this.steps.wipes ? 5n : 2n);
    this.entry(payloads.session());
    // The first revision is that of the version, the second one that of the origin.
    this.session = 3;
  }

  private key(): string {
    return this.dice.of('a', 'b', 'c', 'd', 'key'.repeat(this.dice.of(1, 1, 1, 900)));
  }

  private value(): string {
    const { dice } = this;
    return dice.of('', '0', '1', '42', String(2n ** 63n - 1n), 'x', 'xyz', 'long'.repeat(dice.below(600)));
  }

  private configure(key: string, value: bigint): void {
    const payload = payloads.configPayload({ key, value: payloads.u64(value) });
    this.pair.commitPayload(payload, EntryType.config, `${key} ${value}`);
    this.pair.apply();
  }

  private command(sequenced: boolean): Uint8Array {
    const { dice, steps } = this;
    const key = this.key();
    const old = () =>
      dice.of(
        () => payloads.set(key, this.value()),
        () => payloads.setFor(key, this.value(), 1 + dice.below(9)),
        () => payloads.del(key),
        () => payloads.persist(key),
      )();
    if (dice.once(6)) return old();
    return sequenced || !dice.once(3) ? steps.step(sequenced) : steps.list();
  }

  private sequenced(): Uint8Array {
    const number = 1 + this.dice.below(40);
    return payloads.join(payloads.seq(this.session, number, this.dice.once(3) ? number : 0), this.command(true));
  }

  /**
   * Whether the entry is well-formed: then it takes effect, and at least the record of its origin has a new revision.
   */
  private takesEffect(...commands: readonly Uint8Array[]): boolean {
    const payload = payloads.dataPayload(payloads.peer, this.sequence + 1, commands.length, ...commands);
    const before = this.pair.stores[0]!.system(origin);
    this.pair.commitPayload(payload, EntryType.data, Buffer.from(payload).toString('hex'));
    this.pair.apply();
    const after = this.pair.stores[0]!.system(origin);
    if (Buffer.compare(before ?? new Uint8Array(0), after ?? new Uint8Array(0)) === 0) return false;
    this.sequence++;
    return true;
  }

  private entry(...commands: readonly Uint8Array[]): void {
    if (!this.takesEffect(...commands)) throw new Error('a well-formed entry had no effect');
  }

  /** An entry with some bytes of a step changed. Either both stores apply it, or both refuse it. */
  private damagedEntry(): void {
    const { dice } = this;
    const command = dice.once(2) ? this.steps.step() : this.steps.list();
    for (let i = dice.below(3); i >= 0; i--)
      command[dice.below(Math.min(command.length, 48))] = dice.of(0, dice.below(256));
    this.takesEffect(command);
  }

  batch(): void {
    const { dice, pair, steps } = this;
    pair.wallMs += dice.of(0, 1, 7, 1_000);
    pair.logTime += dice.of(0, 0, 1, 5);
    steps.wallMs = pair.wallMs;
    steps.logTime = pair.logTime + 1;
    const choice = dice.below(20);
    if (choice < 9) pair.run(payloads.joinAll(dice.many(1, 8, () => this.command(false))));
    else if (choice < 17) this.entry(...dice.many(1, 8, () => (dice.once(4) ? this.sequenced() : this.command(false))));
    else if (choice < 19) this.damagedEntry();
    else this.configure(dice.of('limit', 'limit', 'heap'), BigInt(dice.of(0, 0, 1, 1_500, 3_000, 6_000)));
    pair.compare();
  }
}

describe('random steps give the same results in both stores', () => {
  test.each(seeds)('for seed %i', (seed) => {
    const play = new Play(seed);
    expect(play.pair.stores[0]!.system(`s${String.fromCharCode(3)}${'\0'.repeat(7)}`)).toBeDefined();
    try {
      for (let batch = 0; batch < BATCHES_A_SEED; batch++) play.batch();
    } catch (error) {
      throw new Error(`seed ${seed}: ${error instanceof Error ? error.message : String(error)}`, { cause: error });
    }
    expect(play.pair.stores[0]!.stats().revision).toBeGreaterThan(BATCHES_A_SEED);
  });
});

describe('a step that does the same as an older command', () => {
  /** An older command, and its step. */
  const pairOf = (dice: Dice): readonly [Uint8Array, Uint8Array] => {
    const key = dice.of('a', 'b', 'c');
    const value = dice.of('', '1', '41', 'x');
    const old = dice.of('', '1', '42', 'x');
    const ms = 1 + dice.below(5);
    const by = BigInt(dice.of(1, -3));
    return dice.of<() => readonly [Uint8Array, Uint8Array]>(
      () => [payloads.set(key, value), step(key, { does: { put: value }, deadline: 'clear' })],
      () => [payloads.set(key, value, 1), step(key, { if: 'absent', does: { put: value }, deadline: 'clear' })],
      () => [payloads.set(key, value, 2), step(key, { if: 'present', does: { put: value }, deadline: 'clear' })],
      () => [payloads.set(key, value, 16), step(key, { does: { put: value } })],
      () => [payloads.setFor(key, value, ms), step(key, { does: { put: value }, deadline: { ttl: ms } })],
      () => [payloads.cas(key, old, value), step(key, { if: { equal: old }, does: { put: value } })],
      () => [payloads.incr(key, by), step(key, { does: { add: by }, gives: 'integer' })],
      () => [payloads.del(key), step(key, { does: 'delete', gives: 'count' })],
      () => [payloads.persist(key), step(key, { deadline: 'clear', gives: 'count' })],
    )();
  };

  test.each(['js', 'wasm'] as const)('has the same outcome, and leads to the same state: %s', (kind) => {
    const make = () => new Harness(kind === 'js' ? new JsStore(testOptions()) : new WasmStore(testOptions()));
    const stores = [make(), make()] as const;
    const dice = new Dice(77);
    const state = ({ store }: Harness) => {
      const { revision, keys, stateHash, logicalBytes } = store.stats();
      return { revision, keys, stateHash, logicalBytes };
    };
    for (let n = 0; n < 3_000; n++) {
      const commands = dice.many(1, 4, () => pairOf(dice));
      const replies = stores.map(({ store }, i) =>
        textOf(store.run(payloads.joinAll(commands.map((pair) => pair[i]!)))),
      );
      expect(replies[1]).toBe(replies[0]);
      for (const h of stores) {
        h.commitPayload(new Uint8Array(0), EntryType.noop);
        h.applyAll();
      }
      expect(state(stores[1])).toEqual(state(stores[0]));
    }
    expect(state(stores[0]).revision).toBeGreaterThan(3_000);
  });
});
