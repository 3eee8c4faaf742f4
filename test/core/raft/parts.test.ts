import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { LogView } from '../../../src/core/raft/log-view.js';
import { afterLeavingJoint, isSingleStep, Memberships, membershipProblem } from '../../../src/core/raft/membership.js';
import { Progress } from '../../../src/core/raft/progress.js';
import { Quorum, Voters } from '../../../src/core/raft/quorum.js';
import type { Entry, LogReader, Membership } from '../../../src/core/raft/types.js';
import { entriesOf, entry, members } from './host.js';

const noMembers = (): Memberships => new Memberships(members([]), [], 0);

class Memory implements LogReader {
  list: Entry[] = [];
  firstIndex(): number {
    return 1;
  }
  lastIndex(): number {
    return this.list.length;
  }
  term(index: number): number {
    return index === 0 ? 0 : this.list[index - 1]!.term;
  }
  entries(from: number, to: number, maxBytes: number): Entry[] {
    let remaining = maxBytes;
    return this.list.slice(from - 1, to).filter(({ bytes }, i) => {
      remaining -= bytes.length;
      return remaining >= 0 || i === 0;
    });
  }
  append(entries: readonly Entry[]): void {
    if (entries.length > 0) this.list = [...this.list.slice(0, entries[0]!.index - 1), ...entries];
  }
}

describe('the log view', () => {
  /** Another leader takes over at some place, and sends some entries of its own term. */
  const takeover = fc.record({
    back: fc.nat(6),
    repeat: fc.nat(4),
    count: fc.nat(5),
    take: fc.boolean(),
    persist: fc.option(fc.nat(10), { nil: undefined }),
  });

  test('always matches the log that the leaders wrote, and tracks what is persisted', () => {
    fc.assert(
      fc.property(fc.array(takeover, { maxLength: 30 }), (steps) => {
        const host = new Memory();
        const view = new LogView(host, 0, noMembers());
        let model: Entry[] = [];
        let durable = 0;
        let term = 0;
        for (const { back, repeat, count, take, persist } of steps) {
          term++;
          const keep = Math.max(0, model.length - back);
          const again = Math.max(0, keep - repeat);
          const fresh = entriesOf(
            Array.from({ length: count }, () => term),
            keep + 1,
          );
          const sent = [...model.slice(again, keep), ...fresh];
          view.merge(sent, 0);
          if (count > 0) {
            model = [...model.slice(0, keep), ...fresh];
            durable = Math.min(durable, keep);
          }
          if (take) host.append(view.take());
          if (persist !== undefined && take && persist > durable && persist <= model.length) {
            expect(view.persist(persist, model[persist - 1]!.term)).toBe(true);
            durable = persist;
          }
          // A completion of an entry of another term does not belong to this log.
          expect(view.persist(model.length, term + 1)).toBe(false);
          expect([view.lastIndex, view.lastTerm, view.persisted]).toEqual([
            model.length,
            model.at(-1)?.term ?? 0,
            durable,
          ]);
          if (model.length > 0) expect(view.entries(1, Number.MAX_SAFE_INTEGER)).toEqual(model);
          for (let index = 1; index <= model.length; index++) expect(view.term(index)).toBe(model[index - 1]!.term);
        }
      }),
    );
  });

  test('reads entries held by the host and by the core in one call, up to the byte limit', () => {
    const host = new Memory();
    const view = new LogView(host, 0, noMembers());
    for (let index = 1; index <= 3; index++) view.append(entry(index, 1, new Uint8Array(10)));
    host.append(view.take());
    for (let index = 4; index <= 6; index++) view.append(entry(index, 1, new Uint8Array(10)));
    const read = (from: number, bytes: number): number[] => view.entries(from, bytes).map(({ index }) => index);
    expect(read(2, 1000)).toEqual([2, 3, 4, 5, 6]);
    expect(read(2, 39)).toEqual([2, 3, 4]);
    expect(read(2, 20)).toEqual([2, 3]);
    expect(read(2, 1)).toEqual([2]);
    expect(read(5, 1)).toEqual([5]);
    expect(read(5, 20)).toEqual([5, 6]);
  });

  test('finds the last entry whose term is at most a given term, as a linear search would', () => {
    const logs = fc
      .array(fc.integer({ min: 1, max: 6 }), { maxLength: 40 })
      .map((terms) => terms.sort((a, b) => a - b));
    fc.assert(
      fc.property(logs, fc.nat(40), fc.nat(7), (terms, high, term) => {
        const host = new Memory();
        host.append(entriesOf(terms));
        const top = Math.min(high, terms.length);
        let expected = top;
        while (expected > 0 && terms[expected - 1]! > term) expected--;
        expect(new LogView(host, 0, noMembers()).lastWithTerm(0, top, term)).toBe(expected);
      }),
    );
  });

  test('fails an assertion if an entry counts as persisted before the host has it', () => {
    const view = new LogView(new Memory(), 0, noMembers());
    view.append(entry(1, 1));
    view.persisted = 1;
    expect(() => view.take()).toThrow('an entry counts as persisted before the host has it');
  });

  test('refuses a gap, and a decreasing term', () => {
    const view = new LogView(new Memory(), 0, noMembers());
    expect(() => view.append(entry(2, 1))).toThrow('entry 2 appended to a log that ends at 0');
    view.append(entry(1, 3));
    expect(() => view.append(entry(2, 2))).toThrow('entry 2 has term 2, the one before it 3');
  });
});

