import { beforeEach, describe, expect, it, vi } from 'vitest';
import type { Proposal, Role } from '../../../src/core/raft/types.js';
import { Gathering } from '../../../src/core/replica/gathering.js';
import { GroupCommit } from '../../../src/core/replica/group-commit.js';
import type { Forward } from '../../../src/core/transport/types.js';
import { putU32 } from '../../../src/shared/base/bytes.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { fake } from '../../support/fake.js';

// These rules hold while gathering pauses. latency.test.ts has the others.
beforeEach(() => void vi.spyOn(Gathering.prototype, 'holds').mockReturnValue(false));

/** A node whose first round took `roundMs`. Its second one, of `commands` as well, is in flight at the time 5. */
function setUp({ role = 'leader' as Role, roundMs = 1, commands = 10 } = {}) {
  const raft = { role, term: 1, commit: 0, lastPersisted: 0, lastIndex: 0 };
  const store = { openCommands: 0, openBytes: 0 };
  const sent: (number | 'own')[] = [];
  const append = (what: number | 'own'): number => {
    sent.push(what);
    return ++raft.lastIndex;
  };
  const outbox = {
    canSeal: () => store.openCommands > 0,
    send: () => {
      if (store.openCommands > 0) append('own');
      store.openCommands = 0;
    },
  };
  const consensus = { propose: (proposal: Proposal) => append((proposal as Forward).sequence) };
  const group = new GroupCommit(
    fake({
      raft,
      store,
      outbox,
      consensus,
      env: {},
      accepts: () => true,
      application: {
        forwarder: { canSeal: false, waitingRuns: 0, seal: () => 0 },
        rounds: { canProceed: false, wants: () => false, proceed: () => {} },
      },
    }),
  );
  const write = (now: number, count = 1): void => {
    store.openCommands += count;
    group.send(now);
  };
  const forward = (sequence: number, { bytes = 100, count = 1 } = {}): void => {
    const record = new Uint8Array(HEADER_BYTES + bytes);
    putU32(record, HEADER_BYTES + 32, count);
    group.add({ type: 'forward', from: 2, to: 1, term: 1, sequence, record, payloadCrc: 0 });
    group.send(5);
  };
  write(0, commands);
  Object.assign(raft, { commit: 1, lastPersisted: 1 });
  group.send(roundMs);
  write(5, commands);
  sent.length = 0;
  return { raft, group, sent, write, forward };
}

describe('under load', () => {
  it('a leader holds entries that arrive during a round, and appends them together, in order, once the round commits', () => {
    const { raft, group, sent, write, forward } = setUp();
    forward(7);
    write(5);
    raft.lastPersisted = 2;
    forward(8);
    expect([sent, group.canSend(5)]).toEqual([[], false]);
    raft.commit = 2;
    expect(group.canSend(6)).toBe(true);
    group.send(6);
    expect([sent, group.canSend(6)]).toEqual([[7, 8, 'own'], false]);
  });

  it('a follower seals its next batch once its log is on disk', () => {
    const { raft, group, sent, write } = setUp({ role: 'follower' });
    write(5);
    expect(sent).toEqual([]);
    raft.lastPersisted = 2;
    group.send(6);
    expect(sent).toEqual(['own']);
  });

  it('forwarded commands count as load', () => {
    const { sent, forward } = setUp({ commands: 1 });
    forward(1, { count: 10 });
    forward(2);
    expect(sent).toEqual([1]);
  });

  it('a held entry is dropped if the term changes', () => {
    const { raft, group, sent, forward } = setUp();
    forward(7);
    Object.assign(raft, { term: 2, commit: 2 });
    group.send(6);
    expect([sent, group.hasForwarded]).toEqual([[], false]);
  });
});

describe('group commit does not delay an entry', () => {
  it.each([
    ['with few commands', { commands: 1 }, 5],
    ['where rounds are slow', { roundMs: 2 }, 5],
    ['for a round that does not end', {}, 16],
  ])('%s', (_, options, now) => {
    const { sent, write } = setUp(options);
    write(now);
    expect(sent).toEqual(['own']);
  });

  it('if the entry is large', () => {
    const { sent, forward } = setUp();
    forward(1);
    forward(2, { bytes: 300_000 });
    expect(sent).toEqual([1, 2]);
  });
});
