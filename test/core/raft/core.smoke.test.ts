import { describe, expect, test } from 'vitest';
import type { AppendRequest, Message } from '../../../src/core/raft/types.js';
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

const sized = (bytes: number): Uint8Array => new Uint8Array(bytes);

/** A follower's refusal, in the leader's term. */
function refusal(host: Host, from: number, refused: number, index: number, hintTerm: number): Message {
  return {
    type: 'appendResponse',
    from,
    to: host.id,
    term: host.raft.term,
    ok: false,
    index,
    hintTerm,
    refused,
    abstains: 0,
  };
}

function trio(...logs: number[][]): [Host, Host, Host] {
  const term = Math.max(...logs.map((terms) => terms.at(-1) ?? 0));
  const [a, b, c] = logs.map((terms, i) => new Host({ id: i + 1, terms, hardState: { term, vote: 0 } }));
  return [a!, b!, c!];
}

describe('disk write completions', () => {
  test('a disk write that completes after its entries were replaced marks nothing as persisted', () => {
    const host = new Host();
    host.step(append(host, 2, 2, { entries: entriesOf([1, 2, 2]) }));
    host.write();
    // Another leader replaces entries 2 and 3 while the write is in flight.
    host.step(append(host, 3, 3, { prevIndex: 1, prevTerm: 1, entries: entriesOf([3, 3], 2) }));
    host.complete();
    expect(only('appendResponse', host.iterate())).toEqual([]);
    expect(only('appendResponse', host.sync())).toMatchObject([{ to: 3, ok: true, index: 3 }]);
  });

  test('a late completion of an old disk write does not make a leader count the replacement entries as persisted', () => {
    const host = new Host();
    host.step(append(host, 2, 1, { entries: entriesOf([1, 1]) }));
    host.write();
    host.step(append(host, 3, 2, { prevIndex: 0, prevTerm: 0, entries: entriesOf([2]) }));
    host.tick(20);
    host.step(voteFor(host, 2, true));
    host.step(voteFor(host, 2, false));
    expect([host.raft.role, host.terms]).toEqual(['leader', [2, 3]]);
    host.complete();
    host.iterate();
    host.step(ack(host, 2, 2));
    expect(host.raft.commit).toBe(0);
    host.sync();
    expect(host.raft.commit).toBe(2);
  });

  test('a conflicting append lowers the persisted index', () => {
    const host = new Host({ terms: [1, 1, 1, 1] });
    host.step(append(host, 2, 2, { prevIndex: 2, prevTerm: 1, entries: entriesOf([2, 2], 3) }));
    // The same append again: entries 3 and 4 are in memory, but not on disk.
    expect(host.step(append(host, 2, 2, { prevIndex: 2, prevTerm: 1, entries: entriesOf([2, 2], 3) }))).toEqual([]);
    expect(host.sync()).toMatchObject([{ ok: true, index: 4 }]);
  });

  test('the core ignores a completion for entries that must be written again', () => {
    const host = new Host();
    host.step(append(host, 2, 2, { entries: entriesOf([2]) }));
    host.raft.step(append(host, 3, 3, { entries: entriesOf([3]) }));
    host.raft.step(append(host, 2, 4, { entries: entriesOf([2]) }));
    // The completion of the entry that was handed out first. The core has since replaced it twice, and has not handed
    // out the third one.
    host.raft.persisted(1, 2);
    expect(host.iterate()).toEqual([]);
    expect(host.sync()).toMatchObject([{ ok: true, index: 1, term: 4 }]);
  });

  test('a follower does not acknowledge entries on its disk that this leader’s appends have not verified', () => {
    const host = new Host({ terms: [1, 1, 1, 1, 1], hardState: { term: 1, vote: 0 } });
    const sent = host.step(append(host, 2, 3, { prevIndex: 0, prevTerm: 0, entries: entriesOf([1, 1]) }));
    expect(sent).toMatchObject([{ ok: true, index: 2 }]);
  });

  test("a new leader must verify a follower's log again before the follower acknowledges it", () => {
    const host = new Host();
    host.step(append(host, 2, 1, { entries: entriesOf([1, 1, 1]) }));
    host.step(heartbeat(host, 3, 2));
    expect(only('appendResponse', host.sync())).toEqual([]);
    expect(host.step(append(host, 3, 2, { prevIndex: 1, prevTerm: 1, entries: entriesOf([1], 2) }))).toMatchObject([
      { to: 3, ok: true, index: 2 },
    ]);
  });

  test('one response acknowledges all appends of a loop iteration', () => {
    const host = new Host({ terms: [1] });
    for (let index = 2; index <= 9; index++) {
      host.raft.step(append(host, 2, 1, { prevIndex: index - 1, prevTerm: 1, entries: [entry(index, 1)] }));
    }
    expect(host.sync()).toMatchObject([{ type: 'appendResponse', ok: true, index: 9 }]);
  });
});

