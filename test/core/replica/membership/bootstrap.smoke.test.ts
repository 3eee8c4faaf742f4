import { describe, expect, it } from 'vitest';
import type { BootstrapRecord } from '../../../../src/core/log/types.js';
import { FirstStart } from '../../../../src/core/replica/membership/bootstrap.js';
import { Incarnations } from '../../../../src/core/replica/membership/incarnations.js';
import { Roster } from '../../../../src/core/replica/membership/roster.js';
import { originKey } from '../../../../src/core/store/store.js';
import { refuseForNow } from '../../../../src/core/transport/refusal.js';
import type { Hello } from '../../../../src/core/transport/types.js';
import { SimDisk } from '../../../../src/shared/env/sim-disk.js';
import { fake } from '../../../support/fake.js';

const peers = [1, 2, 3].map((id) => ({ id, address: `127.0.0.1:${8079 + id}` }));
const identityOf = (id: number, folder = 0) => new Uint8Array(16).fill(id * 16 + folder);

interface MemberOptions {
  folder?: number;
  peers?: typeof peers | undefined;
  joining?: boolean;
  damaged?: boolean;
  /** The system records about incarnations in the store, by key. */
  origins?: Map<string, Uint8Array>;
}

function member(id: number, options: MemberOptions = {}) {
  const { joining = false } = options;
  const own = 'peers' in options ? options.peers : peers;
  const log = {
    dataDir: { format: 1, nodeId: id, identity: identityOf(id, options.folder) },
    bootstrap: undefined as BootstrapRecord | undefined,
    damaged: options.damaged ?? false,
    found(bootstrap: BootstrapRecord): void {
      if (log.bootstrap) throw new Error('founded twice');
      log.bootstrap = bootstrap;
    },
  };
  const events: string[] = [];
  const address = `127.0.0.1:${8079 + id}`;
  const roster = new Roster(
    fake({
      options: { id },
      env: { timers: { after: () => ({ cancel() {} }) } },
      log,
      store: { system: () => undefined },
      links: { connectSoon() {}, review() {} },
    }),
    [],
  );
  const membership = new FirstStart(
    fake({
      env: { random: { float: () => 0, bytes: (n) => new Uint8Array(n).fill(7) } },
      options: { id, peers: own },
      address,
      log,
      store: { system: (key) => options.origins?.get(key) },
      roster,
    }),
    {
      joining,
      onMemberSeen: (address) => events.push(`heard of ${address}`),
      onBootstrapped: () => {
        events.push('founded');
        roster.begin();
      },
      clusterDiscovery: {
        foreign: (address) => events.push(`foreign ${address}`),
        claimed: (address, members) => events.push(`claimed by ${address}; asks ${members.join()}`),
      },
      fail: (error) => events.push(`failed: ${error.message}`),
    },
    new Map(),
  );
  const hello = (extra: Partial<Hello> = {}): Hello => ({
    protocol: 1,
    id,
    address,
    identity: log.dataDir.identity,
    starts: 1,
    nonce: id,
    bootstrap: log.bootstrap,
    peers: own ?? [],
    members: 0,
    versions: { oldest: 1, newest: 1 },
    ...extra,
  });
  return { membership, log, events, hello };
}

