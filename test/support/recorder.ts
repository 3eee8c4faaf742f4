/**
 * Sends random operations on a few keys, and records them with their times for the linearizability checker.
 *
 * Some keys hold text (get, set with unique values, set-if-absent, compare-and-set, del), the others numbers (get,
 * incr, del).
 */
import type { Invocation, Operation } from '../../tools/sim/check/linearizability.js';
import { answerOf } from '../../tools/sim/workloads/registers.js';
import { type Reply, think } from './roaming-client.js';

const names = (kind: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${kind}-${i}`);
export const textKeys = names('text', 8);
export const numberKeys = names('number', 4);

/**
 * Milliseconds of a clock that all threads of this process share, and that never goes back (CLOCK_MONOTONIC). So if one
 * thread tells another one something, the times before are not later than the times after, and the history has the
 * order of real time. `performance.now()` begins anew on each thread.
 */
export const now = (): number => Number(process.hrtime.bigint()) / 1e6;

/** Where a client sends its next lines. */
export interface Asker {
  /** A function that sends lines on one connection and returns their replies. */
  session(): Promise<(lines: readonly string[]) => Promise<Reply[]>>;
}

export class Recorder {
  readonly history: Operation[] = [];
  readonly byNode: number[] = [0, 0, 0];
  unknown = 0;
  refused = 0;
  #unique = 0;
  /** The last values written to each key, which compare-and-sets expect. */
  readonly #recent = new Map<string, string>();
  readonly #random: () => number;

  constructor(random = Math.random) {
    this.#random = random;
  }

  async step(client: number, asker: Asker): Promise<void> {
    const { key, call } = this.#choose();
    const ask = await asker.session();
    const invoked = now();
    const [reply] = await ask([lineOf(key, call)]);
    const returned = now();
    this.byNode[client % this.byNode.length]!++;
    if (reply === undefined) {
      this.unknown++;
      this.history.push({ client, key, call, invoked, returned: undefined, answer: null });
    } else if (reply.startsWith('ERR ') && !reply.startsWith('ERR not-an-integer ')) {
      this.refused++; // Nothing has happened. Otherwise a later read shows it.
    } else {
      this.history.push({ client, key, call, invoked, returned, answer: answerOf(call, reply) });
      if (call.kind === 'set' || call.kind === 'cas') this.#recent.set(key, call.value);
    }
    await think(this.#random() * 3);
  }

  #choose(): { key: string; call: Invocation } {
    const dice = this.#random();
    const place = Math.floor(this.#random() * (textKeys.length + numberKeys.length));
    const number = numberKeys[place - textKeys.length];
    if (number !== undefined) {
      if (dice < 0.5) return { key: number, call: { kind: 'get' } };
      return { key: number, call: dice < 0.98 ? { kind: 'incr', by: 1 } : { kind: 'del' } };
    }
    const key = textKeys[place]!;
    const value = `v${this.#unique++}`;
    if (dice < 0.5) return { key, call: { kind: 'get' } };
    if (dice < 0.8) return { key, call: { kind: 'set', value } };
    if (dice < 0.92) return { key, call: { kind: 'cas', expected: this.#recent.get(key) ?? 'none', value } };
    if (dice < 0.96) return { key, call: { kind: 'setnx', value } };
    if (dice < 0.98) return { key, call: { kind: 'delif', expected: this.#recent.get(key) ?? 'none' } };
    return { key, call: { kind: 'del' } };
  }
}

function lineOf(key: string, call: Invocation): string {
  switch (call.kind) {
    case 'get':
      return `GET ${key}`;
    case 'set':
      return `SET ${key} ${call.value}`;
    case 'setnx':
      return `SET ${key} ${call.value} NX`;
    case 'del':
      return `DEL ${key}`;
    case 'delif':
      return `DELEX ${key} IFEQ ${call.expected}`;
    case 'incr':
      return `INCR ${key} ${call.by}`;
    case 'cas':
      return `CAS ${key} ${call.expected} ${call.value}`;
  }
}
