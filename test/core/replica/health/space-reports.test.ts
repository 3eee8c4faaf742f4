/** The reports by which a leader and its members tell each other how much space their disks have. */

import { beforeEach, describe, expect, it } from 'vitest';
import { ClusterSpace } from '../../../../src/core/replica/health/free-space.js';
import type { SpaceNotice } from '../../../../src/core/transport/types.js';
import { fake } from '../../../support/fake.js';

/** Reports on their way. */
let sent: SpaceNotice[];

beforeEach(() => {
  sent = [];
});

/** Node 1 or 2 of a cluster of two, whose disk has space for entries of `bytes`. */
class Member {
  leader = 0;
  term = 0;
  isStoreRestricted = false;
  readonly id: number;
  readonly freeSpace: ClusterSpace;

  constructor(id: number, bytes: number) {
    this.id = id;
    const sendToPeer = (to: number, content: object): void => {
      sent.push({ ...content, from: id, to, term: this.term } as SpaceNotice);
    };
    const raft = (): object => ({ term: this.term, role: this.leader === id ? 'leader' : 'follower' });
    const leader = (): number => this.leader;
    const consensus = { membership: { voters: [1, 2], outgoing: [], learners: [] }, sendToPeer };
    Object.defineProperties(consensus, { raft: { get: raft }, leader: { get: leader } });
    this.freeSpace = new ClusterSpace(
      fake({
        ...{
          id,
          options: { log: () => {} },
          wake: () => {},
          consensus,
          capacity: { ownCapacityBytes: 0 },
          outbox: {},
          reads: {},
        },
        log: { freeSpace: { entryBytes: bytes, deletionBytes: bytes } },
        store: { applied: 0, acceptOnlyDeletions: (on) => void Object.assign(this, { isStoreRestricted: on }) },
      }),
    );
  }

  follow(leader: number, term: number): void {
    Object.assign(this, { leader, term });
    this.freeSpace.roleChanged();
  }
}

/** Delivers reports until no more are sent. Returns their number. */
function deliver(...members: Member[]): number {
  for (let count = 0; ; count++) {
    const report = sent.shift();
    if (!report) return count;
    expect(count, 'reports without end').toBeLessThan(20);
    members[report.to - 1]!.freeSpace.onSpaceNotice(report);
  }
}

const entry = new Uint8Array(100_000);

describe('reports of free space', () => {
  it('restrict the store also when there is no space for deletions', () => {
    const [one, two] = [new Member(1, 0), new Member(2, 0)];
    for (const member of [one, two]) member.follow(1, 1);
    deliver(one, two);
    expect([two.freeSpace.refuses, two.isStoreRestricted]).toEqual(['all', true]);
  });

  it('are resent every second in case they were lost, even when there is space for small entries', () => {
    const [one, two] = [new Member(1, 65_536), new Member(2, 65_536)];
    for (const member of [one, two]) member.follow(1, 1);
    sent = [];
    expect(two.freeSpace.accepts(entry)).toBe(true);
    for (const member of [one, two]) member.freeSpace.tick(1_000);
    deliver(one, two);
    expect(two.freeSpace.accepts(entry)).toBe(false);
  });

  it('do not loop forever between two nodes that both believe they are the leader', () => {
    const [one, two] = [new Member(1, 65_536), new Member(2, 65_536)];
    one.follow(1, 1);
    two.follow(2, 2);
    for (const member of [one, two]) member.freeSpace.onLinkChanged(3 - member.id, true);
    expect(deliver(one, two)).toBeGreaterThan(1);
  });
});
