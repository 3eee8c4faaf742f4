/** Reads without log entries (dissertation §6.4), and under a lease (§6.4.1). See also paper.smoke.test.ts. */
import { describe, expect, test } from 'vitest';
import { entriesOf, entry, Host, type HostOptions, members } from './host.js';
import {
  ack,
  append,
  elect,
  exchange,
  heartbeat,
  heartbeatResponse,
  only,
  request,
  settledLeader,
  voteFor,
} from './lab.js';

/** A clock that the test sets. A tick is 10 of its units, and the shortest election timeout is 10 ticks. */
class Clock {
  time = 0;
  readonly lease = { now: () => this.time, length: 80 };
}

function leased(options: HostOptions = {}): { host: Host; clock: Clock } {
  const clock = new Clock();
  const host = settledLeader(new Host({ lease: clock.lease, ...options }));
  return { host, clock };
}

/** Lets a heartbeat interval pass; the followers in `ids` answer its heartbeats. */
function beat(host: Host, clock: Clock, ids: readonly number[]): void {
  clock.time += 10;
  const sent = only('heartbeat', host.tick());
  host.step(...sent.filter(({ to }) => ids.includes(to)).map(({ to, round }) => heartbeatResponse(host, to, round)));
}

function ask(host: Host, id: number): number | undefined {
  host.raft.readIndex(id);
  host.iterate();
  return host.reads.find((read) => read.id === id)?.index;
}

describe('ReadIndex', () => {
  test('dissertation §6.4 in a joint membership, a read needs majorities of both the old and the new voters', () => {
    const host = settledLeader(new Host());
    host.change(members([1, 4, 5], [1, 2, 3]));
    host.iterate();
    host.raft.readIndex(1);
    host.iterate();
    host.step(heartbeatResponse(host, 2, 1), heartbeatResponse(host, 3, 1));
    expect(host.reads).toEqual([]);
    host.step(heartbeatResponse(host, 4, 1));
    expect(host.reads).toEqual([{ id: 1, index: 1 }]);
  });

  test('dissertation §6.4 a learner can request a read index, but does not count towards confirming the leader', () => {
    const host = settledLeader(new Host({ membership: members([1, 2, 3], [], [4]) }));
    host.step({ type: 'readIndex', from: 4, to: 1, term: 1, id: 77, confirms: true });
    host.step(heartbeatResponse(host, 4, 1));
    expect(only('readIndexResponse', host.sent)).toEqual([]);
    expect(only('readIndexResponse', host.step(heartbeatResponse(host, 3, 1)))).toMatchObject([
      { to: 4, id: 77, index: 1 },
    ]);
  });

  const confirming = { type: 'readIndex', from: 2, to: 1, term: 1, id: 5, confirms: true } as const;

  test("a follower's read request needs no heartbeat round if that follower and the leader form a majority", () => {
    expect(settledLeader(new Host()).step(confirming)).toMatchObject([
      { type: 'readIndexResponse', to: 2, id: 5, index: 1 },
    ]);
  });

  test("a follower's read request is not answered at once with five voters, a joint membership, or before the first commit", () => {
    const five = settledLeader(new Host({ membership: members([1, 2, 3, 4, 5]) }));
    const joint = settledLeader(new Host());
    joint.change(members([1, 4, 5], [1, 2, 3]));
    const elected = new Host();
    elect(elected);
    for (const host of [five, joint, elected]) expect(only('readIndexResponse', host.step(confirming))).toEqual([]);
  });

  test('a leader deduplicates read requests that are repeated before its first commit', () => {
    const host = new Host();
    elect(host);
    host.step(confirming, confirming, { ...confirming, from: 3 }, confirming);
    host.sync();
    host.step(ack(host, 2, 1));
    expect(only('readIndexResponse', host.step(heartbeatResponse(host, 2, 1)))).toMatchObject([{ to: 2 }, { to: 3 }]);
  });

  test.each([
    false,
    true,
  ])("a follower's read request confirms the leadership unless the follower abstains (%s)", (abstains) => {
    const follower = new Host({ id: 2, abstains });
    follower.step({ type: 'heartbeat', from: 1, to: 2, term: 1, commit: 0, round: 0, isNotice: false });
    follower.raft.readIndex(1);
    const requests = only('readIndex', follower.iterate());
    expect(requests).toHaveLength(1);
    expect(only('readIndexResponse', settledLeader(new Host()).step(...requests))).toHaveLength(abstains ? 0 : 1);
  });

  test('dissertation §6.4 a leader that was deposed without noticing answers no read', () => {
    const hosts = [1, 2, 3].map((id) => new Host({ id })) as [Host, Host, Host];
    const [old, second] = hosts;
    old.raft.campaign();
    exchange(hosts);
    second.tick(20);
    exchange(hosts, ({ from, to }) => from !== 1 && to !== 1);
    for (let i = 0; i < 3 && second.raft.role !== 'leader'; i++) {
      hosts[2].tick(10);
      second.raft.campaign();
      exchange(hosts, ({ from, to }) => from !== 1 && to !== 1);
    }
    expect([old.raft.role, second.raft.role]).toEqual(['leader', 'leader']);
    old.raft.readIndex(1);
    exchange(hosts);
    expect(old.reads).toEqual([{ id: 1, index: -1 }]);
  });
});

