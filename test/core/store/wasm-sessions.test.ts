/** The kernel appends to a session's record without searching it (`Hint` in assembly/apply/operations/answers.ts). */
import { expect, test } from 'vitest';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { dataPayload, incr, peer, seq, session, set } from './payloads.js';
import { atVersion, play } from './rounds.js';
import { load, take } from './snapshots.js';

/** A kernel and a twin that apply the same entries, and must have the same session records after each. */
class Replicas {
  readonly kernel = new WasmStore(testOptions());
  readonly twin = new JsStore(testOptions());
  readonly harnesses = [this.kernel, this.twin].map((store) => atVersion(new Harness(store)));
  readonly sessions: number[] = [];
  #entries = 0;

  constructor(sessions = 1) {
    for (let i = 0; i < sessions; i++) {
      this.apply([session()]);
      this.sessions.push(this.kernel.stats().revision);
    }
  }

  apply(...commands: readonly Uint8Array[][]): void {
    const payload = dataPayload(peer, ++this.#entries, commands.length, ...commands.flat());
    for (const harness of this.harnesses) {
      harness.commitPayload(payload);
      harness.applyAll();
    }
    for (const number of this.sessions) expect(this.kernel.session(number, 0)).toBe(this.twin.session(number, 0));
    expect(this.kernel.stats().stateHash).toBe(this.twin.stats().stateHash);
  }

  /** Increments the counter under a sequence of the first session. */
  increment(sequence: number): void {
    this.apply([seq(this.sessions[0]!, sequence), incr('counter', 1n)]);
  }

  get counter(): number {
    return Number(this.kernel.read('counter', 0)?.value);
  }
}

test.each([
  4, 32, 250,
])("with %i writes in flight, each write searches at most two of its session's stored replies on average", (inFlight) => {
  const replicas = new Replicas(3);
  for (let sequence = 1; sequence <= 500; sequence++) {
    const lowest = Math.max(1, sequence - inFlight + 1);
    replicas.apply(...replicas.sessions.map((number) => [seq(number, sequence, lowest, true), incr('counter', 1n)]));
  }
  expect(replicas.counter).toBe(1_500);
  expect(replicas.kernel.searchedAnswers).toBeGreaterThan(0);
  expect(replicas.kernel.searchedAnswers).toBeLessThanOrEqual(2 * replicas.counter);
});

test('a retry is recognised after a snapshot load changes the session record but not its revision', () => {
  const [replicas, source] = [new Replicas(), new Replicas()];
  replicas.increment(1);
  source.increment(5);
  expect(replicas.kernel.stats().revision).toBe(source.kernel.stats().revision);
  for (const { store } of replicas.harnesses) expect(load(store, take(source.kernel))).toBe('ok');
  replicas.increment(5);
  expect(replicas.counter).toBe(1);
});

test('a retry is recognised after a round rewrites the session record', () => {
  const [replicas, source] = [new Replicas(), new Replicas()];
  replicas.increment(1);
  for (const sequence of [1, 2]) source.increment(sequence);
  const number = replicas.sessions[0]!;
  const record = source.kernel.session(number, 0)!;
  for (const harness of replicas.harnesses) play(harness, [], [{ kind: 'session', number, record }]);
  expect(replicas.kernel.session(number, 0)).toBe(record);
  replicas.increment(2);
  expect(replicas.counter).toBe(1);
});

test.each([1, 70])('records of %i sessions match the twin through gaps, late sequences and retries', (sessions) => {
  const replicas = new Replicas(sessions);
  const offsets = [0, 3, 1, 3, 5, 4, 5, 2, 6];
  for (let i = 0; i < 180; i++) {
    const sequence = 1 + 7 * Math.floor(i / offsets.length) + offsets[i % offsets.length]!;
    const lowest = i % 5 === 0 ? Math.max(0, sequence - (i % 23)) : 0;
    const write = i % 2 === 0 ? incr('counter', 1n) : set('key', `${i}`);
    replicas.apply(...replicas.sessions.map((number) => [seq(number, sequence, lowest, i % 4 === 0), write]));
  }
  expect(replicas.counter).toBeGreaterThan(20 * sessions);
});
