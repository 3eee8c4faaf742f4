import { describe, expect, it } from 'vitest';
import type { Log } from '../../../../src/core/log/log.js';
import { RECORD_HEADER_BYTES, writeRecordHeader } from '../../../../src/core/log/record.js';
import type { BootstrapRecord } from '../../../../src/core/log/types.js';
import type { Entry } from '../../../../src/core/raft/types.js';
import {
  afterJointChange,
  formatMembers,
  type Members,
  toInitialMembers,
  withInvited,
  withLearner,
  withoutMember,
} from '../../../../src/core/replica/membership/members.js';
import { Roster, scanMembers } from '../../../../src/core/replica/membership/roster.js';
import { encodeConfig } from '../../../../src/core/store/config.js';
import { EntryType, type Store } from '../../../../src/core/store/store.js';
import { type Refusal, refuse, refuseForNow } from '../../../../src/core/transport/refusal.js';
import type { Hello } from '../../../../src/core/transport/types.js';
import { fake } from '../../../support/fake.js';
import { plainCrc32c } from '../../log/crc32c.js';

const identityOf = (id: number, folder = 0) => new Uint8Array(16).fill(id * 16 + folder);
const addressOf = (id: number) => `host${id}:80`;
const bootstrap: BootstrapRecord = {
  clusterId: new Uint8Array(16).fill(5),
  members: [1, 2, 3].map((id) => ({ id, address: addressOf(id), identity: identityOf(id) })),
};
const three = toInitialMembers(bootstrap.members);

function entryOf(index: number, members: Members | undefined): Entry {
  const record = members ? encodeConfig({ members: formatMembers(members) }) : new Uint8Array(RECORD_HEADER_BYTES);
  const type = members ? EntryType.config : EntryType.noop;
  const crc = plainCrc32c(record.subarray(RECORD_HEADER_BYTES));
  writeRecordHeader(record, { index, term: 1, logTime: 0, wall: 0, type }, crc, plainCrc32c);
  return { index, term: 1, bytes: record };
}

class Fixture {
  readonly entries: Entry[] = [];
  readonly events: string[] = [];
  readonly timers: (() => void)[] = [];
  first = 1;
  applied: Members | undefined;
  appliedIndex = 0;
  snapshotIndex: number | undefined;
  readonly id: number;
  readonly folder: number;
  roster!: Roster;

  constructor(id: number, folder = 0) {
    this.id = id;
    this.folder = folder;
  }

  get log(): Log {
    const log = {
      dataDir: { format: 1, nodeId: this.id, identity: identityOf(this.id, this.folder) },
      bootstrap,
      snapshot: this.snapshotIndex === undefined ? undefined : { index: this.snapshotIndex },
      recoveredConfigs: this.entries.map(({ index }) => index),
      firstIndex: () => this.first,
      lastIndex: () => this.first + this.entries.length - 1,
      entries: (from: number) => [this.entries[from - this.first]!],
    };
    return fake<Log>(log);
  }

  /** Adds an entry to the log. */
  append(members?: Members): this {
    this.entries.push(entryOf(this.first + this.entries.length, members));
    return this;
  }

  /** Starts the node with the present log. */
  async start(): Promise<this> {
    const timers = {
      after: (_ms: number, action: () => void) => {
        this.timers.push(action);
        return { cancel() {} };
      },
      every: () => ({ cancel() {} }),
      defer: (action: () => void) => queueMicrotask(action),
    };
    const appliedIndex = (): number => this.appliedIndex;
    const store = fake<Store>({
      get applied() {
        return appliedIndex();
      },
      system: () => (this.applied ? formatMembers(this.applied) : undefined),
    });
    const links = { connectSoon: () => this.events.push('changed'), review: () => this.events.push('review') };
    const { settings } = scanMembers(this.log);
    this.roster = new Roster(
      fake({ options: { id: this.id }, env: { timers }, log: this.log, store, links }),
      settings,
    );
    return this;
  }

  /** Raft reports a change of the membership. */
  change(members: Members): void {
    this.append(members);
    this.roster.refresh(this.entries.length);
  }

  check(id: number, fields: Partial<Hello> & { folder?: number } = {}): string | undefined {
    return this.refusal(id, fields)?.reason;
  }

  refusal(id: number, fields: Partial<Hello> & { folder?: number } = {}): Refusal | undefined {
    const { folder = 0, ...rest } = fields;
    return this.roster.validateHello({
      protocol: 1,
      id,
      address: addressOf(id),
      identity: identityOf(id, folder),
      starts: 1,
      nonce: 1,
      bootstrap,
      peers: [],
      members: 0,
      versions: { oldest: 1, newest: 1 },
      ...rest,
    });
  }
}

