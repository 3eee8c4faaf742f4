import { describe, expect, it } from 'vitest';
import { Outbox } from '../../../src/core/replica/outbox.js';
import type { SealedEntry } from '../../../src/core/store/store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { fake } from '../../support/fake.js';

/** The part of a store that an outbox uses. */
class Sealer {
  openCommands = 0;
  openSince = 0;
  openBytes = 0;
  sequence = 0;
  readonly givenUp: string[] = [];
  /** What `refuseHeld` was called with. */
  refused = '';

  seal(): SealedEntry {
    this.openCommands = 0;
    return this.#entry(++this.sequence, Math.max(8, this.openBytes));
  }
  giveUp(sequence: number, why: string, left: boolean): SealedEntry {
    this.givenUp.push(`${sequence} ${why} ${left ? 'left' : 'here'}`);
    return this.#entry(sequence, 0);
  }
  giveUpOpen(why: string): void {
    if (this.openCommands > 0) this.givenUp.push(`open ${why}`);
    this.openCommands = 0;
  }
  refuseHeld(sinceMs: number, why: string): void {
    this.refused = `${sinceMs} ${why}`;
  }
  #entry(sequence: number, length: number): SealedEntry {
    const record = new Uint8Array(HEADER_BYTES + length).fill(sequence, HEADER_BYTES);
    return { sequence, record, payloadCrc: sequence };
  }
}

function setUp() {
  const store = new Sealer();
  const sent: { sequence: number; record: Uint8Array }[] = [];
  const state = { way: 'sent' as 'sent' | 'proposed' | 'waits' };
  const outbox = new Outbox(
    fake(store),
    ({ sequence, record }) => {
      if (state.way === 'waits') return 'waits';
      // A leader fills in the header of the record.
      if (state.way === 'proposed') {
        expect(record.subarray(0, HEADER_BYTES).every((b) => b === 0)).toBe(true);
        record[0] = 1;
      }
      sent.push({ sequence, record });
      return state.way;
    },
    { committed() {} },
  );
  const write = (now: number) => {
    if (store.openCommands++ === 0) store.openSince = now;
    outbox.send(now);
  };
  const sequences = () => sent.splice(0).map((s) => s.sequence);
  return { store, outbox, sent, state, write, sequences };
}

