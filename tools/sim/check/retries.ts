/**
 * Checks exactly-once execution, for clients that send each command with a sequence until they get a reply.
 *
 * Every reply to a sequence must equal the first one. Each command increments one key by 1. So the value of a key is
 * the number of its executed commands. Only the last command, if it has no reply, may or may not have been executed.
 */
import { Violation } from './violation.js';

export class RetryChecker {
  readonly #answers = new Map<string, string>();
  readonly #executedCounts = new Map<string, number>();
  /** The keys whose last command has no reply. */
  readonly #pendingKeys = new Set<string>();

  get keys(): string[] {
    return [...this.#executedCounts.keys()];
  }

  /** Called before a command that increments the key is first sent. */
  begun(key: string): void {
    this.#executedCounts.set(key, this.#executedCounts.get(key) ?? 0);
    this.#pendingKeys.add(key);
  }

  /** Records that the command was never sent, so it has not incremented the key. */
  dropped(key: string): void {
    this.#pendingKeys.delete(key);
  }

  /** Checks that a reply equals any earlier reply to the command. Returns true for the first one. */
  answered(command: string, reply: string): boolean {
    const before = this.#answers.get(command);
    if (before !== undefined && before !== reply)
      throw new Violation('exactly once', `${command} was answered ${before}, and when it was sent again ${reply}`);
    this.#answers.set(command, reply);
    return before === undefined;
  }

  /** Records the outcome of the key's command: whether it incremented the key, and to which `value` if known. */
  decided(key: string, counted: boolean, value?: number): void {
    const done = this.#executedCounts.get(key)! + (counted ? 1 : 0);
    if (value !== undefined && value !== done)
      throw new Violation('exactly once', `the command that counts ${key} to ${done} counted it to ${value}`);
    this.#executedCounts.set(key, done);
    this.#pendingKeys.delete(key);
  }

  /** Checks the key's value at the end of the run. */
  final(key: string, value: number): void {
    const done = this.#executedCounts.get(key)!;
    if (value !== done && !(this.#pendingKeys.has(key) && value === done + 1))
      throw new Violation(
        value < done ? 'durability' : 'exactly once',
        `${key} was counted up ${done} times by commands that were answered, and holds ${value}`,
      );
  }
}
