/** The rules for load and for repeated handovers, with given measurements. */
import { expect, it } from 'vitest';
import { Comparison, type Vitals } from '../../../../src/core/replica/health/comparison.js';
import { SlowLeader, type SlowLeaderHost } from '../../../../src/core/replica/health/slow-leader.js';
import { fake } from '../../../support/fake.js';

const wait = (ms: number) => ({ often: ms, longest: ms, latest: ms, base: 1 });
const links = (ms: number) => ({ 1: wait(ms), 2: wait(ms), 3: wait(ms) });
const healthy: Vitals = { links: links(1), disk: wait(1), lastWriteMs: 1, busyMs: 0, hasYielded: false };
const comparisonOf = (...vitals: readonly Vitals[]) =>
  new Comparison(new Map(vitals.map((one, at) => [at + 1, one])), [1, 2, 3]);

it.each([
  ['majority', { links: links(200) }],
  ['disk', { disk: wait(200) }],
])("a wait for the %s is no trouble if the member's own work explains it", (kind, waits) => {
  const troubleWith = (busyMs: number) => comparisonOf({ ...healthy, ...waits, busyMs }, healthy, healthy).troubleOf(1);
  expect([troubleWith(0)?.kind, troubleWith(100)]).toEqual([kind, undefined]);
});

/** The seconds at which a leader with a slow disk tries to hand over. No attempt succeeds. */
function attempts(inFlightMs: number, ...peers: readonly Vitals[]): number[] {
  const seconds: number[] = [];
  let second = 0;
  const leader = new SlowLeader(
    fake<SlowLeaderHost>({
      id: 1,
      now: () => second * 1_000,
      wake() {},
      options: { log() {} },
      log: { writeLatency: () => ({ writes: 0, medianMs: 0, inFlightMs }) },
      raft: { role: 'leader', term: 1, chooseSuccessor: (isSuitable) => (isSuitable!(2) ? 2 : 0) },
      consensus: { transfer: () => void seconds.push(second) },
    }),
  );
  while (++second < 160) leader.tick(comparisonOf({ ...healthy, disk: wait(inFlightMs) }, ...peers), true);
  return seconds;
}

it('the pause after a failed handover doubles, up to a minute', () => {
  expect(attempts(2_000, healthy)).toEqual([3, 5, 8, 14, 26, 50, 98, 158]);
});

it('a peer that reports nothing is not chosen, because its disk may be as slow', () => {
  expect(attempts(2_000)).toEqual([]);
});

it('a peer that has yielded is chosen only if the disk hangs', () => {
  const peer = { ...healthy, hasYielded: true };
  expect([attempts(2_000, peer)[0], attempts(4_000, peer)[0]]).toEqual([undefined, 3]);
});
