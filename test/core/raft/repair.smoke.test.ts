/** A member that repairs a corrupt log (abstention.ts) neither votes nor counts until it has recovered what it lost. */
import { describe, expect, test } from 'vitest';
import { entriesOf, Host, members, random } from './host.js';
import { ack, append, exchange, heartbeat, heartbeatResponse, only, request, settledLeader } from './lab.js';

const record = (): Uint8Array => new Uint8Array(1);

/** The answers of a follower while it repairs its log; `repair` is the number of the repair. */
const abstaining = (host: Host, from: number, index: number, abstains = 7) => ({ ...ack(host, from, index), abstains });

/** A member of three whose log was cut off after its first entry. */
function repairing(): Host {
  return new Host({ id: 3, terms: [1], hardState: { term: 2, vote: 1 }, abstains: true });
}

describe('a member that repairs its log', () => {
  test('acknowledges its entries, but marks the response as abstaining', () => {
    const host = repairing();
    expect(host.raft.abstaining).toBe(true);
    const sent = host.step(heartbeat(host, 1, 2), append(host, 1, 2, { prevIndex: 5, prevTerm: 2 }));
    host.step(append(host, 1, 2, { prevIndex: 1, prevTerm: 1, entries: entriesOf([2], 2) }));
    sent.push(...host.sync());
    const repair = only('heartbeatResponse', sent)[0]!.abstains;
    expect(repair).toBeGreaterThan(0);
    expect(only('appendResponse', sent)).toMatchObject([
      { ok: false, abstains: repair },
      { ok: true, index: 2, abstains: repair },
    ]);
  });

  test('neither votes nor stands for election, by itself or at the request of its leader', () => {
    const host = repairing();
    host.tick(100);
    host.raft.campaign();
    expect(host.iterate()).toEqual([]);
    const sent = host.step(
      request(host, 2, 3, { lastIndex: 99, lastTerm: 2, pre: true }),
      request(host, 2, 3, { lastIndex: 99, lastTerm: 2 }),
    );
    expect(only('voteResponse', sent).map(({ pre, granted }) => [pre, granted])).toEqual([
      [true, false],
      [false, false],
    ]);
    host.step(heartbeat(host, 2, 3));
    expect(only('vote', host.step({ type: 'timeoutNow', from: 2, to: 3, term: 3 }))).toEqual([]);
    expect([host.raft.role, host.hard]).toEqual(['follower', { term: 3, vote: 0 }]);
  });

  test('accepts a commit index beyond its log, because it may have forgotten the entries', () => {
    const host = repairing();
    host.step(heartbeat(host, 1, 2, 90));
    expect(host.raft.commit).toBe(0);
    host.step(append(host, 1, 2, { prevIndex: 1, prevTerm: 1, entries: entriesOf([2, 2], 2), commit: 90 }));
    host.step(heartbeat(host, 1, 2, 2));
    expect(host.raft.commit).toBe(3);
  });

  test("rejoins the quorum only once it has persisted everything up to the index in the leader's `cleared` message", () => {
    const host = repairing();
    host.step(heartbeat(host, 1, 2));
    const repair = only('heartbeatResponse', host.sent)[0]!.abstains;
    const clear = { type: 'cleared', from: 1, to: 3, term: 2, index: 4, repair } as const;
    host.step({ ...clear, from: 2 }, { ...clear, repair: repair + 1 }, { ...clear, term: 1, index: 1 });
    host.step(append(host, 1, 2, { prevIndex: 1, prevTerm: 1, entries: entriesOf([2, 2, 2], 2) }));
    host.step(clear);
    expect(host.raft.abstaining).toBe(true);
    const sent = host.sync();
    expect(host.raft.abstaining).toBe(false);
    expect(only('appendResponse', sent).at(-1)).toMatchObject({ ok: true, index: 4, abstains: 0 });
    // If that answer is lost, the leader repeats the message, and gets another one.
    expect(only('appendResponse', host.step(clear))).toMatchObject([{ ok: true, index: 4, abstains: 0 }]);
  });

  test('does not count entries on its disk that this leader has not verified', () => {
    const host = new Host({ id: 3, terms: [1, 1, 1, 1], hardState: { term: 2, vote: 1 }, abstains: true });
    host.step(heartbeat(host, 1, 2));
    const repair = only('heartbeatResponse', host.sent)[0]!.abstains;
    host.step({ type: 'cleared', from: 1, to: 3, term: 2, index: 4, repair });
    expect(host.raft.abstaining).toBe(true);
    host.step(append(host, 1, 2, { prevIndex: 4, prevTerm: 1, entries: [] }));
    expect(host.raft.abstaining).toBe(false);
  });

  test('needs a new `cleared` message from each new leader', () => {
    const host = repairing();
    host.step(heartbeat(host, 1, 2));
    const repair = only('heartbeatResponse', host.sent)[0]!.abstains;
    host.step({ type: 'cleared', from: 1, to: 3, term: 2, index: 2, repair });
    host.step(append(host, 2, 3, { prevIndex: 1, prevTerm: 1, entries: entriesOf([2, 3], 2) }));
    host.sync();
    expect(host.raft.abstaining).toBe(true);
    host.step({ type: 'cleared', from: 2, to: 3, term: 3, index: 3, repair });
    expect(host.raft.abstaining).toBe(false);
  });

  test('confirms reads for the leader unless its stored term and vote were lost too', () => {
    const beat = (round: number) =>
      ({ type: 'heartbeat', from: 1, to: 3, term: 2, commit: 0, round, isNotice: false }) as const;
    for (const votesLost of [false, true]) {
      const host = new Host({ id: 3, terms: [1], hardState: { term: 2, vote: 0 }, abstains: true, votesLost });
      const sent = host.step(beat(5));
      expect(only('heartbeatResponse', sent)).toMatchObject([
        { round: votesLost ? 0 : 5, abstains: expect.any(Number) },
      ]);
      const { abstains: repair } = only('heartbeatResponse', sent)[0]!;
      host.step({ type: 'cleared', from: 1, to: 3, term: 2, index: 2, repair });
      host.step(append(host, 1, 2, { prevIndex: 1, prevTerm: 1, entries: entriesOf([2], 2) }));
      host.sync();
      expect(host.raft.abstaining).toBe(false);
      expect(only('heartbeatResponse', host.step(beat(6)))[0]?.round).toBe(6);
    }
  });

  test('reports the end of the repair by Ready.changed', () => {
    const host = repairing();
    host.step(heartbeat(host, 1, 2));
    const repair = only('heartbeatResponse', host.sent)[0]!.abstains;
    host.step(append(host, 1, 2, { prevIndex: 1, prevTerm: 1, entries: [] }));
    host.raft.step({ type: 'cleared', from: 1, to: 3, term: 2, index: 1, repair });
    expect(host.raft.ready()?.changed).toBe(true);
  });
});