describe('the quorum', () => {
  test('the majority index matches a naive count, and any two majorities overlap', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(9), { minLength: 1, maxLength: 9 }), (matches) => {
        const voters = new Voters(matches.map((_, i) => i + 1));
        const reached = voters.majorityIndex((id) => matches[id - 1]!);
        const having = (index: number): number => matches.filter((match) => match >= index).length;
        expect(having(reached) * 2).toBeGreaterThan(matches.length);
        expect(having(reached + 1) * 2).toBeLessThanOrEqual(matches.length);
        const yes = (id: number): boolean => matches[id - 1]! % 2 === 0;
        expect(voters.majority(yes) && voters.majority((id) => !yes(id))).toBe(false);
      }),
    );
  });

  const set = fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { minLength: 1, maxLength: 7 });

  test('a joint quorum requires a majority of both the old and the new voters', () => {
    fc.assert(
      fc.property(set, set, fc.array(fc.nat(9), { minLength: 9, maxLength: 9 }), (voters, outgoing, matches) => {
        const quorum = new Quorum(members(voters, outgoing));
        const reached = quorum.majorityIndex((id) => matches[id - 1]!);
        const having = (ids: readonly number[], index: number): boolean =>
          ids.filter((id) => matches[id - 1]! >= index).length * 2 > ids.length;
        expect([having(voters, reached), having(outgoing, reached)]).toEqual([true, true]);
        expect(having(voters, reached + 1) && having(outgoing, reached + 1)).toBe(false);
        const yes = (id: number): boolean => matches[id - 1]! % 2 === 0;
        expect(quorum.majority(yes)).toBe(new Voters(voters).majority(yes) && new Voters(outgoing).majority(yes));
        expect(quorum.majority(yes) && new Voters(outgoing).majority((id) => !yes(id))).toBe(false);
        expect(quorum.majority(yes) && new Voters(voters).majority((id) => !yes(id))).toBe(false);
      }),
    );
  });

  test('in a joint membership, a candidate must win among both old and new voters, and loses if either set rejects it', () => {
    const answers = fc.dictionary(fc.constantFrom('1', '2', '3', '4', '5', '6', '7', '8', '9'), fc.boolean());
    fc.assert(
      fc.property(set, set, answers, (voters, outgoing, given) => {
        const votes = new Map(Object.entries(given).map(([id, granted]) => [Number(id), granted]));
        const counters = [
          new Quorum(members(voters)).voteResult(votes),
          new Quorum(members(outgoing)).voteResult(votes),
        ];
        const expected = counters.includes('lost') ? 'lost' : counters.includes('open') ? 'open' : 'won';
        expect(new Quorum(members(voters, outgoing)).voteResult(votes)).toBe(expected);
      }),
    );
  });

  test('without voters there is no majority', () => {
    const quorum = new Quorum(members([]));
    expect([quorum.majority(() => true), quorum.voteResult(new Map([[1, true]])), quorum.isSoleVoter(1)]).toEqual([
      false,
      'lost',
      false,
    ]);
  });

  test('an election is lost once the outstanding votes can no longer make a majority', () => {
    const quorum = new Quorum(members([1, 2, 3, 4]));
    const stats = (...votes: [number, boolean][]): string => quorum.voteResult(new Map(votes));
    expect(stats([1, true], [2, true])).toBe('open');
    expect(stats([1, true], [2, true], [3, true])).toBe('won');
    expect(stats([1, true], [2, false])).toBe('open');
    expect(stats([1, true], [2, false], [3, false])).toBe('lost');
  });
});