describe('the outbox', () => {
  it('keeps at most two entries undecided, and seals the next when one is decided', () => {
    const { outbox, store, write, sequences } = setUp();
    write(0);
    write(0);
    write(0);
    expect(sequences()).toEqual([1, 2]);
    expect(store.openCommands).toBe(1);
    outbox.decided(1);
    outbox.send(0);
    expect(sequences()).toEqual([3]);
  });

  it('seals more entries when commands wait and the disks are slow, unless the entries are large', () => {
    for (const [bytes, expected] of [
      [20_000, [1, 2, 3, 4]],
      [100_000, [1, 2]],
    ] as const) {
      const { outbox, store, write, sequences } = setUp();
      store.openBytes = bytes;
      write(0);
      write(1);
      write(5);
      outbox.send(24);
      expect(sequences()).toEqual([1, 2]);
      outbox.send(25);
      write(30);
      outbox.send(49);
      outbox.send(50);
      expect([1, 2, ...sequences()]).toEqual(expected);
    }
  });

  it('sends all undecided entries again, in order from the first', () => {
    const { outbox, write, sequences } = setUp();
    write(0);
    write(0);
    sequences();
    outbox.sendAgain();
    expect(sequences()).toEqual([1, 2]);
    outbox.decided(1);
    outbox.sendAgain();
    expect(sequences()).toEqual([2]);
  });

  it('resends only once per sequence gap, however many later entries reveal that gap', () => {
    const { outbox, write, sequences } = setUp();
    for (let now = 0; now < 10 * 20; now += 20) {
      write(now);
      outbox.send(now + 20);
    }
    const all = sequences();
    expect(all.length).toBe(10);
    for (let report = 1; report < all.length; report++) outbox.fillGap();
    expect(sequences()).toEqual(all);
    // The next entry gets lost, or all entries at a change of leader.
    outbox.decided(1);
    outbox.fillGap();
    expect(sequences()).toEqual(all.slice(1));
    outbox.sendAgain();
    outbox.fillGap();
    expect(sequences()).toEqual([...all.slice(1), ...all.slice(1)]);
  });

  it('keeps at most 128 entries undecided', () => {
    const { outbox, write, sequences } = setUp();
    for (let now = 0; now < 200 * 20; now += 20) {
      write(now);
      outbox.send(now + 20);
    }
    expect(sequences()).toHaveLength(128);
  });

  it('waits while there is no leader, and then sends in order', () => {
    const { outbox, state, write, sequences } = setUp();
    state.way = 'waits';
    write(0);
    write(0);
    expect(sequences()).toEqual([]);
    state.way = 'sent';
    outbox.send(0);
    expect(sequences()).toEqual([1, 2]);
  });

  it('resends a copy of a record whose header an earlier leader has filled in', () => {
    const { outbox, sent, state, write } = setUp();
    state.way = 'proposed';
    write(0);
    outbox.sendAgain();
    expect(sent).toHaveLength(2);
    expect(sent[1]!.record).not.toBe(sent[0]!.record);
    expect(sent[1]!.record.subarray(HEADER_BYTES)).toEqual(sent[0]!.record.subarray(HEADER_BYTES));
    state.way = 'sent';
    outbox.sendAgain();
    expect(sent[2]!.record[0]).toBe(0);
  });

  it('a timed-out entry gets a definite error if it was never sent, and an unknown outcome otherwise', () => {
    const { outbox, store, sent, state, write, sequences } = setUp();
    write(0);
    state.way = 'waits';
    write(10);
    write(20);
    sequences();
    outbox.giveUp(9, 9, false);
    expect(store.givenUp.splice(0)).toEqual(['1 no-leader left']);
    outbox.giveUp(30, 30, true);
    expect(store.givenUp.splice(0)).toEqual(['2 timeout here', 'open timeout']);
    outbox.giveUp(1_000, 1_000, true);
    expect(store.givenUp).toEqual([]);
    state.way = 'sent';
    outbox.send(0);
    expect(sent.map((s) => s.record.length)).toEqual([HEADER_BYTES, HEADER_BYTES]);
    expect(sequences()).toEqual([1, 2]);
  });

  it('refuses queued commands with "overloaded" under load, and with "timeout" if no majority answers', () => {
    const { outbox, store, write } = setUp();
    for (const now of [0, 10, 20]) write(now);
    const refusedAt = (now: number, hasLeader = true) => {
      outbox.giveUp(now - 5_000, now - 2_500, hasLeader);
      return store.refused;
    };
    expect(refusedAt(1_000)).toBe('-1500 timeout');
    outbox.decided(1);
    expect(refusedAt(1_100)).toBe('-1400 overloaded');
    expect(refusedAt(3_500)).toBe('1000 overloaded');
    expect(refusedAt(3_500, false)).toBe('1000 no-leader');
    // The last entry was decided half a timeout ago.
    expect(refusedAt(3_600)).toBe('1100 timeout');
  });

  it('resends entries that make no progress, with exponential backoff', () => {
    const { outbox, write, sequences } = setUp();
    write(0);
    sequences();
    const resentAt: number[] = [];
    for (let now = 0; now <= 8_000; now += 25) {
      outbox.resendIfStalled(now);
      if (sequences().length > 0) resentAt.push(now);
    }
    expect(resentAt).toEqual([1_000, 3_000, 7_000]);
  });

  it('does not resend entries that are already in the local log while this node is the leader', () => {
    const { outbox, state, write, sequences } = setUp();
    state.way = 'proposed';
    write(0);
    sequences();
    for (let now = 0; now <= 8_000; now += 25) outbox.resendIfStalled(now);
    expect(sequences()).toEqual([]);
    outbox.sendAgain();
    expect(sequences()).toEqual([1]);
  });

  it('throws if the store skips a sequence number, which would make all later entries no-ops', () => {
    const { store, write } = setUp();
    write(0);
    store.sequence++;
    expect(() => write(0)).toThrow('numbered with a gap');
  });

  it('throws if outcomes come out of order', () => {
    const { outbox, write } = setUp();
    write(0);
    write(0);
    expect(() => outbox.decided(2)).toThrow('decided in order');
  });
});
