/** SCAN across nodes, and listings of users that may read only some keys. */

import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { SKIPPED_KEYS } from '../../../src/core/store/store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Budget } from '../../../src/execution/budget/budget.js';
import { Cursors } from '../../../src/execution/commands/listing/cursors.js';
import type { Executor } from '../../../src/execution/executor/executor.js';
import { listings } from '../../../src/execution/executor/listing/listing.js';
import { Reading } from '../../../src/execution/executor/reading.js';
import { runRequest, shortBudget } from '../../../src/execution/executor/run-request.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { Harness, testOptions } from '../../core/store/harness.js';
import { joinAll, set } from '../../core/store/payloads.js';
import { atVersion, play, put } from '../../core/store/rounds.js';
import { fake } from '../../support/fake.js';
import { keyspaceOver, scriptOf } from '../../support/keyspace.js';
import { all } from '../../support/snapshots.js';
import { stillClock } from '../../support/still-clock.js';

const keys = Array.from({ length: 100 }, (_, i) => `app:${100 + i}`);

async function started(seed: string): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm'], { thresholds: { scriptSteps: 250_000 } });
  cluster.startAll();
  await cluster.until(() => cluster.nodes.every(({ running }) => running !== undefined));
  await cluster.sleep(3_000);
  const admin = cluster.client(cluster.node(1), 'resp');
  const user = 'ACL SETUSER app on nopass ~app:* ~app:1* %R~web:* %W~log:* +@all';
  expect(await all(cluster, admin, [`MSET ${keys.join(' 1 ')} 1`, user])).toEqual(['OK', 'OK']);
  return cluster;
}

async function asApp(cluster: SimCluster, node: SimNode): Promise<SimClient> {
  const client = cluster.client(node, 'resp');
  expect(await client.ask('AUTH app x')).toBe('OK');
  return client;
}

/** Ways to send a command. Each returns the reply as if the command had been sent alone. */
type Way = (client: SimClient, command: string) => Promise<string>;
const inScript =
  (before: string): Way =>
  async (client, command) =>
    (await client.ask(`EVAL ${before}return(redis.call(unpack(ARGV))) 0 ${command}`))!;
const ways = {
  alone: async (client, command) => (await client.ask(command))!,
  'in a script': inScript(''),
  'in a script on a thread': inScript("string.rep('x',5e6);"),
  'in MULTI': async (client, command) => {
    for (const line of ['MULTI', command]) await client.ask(line);
    const reply = (await client.ask('EXEC'))!;
    return reply.startsWith('[') ? (JSON.parse(reply) as string[])[0]! : reply;
  },
} satisfies Record<string, Way>;

function pageIn(reply: string): { readonly cursor: string; readonly keys: readonly string[] } {
  const [cursor, names] = (JSON.parse(reply) as string[]).map((part) => JSON.parse(part) as unknown);
  return { cursor: cursor as string, keys: (names as string[]).map((name) => JSON.parse(name) as string) };
}

/** The pages of a whole scan, whose calls go to the clients in turn. */
async function pages(
  clients: readonly SimClient[],
  way: Way,
  options = '',
  from = '0',
): Promise<(readonly string[])[]> {
  const found: (readonly string[])[] = [];
  for (let cursor = from; found.length === 0 || cursor !== '0'; ) {
    expect(found.length, 'pages').toBeLessThan(40);
    const page = pageIn(await way(clients[found.length % clients.length]!, `SCAN ${cursor}${options}`));
    cursor = page.cursor;
    expect(Number.isSafeInteger(Number(cursor))).toBe(true);
    found.push(page.keys);
  }
  return found;
}

describe('a scan whose calls alternate between nodes', () => {
  it.each(Object.entries(ways))('finds each key once, %s', async (name, way) => {
    const cluster = await started(`alternating ${name}`);
    const unrestricted = cluster.nodes.map((node) => cluster.client(node, 'resp'));
    expect((await pages(unrestricted, way)).flat()).toEqual(keys);
    const restricted = [await asApp(cluster, cluster.node(2)), await asApp(cluster, cluster.node(3))];
    expect((await pages(restricted, way)).flat()).toEqual(keys);
  });

  it.each(['dead', 'frozen'])('still returns all keys if the node that created the cursor is %s', async (state) => {
    const cluster = await started(state);
    const leader = await cluster.leader();
    const [lost, other] = cluster.nodes.filter((node) => node !== leader);
    const first = pageIn(await ways.alone(cluster.client(lost!, 'resp'), 'SCAN 0'));
    if (state === 'dead') cluster.kill(lost!);
    else lost!.host.pause();
    const clients = [leader, other!].map((node) => cluster.client(node, 'resp'));
    const since = cluster.now;
    const rest = await pages(clients, ways.alone, '', first.cursor);
    expect([...new Set([...first.keys, ...rest.flat()])]).toEqual(keys);
    // Only the first call waits for the lost node.
    expect(cluster.now - since).toBeLessThan(6_000);
  });

  it('finds each key once on two followers that cannot reach each other', async () => {
    const cluster = await started('no link');
    const leader = await cluster.leader();
    const [one, two] = cluster.nodes.filter((node) => node !== leader);
    cluster.world.network.partition([one!.host], [two!.host]);
    await cluster.sleep(10_000);
    const clients = [one!, two!].map((node) => cluster.client(node, 'resp'));
    expect((await pages(clients, ways.alone)).flat()).toEqual(keys);
  });
});

