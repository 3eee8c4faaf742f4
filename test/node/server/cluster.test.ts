import { afterEach, describe, expect, it, vi } from 'vitest';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { idleObserver } from '../../support/observer.js';

afterEach(() => vi.restoreAllMocks());

function three(seed: number | string, options = {}): { cluster: SimCluster; nodes: [SimNode, SimNode, SimNode] } {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], options);
  cluster.startAll();
  return { cluster, nodes: cluster.nodes as [SimNode, SimNode, SimNode] };
}

async function leader(cluster: SimCluster): Promise<SimNode> {
  for (let attempt = 0; attempt < 100; attempt++) {
    for (const node of cluster.nodes) if ((await cluster.status(node)).role === 'leader') return node;
    await cluster.world.play(() => false, 50);
  }
  throw new Error('no node leads');
}

/** Log lines in which nodes report that they lead. */
const ledTerms = (cluster: SimCluster): string[] =>
  cluster.nodes.flatMap((node) => node.lines.filter((line) => line.includes('leader of term')));

describe('a cluster of three in a simulated world', () => {
  it('elects a leader, and answers from every node', async () => {
    const { cluster, nodes } = three(1);
    expect(await cluster.ask(nodes[0], 'SET a 1')).toBe('OK');
    expect(await cluster.ask(nodes[1], 'GET a')).toBe('"1"');
    expect(await cluster.ask(nodes[2], 'INCR a 41')).toBe('(integer) 42');
    expect(await cluster.ask(nodes[0], 'GET a')).toBe('"42"');
    cluster.assertHealthy();
  });

  it('wakes up only for heartbeats, their responses and pings when idle', async () => {
    const { cluster } = three('idle');
    const first = await leader(cluster);
    expect(await cluster.ask(first, 'SET a 1')).toBe('OK');
    await cluster.world.play(() => false, 1_000);
    const seconds = 10;
    const counts = new Map<string, number>();
    cluster.world.observe = (_time, host, what) => {
      const key = `${host}: ${what}`;
      counts.set(key, (counts.get(key) ?? 0) + 1);
    };
    await cluster.world.play(() => false, seconds * 1_000);
    cluster.world.observe = undefined;
    for (const { host } of cluster.nodes) expect(counts.get(`${host.name}: defer`)).toBeUndefined();
    // Ten heartbeats a second, two rounds of pings, and one search for idle transactions.
    expect(counts.get(`${first.host.name}: interval`)).toBeLessThanOrEqual(seconds * 13 + 3);
    expect(await cluster.status(first)).toMatchObject({ role: 'leader' });
    cluster.assertHealthy();
  });

  it('followers do not flood a restarted node that they still believe to be the leader', async () => {
    const { cluster } = three('storm');
    const old = await leader(cluster);
    const follower = cluster.nodes.find((node) => node !== old)!;
    expect(await cluster.ask(follower, 'SET a 1')).toBe('OK');
    const clients = [cluster.client(follower), cluster.client(follower)];
    cluster.crash(old, 'kill');
    const replies: (string | undefined)[] = [];
    for (const client of clients) client.send('INCR a', (reply) => replies.push(reply));
    await cluster.world.play(() => false, 20);
    cluster.restart(old);
    let packets = 0;
    cluster.world.observe = (_time, _host, what) => {
      if (what.includes('packet')) packets++;
    };
    expect(await cluster.world.play(() => replies.length === 2, 5_000)).toBe(true);
    expect(replies.sort()).toEqual(['(integer) 2', '(integer) 3']);
    expect(packets).toBeLessThan(5_000);
  });

  it('a node stops if it cannot persist its bootstrap record', async () => {
    const cluster = new SimCluster('founding', ['js', 'js', 'js']);
    const [one] = cluster.nodes as [SimNode, SimNode, SimNode];
    one.disk.fail('rename', 1, 'io', (path) => path.includes('founding'));
    cluster.startAll();
    expect(await cluster.world.play(() => one.failure !== undefined, 5_000)).toBe(true);
  });

  it('a starting node waits a few seconds for the previous process to release the data directory', async () => {
    const { cluster, nodes } = three('started again at once');
    const [one] = nodes;
    expect(await cluster.ask(one, 'SET a 1')).toBe('OK');
    for (const heldMs of [2_500, 10_000]) {
      cluster.kill(one);
      const held = await one.disk.lock('/data');
      cluster.restart(one);
      await cluster.sleep(heldMs);
      held!.release();
      if (heldMs < 4_000) expect(await cluster.ask(one, 'GET a')).toBe('"1"');
      else expect(one.failure).toContain('/data is in use by another process');
    }
  });

  it.each(['line', 'resp'] as const)('a starting node without a leader times out a %s write', async (protocol) => {
    const cluster = new SimCluster('no leader yet', ['wasm', 'wasm', 'wasm']);
    const one = cluster.node(1);
    cluster.start(one);
    await cluster.sleep(1_000);
    expect(await cluster.client(one, protocol).ask('SET a 1')).toMatch(/^ERR (no-leader|CLUSTERDOWN) /);
  });

  it('refuses to start a member at an address other than its recorded one', async () => {
    const { cluster, nodes } = three('misplaced');
    const [one, two] = nodes;
    expect(await cluster.ask(one, 'SET a 1')).toBe('OK');
    cluster.kill(two);
    two.host.restart();
    cluster.start(two, { peers: undefined, port: 9_000 });
    expect(await cluster.world.play(() => two.failure !== undefined, 5_000)).toBe(true);
    expect(two.failure).toMatch(/the cluster knows node 2 at node2:8080, not at \S+:9000; start it with --port 8080/);
  });

  it.each([
    1, 2,
  ])('a large entry crosses a slow link only once, and a small entry commits right after it (seed %i)', async (seed) => {
    const { cluster, nodes } = three(`large ${seed}`, { requestTimeoutMs: 60_000 });
    const client = cluster.client(await leader(cluster));
    const bytes = 4_000_000;
    expect(await client.ask('BEGIN')).toBe('OK');
    for (let n = 0; n < 4; n++) expect(await client.ask(`SET large${n} ${'x'.repeat(bytes / 4)}`)).toBe('OK');
    // A heartbeat waits behind half a mebibyte of the entry: for less than the shortest election timeout.
    const bytesPerMs = 2_000;
    for (const { host: from } of nodes)
      for (const { host: to } of nodes)
        if (from !== to) cluster.world.network.between(from, to, { ...cluster.world.network.conditions, bytesPerMs });
    const began = cluster.now;
    expect(await client.ask('COMMIT')).toBe('OK');
    expect(await client.ask('SET small 1')).toBe('OK');
    expect(cluster.now - began).toBeLessThan((1.2 * bytes) / bytesPerMs);
    cluster.assertHealthy();
  });

  it('a node stops with an explanation if Raft fails to start after the bootstrap', async () => {
    const cluster = new SimCluster('begin', ['wasm', 'js', 'wasm']);
    const unreadable = (): never => {
      throw new Error('the log cannot be read');
    };
    cluster.observe = ({ id }) => (id === 2 ? { ...idleObserver, began: unreadable } : idleObserver);
    cluster.startAll();
    const [first, second] = cluster.nodes as [SimNode, SimNode];
    expect(await cluster.world.play(() => second.failure !== undefined, 5_000)).toBe(true);
    expect(second.failure).toContain('the log cannot be read');
    expect(await cluster.ask(first, 'SET a 1')).toBe('OK');
  });

  it('a node without a leader answers GET STALE at once, with the revision', async () => {
    const { cluster, nodes } = three('stale');
    expect(await cluster.ask(nodes[0], 'SET a 1')).toBe('OK');
    expect(await cluster.ask(nodes[1], 'GET a')).toBe('"1"');
    cluster.crash(nodes[0], 'kill');
    cluster.crash(nodes[2], 'kill');
    await cluster.world.play(() => false, 3_000);
    const since = cluster.world.now;
    expect(await cluster.ask(nodes[1], 'GET a STALE')).toMatch(/^{"revision":\d+,"value":"1"}$/);
    expect(cluster.world.now - since).toBeLessThan(100);
    expect(await cluster.ask(nodes[1], 'GET a')).toMatch(/^ERR no-leader/);
  });

  it('applies backpressure to a client that keeps sending STATUS without reading the replies', {
    tags: ['slow'],
  }, async () => {
    const { cluster, nodes } = three('status');
    expect(await cluster.ask(nodes[0], 'SET a 1')).toBe('OK');
    const client = cluster.client(nodes[0]);
    let replies = 0;
    client.pause();
    for (let n = 0; n < 20_000; n++) client.send('STATUS', () => replies++);
    await cluster.world.play(() => false, 3_000);
    const before = Number(/"connections":(\d+)/.exec((await cluster.ask(nodes[0], 'STATUS'))!)![1]);
    expect(before).toBeGreaterThan(0);
    const parsed = Number(/"parsed":(\d+)/.exec((await cluster.ask(nodes[0], 'STATUS'))!)![1]);
    expect(parsed).toBeLessThan(10_000);
    client.resume();
    expect(await cluster.world.play(() => replies === 20_000, 20_000)).toBe(true);
  });

  it('builds replies only as fast as a client reads them, and serves others meanwhile', async () => {
    const cluster = new SimCluster('slow reader', ['wasm']);
    cluster.startAll();
    const [node] = cluster.nodes as [SimNode];
    expect(await cluster.ask(node, `SET big ${'v'.repeat(1_000_000)}`)).toBe('OK');
    const client = cluster.client(node);
    expect(await client.ask('GET small')).toBe('(nil)');
    client.pause();
    // In one piece, so that the node parses all of them before it makes the first reply.
    client.send(Array.from({ length: 30 }, () => 'GET big').join('\n'), () => {});
    const reads = async () => Number(/"reads":(\d+)/.exec((await cluster.ask(node, 'STATUS'))!)![1]);
    await cluster.sleep(6_000);
    expect(await reads()).toBeLessThan(10);
    expect(await cluster.ask(node, 'GET small')).toBe('(nil)');
    client.resume();
    await cluster.sleep(6_000);
    expect(await reads()).toBe(32);
  });

  it('a node at its connection limit turns away new clients, but still accepts peers', async () => {
    const { cluster, nodes } = three('full', { maxConnections: 2 });
    await leader(cluster);
    const node = nodes[0];
    await cluster.until(() => node.running?.connections === 0);
    const [first, silent] = [cluster.client(node), cluster.client(node)];
    expect(await first.ask('SET a 1')).toBe('OK');
    const limiter = Array.from({ length: 40 }, () => cluster.client(node));
    await cluster.sleep(10);
    expect(limiter.filter((client) => client.closed)).toHaveLength(40 - 16);
    const heard = limiter.filter((client) => !client.closed);
    expect(await heard[0]!.ask('SET a 2')).toMatch(/^ERR busy /);
    await cluster.until(() => limiter.every((client) => client.closed), 3_000);
    expect([first.closed, silent.closed]).toEqual([false, false]);
    cluster.crash(nodes[1], 'kill');
    cluster.restart(nodes[1]);
    cluster.crash(nodes[2], 'kill');
    expect(await first.ask('GET a')).toBe('"1"');
    silent.close();
    await cluster.sleep(10);
    expect(await cluster.ask(node, 'GET a')).toBe('"1"');
    cluster.assertHealthy();
  });

  it('drops a forwarded entry that no store could apply', async () => {
    const { cluster, nodes } = three('poison', { segmentBytes: 16 * 1024 * 1024 });
    expect(await cluster.ask(nodes[1], 'SET a 1')).toBe('OK');
    expect(await cluster.ask(nodes[1], `DEL ${'a '.repeat(2_500_000)}`, 30_000)).toMatch(/^ERR too-large/);
    expect(await cluster.ask(nodes[0], 'GET a')).toBe('"1"');
    cluster.assertHealthy();
  });

  it('a node sends its vote only after persisting it', async () => {
    // Each world runs twice, with the same first election. So the voter is once the node whose disk fails.
    for (const [seed, failing] of [1, 2, 3].flatMap((n) => [0, 1].map((place) => [`vote ${n}`, place] as const))) {
      const { cluster } = three(seed);
      const old = await leader(cluster);
      const broken = cluster.nodes.filter((node) => node !== old)[failing]!;
      await cluster.world.play(() => false, 100);
      const ledBefore = ledTerms(cluster);
      broken.disk.fail('write', 1, 'io', (path) => path.includes('vote-'));
      cluster.crash(old, 'kill');
      expect(await cluster.world.play(() => broken.failure !== undefined, 5_000)).toBe(true);
      await cluster.world.play(() => false, 300);
      expect(ledTerms(cluster)).toEqual(ledBefore);
    }
  });

  it('after quorum loss, a write already sent gets UNKNOWN and other commands get ERR, within the request timeout', async () => {
    const { cluster } = three('quorum');
    const last = await leader(cluster);
    expect(await cluster.ask(last, 'SET a 1')).toBe('OK');
    for (const node of cluster.nodes) if (node !== last) cluster.crash(node, 'kill');
    const asked = cluster.world.now;
    const lines = ['SET a 2', 'GET a', 'BEGIN', 'COUNT'];
    const replies: (string | undefined)[] = [];
    const tookMs: number[] = [];
    for (const [i, line] of lines.entries())
      cluster.client(last).send(line, (reply) => {
        replies[i] = reply;
        tookMs.push(cluster.world.now - asked);
      });
    expect(await cluster.world.play(() => tookMs.length === lines.length, 6_000)).toBe(true);
    expect(replies[0]).toMatch(/^UNKNOWN timeout /);
    for (const reply of replies.slice(1)) expect(reply).toMatch(/^ERR (timeout|no-leader) /);
    // The node checks once a tick, and the reply takes a moment to arrive.
    expect(Math.max(...tookMs)).toBeLessThan(5_000 + 200);
    expect(JSON.parse((await cluster.ask(last, 'STATUS'))!)).toMatchObject({ leader: null });
  });
});

