/**
 * Checks the calls of one `connect` client, for keys that only it writes. The outcomes are reported in the order of the
 * calls. A write with an unknown outcome may take effect once, but not after a later write that was acknowledged.
 */
import { Violation } from './violation.js';

export class CallChecker {
  readonly #name: string;
  /** The last known count, and the number of increments since then whose outcome is unknown. */
  #count = 0;
  #unknownIncrements = 0;
  /** The values that the register may have. */
  #values: (string | null)[] = [null];

  constructor(name: string) {
    this.#name = name;
  }

  /** Checks the result of an increment or transaction that added 1 to the counter. */
  checkIncrement(checker: 'exactly once' | 'commits once', count: number): void {
    const extra = count - this.#count - 1;
    if (extra < 0 || extra > this.#unknownIncrements)
      throw new Violation(checker, `${this.#state}, and one more increment made it ${count}`);
    this.#count = count;
    this.#unknownIncrements = 0;
  }

  mayHaveCounted(): void {
    this.#unknownIncrements++;
  }

  readCount(count: number): void {
    if (count < this.#count || count > this.#count + this.#unknownIncrements)
      throw new Violation('exactly once', `${this.#state}, and a read shows ${count}`);
  }

  wrote(value: string): void {
    this.#values = [value];
  }

  mayHaveWritten(value: string): void {
    this.#values.push(value);
  }

  readValue(value: string | null): void {
    if (this.#values.includes(value)) return;
    const expected = this.#values.map(String).join(' or ');
    throw new Violation('order of calls', `the register of ${this.#name} should be ${expected}, and is ${value}`);
  }

  /** Checks that a call ended within its timeout. */
  checkDuration(timeoutMs: number, tookMs: number): void {
    if (tookMs > timeoutMs + 1)
      throw new Violation('call deadline', `a call of ${this.#name} took ${tookMs} ms; its deadline was ${timeoutMs}`);
  }

  get #state(): string {
    return `the counter of ${this.#name} was ${this.#count}, with ${this.#unknownIncrements} increments of unknown outcome`;
  }
}
