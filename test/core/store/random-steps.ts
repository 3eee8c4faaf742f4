/** Seeded random steps (docs/internals/formats.md, "Steps"), all of them well-formed. */
import type { Dice } from './dice.js';
import { joinAll } from './payloads.js';
import {
  atomic,
  type Clause,
  type Condition,
  type DeadlineEffect,
  deadlineConditions,
  type Effect,
  list,
  outcomes,
  type StepOutcome,
  step,
  wipe,
} from './steps.js';

const shortOutcomes = outcomes.filter((one) => one !== 'value');
const addends = [0n, 1n, -1n, 41n, 2n ** 63n - 1n, -(2n ** 63n)];
const times = [-(2 ** 53) + 1, -1, 0, 1, 2, 2 ** 53 - 1];

export class RandomSteps {
  /** The wall clock in entry headers. Random absolute times are close to it. */
  wallMs = 0;
  /** Random log times are close to this value. */
  logTime = 0;
  /** Whether the version in force has steps that delete all keys. */
  wipes = false;
  /** Whether it has ATOMIC, stamps, guards, ordered sequences and the closing of sessions. */
  atomics = false;
  private readonly dice: Dice;
  private readonly key: () => string;
  private readonly value: () => string;

  constructor(dice: Dice, key: () => string, value: () => string) {
    this.dice = dice;
    this.key = key;
    this.value = value;
  }

  /** A STEP that is a command of its own; after a SEQ, its outcome is short. */
  step(sequenced = false): Uint8Array {
    return this.wipes && !sequenced && this.dice.once(12) ? wipe() : this.part(sequenced ? shortOutcomes : outcomes);
  }

  /** A COMMIT that holds steps, some of them of several keys. */
  list(): Uint8Array {
    const { dice } = this;
    const check = () => [this.key(), this.revision()] as const;
    const joined = () =>
      joinAll([this.part([]), ...dice.many(0, 2, () => this.part([], true)), this.part(outcomes, true)]);
    const steps = dice.many(0, dice.of(2, 6, 12), () => (dice.once(4) ? joined() : this.step()));
    return list(dice.once(3) ? dice.many(1, 2, check) : [], ...steps);
  }

  /** A COMMIT with ATOMIC. */
  atomic(): Uint8Array {
    const { dice } = this;
    const condition = (): Clause => [this.key(), { if: this.condition() }];
    const effect = (): Clause => {
      const does = this.effect(true);
      return [
        this.key(),
        { does, deadline: does === 'delete' ? undefined : dice.of(undefined, 'clear', this.timed()) },
      ];
    };
    return atomic(...dice.many(0, 2, condition), ...dice.many(1, 5, effect));
  }

  private revision(): number {
    return this.dice.of(0, 0, this.dice.below(200));
  }

  /**
   * A STEP with one of these outcomes; without any, another part of the same step follows it. Parts that are joined to
   * one before them neither add nor splice.
   */
  private part(gives: readonly StepOutcome[], joined = false): Uint8Array {
    const { dice } = this;
    const does = this.effect(joined);
    const timed = this.timed();
    const compares = does !== 'delete' && dice.once(4);
    const deadline = compares ? timed : dice.of(undefined, 'clear' as const, timed, { firstTtl: this.time(0) });
    return step(this.key(), {
      if: this.condition(),
      ifDeadline: dice.once(2) ? 'none' : dice.of(...deadlineConditions.slice(0, compares ? 6 : 3)),
      does,
      deadline: does === 'delete' ? undefined : deadline,
      gives: gives.length === 0 ? 'status' : dice.of(...gives.filter((one) => one !== 'integer' || isAdd(does))),
      more: gives.length === 0,
    });
  }

  private condition(): Condition | undefined {
    const { dice } = this;
    if (dice.once(2)) return undefined;
    if (dice.once(3)) return dice.of('absent', 'present');
    if (dice.once(4)) return { revision: this.revision() };
    return dice.once(2) ? { different: this.value() } : { equal: this.value() };
  }

  private effect(joined: boolean): Effect | undefined {
    const { dice } = this;
    if (this.atomics && dice.once(6)) return { stamp: this.value() };
    if (joined || dice.once(2)) return dice.of<Effect | undefined>(undefined, { put: this.value() }, 'delete');
    if (dice.once(2)) return { add: dice.of(...addends) };
    const at = dice.once(2) ? undefined : dice.below(dice.of(4, 40, 5_000));
    const splice = dice.once(4) ? '' : this.value();
    return { splice, ...(at === undefined ? {} : { at }), longest: dice.of(1_048_576, 0, splice.length, 30) };
  }

  /** A number of ms: often near `now`, so that deadlines meet. */
  private time(now: number): number {
    return this.dice.once(4) ? this.dice.of(...times) : now + this.dice.below(12) - 3;
  }

  private timed(): DeadlineEffect {
    const { dice } = this;
    if (dice.once(3)) return { moment: this.time(this.wallMs) };
    return dice.once(2) ? { logTime: this.time(this.logTime) } : { ttl: this.time(0) };
  }
}

function isAdd(effect: Effect | undefined): boolean {
  return typeof effect === 'object' && 'add' in effect;
}