const without2 = afterJointChange(withoutMember(three, 2, 'removed'));

describe('the active member record', () => {
  it('comes from the snapshot, even while the store is still loading that snapshot', async () => {
    const fixture = new Fixture(4);
    fixture.first = 101;
    fixture.snapshotIndex = 100;
    fixture.applied = withLearner(three, 4, addressOf(4), identityOf(4));
    const { roster } = await fixture.start();
    expect([roster.asOf, roster.own?.id]).toEqual([100, 4]);
    // The node replaces a wrong state: the membership in Raft is older than the snapshot, and no later entry sets one.
    const members = fixture.applied;
    fixture.applied = undefined;
    expect(roster.asOf).toBe(100);
    roster.installed(200, members);
    roster.refresh(0);
    expect([roster.own?.id, roster.isRemoved]).toEqual([4, false]);
  });

  it('at startup, the newest member record in the log is active, and Raft is given all records after entry 1', async () => {
    const four = withLearner(three, 4, addressOf(4), identityOf(4));
    const { roster } = await new Fixture(1)
      .append(three)
      .append()
      .append(four)
      .append(withoutMember(four, 2, 'removed'))
      .start();
    expect(roster.index).toBe(4);
    expect(roster.begin()).toEqual({
      membership: { voters: [1, 2, 3], outgoing: [], learners: [] },
      changes: [
        { index: 3, membership: { voters: [1, 2, 3], outgoing: [], learners: [4] } },
        { index: 4, membership: { voters: [1, 3], outgoing: [1, 2, 3], learners: [4] } },
      ],
    });
    expect(roster.peers.map(({ id }) => id).sort()).toEqual([2, 3, 4]);
  });

  it('comes from the store if the log begins after a snapshot', async () => {
    const fixture = new Fixture(1);
    fixture.applied = without2;
    fixture.first = 100;
    const { roster } = await fixture.start();
    expect(roster.begin()).toEqual({ membership: { voters: [1, 3], outgoing: [], learners: [] }, changes: [] });
    expect(roster.applied).toEqual(without2);
    fixture.applied = three;
    roster.refresh(99);
    expect(roster.members).toEqual(three);
  });

  it("counts as current up to the snapshot's last index, whichever entry set it", async () => {
    const fixture = new Fixture(1);
    fixture.applied = without2;
    fixture.first = 100;
    fixture.snapshotIndex = 99;
    await fixture.start();
    expect([fixture.roster.index, fixture.roster.asOf]).toEqual([0, 99]);
    // A node with an earlier record of its own is out for good. One without any may have joined a moment ago.
    expect(fixture.refusal(4, { members: 98 })).toEqual(refuse('the cluster has no member 4'));
    expect(fixture.refusal(4)).toEqual(refuseForNow('the cluster has no member 4'));
    expect(fixture.check(4, { members: 100 })).toBeUndefined();
    const bare = await new Fixture(1).append(three).start();
    expect([bare.roster.index, bare.roster.asOf]).toEqual([0, 0]);
    expect(bare.check(4, { members: 98 })).toBeUndefined();
  });

  it('comes from a newly installed snapshot, even before the store has loaded it', async () => {
    const fixture = await new Fixture(1).append(three).start();
    expect(fixture.roster.installed(70, without2)).toEqual({ voters: [1, 3], outgoing: [], learners: [] });
    fixture.first = 71;
    fixture.entries.length = 0;
    fixture.roster.refresh(70);
    expect([fixture.roster.index, fixture.roster.members]).toEqual([70, without2]);
  });

  it('a node is not a voter if the record lists its ID with a different data directory', async () => {
    const { roster } = await new Fixture(2, 7).append(three).start();
    expect(roster.begin().membership).toEqual({ voters: [1, 3], outgoing: [], learners: [] });
    expect([roster.own, roster.isRemoved]).toEqual([undefined, false]);
    const [entry] = roster.withMemberships([entryOf(2, withLearner(three, 4, addressOf(4), identityOf(4)))]);
    expect(entry!.membership).toEqual({ voters: [1, 3], outgoing: [], learners: [4] });
    const plain = [entryOf(2, undefined)];
    expect(roster.withMemberships(plain)).toBe(plain);
  });

  it('tells a node that it was removed, at once or at its next start', async () => {
    const fixture = await new Fixture(2).append(three).start();
    expect([fixture.roster.own?.id, fixture.roster.isRemoved]).toEqual([2, false]);
    fixture.change(withoutMember(three, 2, 'removed'));
    expect(fixture.roster.isRemoved).toBe(false);
    fixture.change(without2);
    expect([fixture.roster.own, fixture.roster.isRemoved]).toEqual([undefined, true]);
    expect((await fixture.start()).roster.isRemoved).toBe(true);
  });
});