describe('the first start', () => {
  it('bootstraps the cluster on the node with the lowest id once all members have said that they are empty', () => {
    const [one, two, three] = [member(1), member(2), member(3)];
    expect(one.membership.validateHello(two.hello())).toBeUndefined();
    expect(one.log.bootstrap).toBeUndefined();
    expect(one.membership.validateHello(three.hello())).toBeUndefined();
    expect(one.events).toEqual(['founded']);
    expect(one.log.bootstrap?.members).toEqual(peers.map((p) => ({ ...p, identity: identityOf(p.id) })));
  });

  it('does not bootstrap on a node without the lowest id', () => {
    const [one, two, three] = [member(1), member(2), member(3)];
    two.membership.validateHello(one.hello());
    two.membership.validateHello(three.hello());
    expect(two.log.bootstrap).toBeUndefined();
  });

  it("a node adopts a bootstrap record from any peer if the record lists this node's data directory", () => {
    const [one, two, three] = [member(1), member(2), member(3)];
    one.membership.validateHello(two.hello());
    one.membership.validateHello(three.hello());
    expect(two.membership.validateHello(one.hello())).toBeUndefined();
    expect(three.membership.validateHello(two.hello())).toBeUndefined();
    expect(three.log.bootstrap).toEqual(one.log.bootstrap);
    expect([two.events, three.events]).toEqual([['founded'], ['founded']]);
  });

  it('a joining node adopts a bootstrap record only if its data directory is listed there and is undamaged', () => {
    const [one, two, three] = [member(1), member(2), member(3)];
    one.membership.validateHello(two.hello());
    one.membership.validateHello(three.hello());
    const asks = member(2, { joining: true });
    expect(asks.membership.validateHello(one.hello())).toBeUndefined();
    expect(asks.log.bootstrap).toEqual(one.log.bootstrap);
    for (const options of [{ folder: 1 }, { damaged: true }]) {
      const other = member(2, { joining: true, ...options });
      const refusal = other.membership.validateHello(one.hello());
      expect(refusal?.reason).toContain('has asked to join the cluster');
      expect(refusal?.isTemporary).toBe(true);
      expect(other.log.bootstrap).toBeUndefined();
    }
  });

  it('accepts a member that got a new directory before the bootstrap, and bootstraps with that directory', () => {
    const [one, two, three] = [member(1), member(2), member(3)];
    one.membership.validateHello(two.hello({ starts: 4 }));
    one.membership.forget(2);
    one.membership.validateHello(three.hello());
    expect(one.log.bootstrap).toBeUndefined();
    expect(one.membership.validateHello(member(2, { folder: 1 }).hello())).toBeUndefined();
    expect(one.log.bootstrap?.members[1]?.identity).toEqual(identityOf(2, 1));
  });

  it('stops the node if it cannot persist the bootstrap record', () => {
    const [one, two, three] = [member(1), member(2), member(3)];
    one.log.found = () => {
      throw new Error('disk');
    };
    one.membership.validateHello(two.hello());
    one.membership.validateHello(three.hello());
    expect(one.events).toEqual(['failed: disk']);
  });

  it('a peer with a different --peers list is refused with an error that shows both lists', () => {
    const refusal = member(1).membership.validateHello(member(2, { peers: peers.slice(0, 2) }).hello());
    expect(refusal?.reason).toContain('2=127.0.0.1:8081)');
    expect(refusal?.reason).toContain('3=127.0.0.1:8082');
  });

  it('no new cluster is bootstrapped if a peer already belongs to a cluster', () => {
    const [one, two, three] = [member(1), member(2), member(3)];
    one.membership.validateHello(two.hello());
    one.membership.validateHello(three.hello());
    const again = member(1, { folder: 1 });
    again.membership.validateHello(two.hello());
    const refusal = again.membership.validateHello(three.hello({ bootstrap: one.log.bootstrap }));
    expect(refusal?.reason).toContain('not a member');
    expect(again.log.bootstrap).toBeUndefined();
    expect(again.events[0]).toContain('asks 127.0.0.1:8082,');
  });
});