describe('reads', () => {
  test('a read joins only a heartbeat round that has not been sent yet', () => {
    const host = settledLeader(new Host());
    host.raft.readIndex(1);
    host.iterate();
    host.raft.readIndex(2);
    expect(only('heartbeat', host.iterate())).toEqual([]);
    // The answers to round 1 prove nothing for read 2; round 2 starts at once.
    const sent = host.step(heartbeatResponse(host, 2, 1));
    expect(host.reads).toEqual([{ id: 1, index: 1 }]);
    expect(only('heartbeat', sent).map(({ to, round }) => [to, round])).toEqual([[2, 2]]);
    host.step(heartbeatResponse(host, 3, 1), heartbeatResponse(host, 2, 1));
    expect(host.reads.length).toBe(1);
    host.step(heartbeatResponse(host, 3, 2));
    expect(host.reads).toEqual([
      { id: 1, index: 1 },
      { id: 2, index: 1 },
    ]);
  });

  test('a lost heartbeat round is sent again after a heartbeat interval', () => {
    const host = settledLeader(new Host({ heartbeatTicks: 4 }));
    host.raft.readIndex(1);
    host.iterate();
    expect(only('heartbeat', host.tick(4)).map(({ round }) => round)).toEqual([1, 1]);
    host.step(heartbeatResponse(host, 3, 1));
    expect(host.reads).toEqual([{ id: 1, index: 1 }]);
    expect(only('heartbeat', host.tick(4)).map(({ round }) => round)).toEqual([0, 0]);
  });

  test('the leader’s own reads and those of followers share a round', () => {
    const host = settledLeader(new Host());
    host.raft.readIndex(1);
    host.step(
      { type: 'readIndex', from: 2, to: 1, term: 1, id: 70 },
      { type: 'readIndex', from: 3, to: 1, term: 1, id: 80 },
    );
    const sent = host.step(heartbeatResponse(host, 2, 1));
    expect(host.reads).toEqual([{ id: 1, index: 1 }]);
    expect(only('readIndexResponse', sent)).toEqual([
      { type: 'readIndexResponse', from: 1, to: 2, term: 1, id: 70, index: 1 },
      { type: 'readIndexResponse', from: 1, to: 3, term: 1, id: 80, index: 1 },
    ]);
  });

  test('the only voter of a cluster confirms a read at once', () => {
    const host = new Host({ voters: [1] });
    host.tick();
    host.sync();
    host.raft.readIndex(5);
    host.iterate();
    expect(host.reads).toEqual([{ id: 5, index: 1 }]);
  });

  test('a leader that steps down fails all its pending reads', () => {
    const host = settledLeader(new Host());
    host.raft.readIndex(1);
    host.iterate();
    host.raft.readIndex(2);
    host.raft.step({ type: 'readIndex', from: 3, to: 1, term: 1, id: 9 });
    const sent = host.step(heartbeat(host, 2, 2));
    expect(host.reads).toEqual([
      { id: 1, index: -1 },
      { id: 2, index: -1 },
    ]);
    expect(only('readIndexResponse', sent)).toEqual([
      { type: 'readIndexResponse', from: 1, to: 3, term: 2, id: 9, index: -1 },
    ]);

    const early = new Host();
    elect(early);
    early.raft.readIndex(3);
    early.tick(19);
    expect([early.raft.role, early.reads]).toEqual(['follower', [{ id: 3, index: -1 }]]);
  });

  test('a follower fails a read with index -1 if it has no leader or loses it', () => {
    const host = new Host();
    host.raft.readIndex(1);
    host.iterate();
    expect(host.reads).toEqual([{ id: 1, index: -1 }]);
    host.step(heartbeat(host, 2, 1));
    host.raft.readIndex(2);
    expect(only('readIndex', host.iterate())).toMatchObject([{ to: 2, term: 1 }]);
    host.step(heartbeat(host, 3, 2));
    expect(host.reads).toContainEqual({ id: 2, index: -1 });
    host.raft.readIndex(3);
    host.iterate();
    host.tick(19);
    expect(host.reads).toContainEqual({ id: 3, index: -1 });
  });

  test('a node that does not lead refuses a read', () => {
    const host = new Host();
    host.step(heartbeat(host, 2, 1));
    expect(host.step({ type: 'readIndex', from: 3, to: 1, term: 1, id: 4 })).toEqual([
      { type: 'readIndexResponse', from: 1, to: 3, term: 1, id: 4, index: -1 },
    ]);
  });

  test('a follower resends a lost read request after a heartbeat interval, and when its link reconnects', () => {
    const host = new Host({ heartbeatTicks: 3 });
    host.step(heartbeat(host, 2, 1));
    host.raft.readIndex(1);
    const [first] = only('readIndex', host.iterate());
    expect(only('readIndex', host.tick(2))).toEqual([]);
    expect(only('readIndex', host.tick(1))).toEqual([first]);
    host.raft.reachable(2);
    expect(only('readIndex', host.iterate())).toEqual([first]);
    const answer: Message = { type: 'readIndexResponse', from: 2, to: 1, term: 1, id: first!.id, index: 6 };
    host.step(answer, answer);
    expect(host.reads).toEqual([{ id: 1, index: 6 }]);
    expect(only('readIndex', host.tick(6))).toEqual([]);
  });

  test('a response to a request from before a restart does not complete a new read', () => {
    let draws = 0;
    const host = new Host({ random: () => (draws++ % 97) / 97 });
    host.step(heartbeat(host, 2, 1));
    host.raft.readIndex(1);
    const [old] = only('readIndex', host.iterate());
    host.restart();
    host.step(heartbeat(host, 2, 1));
    host.raft.readIndex(1);
    host.iterate();
    host.step({ type: 'readIndexResponse', from: 2, to: 1, term: 1, id: old!.id, index: 0 });
    expect(host.reads).toEqual([]);
  });
});

