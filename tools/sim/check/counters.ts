/**
 * Checks that writes take effect exactly once and are durable, for keys that only one client writes.
 *
 * A client only ever increments a counter by 1. Each reply must be one more than the last one, plus the number of
 * increments with an unknown outcome that took effect in between. Each of these may take effect at most once. A key
 * that is written once must keep its value for ever if the write was acknowledged, and must not exist if the write was
 * refused.
 */
import { Violation } from './violation.js';

export class CounterChecker {
  readonly #keys = new Map<string, { last: number; credits: number }>();

  #key(key: string): { last: number; credits: number } {
    let state = this.#keys.get(key);
    if (state === undefined) {
      state = { last: 0, credits: 0 };
      this.#keys.set(key, state);
    }
    return state;
  }

  get keys(): string[] {
    return [...this.#keys.keys()];
  }

  /** Checks the reply to an increment. */
  answered(key: string, value: number): void {
    const state = this.#key(key);
    const extra = value - state.last - 1;
    if (extra < 0 || extra > state.credits)
      throw new Violation(
        'exactly once',
        `${key} was ${state.last}, one increment made it ${value}, with ${state.credits} of unknown outcome open`,
      );
    state.last = value;
    state.credits -= extra;
  }

  /** Records an increment with an unknown outcome: it may take effect once, at any time. */
  unknown(key: string): void {
    this.#key(key).credits++;
  }

  /** Checks the key's value at the end of the run. */
  final(key: string, value: number): void {
    const { last, credits } = this.#key(key);
    if (value < last || value > last + credits)
      throw new Violation(
        value < last ? 'durability' : 'exactly once',
        `${key} was ${last} when last answered and ends at ${value}, with ${credits} increments of unknown outcome`,
      );
  }
}

type Outcome = 'acknowledged' | 'refused' | 'unknown';

export class WriteOnceChecker {
  readonly #written = new Map<string, { readonly value: string; readonly outcome: Outcome }>();

  get keys(): string[] {
    return [...this.#written.keys()];
  }

  written(key: string, value: string, outcome: Outcome): void {
    this.#written.set(key, { value, outcome });
  }

  /** Checks the key's value at the end of the run; `found` is null if the key does not exist. */
  final(key: string, found: string | null): void {
    const { value, outcome } = this.#written.get(key)!;
    if (found === value && outcome !== 'refused') return;
    if (found === null && outcome !== 'acknowledged') return;
    const name = outcome === 'acknowledged' ? 'durability' : 'refused writes';
    throw new Violation(name, `SET ${key} ${value} was ${outcome}; at the end the key holds ${found ?? 'nothing'}`);
  }
}
