/** Handing over the leadership (dissertation §3.10), and leaders that no other node disturbs (§4.2.3, §9.6). */
import { describe, expect, test } from 'vitest';
import { entriesOf, Host, members } from './host.js';
import { ack, append, exchange, heartbeat, heartbeatResponse, only, request, settledLeader, voteFor } from './lab.js';

const record = (): Uint8Array => new Uint8Array(1);

function trio(): [Host, Host, Host] {
  const [a, b, c] = [1, 2, 3].map((id) => new Host({ id }));
  a!.raft.campaign();
  exchange([a!, b!, c!]);
  return [a!, b!, c!];
}

describe('transfer of leadership', () => {
  test('dissertation §3.10 (1) the prior leader stops accepting new client requests', () => {
    const host = settledLeader(new Host());
    expect(host.raft.transfer(2)).toBeUndefined();
    expect(host.propose(record())).toBeUndefined();
    expect(host.change(members([1, 2, 3], [], [4]))).toBe('transferring');
    expect(host.raft.lastIndex).toBe(1);
  });

  test("dissertation §3.10 (2) the prior leader first brings the target server's log up to date", () => {
    const host = settledLeader(new Host());
    host.propose(record());
    host.iterate();
    host.raft.transfer(2);
    expect(only('timeoutNow', host.iterate())).toEqual([]);
    expect(only('timeoutNow', host.step(ack(host, 3, 2)))).toEqual([]);
    expect(only('timeoutNow', host.step(ack(host, 2, 2)))).toEqual([{ type: 'timeoutNow', from: 1, to: 2, term: 1 }]);
  });

  test('dissertation §3.10 (3) the target starts a new election at once, incrementing its term, and wins it', () => {
    const hosts = trio();
    const [first, second, third] = hosts;
    first.propose(record());
    expect(first.raft.transfer(2)).toBeUndefined();
    const sent = exchange(hosts);
    // No pre-vote is necessary: the leader that asks is the only node that would object.
    expect(only('vote', sent).map(({ from, pre, transfer }) => [from, pre, transfer])).toEqual([
      [2, false, true],
      [2, false, true],
    ]);
    expect(hosts.map(({ raft }) => [raft.role, raft.term, raft.leader])).toEqual([
      ['follower', 2, 2],
      ['leader', 2, 2],
      ['follower', 2, 2],
    ]);
    expect([second.propose(record()), third.raft.commit]).toEqual([4, 3]);
  });

  test('dissertation §3.10 the prior leader accepts proposals again if the transfer takes over an election timeout', () => {
    const host = settledLeader(new Host());
    host.raft.transfer(2);
    const told: number[] = [];
    for (let tick = 1; tick <= 10; tick++) {
      expect([tick, host.propose(record())]).toEqual([tick, undefined]);
      told.push(only('timeoutNow', host.tick()).length);
      host.step(heartbeatResponse(host, 2), heartbeatResponse(host, 3));
    }
    // The leader asks again with each heartbeat, because messages can be lost.
    expect(told).toEqual([1, 1, 1, 1, 1, 1, 1, 1, 1, 0]);
    expect([host.raft.role, host.propose(record())]).toEqual(['leader', 2]);
    host.sync();
    host.step(ack(host, 2, 2));
    expect(host.raft.transfer(3)).toBeUndefined();
  });

  test('dissertation §4.2.3 a vote request from a transfer is not ignored, however recently the leader was heard', () => {
    const host = new Host();
    host.step(heartbeat(host, 2, 1));
    expect(host.step(request(host, 3, 2))).toEqual([]);
    expect(host.step(request(host, 3, 2, { transfer: true }))).toMatchObject([
      { type: 'voteResponse', granted: true, term: 2 },
    ]);
  });

  test('dissertation §3.10 a transfer target with an outdated log does not win', () => {
    const host = new Host({ terms: [1, 1] });
    host.step(heartbeat(host, 2, 1));
    expect(host.step(request(host, 3, 2, { transfer: true, lastIndex: 1, lastTerm: 1 }))).toMatchObject([
      { type: 'voteResponse', granted: false },
    ]);
  });

  test('a timeoutNow message is ignored unless it comes from the current leader', () => {
    const host = new Host();
    host.step(heartbeat(host, 2, 1));
    expect(host.step({ type: 'timeoutNow', from: 3, to: 1, term: 1 })).toEqual([]);
    expect(host.step({ type: 'timeoutNow', from: 2, to: 1, term: 0 })).toEqual([]);
    expect(host.raft.term).toBe(1);
    expect(only('vote', host.step({ type: 'timeoutNow', from: 2, to: 1, term: 1 })).length).toBe(2);
    expect([host.raft.role, host.raft.term]).toEqual(['candidate', 2]);
  });

  test('a transfer target whose vote request was lost uses a pre-vote the next time', () => {
    const host = new Host();
    host.step(heartbeat(host, 2, 1), { type: 'timeoutNow', from: 2, to: 1, term: 1 });
    host.outgoing();
    host.tick(29);
    expect(only('vote', host.outgoing()).map(({ pre, transfer }) => [pre, transfer])).toEqual([
      [true, false],
      [true, false],
    ]);
  });

  test('the leader transfers only to another voter, and to one at a time', () => {
    expect(new Host().raft.transfer(2)).toBe('not-leader');
    const host = settledLeader(new Host({ membership: members([1, 2, 3], [], [4]) }));
    expect([1, 4, 9].map((id) => host.raft.transfer(id))).toEqual(['not-eligible', 'not-eligible', 'not-eligible']);
    expect([host.raft.transfer(2), host.raft.transfer(3)]).toEqual([undefined, 'transferring']);
  });

  test('the preferred transfer target is the responsive voter with the longest log', () => {
    const host = settledLeader(new Host({ membership: members([1, 2, 3], [], [4]) }));
    host.propose(record(), record(), record());
    host.sync();
    host.step(ack(host, 2, 2), ack(host, 3, 3), ack(host, 4, 4));
    expect([host.raft.chooseSuccessor(), host.raft.chooseSuccessor((id) => id !== 3)]).toEqual([3, 2]);
    for (let tick = 0; tick < 10; tick++) {
      host.tick();
      host.step(heartbeatResponse(host, 2));
    }
    expect(host.raft.chooseSuccessor()).toBe(2);
    host.raft.unreachable(2);
    expect(host.raft.chooseSuccessor()).toBe(0);
    expect(new Host().raft.chooseSuccessor()).toBe(0);
  });

  test('dissertation §4.2.2 a removed leader transfers leadership, so its successor need not wait for a timeout', () => {
    const hosts = trio();
    const [leader] = hosts;
    leader.change(members([2, 3], [1, 2, 3]));
    exchange(hosts);
    leader.change(leader.leaveJoint!);
    exchange(hosts);
    // No tick has passed.
    const next = hosts.find(({ id, raft }) => id !== 1 && raft.role === 'leader')!;
    expect([next.raft.term, next.raft.commit]).toEqual([2, 4]);
    // The old leader, which is no member any more, learns of it with its next heartbeat.
    leader.tick();
    exchange(hosts);
    expect([leader.raft.role, leader.raft.term]).toEqual(['learner', 2]);
  });
});

