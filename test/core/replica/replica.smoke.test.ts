/** Three replicas in the simulated world, without the server: no connection of a client, and no command. */

import { expect, it } from 'vitest';
import { defaultNodeOptions, type NodeOptions } from '../../../src/core/config/options.js';
import type { Log } from '../../../src/core/log/log.js';
import type { Application } from '../../../src/core/replica/application.js';
import { openDataDir } from '../../../src/core/replica/data-directory.js';
import { Links } from '../../../src/core/replica/links.js';
import { ClusterChoice } from '../../../src/core/replica/membership/cluster-choice.js';
import { Moves } from '../../../src/core/replica/membership/moves.js';
import { Roster } from '../../../src/core/replica/membership/roster.js';
import { Replica } from '../../../src/core/replica/replica.js';
import { crc32c } from '../../../src/core/store/crc32c.js';
import { type Store, StoreEvent, versions } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import type { Env, Socket } from '../../../src/shared/env/env.js';
import { SimDisk } from '../../../src/shared/env/sim-disk.js';
import { World } from '../../../src/testing/sim/world.js';
import { fake } from '../../support/fake.js';
import { del, join, u32, u64 } from '../store/payloads.js';

const peers = [1, 2, 3].map((id) => ({ id, address: `node${id}:8080` }));
const nothing = (): void => {};

/** A replica with its links, and an application that only collects what is applied. */
class Member {
  readonly address: string;
  readonly store: Store;
  readonly roster: Roster;
  readonly choice: ClusterChoice;
  readonly moves: Moves;
  readonly links: Links;
  readonly replica: Replica;
  readonly env: Env;
  readonly options: NodeOptions;
  readonly log: Log;
  readonly nonce = 1;
  readonly stopping = false;
  readonly arrival = undefined;
  readonly loggedUsers = undefined;
  readonly cachesIndex = 0;
  readonly payloads: string[] = [];
  failure: Error | undefined;

  constructor(env: Env, options: NodeOptions, log: Log) {
    this.env = env;
    this.options = options;
    this.log = log;
    this.address = peers[options.id - 1]!.address;
    const { identity } = log.dataDir;
    const now = () => env.clock.monotonic();
    this.store = new JsStore({ identity, starts: log.vote.starts, nonce: 1, seed: new Uint8Array(16), now });
    this.roster = new Roster(this, []);
    this.choice = new ClusterChoice(this);
    this.moves = new Moves(this);
    this.links = new Links(this);
    this.replica = new Replica(this, this.#application());
    this.choice.begin();
  }

  #application(): Application {
    const event = (kind: StoreEvent, _: number, sequence: number): void => {
      if (kind === StoreEvent.applied) decided.push(sequence);
    };
    const decided: number[] = [];
    const flush = (): void => {
      this.store.drain({ output: nothing, event });
      for (const sequence of decided.splice(0)) this.replica.outbox.decided(sequence);
    };
    const no = () => false;
    const stats = () => this.store.stats();
    return {
      databases: { enable: async () => ({}) },
      histories: [],
      etcd: undefined,
      connections: {
        connected: 0,
        limiter: { maxConnections: 0 },
        flush,
        hasSpace: () => true,
        memory: { report: () => ({}) },
        hold: nothing,
        authorizeAll: nothing,
      },
      forwarder: { canSeal: false, waitingRuns: 0, fillsRound: false, seal: () => 0, refuse: nothing },
      rounds: { isWaiting: false, canProceed: false, expectBatch: nothing, wants: no, add: nothing, proceed: nothing },
      caches: { list: [], evictions: 0, measured: () => [] },
      hasExpiringFields: () => false,
      hasEtcdLeases: false,
      evictingHelps: false,
      get firmSizes() {
        return stats();
      },
      retainAfterIndex: Number.POSITIVE_INFINITY,
      isIdle: true,
      longRequests: 0,
      reservedMs: undefined,
      keptScripts: fake({}),
      isBatch: no,
      reportOf: async () => '',
      applied: (records) => {
        for (const record of records)
          this.payloads.push(
            ...(Buffer.from(record)
              .toString('latin1')
              .match(/<<.+>>/) ?? []),
          );
      },
      proceed: no,
      loaded: nothing,
      endIteration: nothing,
      everySecond: nothing,
      roleChanged: nothing,
      linked: nothing,
      halted: nothing,
      failed: (error) => {
        this.failure = error;
      },
    };
  }

  /** Proposes bytes that the replica does not look at. The store takes them as the key of a deletion. */
  propose(payload: string): void {
    const { origin, sequence } = this.store.sealBatch();
    const data = join(origin, u64(BigInt(sequence)), u32(1, 0), del(payload));
    const record = join(new Uint8Array(HEADER_BYTES), data);
    this.replica.outbox.add({ sequence, record, payloadCrc: this.store.crc32c(data) }, this.replica.now());
    this.replica.wake();
  }
}

async function start(world: World, id: number): Promise<Member> {
  const host = world.addHost(`node${id}`);
  const env = host.env(new SimDisk({ schedule: (callback) => void host.timers.after(1, callback), random: () => 0.5 }));
  const options: NodeOptions = {
    ...defaultNodeOptions,
    id,
    peers,
    dataDir: '/data',
    segmentBytes: 65_536,
    log: nothing,
  };
  const member = new Member(env, options, await openDataDir(env, options, crc32c));
  await env.network.listen(host.name, 8080, (socket: Socket) => member.links.accept(socket, new Uint8Array()));
  return member;
}

it('replicas without a server apply entries in the same order across a leader failure', async () => {
  const world = new World('replicas alone');
  let members: Member[] = [];
  const until = async (condition: () => boolean): Promise<void> => {
    const held = await world.play(condition, 30_000);
    expect(members.flatMap(({ failure }) => failure ?? [])).toEqual([]);
    expect(held, String(condition)).toBe(true);
  };
  for (const { id } of peers) void start(world, id).then((member) => members.push(member));
  await until(
    () => members.length === 3 && members.every(({ replica }) => replica.versions.active === versions.newest),
  );

  for (const member of members) member.propose(`<<from ${member.options.id}>>`);
  await until(() => members.every(({ payloads }) => payloads.length === 3));
  const order = [...members[0]!.payloads];
  expect([...order].sort()).toEqual(['<<from 1>>', '<<from 2>>', '<<from 3>>']);

  const leader = members.find(({ replica }) => replica.raft?.role === 'leader')!;
  leader.replica.halt();
  members = members.filter((member) => member !== leader);
  const [writer, reader] = members as [Member, Member];
  writer.propose('<<after the leader>>');
  await until(() => writer.replica.outbox.undecided === 0);
  let seen: readonly string[] | undefined;
  const passed = (): void => {
    seen = [...reader.payloads];
  };
  reader.replica.reads.add({ since: reader.replica.now(), showsTime: false, passed, failed: nothing });
  await until(() => seen !== undefined);
  expect([seen, writer.payloads]).toEqual(Array(2).fill([...order, '<<after the leader>>']));

  let answer: unknown;
  reader.replica.peers.on('cluster', ([text], from) => `${text} from ${from}`);
  void writer.replica.peers.askOne(reader.options.id, ['cluster', 'hello']).then((value) => {
    answer = value;
  });
  await until(() => answer !== undefined);
  expect(answer).toBe(`hello from ${writer.options.id}`);
});