describe('a single node in a simulated world', () => {
  function one(kind: 'wasm' | 'js' = 'wasm'): { cluster: SimCluster; node: SimNode } {
    const cluster = new SimCluster('single', [kind]);
    cluster.startAll();
    return { cluster, node: cluster.nodes[0]! };
  }
  const number = (status: string | undefined, name: string): number =>
    Number(new RegExp(`"${name}":(\\d+)`).exec(status!)![1]);

  it('rolls back a transaction that is idle for 30 s, but not an active transaction', async () => {
    const { cluster, node } = one();
    const [idle, used] = [cluster.client(node), cluster.client(node)];
    for (const client of [idle, used])
      for (const line of ['BEGIN', 'SET a 1']) expect(await client.ask(line)).toBe('OK');
    await cluster.world.play(() => false, 29_000);
    expect(await used.ask('GET a')).toBe('"1"');
    expect(number(await cluster.ask(node, 'STATUS'), 'transactions')).toBe(2);
    await cluster.world.play(() => false, 2_500);
    expect(number(await cluster.ask(node, 'STATUS'), 'transactions')).toBe(1);
    expect(await idle.ask('COMMIT')).toMatch(/^ERR aborted the transaction was idle for too long/);
    expect(await used.ask('COMMIT')).toBe('OK');
  });

  it('batches the writes of many clients into few entries', async () => {
    const { cluster, node } = one();
    expect(await cluster.ask(node, 'SET a 1')).toBe('OK');
    const before = number(await cluster.ask(node, 'STATUS'), 'commit');
    let replies = 0;
    for (let i = 0; i < 300; i++)
      cluster.client(node).send(`SET k${i} 1`, (reply) => (replies += Number(reply === 'OK')));
    expect(await cluster.world.play(() => replies === 300, 5_000)).toBe(true);
    expect(number(await cluster.ask(node, 'STATUS'), 'commit') - before).toBeLessThan(60);
  });

  it('stops with an out-of-memory error, without replying to clients, when an entry does not fit in its store', async () => {
    const { cluster, node } = one('js');
    expect(await cluster.ask(node, 'SET a 1')).toBe('OK');
    const client = cluster.client(node);
    vi.spyOn(JsStore.prototype, 'apply').mockReturnValue('no-memory');
    const replies: (string | undefined)[] = [];
    client.send('SET a 2', (reply) => replies.push(reply));
    expect(await cluster.world.play(() => node.failure !== undefined && client.closed, 5_000)).toBe(true);
    expect(node.failure).toMatch(/out of memory: entry \d+ does not fit; give this node more and start it again/);
    expect(replies).toEqual([undefined]);
  });

  it('resumes writing by itself when a full disk gets free space', async () => {
    const cluster = new SimCluster('full', ['js'], { requestTimeoutMs: 2_000, segmentBytes: 8_192 });
    cluster.startAll();
    const [node] = cluster.nodes as [SimNode];
    expect(await cluster.ask(node, 'SET a 1')).toBe('OK');
    node.disk.capacity = 1;
    const value = 'x'.repeat(3_000);
    let reply: string | undefined = 'OK';
    for (let n = 0; reply === 'OK' && n < 20; n++) reply = await cluster.ask(node, `SET a ${value}`);
    expect(reply).toMatch(/^ERR disk-full /);
    node.disk.capacity = Number.POSITIVE_INFINITY;
    await cluster.world.play(() => false, 2_000);
    expect(await cluster.ask(node, 'SET a 2')).toBe('OK');
    cluster.assertHealthy();
  });
});