describe('avoiding needless elections', () => {
  test('a late tick begins no election, because the leader’s messages may still be unread', () => {
    const host = new Host({ electionTicks: [10, 10] });
    host.step(heartbeat(host, 2, 1));
    host.tick(9);
    host.raft.tick(true);
    expect([host.raft.role, host.iterate()]).toEqual(['follower', []]);
    host.step(heartbeat(host, 2, 1));
    host.tick(9);
    expect(host.raft.role).toBe('follower');
  });

  test('a host whose ticks are always late still campaigns eventually', () => {
    const host = new Host({ electionTicks: [10, 10] });
    for (let tick = 0; tick < 20; tick++) host.raft.tick(true);
    expect(host.raft.role).toBe('candidate');
  });

  test('a long stall counts as one tick, and starts no election', () => {
    const hosts = trio();
    const [leader, second, third] = hosts;
    for (let stall = 0; stall < 30; stall++) {
      for (let i = 0; i < 50; i++) {
        leader.tick();
        third.tick();
        exchange(hosts, ({ to }) => to !== 2);
      }
      second.raft.tick(true);
      exchange(hosts);
      leader.tick();
      exchange(hosts);
    }
    expect(hosts.map(({ raft }) => [raft.term, raft.leader])).toEqual([
      [1, 1],
      [1, 1],
      [1, 1],
    ]);
  });

  test.each([0, 20])('a node that reconnects %i entries behind changes neither the term nor the leader', (missing) => {
    const hosts = trio();
    const [leader, second, third] = hosts;
    leader.propose(...Array.from({ length: missing }, record));
    for (let i = 0; i < 100; i++) {
      for (const host of [leader, second]) host.tick();
      exchange(hosts, ({ to, from }) => to !== 3 && from !== 3);
    }
    third.restart();
    // The links come up one way first: the others hear the node before it hears them.
    for (let i = 0; i < 40; i++) {
      for (const host of hosts) host.tick();
      exchange(hosts, ({ to }) => to !== 3);
    }
    for (let i = 0; i < 5; i++) {
      for (const host of hosts) host.tick();
      exchange(hosts);
    }
    expect(hosts.map(({ raft }) => [raft.term, raft.leader])).toEqual([
      [1, 1],
      [1, 1],
      [1, 1],
    ]);
    expect(third.disk).toEqual(leader.disk);
  });

  test('dissertation §9.6 a voter refuses a pre-vote from a node with an outdated log', () => {
    const host = new Host({ terms: [1, 1] });
    const old = new Host({ id: 3, terms: [1], hardState: { term: 1, vote: 0 } });
    const votes = only('vote', old.tick(20)).filter(({ to }) => to === 1);
    expect(votes).toMatchObject([{ pre: true }]);
    expect(host.step(...votes)).toMatchObject([{ type: 'voteResponse', pre: true, granted: false }]);
  });

  test('granting a vote or receiving an append resets the election timeout', () => {
    const host = new Host({ electionTicks: [10, 10] });
    host.tick(9);
    host.step(append(host, 2, 1, { entries: entriesOf([1]) }));
    host.tick(9);
    expect(host.raft.role).toBe('follower');
    host.tick(1);
    expect(host.raft.role).toBe('candidate');
    host.step(voteFor(host, 2, true, false), voteFor(host, 3, true, false));
    expect(host.raft.role).toBe('follower');
  });
});
