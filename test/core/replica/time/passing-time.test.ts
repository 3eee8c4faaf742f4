import { describe, expect, it } from 'vitest';
import type { Raft } from '../../../../src/core/raft/raft.js';
import { PassingTime } from '../../../../src/core/replica/time/passing-time.js';
import { fake } from '../../../support/fake.js';

function setUp(role: 'leader' | 'follower', leader = 1) {
  const state = { age: 0, hasSpace: true, commit: 7, did: [] as string[] };
  const consensus = {
    get raft() {
      return fake<Raft>({ role, leader, term: 3, commit: state.commit, lastIndex: 7 });
    },
    logTime: { age: () => state.age },
    leading: () => (role === 'leader' ? { term: 3, logTime: 5_000 } : undefined),
    proposeEmpty: () => state.did.push('appendResponse'),
    sendToPeer: (to: number) => state.did.push(`asked ${to}`),
  };
  const freeSpace = {
    get refuses() {
      return state.hasSpace ? undefined : 'all';
    },
  };
  const time = new PassingTime(fake({ consensus, freeSpace }));
  return { state, time };
}

describe('an empty entry that advances log time', () => {
  it("is appended only once when the leader's last entry is old, however many requests ask for it", () => {
    const { state, time } = setUp('leader');
    for (state.age of [0, 50, 100]) time.requestRecentEntry();
    expect(state.did).toEqual([]);
    state.age = 101;
    time.requestRecentEntry();
    expect(state.did).toEqual(['appendResponse']);
    expect(time.now).toBe(5_000);
  });

  it('is not appended while the previous entry is uncommitted', () => {
    const { state, time } = setUp('leader');
    Object.assign(state, { age: 60_000, commit: 6 });
    time.requestRecentEntry();
    expect(state.did).toEqual([]);
    state.commit = 7;
    time.requestRecentEntry();
    expect(state.did).toEqual(['appendResponse']);
  });

  it('is appended less often while the disks are full, to save the remaining space', () => {
    const { state, time } = setUp('leader');
    state.hasSpace = false;
    state.age = 9_000;
    time.requestRecentEntry();
    expect([time.maxAgeMs, state.did]).toEqual([10_000, []]);
    state.age = 10_001;
    time.requestRecentEntry();
    expect(state.did).toEqual(['appendResponse']);
  });

  it('a follower requests the entry from the leader, and requests nothing while there is no leader', () => {
    const { state, time } = setUp('follower', 2);
    time.requestRecentEntry();
    expect([time.now, state.did]).toEqual([undefined, ['asked 2']]);
    const alone = setUp('follower', 0);
    alone.time.requestRecentEntry();
    expect(alone.state.did).toEqual([]);
  });
});