describe('leases', () => {
  test('are off by default, so every read needs a heartbeat round', () => {
    const host = settledLeader(new Host());
    host.tick();
    host.step(heartbeatResponse(host, 2), heartbeatResponse(host, 3));
    expect(ask(host, 1)).toBeUndefined();
    expect(only('heartbeat', host.tick()).every(({ round }) => round === 1)).toBe(true);
  });

  test('dissertation §6.4.1 after a majority acknowledges its heartbeats, the leader answers reads without another round', () => {
    const { host, clock } = leased();
    expect(ask(host, 1)).toBeUndefined();
    beat(host, clock, [2]);
    beat(host, clock, [2]);
    const before = host.sent.length;
    expect(ask(host, 2)).toBe(1);
    expect(host.sent.length).toBe(before);
  });

  test('dissertation §6.4.1 a lease starts when the heartbeats were sent, not when they were answered', () => {
    const { host, clock } = leased();
    clock.time = 100;
    const [one] = only('heartbeat', host.tick());
    clock.time = 150;
    host.step(heartbeatResponse(host, 2, one!.round));
    clock.time = 179;
    expect(ask(host, 1)).toBe(1);
    clock.time = 180;
    expect(ask(host, 2)).toBeUndefined();
  });

  test('dissertation §6.4.1 a lease starts and is renewed only if a majority answers heartbeats', () => {
    const { host, clock } = leased({ voters: [1, 2, 3, 4, 5] });
    for (let i = 0; i < 5; i++) beat(host, clock, [2]);
    expect(ask(host, 1)).toBeUndefined();
    for (let i = 0; i < 3; i++) beat(host, clock, [2, 3]);
    expect(ask(host, 2)).toBe(1);
    for (let i = 0; i < 8; i++) beat(host, clock, [2]);
    expect(ask(host, 3)).toBeUndefined();
    for (let i = 0; i < 2; i++) beat(host, clock, [2, 3]);
    expect([ask(host, 4), host.reads.find(({ id }) => id === 3)?.index]).toEqual([1, 1]);
  });

  test('a lease expires during a process stall, even though the stall counts as only one tick', () => {
    const { host, clock } = leased();
    beat(host, clock, [2, 3]);
    beat(host, clock, [2, 3]);
    expect(ask(host, 1)).toBe(1);
    clock.time += 10_000;
    host.raft.tick(true);
    expect(ask(host, 2)).toBeUndefined();
  });

  test('dissertation §6.4.1 a leader stops using leases once it starts a leadership transfer, even if the transfer fails', () => {
    const { host, clock } = leased();
    beat(host, clock, [2, 3]);
    host.propose(new Uint8Array(1));
    host.iterate();
    host.raft.transfer(2);
    expect(ask(host, 1)).toBeUndefined();
    host.sync();
    expect(only('timeoutNow', host.step(ack(host, 2, 2))).length).toBe(1);
    for (let i = 0; i < 20; i++) beat(host, clock, [2, 3]);
    expect([host.raft.role, host.propose(new Uint8Array(1))]).toEqual(['leader', 3]);
    expect(ask(host, 2)).toBeUndefined();
    // It still answers reads, by a round.
    beat(host, clock, [2, 3]);
    expect(host.reads.map(({ id }) => id)).toEqual([1, 2]);
    expect(ask(host, 3)).toBeUndefined();
  });

  test('dissertation §6.4.1 a restarted voter does not vote for one election timeout', () => {
    const clock = new Clock();
    const host = new Host({ lease: clock.lease });
    host.step(append(host, 2, 1, { entries: entriesOf([1]) }));
    host.sync();
    host.restart();
    host.tick(9);
    const asks = request(host, 3, 2, { lastIndex: 1, lastTerm: 1 });
    expect(host.step(asks, request(host, 3, 2, { pre: true, lastIndex: 1, lastTerm: 1 }))).toEqual([]);
    expect(host.raft.term).toBe(1);
    host.tick(1);
    expect(host.step(asks)).toMatchObject([{ type: 'voteResponse', granted: true }]);
    // Only the leader itself may ask for another election.
    const other = new Host({ lease: clock.lease });
    expect(other.step(request(other, 3, 2, { transfer: true }))).toMatchObject([{ granted: true }]);
  });

  test("dissertation §6.4.1 a follower does not vote during its leader's lease, even after seeing a higher term", () => {
    const host = new Host({ lease: new Clock().lease });
    host.step(heartbeat(host, 2, 1));
    // The late refusal of a pre-vote of its own.
    host.step({ type: 'voteResponse', from: 3, to: 1, term: 3, pre: true, granted: false });
    expect([host.raft.term, host.raft.leader]).toEqual([3, 0]);
    host.tick(9);
    const asks = [3, 4].map((term) => request(host, 3, term));
    expect(host.step(...asks, request(host, 3, 4, { pre: true }))).toEqual([]);
    expect(host.step(request(host, 3, 3, { transfer: true }))).toMatchObject([{ granted: true }]);
    host.tick(1);
    expect(host.step(asks[1]!)).toMatchObject([{ term: 4, granted: true }]);
  });

  test('a new leader serves no lease read until an entry of its term is committed', () => {
    const clock = new Clock();
    const host = new Host({ terms: [1, 1], lease: clock.lease });
    elect(host);
    beat(host, clock, [2, 3]);
    expect(ask(host, 1)).toBeUndefined();
    host.sync();
    host.step(ack(host, 2, 3));
    beat(host, clock, [2, 3]);
    expect([ask(host, 2), host.reads.find(({ id }) => id === 1)?.index]).toEqual([3, 3]);
  });

  test("the leader answers followers' read requests from its lease too", () => {
    const { host, clock } = leased();
    beat(host, clock, [2, 3]);
    beat(host, clock, [2, 3]);
    expect(host.step({ type: 'readIndex', from: 3, to: 1, term: 1, id: 5 })).toEqual([
      { type: 'readIndexResponse', from: 1, to: 3, term: 1, id: 5, index: 1 },
    ]);
  });

  test('a node that becomes the only voter does not elect itself while the old leader may hold a lease', () => {
    const host = new Host({ lease: new Clock().lease });
    const entries = [
      { ...entry(1, 1), membership: members([1], [1, 2]) },
      { ...entry(2, 1), membership: members([1]) },
    ];
    host.tick(10);
    host.step(append(host, 2, 1, { entries }));
    host.tick(9);
    expect([host.raft.role, host.raft.leader]).toEqual(['follower', 2]);
    host.tick(1);
    expect([host.raft.role, host.raft.term]).toEqual(['leader', 2]);
  });

  test('a lease from an earlier term is not valid after re-election', () => {
    const { host, clock } = leased();
    beat(host, clock, [2, 3]);
    beat(host, clock, [2, 3]);
    host.step(heartbeat(host, 2, 2));
    host.tick(19);
    host.step(voteFor(host, 2, true));
    host.step(voteFor(host, 2, false));
    expect([host.raft.role, host.raft.term]).toEqual(['leader', 3]);
    host.sync();
    host.step(ack(host, 2, host.raft.lastIndex));
    expect(ask(host, 1)).toBeUndefined();
  });
});
