import { describe, expect, it } from 'vitest';
import { checkSerializable, type Step, type Transaction } from '../../../../tools/sim/check/serializability.js';
import { seeded } from '../../../testing/sim/seeded.js';

const append = (key: string, value: number): Step => ({ kind: 'append', key, value });
const read = (key: string, ...list: number[]): Step => ({ kind: 'read', key, list });
const count = (key: string, length: number): Step => ({ kind: 'count', key, length });

/** Transactions that all overlap, unless their times are given. */
function txn(steps: Step[], extra: Partial<Transaction> = {}): Transaction {
  return { client: 1, steps, invoked: 0, began: 100, returned: 100, outcome: 'committed', ...extra };
}

const at = (invoked: number, returned: number) => ({ invoked, began: invoked, returned });
const lists = (all: Record<string, readonly number[]> = {}): Map<string, readonly number[]> =>
  new Map(Object.entries(all));

function anomaly(history: Transaction[], final = lists()): string {
  try {
    checkSerializable(history, final);
  } catch (error) {
    return (error as { checker: string }).checker.replace('serializability: ', '');
  }
  return 'none';
}

describe('a reply that reveals only the length of a list', () => {
  const final = lists({ x: [1, 2] });

  it("is accepted if the length matches the append order, counting the transaction's own appends", () => {
    const history = [txn([count('x', 0), append('x', 1)]), txn([append('x', 2), count('x', 2), read('x', 1, 2)])];
    expect(anomaly(history, final)).toBe('none');
  });

  it('two transactions that append at the same position are reported as G-single', () => {
    const history = [txn([count('x', 0), append('x', 1)]), txn([append('x', 2), count('x', 1)])];
    expect(anomaly(history, final)).toBe('G-single');
  });

  it('must count the appends that completed before its transaction began', () => {
    const history = [txn([append('x', 1), append('x', 2)], at(0, 1)), txn([count('x', 0)], at(2, 3))];
    expect(anomaly(history, final)).toBe('G-single-realtime');
  });

  it('must not include half a transaction', () => {
    expect(anomaly([txn([append('x', 1), append('x', 2)]), txn([count('x', 1)])], final)).toBe('G1b');
  });

  it('must agree with the other steps of its transaction', () => {
    expect(anomaly([txn([append('x', 1), count('x', 0)])])).toBe('internal');
    expect(anomaly([txn([append('x', 1)]), txn([count('x', 1), read('x')])])).toBe('internal');
  });

  it('must not exceed the final list, if that is known', () => {
    const history = [txn([append('x', 1), append('x', 2)]), txn([count('x', 3)])];
    expect(anomaly(history, final)).toBe('lost-append');
    expect(anomaly(history)).toBe('none');
  });
});

