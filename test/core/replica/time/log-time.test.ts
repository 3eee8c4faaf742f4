import { describe, expect, it } from 'vitest';
import { writeRecordHeader } from '../../../../src/core/log/record.js';
import { LogTime } from '../../../../src/core/replica/time/log-time.js';
import { HEADER_BYTES } from '../../../../src/shared/base/format.js';
import { plainCrc32c } from '../../log/crc32c.js';

/** A log whose last entry can be set, and the log time of a node with that log. */
function setUp() {
  const state = { now: 1_000, index: 0, term: 0, logTime: 0 };
  const entries = () => {
    const bytes = new Uint8Array(HEADER_BYTES);
    const { index, term, logTime } = state;
    writeRecordHeader(bytes, { index, term, logTime, wall: 0, type: 0 }, 0, plainCrc32c);
    return [{ index, term, bytes }];
  };
  const log = {
    firstIndex: () => 1,
    lastIndex: () => state.index,
    term: () => state.term,
    entries,
    snapshot: undefined,
  };
  const time = new LogTime({ monotonic: () => state.now, wall: () => 0 }, log, () => 0);
  const hears = (forMs: number) => {
    for (let ms = 0; ms <= forMs; ms += 100, state.now += 100) time.recordLeaderContact(state.index);
  };
  return { state, time, hears };
}

it("the wall time of entries keeps a constant offset from log time, and is never behind the leader's clock", () => {
  for (let phase = 0; phase < 1; phase += 0.1) {
    let now = 1_000;
    const wall = () => Math.floor(1e12 + now + phase);
    const log = { firstIndex: () => 1, lastIndex: () => 0, term: () => 0, entries: () => [], snapshot: undefined };
    const time = new LogTime({ monotonic: () => now, wall }, log, () => 0);
    const gaps = new Set<number>();
    for (; now < 1_020; now += 0.13) {
      const stamp = time.stamp(1);
      gaps.add(stamp.logTime - stamp.wall);
      expect([0, 1, 2]).toContain(stamp.wall - wall());
    }
    expect(gaps.size).toBe(1);
  }
});

it.each([1, 3, 50])('a pause of %d ms between two readings of the clocks moves no expiry date', (pauseMs) => {
  for (let pausedReading = 3; pausedReading < 12; pausedReading++) {
    let [now, readings] = [0, 0];
    const read = () => (now += readings++ === pausedReading ? pauseMs : 0);
    const log = { firstIndex: () => 1, lastIndex: () => 0, term: () => 0, entries: () => [], snapshot: undefined };
    const time = new LogTime({ monotonic: read, wall: () => 1e12 + read() }, log, () => 0);
    time.begin(1);
    readings = 0;
    const stamps = Array.from({ length: 8 }, () => time.stamp(1));
    expect(new Set(stamps.map(({ wall, logTime }) => wall - logTime)).size).toBe(1);
    for (const { wallLead } of stamps) expect([0, 1]).toContain(wallLead);
  }
});

describe('the log time of a new leader', () => {
  it("continues from the previous leader's log time at last contact, excluding the time without a leader", () => {
    const { state, time, hears } = setUp();
    Object.assign(state, { index: 5, term: 2, logTime: 70_000 });
    hears(9_000);
    // Time without a leader.
    state.now += 60_000;
    expect(time.stamp(3).logTime).toBe(79_000);
    state.now += 10;
    expect([time.now(3), time.age(3)]).toEqual([79_010, 10]);
  });

  it('is measured from the arrival of the last entry, even if that entry replaced a conflicting one', () => {
    const { state, time, hears } = setUp();
    Object.assign(state, { index: 5, term: 2, logTime: 70_000 });
    hears(9_000);
    Object.assign(state, { term: 3, logTime: 75_000 });
    hears(1_000);
    expect(time.stamp(4).logTime).toBe(76_000);
    // An entry that arrived after the last contact: only its own log time is known.
    Object.assign(state, { index: 6, term: 4, logTime: 80_000 });
    expect(time.stamp(5).logTime).toBe(80_000);
  });
});