describe("keys outside a user's prefixes", () => {
  it('do not affect any reply, page or limit', { tags: ['slow'] }, async () => {
    const cluster = await started('hidden');
    const [admin, app] = [cluster.client(cluster.node(1), 'resp'), await asApp(cluster, cluster.node(1))];
    await admin.ask('MSET web:1 1 web:2 1');
    const seen = async () => {
      const found: Record<string, unknown> = {};
      for (const [name, way] of Object.entries(ways)) {
        for (const options of [' COUNT 34', ' COUNT 101', ' MATCH sess:7* COUNT 1', ' MATCH log:* COUNT 1'])
          found[name + options] = await pages([app], way, options);
        for (const command of ['KEYS *', 'KEYS sess:*', 'DBSIZE']) found[name + command] = await way(app, command);
        expect(await way(app, 'RANDOMKEY')).toMatch(/^"(app|web):/);
      }
      return found;
    };
    const before = await seen();
    expect((before['alone COUNT 101'] as string[][]).flat()).toEqual([...keys, 'web:1', 'web:2']);
    expect(await admin.ask('MSET a 1 app 1 app; 1 log:1 1 log:2 1 sess:70 1 sess:71 1 z 1')).toBe('OK');
    expect(await seen()).toEqual(before);
    // More bytes than a script may list.
    for (let i = 0; i < 560; i++) expect(await admin.ask(`SET sess:${i}${'x'.repeat(60_000)} 1`)).toBe('OK');
    expect(await seen()).toEqual(before);
  });

  it.each(Object.entries(ways))("are not revealed by another user's cursor, %s", async (name, way) => {
    const cluster = await started(`foreign ${name}`);
    const admin = cluster.client(cluster.node(1), 'resp');
    await admin.ask('MSET sess:1 1 sess:2 1');
    const { cursor } = pageIn(await ways.alone(admin, 'SCAN 0 MATCH sess:* COUNT 1'));
    for (const id of [1, 2]) {
      const app = await asApp(cluster, cluster.node(id));
      expect(pageIn(await way(app, `SCAN ${cursor}`)).keys).toEqual(keys.slice(0, 10));
    }
  });
});

it("one user's scans evict only that user's cursors", () => {
  const cursors = new Cursors();
  let count = 0;
  const random = { float: () => ++count / 2 ** 20 };
  const [kept, evicted] = [cursors.add('quiet', 'k', random), cursors.add('busy', 'k', random)];
  for (let i = 0; i < 40_000; i++) cursors.add('busy', `k${i}`, random);
  expect([cursors.get('quiet', kept), cursors.get('busy', evicted)]).toEqual(['k', undefined]);
});

it.each([
  'whole scans',
  'first pages',
  'a script',
])('a slow scan keeps its cursor despite concurrent load from %s', (load) => {
  const [cursors, thread] = [new Cursors(), new Cursors()];
  let count = 0;
  const random = { float: () => ++count / 2 ** 20 };
  const slow = cursors.add('', 'k7', random);
  const busy = load === 'a script' ? thread : cursors;
  for (let i = 0; i < 34_000; i++)
    if (load === 'first pages') busy.add('', 'k', random);
    else busy.get('', busy.add('', `k${i}`, random));
  cursors.addAll(thread.all);
  // The second time as a retry.
  expect([cursors.get('', slow), cursors.get('', slow)]).toEqual(['k7', 'k7']);
});

describe('a key listing over 300,000 deleted keys whose memory is not yet freed', () => {
  const deleted = 300_000;
  const h = atVersion(new Harness(new WasmStore(testOptions())));
  const { store } = h;
  const live = ['a', 'k150000', 'z'];
  beforeAll(() => {
    store.run(joinAll(Array.from({ length: deleted }, (_, i) => set(`k${i}`, ''))));
    play(h, [], [{ kind: 'wipe' }, ...live.map((key) => put(key, ''))]);
  });

  it.each([
    [['keys', '*'], live],
    [
      ['scan', '0'],
      ['0', live],
    ],
  ])('yields between slices, so that the node can serve other clients: %s', async (words, reply) => {
    let slices = 0;
    const again: Executor['reading']['again'] = async (read) => {
      slices++;
      return read(fake({}), fake({}));
    };
    const matcher = { spend() {}, matchingNames: async (_: unknown, names: readonly string[]) => names };
    const executor = fake<Executor>({
      replica: { store, now: () => 0 },
      matcher,
      limits: { databases: 'on' },
      reading: { again },
    });
    expect(await listings[words[0]!]!(words, executor, 'all')).toEqual(reply);
    expect(slices).toBeGreaterThan(deleted / (SKIPPED_KEYS + 1_024));
  });

  it('in a script, the listing exceeds the instruction budget, so the script moves to a thread', () => {
    const request = { program: scriptOf("return redis.call('keys', '*')"), permissions: 'all' } as const;
    const run = (budget: Budget) => runRequest(request, keyspaceOver(store), budget);
    expect(run(shortBudget(stillClock))).toEqual({ kind: 'overrun' });
    expect(run(new Budget(1e9))).toMatchObject({ kind: 'done', reply: live });
  });
});

it('adjacent SCANs share a read barrier, and a SCAN after a write sees that write', async () => {
  const cluster = await started('pipelined scans');
  const barriers = vi.spyOn(Reading.prototype, 'behindBarrier');
  onTestFinished(() => barriers.mockRestore());
  for (const node of cluster.nodes) {
    barriers.mockClear();
    const scans = Array(20).fill(`SCAN 0 MATCH new${node.id}*`);
    const replies = await all(cluster, cluster.client(node, 'resp'), [...scans, `SADD new${node.id} m`, ...scans]);
    expect(replies.map((reply) => reply!.includes('new'))).toEqual([...Array(21).fill(false), ...Array(20).fill(true)]);
    expect(barriers.mock.calls.length).toBeGreaterThanOrEqual(2);
    expect(barriers.mock.calls.length).toBeLessThan(10);
  }
});