describe("validating a peer's hello", () => {
  const bootstrapped = () => {
    const nodes = [member(1), member(2), member(3)] as const;
    nodes[0].membership.validateHello(nodes[1].hello());
    nodes[0].membership.validateHello(nodes[2].hello());
    nodes[1].membership.validateHello(nodes[0].hello());
    nodes[2].membership.validateHello(nodes[0].hello());
    return nodes;
  };

  it('refuses a member that lost its directory, because it has forgotten its votes', () => {
    const [one] = bootstrapped();
    expect(one.membership.validateHello(member(2, { folder: 1 }).hello())?.reason).toContain(
      'data directory of node 2',
    );
  });

  it('accepts a listed member that has not adopted the bootstrap record yet', () => {
    const [one] = bootstrapped();
    expect(one.membership.validateHello(member(3).hello())).toBeUndefined();
  });

  it('refuses a peer from another cluster, and a peer with an unknown ID', () => {
    const [one, two] = bootstrapped();
    const other: BootstrapRecord = { ...one.log.bootstrap!, clusterId: new Uint8Array(16).fill(9) };
    expect(one.membership.validateHello(two.hello({ bootstrap: other }))?.reason).toContain('another cluster');
    // It may have joined a moment ago.
    expect(one.membership.validateHello(two.hello({ id: 9 }))).toEqual(refuseForNow('the cluster has no member 9'));
  });

  it('refuses a peer with an older start counter, and a second process with the same start counter', () => {
    const [one, two] = bootstrapped();
    expect(one.membership.validateHello(two.hello({ starts: 5, nonce: 1 }))).toBeUndefined();
    expect(one.membership.validateHello(two.hello({ starts: 5, nonce: 1 }))).toBeUndefined();
    expect(one.membership.validateHello(two.hello({ starts: 4, nonce: 1 }))?.reason).toContain('old copy');
    expect(one.membership.validateHello(two.hello({ starts: 5, nonce: 2 }))?.reason).toContain('second process');
    expect(one.membership.validateHello(two.hello({ starts: 6, nonce: 2 }))).toBeUndefined();
  });

  it('refuses an old incarnation even if the newer incarnation is known only from applied entries', () => {
    const origins = new Map([[originKey(identityOf(2)), Uint8Array.of(5, 0, 0, 0, 1, 0, 0, 0)]]);
    const one = member(1, { origins });
    const [, two] = bootstrapped();
    one.membership.validateHello(two.hello());
    const check = (fields: Partial<Hello>) => one.membership.validateHello(two.hello(fields));
    expect(check({ starts: 4, nonce: 1 })?.reason).toContain('old copy');
    expect(check({ starts: 5, nonce: 2 })?.reason).toContain('second process');
    expect(check({ starts: 6, nonce: 2 })?.reason ?? '').not.toContain('old copy');
  });

  it('remembers accepted incarnations across a restart and a power failure, and starts afresh if their file is damaged', () => {
    const disk = new SimDisk({ schedule: () => {}, random: () => 0 });
    disk.mkdir('/data');
    disk.syncDir('/');
    const warnings: string[] = [];
    const log = (_level: string, text: string) => warnings.push(text);
    const made = () => new Incarnations(fake({ env: { disk }, options: { dataDir: '/data', log } }));
    const key = (n: number) => n.toString(16).padStart(32, '0');
    const first = made();
    expect(first.get(key(1))).toBeUndefined();
    for (let n = 1; n <= 1_025; n++) first.set(key(n), { starts: n, nonce: 2 ** 32 - n });
    disk.crash('drop');
    const next = made();
    expect([1, 2, 1_025].map((n) => next.get(key(n)))).toEqual([
      undefined,
      { starts: 2, nonce: 2 ** 32 - 2 },
      { starts: 1_025, nonce: 2 ** 32 - 1_025 },
    ]);
    expect(warnings).toEqual([]);
    disk.flipBit('/data/seen-incarnations', 500);
    expect(made().get(key(2))).toBeUndefined();
    expect(warnings.join()).toContain('is damaged, and starts again empty');
  });

  it('a single node bootstraps a cluster unless an existing cluster already lists its address', () => {
    const alone = member(1, { peers: undefined });
    alone.membership.bootstrapAlone();
    expect(alone.log.bootstrap?.members).toHaveLength(1);
    const lost = member(1, { peers: undefined, folder: 1 });
    const [, two] = bootstrapped();
    lost.membership.validateHello(two.hello());
    expect(lost.events[0]).toContain('claimed by 127.0.0.1:8081');
  });
});