describe('flow control', () => {
  test('the bytes in flight to a follower stay within the limit, except for one larger entry', () => {
    const host = settledLeader(new Host({ maxAppendBytes: 100, maxInflightBytes: 250 }));
    host.propose(...Array.from({ length: 20 }, () => sized(40)));
    host.propose(sized(1000), sized(10));
    const toSecond = (sent: readonly Message[]): AppendRequest[] => only('append', sent).filter(({ to }) => to === 2);
    let acked = 1;
    let peak = 0;
    let flying = toSecond(host.iterate());
    while (flying.length > 0) {
      const bytes = flying.flatMap(({ entries }) => entries).reduce((sum, { bytes }) => sum + bytes.length, 0);
      expect(bytes <= 250 || (flying.length === 1 && flying[0]!.entries.length === 1)).toBe(true);
      peak = Math.max(peak, bytes);
      const [oldest, ...rest] = flying;
      acked = oldest!.prevIndex + oldest!.entries.length;
      flying = [...rest, ...toSecond(host.step(ack(host, 2, acked)))];
    }
    expect([acked, peak]).toEqual([23, 1000]);
  });

  test('an append has as many entries as fit, and at least one', () => {
    const host = settledLeader(new Host({ maxAppendBytes: 100 }));
    host.propose(...[30, 30, 30, 30, 500, 10].map(sized));
    const sizes = only('append', host.iterate())
      .filter(({ to }) => to === 2)
      .map(({ entries }) => entries.map(({ bytes }) => bytes.length));
    expect(sizes).toEqual([[30, 30, 30], [30], [500], [10]]);
  });

  test('the last append within the in-flight limit is shortened to the remaining bytes', () => {
    const host = settledLeader(new Host({ maxAppendBytes: 100, maxInflightBytes: 300 }));
    host.propose(...Array.from({ length: 20 }, () => sized(40)));
    const counts = only('append', host.iterate()).filter(({ to }) => to === 2);
    expect(counts.map(({ entries }) => entries.length)).toEqual([2, 2, 2, 1]);
  });

  test('a follower whose log is not known to match gets one append at a time', () => {
    const host = new Host();
    expect(only('append', elect(host)).length).toBe(2);
    host.propose(sized(1));
    expect(host.iterate()).toEqual([]);
    expect(only('append', host.step(ack(host, 2, 1)))).toMatchObject([{ to: 2, prevIndex: 1 }]);
  });

  test('backtracking takes few round trips if logs differ by thousands of entries in few terms', () => {
    const long = (term: number, count: number): number[] => Array.from({ length: count }, () => term);
    const [leader, second, third] = trio(
      [...long(1, 500), ...long(6, 500)],
      [...long(1, 500), ...long(2, 1000), ...long(3, 1000), ...long(5, 1000)],
      [1],
    );
    leader.raft.campaign();
    const sent = exchange([leader, second, third]);
    const refused = (id: number): number =>
      only('appendResponse', sent).filter(({ from, ok }) => from === id && !ok).length;
    expect([refused(2), refused(3)]).toEqual([1, 1]);
    expect([second.disk, third.disk]).toEqual([leader.disk, leader.disk]);
  });

  test("backtracking skips a follower's entries of terms that the leader lacks at those indexes", () => {
    const long = (term: number, count: number): number[] => Array.from({ length: count }, () => term);
    const [leader, second, third] = trio([1, ...long(2, 500)], [1, ...long(3, 500)], [1]);
    // Node 3 decides the election, because node 2 has the later last entry.
    elect(leader, [3]);
    const sent = exchange([leader, second, third]);
    expect(only('appendResponse', sent).filter(({ from, ok }) => from === 2 && !ok).length).toBe(1);
    expect(second.disk).toEqual(leader.disk);
  });

  test('backtracking costs at most one round trip per interleaved term', () => {
    const terms = (of: readonly number[]): number[] => of.flatMap((term) => Array.from({ length: 50 }, () => term));
    const [leader, second, third] = trio(terms([1, 3, 5, 7, 9]), terms([1, 2, 4, 6, 8]), [1]);
    leader.raft.campaign();
    const sent = exchange([leader, second, third]);
    expect(only('appendResponse', sent).filter(({ from, ok }) => from === 2 && !ok).length).toBeLessThanOrEqual(5);
    expect(second.disk).toEqual(leader.disk);
  });

  test('the leader ignores stale rejections of appends that are already resolved', () => {
    const host = settledLeader(new Host());
    host.propose(sized(1), sized(1));
    host.iterate();
    host.step(ack(host, 2, 3));
    host.propose(sized(1));
    host.iterate();
    expect(
      only('append', host.step(refusal(host, 2, 1, 0, 0), refusal(host, 2, 3, 0, 0), refusal(host, 2, 900, 0, 0))),
    ).toEqual([]);
    // A refusal of an append in flight is not late.
    host.propose(sized(1));
    host.iterate();
    expect(only('append', host.step(refusal(host, 2, 4, 3, 1)))).toMatchObject([{ to: 2, prevIndex: 3 }]);
  });

  test('a follower that answers heartbeats but no append is asked whether it has arrived, with backoff', () => {
    const host = settledLeader(new Host());
    host.propose(sized(1));
    host.iterate();
    const asked: number[] = [];
    for (let tick = 1; tick <= 30; tick++) {
      host.raft.tick();
      const sent = host.step(heartbeatResponse(host, 2), heartbeatResponse(host, 3));
      if (only('append', sent).some(({ to, prevIndex }) => to === 2 && prevIndex === 2)) asked.push(tick);
    }
    expect(asked).toEqual([1, 3, 7, 11, 15, 19, 23, 27]);
    expect(only('append', host.step(refusal(host, 2, 2, 1, 1)))).toMatchObject([
      { to: 2, prevIndex: 1, entries: [{ index: 2 }] },
    ]);
    host.step(ack(host, 2, 2));
    host.propose(sized(1));
    host.iterate();
    expect(only('append', host.tick(1).concat(host.step(heartbeatResponse(host, 2)))).map(({ to }) => to)).toEqual([2]);
  });

  /** The appends for node 2 after it has answered only heartbeats for a while. */
  const whileStalled = (host: Host): AppendRequest[] =>
    only(
      'append',
      Array.from({ length: 4 }, () => [
        ...host.tick(),
        ...host.step(heartbeatResponse(host, 2), heartbeatResponse(host, 3)),
      ]).flat(),
    ).filter(({ to }) => to === 2);

  test.each([
    ['replicating', settledLeader],
    ['probing', elect],
  ])('a follower whose disk hangs while %s gets each new entry once, and no snapshot', (_, begin) => {
    const host = new Host({ maxAppendBytes: 1 });
    begin(host);
    const received: number[] = [];
    for (let index = 2; index <= 6; index++) {
      host.propose(sized(1));
      const sent = only('append', host.sync()).filter(({ to }) => to === 2);
      received.push(...[...sent, ...whileStalled(host)].flatMap(({ entries }) => entries.map((one) => one.index)));
      host.step(ack(host, 3, index));
      host.compact();
    }
    expect(received).toEqual([2, 3, 4, 5, 6]);
    expect(whileStalled(host)).toMatchObject([{ prevIndex: 6, commit: 6, entries: [] }]);
  });

  test('a stalled follower learns of commits from each append', () => {
    const host = settledLeader(new Host());
    const commitWithNextEntry = () => {
      const index = host.propose(sized(1))!;
      const [sent] = only('append', host.iterate());
      host.sync();
      host.step(ack(host, 3, index));
      return [sent!.to, sent!.commit];
    };
    expect(commitWithNextEntry()).toEqual([2, 1]);
    expect(whileStalled(host).at(-1)!.commit).toBe(2);
    commitWithNextEntry();
    expect(commitWithNextEntry()).toEqual([2, 3]);
  });

  test('a stalled follower gets a quarter of the limit on bytes in flight', () => {
    const host = settledLeader(new Host({ maxAppendBytes: 50, maxInflightBytes: 800 }));
    host.propose(sized(50));
    host.iterate();
    whileStalled(host);
    host.propose(...Array.from({ length: 20 }, () => sized(50)));
    expect(only('append', host.iterate()).filter(({ to }) => to === 2)).toHaveLength(3);
    expect(only('append', host.step(ack(host, 2, 5))).filter(({ to }) => to === 2)).toHaveLength(16);
  });

  test('a removed learner that refuses the empty append gets the entry of its removal again', () => {
    const host = settledLeader(new Host({ membership: members([1, 3, 4], [], [2]) }));
    host.step(ack(host, 4, 1));
    host.change(members([1, 3, 4]));
    host.sync();
    host.step(ack(host, 3, 2));
    expect(whileStalled(host)[0]).toMatchObject({ prevIndex: 2, entries: [] });
    expect(only('append', host.step(refusal(host, 2, 2, 1, 1)))).toMatchObject([{ to: 2, prevIndex: 1, commit: 2 }]);
  });

  test('a follower at the limit on bytes in flight is still asked whether they have arrived', () => {
    const host = settledLeader(new Host({ maxAppendBytes: 100, maxInflightBytes: 100 }));
    host.propose(sized(80), sized(80));
    host.iterate();
    expect(whileStalled(host)[0]).toMatchObject({ prevIndex: 2, entries: [] });
  });

  test('after a lost link, a probe that was taken to have arrived is repeated, not the whole log', () => {
    const host = new Host({ terms: [1, 1, 1], hardState: { term: 1, vote: 0 } });
    elect(host);
    whileStalled(host);
    host.raft.unreachable(2);
    expect(whileStalled(host)[0]).toMatchObject({ prevIndex: 3, entries: [{ index: 4 }] });
  });

  test('the leader does not resend entries that a follower is still receiving or has just received', () => {
    const host = settledLeader(new Host());
    host.propose(sized(1));
    host.iterate();
    const resent = (overtook: boolean) => {
      host.raft.tick();
      return only('append', host.step({ ...heartbeatResponse(host, 2), overtook }, heartbeatResponse(host, 3))).some(
        ({ to }) => to === 2,
      );
    };
    for (let tick = 1; tick <= 30; tick++) expect(resent(true)).toBe(false);
    // Then it has arrived, and the disk writes it.
    expect(resent(false)).toBe(false);
    // No answer comes: the follower has lost it.
    expect(resent(false)).toBe(true);
    const follower = new Host({ id: 2 });
    const heartbeat = { type: 'heartbeat', from: 1, to: 2, term: 1, commit: 0, round: 0, isNotice: false } as const;
    expect(
      only('heartbeatResponse', follower.step(heartbeat, { ...heartbeat, overtook: true })).map(
        ({ overtook }) => overtook,
      ),
    ).toEqual([false, true]);
  });

  test('an unreachable follower is sent only heartbeats, and gets the missing entries once it is reachable', () => {
    const host = settledLeader(new Host());
    host.raft.unreachable(2);
    host.propose(sized(1), sized(1));
    expect(only('append', host.iterate()).map(({ to }) => to)).toEqual([3]);
    host.sync();
    host.step(ack(host, 3, 3));
    expect(host.tick().map(({ type, to }) => [type, to])).toContainEqual(['heartbeat', 2]);
    host.raft.reachable(2);
    const back = host.iterate().filter(({ to }) => to === 2);
    expect(back).toMatchObject([
      { type: 'heartbeat', commit: 1 },
      { type: 'append', prevIndex: 1, commit: 3, entries: [{ index: 2 }, { index: 3 }] },
    ]);
  });

  test('any message from a follower marks it reachable again', () => {
    const host = settledLeader(new Host());
    host.raft.unreachable(2);
    host.propose(sized(1));
    host.iterate();
    expect(only('append', host.step(heartbeatResponse(host, 2)))).toMatchObject([{ to: 2, prevIndex: 1 }]);
  });

  test('a link that breaks before any append matched does not make the leader send its whole log', () => {
    const host = new Host({ terms: Array.from({ length: 500 }, () => 1) });
    elect(host);
    host.raft.unreachable(2);
    host.iterate();
    host.raft.reachable(2);
    expect(only('append', host.iterate())).toMatchObject([{ to: 2, prevIndex: 500 }]);
  });

  test('the leader announces a commit at once, in a pending append or else in a heartbeat', () => {
    const host = settledLeader(new Host());
    host.propose(sized(1));
    host.sync();
    const sent = host.step(ack(host, 2, 2));
    expect(sent).toEqual([{ type: 'heartbeat', from: 1, to: 2, term: 1, commit: 2, round: 0, isNotice: true }]);
    expect(host.step(ack(host, 3, 2))).toEqual([
      { type: 'heartbeat', from: 1, to: 3, term: 1, commit: 2, round: 0, isNotice: true },
    ]);
    host.propose(sized(1));
    host.sync();
    host.propose(sized(1));
    const next = host.step(ack(host, 2, 3)).filter(({ to }) => to === 2);
    expect(next).toMatchObject([{ type: 'append', prevIndex: 3, commit: 3 }]);
  });

  test('a heartbeat that only announces the commit index gets no response, unless its sender is deposed', () => {
    const host = new Host({ id: 2 });
    host.step(append(host, 1, 1, { entries: [entry(1, 1)] }));
    host.sync();
    const notice = { type: 'heartbeat', from: 1, to: 2, term: 1, commit: 1, round: 0, isNotice: true } as const;
    expect(host.step(notice)).toEqual([]);
    expect(host.raft.commit).toBe(1);
    expect(only('heartbeatResponse', host.step({ ...notice, isNotice: false })).length).toBe(1);
    expect(only('heartbeatResponse', host.step({ ...notice, term: 0 })).length).toBe(1);
  });

  test('a heartbeat’s commit index is never beyond what its receiver is known to have', () => {
    const host = new Host({ terms: [1, 1, 1] });
    elect(host);
    host.sync();
    host.step(ack(host, 2, 4));
    expect(host.raft.commit).toBe(4);
    expect(only('heartbeat', host.tick()).map(({ to, commit }) => [to, commit])).toEqual([
      [2, 4],
      [3, 0],
    ]);
  });

  test('the proposals of a loop iteration share one append to each follower', () => {
    const host = settledLeader(new Host());
    expect([1, 2, 3].map(() => host.propose(sized(1), sized(2)))).toEqual([2, 4, 6]);
    expect(only('append', host.iterate()).map(({ entries }) => entries.length)).toEqual([6, 6]);
  });
});