describe('a leader whose follower repairs its log', () => {
  /** Node 1 leads three nodes that have everything; node 3 begins a repair. */
  function leader(): Host {
    const host = settledLeader(new Host());
    host.propose(record(), record());
    host.sync();
    host.step(ack(host, 2, 3), ack(host, 3, 3));
    expect(host.raft.commit).toBe(3);
    host.step({ ...heartbeatResponse(host, 3), abstains: 7 });
    return host;
  }

  test("resets the follower's match index, and appends a new entry for the other members to commit", () => {
    const host = leader();
    expect(host.raft.lastIndex).toBe(4);
    expect(host.raft.peers()[1]).toMatchObject({ id: 3, match: 0, abstains: true });
    // The leader can send the whole log again.
    const sent = host.step({ ...abstaining(host, 3, 1), ok: false, refused: 3, index: 1, hintTerm: 1 });
    expect(only('append', sent).filter(({ to }) => to === 3)).toMatchObject([{ prevIndex: 1 }]);
  });

  test("does not count the repairing follower's acknowledgements towards a commit", () => {
    const host = leader();
    host.sync();
    host.step(abstaining(host, 3, 4));
    expect([host.raft.commit, host.raft.peers()[1]?.match]).toEqual([3, 4]);
    expect([host.raft.transfer(3), host.raft.chooseSuccessor()]).toEqual(['not-eligible', 2]);
    host.step(ack(host, 2, 4));
    expect(host.raft.commit).toBe(4);
  });

  test('sends `cleared` once a new entry commits, and repeats it with each heartbeat until the follower rejoins the quorum', () => {
    const host = leader();
    expect(only('cleared', host.sync())).toEqual([]);
    expect(only('cleared', host.step(ack(host, 2, 4)))).toEqual([
      { type: 'cleared', from: 1, to: 3, term: 1, index: 4, repair: 7 },
    ]);
    expect(only('cleared', host.tick()).length).toBe(1);
    host.step(ack(host, 3, 4));
    expect(host.raft.peers()[1]).toMatchObject({ abstains: false, match: 4 });
    expect(only('cleared', host.tick())).toEqual([]);
    host.propose(record());
    host.sync();
    host.step(ack(host, 3, 5));
    expect(host.raft.commit).toBe(5);
  });

  test('does not send `cleared` when an entry from before the repair commits', () => {
    const host = settledLeader(new Host());
    host.propose(record(), record());
    host.sync();
    host.step({ ...heartbeatResponse(host, 3), abstains: 7 });
    host.sync();
    expect(host.raft.lastIndex).toBe(4);
    expect(only('cleared', [...host.step(ack(host, 2, 3)), ...host.tick()])).toEqual([]);
    expect(host.raft.commit).toBe(3);
    expect(only('cleared', host.step(ack(host, 2, 4)))).toMatchObject([{ index: 4 }]);
  });

  test('ignores a late acknowledgement from before the repair', () => {
    const host = leader();
    host.propose(record());
    host.sync();
    host.step(ack(host, 3, 3));
    expect(host.raft.peers()[1]).toMatchObject({ abstains: true, match: 0 });
    // Not even after it has cleared a later index.
    host.step(ack(host, 2, 4), ack(host, 3, 3));
    expect(host.raft.peers()[1]).toMatchObject({ abstains: true, match: 0 });
  });

  test("a second repair resets the follower's match index again, and needs a new commit before `cleared` is sent", () => {
    const host = leader();
    host.sync();
    host.step(abstaining(host, 3, 4), ack(host, 2, 4));
    host.step(abstaining(host, 3, 1, 8));
    expect([host.raft.lastIndex, host.raft.peers()[1]?.match]).toEqual([5, 0]);
    expect(only('cleared', host.tick())).toEqual([]);
    host.sync();
    expect(only('cleared', host.step(ack(host, 2, 5)))).toMatchObject([{ index: 5, repair: 8 }]);
  });

  test('ignores a late answer from a repair that is over', () => {
    const host = leader();
    host.sync();
    host.step(ack(host, 2, 4), abstaining(host, 3, 4), ack(host, 3, 4));
    host.step(abstaining(host, 3, 3), { ...heartbeatResponse(host, 3), abstains: 7 });
    expect(host.raft.peers()[1]).toMatchObject({ abstains: false, match: 4 });
    expect(host.raft.lastIndex).toBe(4);
    // It also ignores one from a repair before the present one.
    host.step(abstaining(host, 3, 3, 8));
    expect(host.raft.lastIndex).toBe(5);
    host.step(abstaining(host, 3, 3));
    expect([host.raft.lastIndex, host.raft.peers()[1]?.abstains]).toEqual([5, true]);
  });

  test('lets the repairing follower confirm reads, because that follower has kept its term', () => {
    const host = leader();
    host.raft.readIndex(1);
    host.iterate();
    host.step({ ...heartbeatResponse(host, 3, 1), abstains: 7 });
    expect(host.reads).toEqual([{ id: 1, index: 3 }]);
  });
});

test('a cluster of three repairs a member, and then survives the loss of another', () => {
  const hosts = [1, 2, 3].map((id) => new Host({ id })) as [Host, Host, Host];
  const [leader, second] = hosts;
  leader.raft.campaign();
  exchange(hosts);
  leader.propose(...Array.from({ length: 10 }, record));
  exchange(hosts);
  const third = new Host({
    id: 3,
    terms: [1, 1, 1],
    hardState: { term: 1, vote: 1 },
    abstains: true,
    random: random(9),
  });
  const after = [leader, second, third];
  leader.tick();
  exchange(after);
  leader.tick();
  exchange(after);
  expect([third.raft.abstaining, third.lastIndex(), third.commit]).toEqual([false, 12, 12]);
  // Nothing acknowledged is lost when the other follower is gone for good.
  const two = [leader, third];
  leader.propose(record());
  exchange(two);
  expect([leader.raft.commit, third.disk]).toEqual([13, leader.disk]);
  expect(leader.raft.membership.membership).toEqual(members([1, 2, 3]));
});