describe('memberships', () => {
  const now = members([1, 2, 3], [], [4]);

  test('any membership can be reached in at most two valid steps', () => {
    const ids = fc.uniqueArray(fc.integer({ min: 1, max: 6 }), { minLength: 1, maxLength: 5 });
    fc.assert(
      fc.property(ids, ids, ids, (before, voters, more) => {
        const current = members(before);
        const learners = more.filter((id) => !voters.includes(id));
        const isSame = new Set([...before, ...voters]).size === before.length && voters.length === before.length;
        const next = members(voters, isSame ? [] : before, learners);
        expect(isSingleStep(current, next)).toBe(true);
        expect(afterLeavingJoint(next)).toEqual(members(voters, [], learners));
        if (next.outgoing.length === 0) return;
        expect(isSingleStep(next, afterLeavingJoint(next))).toBe(true);
        expect(isSingleStep(next, next)).toBe(false);
        expect(isSingleStep(next, members(before))).toBe(false);
      }),
    );
  });

  test.each<[string, Membership, Membership]>([
    ['voters that change without a joint membership', now, members([1, 2, 3, 4])],
    ['a joint membership with other outgoing voters', now, members([1, 2, 4], [1, 2])],
    ['no voters', now, members([], [1, 2, 3])],
    ['a voter that is also a learner', now, members([1, 2, 3], [], [3])],
    ['an id twice', now, members([1, 2, 3], [], [4, 4])],
    ['id 0', now, members([1, 2, 3], [], [0])],
    ['the end of a joint membership with other learners', members([2, 3], [1, 2], [4]), members([2, 3])],
  ])('an invalid membership change is refused: %s', (_name, current, next) => {
    expect(isSingleStep(current, next)).toBe(false);
  });

  test('an invalid membership gets an error that names the problem', () => {
    expect(membershipProblem(members([1, 1]))).toMatch(/at most once/);
    expect(membershipProblem(members([], [], [1]))).toBe('there are no voters');
    expect(membershipProblem(members([70_000]))).toMatch(/1 to 65535/);
    expect(() => new Memberships(members([1], [], [1]), [], 0)).toThrow('a node cannot be voter and learner');
    expect(() => noMembers().add(3, members([]))).toThrow('there are no voters');
  });

  test('the newest membership in the log is active, and truncating its entry restores the previous membership', () => {
    const all = new Memberships(members([1]), [{ index: 3, membership: members([1, 2], [1]) }], 0);
    expect([all.newest.index, all.joint, all.committed]).toEqual([3, true, false]);
    all.add(5, members([1, 2]));
    all.dropSuperseded(4);
    expect([all.newest.index, all.joint, all.committed]).toEqual([5, false, false]);
    all.truncate(5);
    expect([all.newest.index, all.joint, all.committed]).toEqual([3, true, true]);
    expect([all.has(2), all.has(3), all.quorum.ids]).toEqual([true, false, [1, 2]]);
  });

  test('a voter that is being removed may stand for election until its removal is committed', () => {
    const all = new Memberships(members([1, 2], [1, 2, 3]), [{ index: 7, membership: members([1, 2]) }], 6);
    expect([all.has(3), all.mayLead(3)]).toEqual([false, true]);
    all.dropSuperseded(7);
    expect(all.mayLead(3)).toBe(false);
  });
});

describe('the progress of a follower', () => {
  test('fails an assertion if the match index has passed the next index', () => {
    const peer = new Progress(2, 40);
    peer.match = 40;
    expect(() => peer.recordSent(45, 6, 0)).toThrow(expect.objectContaining({ code: 'invariant' }));
  });

  test('keeps match below next, with in-flight entries between them, under any sequence of events', () => {
    const host = new Memory();
    host.append(entriesOf(Array.from({ length: 60 }, (_, i) => 1 + Math.floor(i / 7))));
    const log = new LogView(host, 60, noMembers());
    const input = fc.tuple(
      fc.constantFrom('send', 'accept', 'refuse', 'nudge', 'lost', 'found'),
      fc.nat(60),
      fc.nat(60),
    );
    fc.assert(
      fc.property(fc.array(input, { maxLength: 60 }), (inputs) => {
        const peer = new Progress(2, 40);
        inputs.forEach(([what, a, b], now) => {
          const before = peer.match;
          const budget = peer.budget(5, 20);
          if (what === 'send' && budget > 0 && peer.next + (a % 5) <= 60)
            peer.recordSent(peer.next + (a % 5), (a % 5) + 1, now);
          if (what === 'accept') peer.onAccepted(Math.min(a, peer.next - 1), now, 1);
          if (what === 'refuse') peer.refused(a, Math.min(a, b), Math.ceil(b / 7), log);
          if (what === 'nudge') peer.nudgeIfStalled(now, 1);
          if (what === 'lost') peer.onLinkDown();
          if (what === 'found') peer.onLinkUp();
          expect(peer.match).toBeGreaterThanOrEqual(before);
          expect(peer.next).toBeGreaterThan(peer.match);
          expect(peer.inflightBytes > 0).toBe(peer.state === 'replicating' && peer.next > peer.match + 1);
        });
      }),
    );
  });
});