describe('roles', () => {
  test('a cluster of one leads after its first tick, and commits when its disk has the entry', () => {
    const host = new Host({ voters: [1] });
    host.tick();
    expect([host.raft.role, host.raft.leader, host.hard, host.commit]).toEqual(['leader', 1, { term: 1, vote: 1 }, 0]);
    host.sync();
    host.propose(sized(1));
    expect(host.sync()).toEqual([]);
    expect(host.commit).toBe(2);
    host.tick(100);
    expect([host.raft.role, host.sent]).toEqual(['leader', []]);
  });

  test('only a leader accepts proposals', () => {
    const host = new Host();
    expect(host.propose(sized(1))).toBeUndefined();
    host.step(heartbeat(host, 2, 1));
    expect(host.propose(sized(1))).toBeUndefined();
    host.raft.campaign();
    expect(host.propose(sized(1))).toBeUndefined();
    expect(host.raft.lastIndex).toBe(0);
  });

  test('a leader stamps its records with index and term in order, and creates the no-op without a record', () => {
    const sealed: unknown[] = [];
    const seal: HostOptions['seal'] = (index, term, proposal) => {
      sealed.push([index, term, proposal?.record.length]);
      return proposal?.record ?? sized(64);
    };
    const host = new Host({ seal });
    elect(host);
    host.propose(sized(5), sized(6));
    expect(sealed).toEqual([
      [1, 1, undefined],
      [2, 1, 5],
      [3, 1, 6],
    ]);
  });

  test('a candidate repeats its vote request when a voter that has not answered becomes reachable', () => {
    const host = new Host();
    host.raft.campaign();
    host.iterate();
    host.raft.reachable(2);
    expect(host.iterate()).toMatchObject([{ type: 'vote', to: 2, pre: true }]);
    host.step(voteFor(host, 3, true));
    host.raft.reachable(2);
    expect(host.iterate()).toMatchObject([{ type: 'vote', to: 2, pre: false, term: 1 }]);
  });

  test('a candidate rejected by a majority becomes a follower until its next election timeout', () => {
    const host = new Host();
    host.raft.campaign();
    host.step(voteFor(host, 2, true, false));
    expect(host.raft.role).toBe('candidate');
    host.step(voteFor(host, 3, true, false));
    expect([host.raft.role, host.raft.term]).toEqual(['follower', 0]);
  });

  test('a leader that stepped down for lack of a quorum leads again only in a later term', () => {
    const host = settledLeader(new Host());
    host.tick(19);
    expect([host.raft.role, host.raft.term]).toEqual(['follower', 1]);
    host.raft.campaign();
    host.step(voteFor(host, 2, true));
    host.step(voteFor(host, 2, false));
    expect([host.raft.role, host.raft.term]).toEqual(['leader', 2]);
  });

  test('a node in a later term than the leader rejoins through a new election', () => {
    const [first, second, third] = trio([], [], []);
    first.raft.campaign();
    exchange([first, second, third]);
    third.hard = { term: 5, vote: 3 };
    third.restart();
    for (let i = 0; i < 60 && third.raft.leader === 0; i++) {
      for (const host of [first, second, third]) host.tick();
      exchange([first, second, third]);
    }
    expect(new Set([first, second, third].map(({ raft }) => raft.leader)).size).toBe(1);
    expect(third.raft.term).toBeGreaterThan(5);
  });

  test('Ready.changed reports changes of leader, term or role, and nothing else', () => {
    const host = new Host();
    expect(host.raft.ready()).toBeUndefined();
    host.raft.step(heartbeat(host, 2, 1));
    expect(host.raft.ready()).toMatchObject({ changed: true, hardState: { term: 1, vote: 0 } });
    host.raft.step(heartbeat(host, 2, 1));
    expect(host.raft.ready()).toMatchObject({ changed: false, hardState: undefined });
    expect(host.raft.ready()).toBeUndefined();
  });

  test('a node ignores messages that are misaddressed, from itself, or from non-members', () => {
    const host = new Host();
    const message = request(host, 2, 5);
    const strange: Message[] = [
      { ...message, to: 2 },
      { ...message, from: 1 },
      { type: 'voteResponse', from: 9, to: 1, term: 5, pre: false, granted: false },
      { type: 'appendResponse', from: 9, to: 1, term: 5, ok: true, index: 3, hintTerm: 0, refused: 0, abstains: 0 },
      { type: 'heartbeatResponse', from: 9, to: 1, term: 5, round: 0, abstains: 0 },
      { type: 'readIndex', from: 9, to: 1, term: 5, id: 1 },
      { type: 'readIndexResponse', from: 9, to: 1, term: 5, id: 1, index: 1 },
    ];
    expect(host.step(...strange)).toEqual([]);
    expect(host.raft.term).toBe(0);
  });

  test('the same inputs give the same outputs', () => {
    const run = (): unknown => {
      const hosts = trio([1, 2], [1, 1, 1], [1]);
      for (let i = 0; i < 60; i++) {
        for (const host of hosts) {
          host.tick();
          host.propose(sized(i + 1));
          host.raft.readIndex(i);
        }
        exchange(hosts, ({ from, to }) => (from * 7 + to * 3 + i) % 5 !== 0);
      }
      return hosts.map(({ sent, reads, terms, commit }) => ({ sent, reads, terms, commit }));
    };
    expect(run()).toEqual(run());
  });
});