describe('a history of transactions', () => {
  it('is accepted if some serial order explains it', () => {
    const history = [
      txn([read('x'), append('x', 1)], at(0, 1)),
      txn([read('x', 1), append('x', 2), read('x', 1, 2), append('y', 3)], at(2, 3)),
      txn([read('x', 1, 2), read('y', 3)], at(4, 5)),
    ];
    expect(anomaly(history, lists({ x: [1, 2], y: [3] }))).toBe('none');
  });

  it('a cycle of writes is reported as G0', () => {
    const history = [txn([append('x', 1), append('y', 1)]), txn([append('x', 2), append('y', 2)])];
    expect(anomaly(history, lists({ x: [1, 2], y: [2, 1] }))).toBe('G0');
  });

  it('a request that overtakes an earlier request in its pipeline is reported', () => {
    const first = txn([append('x', 1)]);
    const second = txn([append('x', 2)], { follows: first });
    expect(anomaly([first, second], lists({ x: [1, 2] }))).toBe('none');
    expect(anomaly([first, second], lists({ x: [2, 1] }))).toBe('G0-realtime');
    expect(anomaly([first, txn([read('x')], { follows: first })], lists({ x: [1] }))).toBe('G-single-realtime');
  });

  it('a read of an aborted write is reported as G1a', () => {
    const history = [txn([append('x', 1)], { outcome: 'aborted' }), txn([read('x', 1)])];
    expect(anomaly(history)).toBe('G1a');
    expect(anomaly([history[0]!], lists({ x: [1] }))).toBe('G1a');
  });

  it('a read of half a transaction is reported as G1b', () => {
    const history = [txn([append('x', 1), append('x', 2)]), txn([read('x', 1)])];
    expect(anomaly(history, lists({ x: [1, 2] }))).toBe('G1b');
  });

  it('circular information flow is reported as G1c', () => {
    const history = [txn([append('x', 1), read('y', 2)]), txn([append('y', 2), read('x', 1)])];
    expect(anomaly(history)).toBe('G1c');
  });

  it('read skew is reported as G-single, even in an aborted transaction', () => {
    const writer = txn([append('x', 1), append('y', 2)]);
    const skewed = [read('x', 1), read('y')];
    expect(anomaly([writer, txn(skewed)], lists({ x: [1], y: [2] }))).toBe('G-single');
    expect(anomaly([writer, txn(skewed, { outcome: 'aborted' })], lists({ x: [1], y: [2] }))).toBe('G-single');
    expect(anomaly([writer, txn(skewed, { outcome: 'unknown', returned: undefined })], lists({ x: [1], y: [2] }))).toBe(
      'G-single',
    );
  });

  it('a lost update is reported as G-single', () => {
    const history = [txn([read('x'), append('x', 1)]), txn([read('x'), append('x', 2)])];
    expect(anomaly(history, lists({ x: [1, 2] }))).toBe('G-single');
  });

  it('write skew is reported as G2', () => {
    const history = [txn([read('x'), append('y', 1)]), txn([read('y'), append('x', 2)])];
    expect(anomaly(history, lists({ x: [2], y: [1] }))).toBe('G2');
  });

  it('a stale read is reported as G-single-realtime', () => {
    const history = [txn([append('x', 1)], at(0, 1)), txn([read('x')], at(2, 3))];
    expect(anomaly(history, lists({ x: [1] }))).toBe('G-single-realtime');
  });

  it('a write order that contradicts real time is reported as G0-realtime', () => {
    const history = [txn([append('x', 1)], at(0, 1)), txn([append('x', 2)], at(2, 3))];
    expect(anomaly(history, lists({ x: [2, 1] }))).toBe('G0-realtime');
  });

  it('a read of a future write is reported as G1c-realtime', () => {
    const history = [txn([read('x', 1)], at(0, 1)), txn([append('x', 1)], at(2, 3))];
    expect(anomaly(history)).toBe('G1c-realtime');
  });

  it('write skew that a third transaction observes is reported as G2', () => {
    const history = [
      txn([read('y'), append('x', 1)], at(0, 1)),
      txn([read('x', 1)], at(2, 3)),
      txn([read('x'), append('y', 2)], at(4, 5)),
    ];
    expect(anomaly(history, lists({ x: [1], y: [2] }))).toBe('G2');
  });

  it('a snapshot taken after the reply to BEGIN is reported as G1c-realtime', () => {
    const history = [
      txn([read('x', 1)], { invoked: 0, began: 1, returned: 10 }),
      txn([read('x'), append('x', 1)], at(2, 3)),
    ];
    expect(anomaly(history, lists({ x: [1] }))).toBe('G1c-realtime');
  });

  it('is rejected if an append is lost or duplicated, or a read returns a value that was never written', () => {
    expect(anomaly([txn([append('x', 1)])], lists({ x: [] }))).toBe('lost-append');
    expect(anomaly([txn([append('x', 1)]), txn([read('x', 1)])], lists({ x: [] }))).toBe('lost-append');
    expect(anomaly([txn([append('x', 1)])], lists({ x: [1, 1] }))).toBe('duplicate-append');
    expect(anomaly([txn([read('x', 7)])])).toBe('garbage-read');
  });

  it("is rejected if reads disagree on a list's order, or a transaction misses its own writes", () => {
    const writers = [txn([append('x', 1)]), txn([append('x', 2)])];
    expect(anomaly([...writers, txn([read('x', 1, 2)]), txn([read('x', 2)])])).toBe('incompatible-order');
    expect(anomaly([txn([append('x', 1), read('x')])])).toBe('internal');
    expect(anomaly([...writers, txn([read('x', 1), read('x', 1, 2)])])).toBe('internal');
  });

  it('a transaction with an unknown outcome must not take effect if its watched key changed between two reads', () => {
    const unknown = { outcome: 'unknown', returned: undefined, began: Number.POSITIVE_INFINITY } as const;
    const history = [txn([append('x', 1)]), txn([read('x'), read('x', 1), append('x', 2)], unknown)];
    expect(anomaly(history, lists({ x: [1] }))).toBe('none');
    expect(anomaly(history, lists({ x: [1, 2] }))).toBe('internal');
  });

  it('a transaction with an unknown outcome may or may not take effect', () => {
    const unknown = txn([read('x'), append('x', 1)], { outcome: 'unknown', returned: undefined, began: 1 });
    expect(anomaly([unknown], lists({ x: [] }))).toBe('none');
    expect(anomaly([unknown, txn([read('x', 1)], at(5, 6))], lists({ x: [1] }))).toBe('none');
  });
});

describe('random histories of a real serial map', () => {
  /** One transaction after another on a map. Returns the lists at the end. */
  function serial(seed: number, count: number): { history: Transaction[]; final: Map<string, readonly number[]> } {
    const random = seeded(seed);
    const state = new Map<string, number[]>();
    const history: Transaction[] = [];
    for (let n = 1; n <= count; n++) {
      const steps: Step[] = [];
      for (let step = 0; step < 1 + random() * 4; step++) {
        const key = `k${Math.floor(random() * 4)}`;
        const list = state.get(key) ?? [];
        if (random() < 0.5) steps.push(read(key, ...list));
        else {
          const value = n * 10 + step;
          steps.push(append(key, value));
          state.set(key, [...list, value]);
        }
      }
      history.push(txn(steps, at(n * 10 - random() * 30, n * 10 + random() * 30)));
    }
    return { history, final: state };
  }

  it('are accepted, but are rejected once a read is changed to return an earlier state', () => {
    let found = 0;
    for (let seed = 1; seed <= 40; seed++) {
      const { history, final } = serial(seed, 60);
      // A transaction that only reads is checked against its own interval.
      const checked = history.map((one) => ({ ...one, began: one.returned! }));
      expect(anomaly(checked, final), `seed ${seed}`).toBe('none');
      const victim = checked.findLastIndex((one) => one.steps.some((s) => s.kind === 'read' && s.list.length > 12));
      const steps = checked[victim]!.steps.map((s) =>
        s.kind === 'read' && s.list.length > 12 ? read(s.key, ...s.list.slice(0, -12)) : s,
      );
      const bad = checked.map((one, i) => (i === victim ? { ...one, steps } : one));
      if (anomaly(bad, final) !== 'none') found++;
    }
    expect(found).toBe(40);
  });
});