describe("the roster's check of a connecting peer", () => {
  it('accepts members listed with their id and data directory, and refuses other clusters', async () => {
    const fixture = await new Fixture(1).append(three).start();
    expect(fixture.check(2)).toBeUndefined();
    expect(fixture.check(2, { bootstrap: undefined })).toBeUndefined();
    expect(fixture.check(2, { folder: 1 })).toContain('the data directory of node 2');
    expect(fixture.check(4)).toContain('no member 4');
    expect(fixture.check(2, { bootstrap: { ...bootstrap, clusterId: identityOf(9) } })).toContain('another cluster');
  });

  it('accepts a removed member briefly, so that it learns of its removal, and then refuses it', async () => {
    const fixture = await new Fixture(1).append(three).start();
    fixture.change(withoutMember(three, 2, 'removed'));
    expect(fixture.check(2)).toBeUndefined();
    fixture.events.length = 0;
    fixture.change(without2);
    expect(fixture.events).toEqual(['review', 'changed']);
    expect(fixture.check(2)).toBeUndefined();
    expect(fixture.roster.peers.map(({ id }) => id).sort()).toEqual([2, 3]);
    fixture.events.length = 0;
    for (const timer of fixture.timers) timer();
    expect(fixture.events).toEqual(['review', 'changed']);
    expect(fixture.check(2)).toBe('node 2 was removed from the cluster');
    expect(fixture.roster.peers.map(({ id }) => id)).toEqual([3]);
  });

  it('refuses a removed member once another data directory has its id', async () => {
    const fixture = await new Fixture(1).append(three).start();
    const out = afterJointChange(withoutMember(three, 2, 'invited'));
    fixture.change(out);
    expect(fixture.check(2, { folder: 1 })).toContain('invited');
    expect(fixture.check(2)).toBeUndefined();
    fixture.change(withLearner(out, 2, addressOf(2), identityOf(2, 1)));
    expect(fixture.check(2)).toContain('data directory');
    expect(fixture.check(2, { folder: 1 })).toBeUndefined();
  });

  it('admits an unlisted peer, for requests only, if that peer has a newer member record', async () => {
    const fixture = await new Fixture(3).append(three).start();
    // Node 4 joined and node 2 got another directory while this node was away.
    expect(fixture.check(4, { members: 8 })).toBeUndefined();
    expect(fixture.check(2, { folder: 1, members: 8 })).toBeUndefined();
    expect(fixture.check(1, { members: 8 })).toBeUndefined();
    expect([1, 2, 3, 4].filter((id) => fixture.roster.isStranger(id))).toEqual([2, 4]);
    expect(fixture.roster.peers.map(({ id }) => id).sort()).toEqual([1, 2, 4]);
    // But no node without a cluster, and none whose record is not newer.
    expect(fixture.check(5, { members: 8, bootstrap: undefined })).toContain('no member 5');
    expect(fixture.check(5, { members: 0 })).toContain('no member 5');
    for (let i = 2; i <= 7; i++) fixture.append();
    const now = withLearner(withLearner(three, 2, addressOf(2), identityOf(2, 1)), 4, addressOf(4), identityOf(4));
    fixture.change(now);
    expect(fixture.roster.index).toBe(8);
    expect([2, 4].filter((id) => fixture.roster.isStranger(id))).toEqual([]);
    expect(fixture.check(2, { members: 8 })).toContain('data directory');
    expect(fixture.check(2, { folder: 1, members: 8 })).toBeUndefined();
  });

  it('admits an unlisted peer with an older member record, for requests only, while the active record is uncommitted', async () => {
    const fixture = new Fixture(1).append(three).append().append(without2).append().append().append(without2);
    await fixture.start();
    expect(fixture.check(4, { members: 4 })).toBeUndefined();
    fixture.roster.refresh(6, 3);
    expect(fixture.roster.isStranger(4)).toBe(true);
    // But no node that has at most the committed record, and no directory that the record knows.
    expect(fixture.check(5, { members: 3 })).toContain('no member 5');
    expect(fixture.check(2, { members: 4 })).toContain('was removed');
    fixture.appliedIndex = 6;
    expect(fixture.check(5, { members: 4 })).toContain('no member 5');
  });

  it('refuses a node that is invited but has not joined', async () => {
    const fixture = await new Fixture(1).append(three).start();
    fixture.change(withInvited(three, 4, addressOf(4)));
    expect(fixture.check(4)).toContain('node 4 is invited');
    expect(fixture.roster.peers.map(({ id }) => id)).toEqual([2, 3]);
  });
});