describe('the node stops on an invariant violation:', () => {
  test('two leaders in one term', () => {
    const host = new Host();
    host.step(heartbeat(host, 2, 1));
    expect(() => host.step(heartbeat(host, 3, 1))).toThrow('nodes 2 and 3 both lead term 1');
  });

  test('a commit index beyond the log', () => {
    const host = new Host({ terms: [1] });
    expect(() => host.step(heartbeat(host, 2, 1, 2))).toThrow('commit 2 is beyond the last entry 1');
  });

  test('a leader that replaces committed entries', () => {
    const host = new Host({ terms: [1, 1, 1], commit: 2 });
    expect(() => host.step(append(host, 2, 2, { prevIndex: 1, prevTerm: 1, entries: entriesOf([2], 2) }))).toThrow(
      'the leader replaces entry 2 by one of term 2, but entries up to 2 must not change',
    );
  });

  test('a leader that lacks committed entries', () => {
    const host = new Host({ terms: [1, 1, 1], commit: 2 });
    expect(() => host.step(append(host, 2, 3, { prevIndex: 2, prevTerm: 2, entries: entriesOf([3], 3) }))).toThrow(
      /committed with term 1/,
    );
  });

  test('a leader that replaces what it sent before', () => {
    const host = new Host();
    host.step(append(host, 2, 2, { entries: entriesOf([1, 2]) }));
    expect(() => host.step(append(host, 2, 2, { entries: entriesOf([2]) }))).toThrow(/entries up to 2 must not change/);
  });

  test("entries that are out of order, have decreasing terms, or have a term above the leader's", () => {
    for (const entries of [[entry(2, 1)], entriesOf([2, 1]), entriesOf([3]), [entry(1, 1), entry(3, 1)]]) {
      const host = new Host();
      expect(() => host.step(append(host, 2, 2, { entries }))).toThrow(/sent entry/);
    }
  });

  test('a host that has lost entries that the core gave it', () => {
    const host = new Host({ voters: [1] });
    host.tick();
    host.memory.pop();
    host.raft.tick();
    expect(() => host.raft.ready()).toThrow("the host's log ends at 0, but the core has handed it entries up to 1");
  });

  test('a configuration that contradicts itself', () => {
    const wrong: [HostOptions, RegExp][] = [
      [{ voters: [1, 1, 2] }, /at most once/],
      [{ membership: { voters: [], outgoing: [], learners: [1] } }, /there are no voters/],
      [{ commit: 1 }, /commit 1 is beyond/],
      [{ terms: [3], hardState: { term: 2, vote: 0 } }, /the log ends in term 3/],
      [{ heartbeatTicks: 10 }, /heartbeat < min/],
      [{ electionTicks: [5, 4] }, /heartbeat < min/],
      [{ maxAppendBytes: 0 }, /at least 1/],
    ];
    for (const [options, text] of wrong) expect(() => new Host(options)).toThrow(text);
  });

  test('the error has a stable code', () => {
    expect(() => new Host({ voters: [1, 1] })).toThrow(expect.objectContaining({ code: 'raft-invariant' }));
  });
});
