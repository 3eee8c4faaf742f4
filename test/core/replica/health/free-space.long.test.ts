/**
 * Full disks: the cluster refuses writes with a definite error while a majority has no space. Reads go on, and the
 * cluster recovers by itself.
 */
import { describe, expect, it } from 'vitest';
import { SECTOR } from '../../../../src/core/log/segments/sector.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { simulate } from '../../../../src/testing/sim/sim.js';
import { change } from '../../../support/sim-clusters.js';
import { files } from '../../../support/snapshots.js';

const value = 'v'.repeat(900);

function three(seed: string, options = {}): { cluster: SimCluster; nodes: [SimNode, SimNode, SimNode] } {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], { segmentBytes: 65_536, ...options });
  cluster.startAll();
  return { cluster, nodes: cluster.nodes as [SimNode, SimNode, SimNode] };
}

function fill(node: SimNode): void {
  node.disk.capacity = 0;
}

function free(node: SimNode): void {
  node.disk.capacity = Number.POSITIVE_INFINITY;
}

/** Leaves this many bytes free. */
function leave(node: SimNode, bytes: number): void {
  const much = 2 ** 40;
  node.disk.capacity = much;
  node.disk.capacity = much - node.disk.free('/data') + bytes;
}

/** Bytes at the end of the last segment that still hold the pattern with which the log fills a new one. */
function unusedBytes(node: SimNode): number {
  const bytes = Buffer.from(node.disk.content(`/data/${files(node, '.seg').at(-1)}`));
  let end = bytes.length;
  while (bytes.toString('latin1', end - SECTOR, end - SECTOR + 4) === 'DLFP') end -= SECTOR;
  return bytes.length - end;
}

/** Writes until the node refuses. Returns the number of writes that it accepted. */
async function writeUntilFull(cluster: SimCluster, node: SimNode): Promise<number> {
  const client = cluster.client(node);
  for (let taken = 0; taken < 1_000; taken++) {
    const reply = await client.ask(`SET key${taken} ${value}`, 20_000);
    if (reply === 'OK') continue;
    expect(reply).toMatch(/^ERR disk-full /);
    client.close();
    return taken;
  }
  throw new Error('no write was refused');
}

/** A follower whose disk was full during `count` writes of `bytes` each, which are spread over `keys` keys. */
async function fullFollower({ bytes, count, keys }: Record<'bytes' | 'count' | 'keys', number>, options = {}) {
  const cluster = new SimCluster('backlog', ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  await cluster.sleep(1_000);
  leave(follower, 0);
  const client = cluster.client(leader);
  for (let i = 0; i < count; i++, await cluster.sleep(10))
    expect(await client.ask(`SET key${i % keys} ${'v'.repeat(bytes)}`)).toBe('OK');
  await cluster.sleep(5_000);
  return { cluster, follower };
}

describe('a small disk', () => {
  it('a follower that was full during 25 MB of writes catches up with 8 MiB of free space', async () => {
    const cluster = new SimCluster('backlog', ['wasm', 'wasm', 'wasm'], {});
    cluster.startAll();
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader)!;
    await cluster.sleep(1_000);
    fill(follower);
    const client = cluster.client(leader);
    for (let i = 0; i < 250; i++, await cluster.sleep(10))
      expect(await client.ask(`SET key${i % 5} ${'v'.repeat(100_000)}`)).toBe('OK');
    leave(follower, 8 * 1024 ** 2);
    await cluster.sleep(5_000);
    expect(await cluster.ask(follower, 'SET a b')).toBe('OK');
  });

  it.each([
    [900, 1_500],
    [900, 3_000],
    [40_000, 60],
    [70_000, 250],
    [100_000, 12],
    [100_000, 250],
    [600_000, 40],
    [3_000_000, 8],
  ])('a full follower that has missed overwrites of %i bytes, %i times, catches up with the space that it asks for', async (bytes, count) => {
    const { cluster, follower } = await fullFollower({ bytes, count, keys: 1 });
    const warnings = follower.lines.filter((line) => line.includes('is full: '));
    expect(warnings.length).toBeLessThan(6);
    const neededMiB = Number(/([\d.]+) MiB more are needed/.exec(warnings.at(-1)!)?.[1] ?? 0);
    leave(follower, follower.disk.free('/data') + neededMiB * 1024 ** 2);
    await cluster.sleep(5_000);
    expect(await cluster.ask(follower, 'SET a b')).toBe('OK');
  });

  it.each([
    [3_000_000, 8, 5, {}],
    [100_000, 400, 400, {}],
    // It needs the leader's snapshot.
    [3_000_000, 60, 60, {}],
    // It gets all of them as entries.
    [3_000_000, 60, 60, { snapshotLogBytes: 1024 ** 3 }],
  ])('a full follower that has missed values of %i bytes, %i of them in %i keys, asks again if it needs more (%o)', async (bytes, count, keys, options) => {
    const { cluster, follower } = await fullFollower({ bytes, count, keys }, options);
    for (let round = 0; (await cluster.ask(follower, 'SET a b')) !== 'OK'; round++) {
      const warnings = follower.lines.splice(0).filter((line) => / warn .*(more are needed|it needs)/.test(line));
      expect([round < 4, warnings.length > 0]).toEqual([true, true]);
      const [, more, total] = /([\d.]+) MiB more are needed|it needs ([\d.]+) MiB/.exec(warnings.at(-1)!)!;
      // The figures are rounded.
      leave(follower, (more ? follower.disk.free('/data') : 0) + (Number(more ?? total) + 1) * 1024 ** 2);
      await cluster.sleep(65_000);
    }
    expect(await cluster.ask(follower, 'COUNT')).toBe(`(integer) ${keys + 1}`);
  });

  it('a follower does not repeat its warning each time that another program fills its disk', async () => {
    const cluster = new SimCluster('hover', ['wasm', 'wasm', 'wasm'], {});
    cluster.startAll();
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader)!;
    const client = cluster.client(leader);
    for (let second = 0; second < 600; second++, await cluster.sleep(1_000)) {
      if (second % 40 === 1) leave(follower, 0);
      if (second % 40 === 36) leave(follower, 3 * 1024 ** 2);
      expect(await client.ask(`SET key${second % 5} ${'v'.repeat(20_000)}`, 20_000)).toBe('OK');
    }
    expect([1, 2, 3]).toContain(follower.lines.filter((line) => line.includes('is full: ')).length);
  });

  it('a follower does not ask for more once it has got enough space', async () => {
    const { cluster, follower } = await fullFollower({ bytes: 100_000, count: 250, keys: 5 });
    follower.lines.length = 0;
    leave(follower, 8 * 1024 ** 2);
    await cluster.sleep(5_000);
    expect(await cluster.ask(follower, 'SET a b')).toBe('OK');
    expect(follower.lines.filter((line) => line.includes('is full: '))).toEqual([]);
  });

  it.each([
    100_000, 1_000_000,
  ])('a single node logs "disk full" only once while values of %i bytes are repeatedly set and deleted', async (bytes) => {
    const cluster = new SimCluster('hovering', ['wasm'], { segmentBytes: 16 * 1024 ** 2 });
    cluster.node(1).disk.capacity = 12 * 1024 ** 2;
    cluster.startAll();
    const node = await cluster.leader();
    const client = cluster.client(node);
    const told = (text: string) => node.lines.filter((line) => line.includes(text)).length;
    let next = 0;
    for (let round = 0; round < 6; round++) {
      while ((await client.ask(`SET key${next} ${'v'.repeat(bytes)}`)) === 'OK') next++;
      await cluster.sleep(2_000);
      await client.ask(`DEL key${--next} key${--next}`);
      await cluster.sleep(2_000);
    }
    expect([told('refused; free some space'), told('free space again')]).toEqual([1, 0]);
    expect(told('is full: ')).toBeLessThan(2);
    fill(node);
    await writeUntilFull(cluster, node);
    expect(JSON.parse((await client.ask('STATUS'))!).disk).toEqual({ full: true, majorityFull: true });
    free(node);
    await cluster.sleep(100_000);
    expect(told('free space again')).toBe(1);
  });

  it('no write is refused while a small data set is overwritten repeatedly', async () => {
    for (const stores of [['wasm'], ['wasm', 'js', 'wasm']] as const) {
      const cluster = new SimCluster(`small ${stores.length}`, stores, { segmentBytes: 16 * 1024 ** 2 });
      for (const node of cluster.nodes) node.disk.capacity = 8.5 * 1024 ** 2;
      cluster.startAll();
      const client = cluster.client(await cluster.leader());
      const large = 'v'.repeat(10_000);
      for (let i = 0; i < 1_500; i++) expect(await client.ask(`SET key${i % 10} ${i}${large}`, 20_000)).toBe('OK');
      for (const node of cluster.nodes) expect(await cluster.ask(node, 'GET key9')).toBe(`"1499${large}"`);
      cluster.assertHealthy();
    }
  });

  it('a follower catches up on a backlog that is larger than its disk', async () => {
    const { cluster, nodes } = three('backlog', { segmentBytes: 16 * 1024 ** 2 });
    const leader = await cluster.leader();
    const small = nodes.find((node) => node !== leader)!;
    cluster.kill(small);
    const client = cluster.client(leader);
    for (let i = 0; i < 200; i++) expect(await client.ask(`SET key${i % 8} ${'v'.repeat(60_000)}`)).toBe('OK');
    small.disk.capacity = 6 * 1024 ** 2;
    cluster.restart(small);
    await cluster.sleep(5_000);
    // Now a majority needs its disk.
    cluster.kill(nodes.find((node) => node !== leader && node !== small)!);
    expect(await cluster.ask(small, 'SET after 1', 20_000)).toBe('OK');
    cluster.assertHealthy();
  });
});

describe('a small disk that hangs', () => {
  it('the node still serves writes that the other members have persisted', async () => {
    const { cluster, nodes } = three('hangs', { segmentBytes: 16 * 1024 ** 2 });
    const leader = await cluster.leader();
    const small = nodes.find((node) => node !== leader)!;
    leave(small, 16 * 1024 ** 2);
    await cluster.sleep(2_000);
    small.slowDisk(60_000, 60_000);
    expect(await cluster.ask(small, 'SET k v')).toBe('OK');
    expect(await cluster.ask(small, 'GET k')).toBe('"v"');
  });
});

describe('a member that receives a snapshot', () => {
  // Released clients leave a silent node, but pass a write's `disk-full` on to their caller.
  it('does not make clients fail while the snapshot does not fit', () =>
    simulate({ seed: 'unfit', options: { snapshotLogBytes: 1_000_000 } }, async (cluster) => {
      const leader = await cluster.leader();
      const far = cluster.nodes.find((node) => node !== leader)!;
      await cluster.sleep(1_000);
      cluster.kill(far);
      const loader = cluster.client(leader);
      for (let i = 0; i < 100; i++) expect(await loader.ask(`SET key${i} ${'v'.repeat(100_000)}`, 20_000)).toBe('OK');
      await cluster.sleep(60_000);
      leave(far, 4 * 1024 ** 2);
      cluster.restart(far);
      await cluster.until(() => far.lines.some((text) => text.includes('cannot take the snapshot')));
      for (let i = 0; i < 5; i++) await cluster.db({ nodes: [far, leader] }).set(`written${i}`, '1');
      expect(await loader.ask('COUNT written')).toBe('(integer) 5');
    }));

  it('compacts its own log to make disk space for the snapshot', async () => {
    const { cluster, nodes } = three('brought', { segmentBytes: 1_048_576 });
    const leader = await cluster.leader();
    const far = nodes.find((node) => node !== leader)!;
    const client = cluster.client(leader);
    for (let i = 0; i < 1_000; i++) expect(await client.ask(`SET key${i % 10} ${value}`, 20_000)).toBe('OK');
    cluster.kill(far);
    for (let i = 0; i < 1_500; i++) expect(await client.ask(`SET more${i} ${value}`, 20_000)).toBe('OK');
    // The snapshot has 1.4 MB. There is less space than that, even without the spare segment, until the node shortens
    // its log of a megabyte.
    leave(far, 200_000);
    leave(leader, 2_500_000);
    await cluster.until(() => leader.lines.some((text) => text.includes('took a snapshot')));
    cluster.restart(far);
    await cluster.until(() => far.lines.some((text) => text.includes('loaded the snapshot')));
    await cluster.sleep(2_000);
    expect((await cluster.status(far)).stateHash).toBe((await cluster.status(leader)).stateHash);
    cluster.assertHealthy();
  });
});

describe('a disk that is too small for the data', () => {
  it('writes that add data are refused until deletions have freed space', async () => {
    for (const stores of [['js'], ['wasm', 'js', 'wasm']] as const) {
      const cluster = new SimCluster(`outgrown ${stores.length}`, stores, { segmentBytes: 65_536 });
      for (const node of cluster.nodes) node.disk.capacity = 2_200_000;
      cluster.startAll();
      const client = cluster.client(await cluster.leader());
      const ask = (line: string): Promise<string | undefined> => client.ask(line, 20_000);
      for (let round = 0; round < 2; round++) {
        let taken = 0;
        while ((await ask(`SET ${round}-${taken} ${value}`)) === 'OK') taken++;
        expect(taken).toBeGreaterThan(300);
        await cluster.sleep(5_000);
        let more = 0;
        for (; (await ask(`SET ${round}-more${more} ${value}`)) === 'OK'; more++) expect(more).toBeLessThan(1_000);
        // One by one, as users do, and keys that do not exist too.
        for (let i = 0; i < taken; i++) expect(await ask(`DEL ${round}-${i}`)).toBe('(integer) 1');
        for (let i = 0; i < 300; i++) expect(await ask(`DEL absent${i}`)).toBe('(integer) 0');
        expect(await ask(`DEL ${Array.from({ length: more }, (_, i) => `${round}-more${i}`).join(' ')} x`)).toMatch(
          /^\(/,
        );
        await cluster.sleep(1_000);
        expect(await ask(`SET a${round} 1`)).toBe('OK');
      }
      expect(await ask('COUNT')).toBe('(integer) 2');
      cluster.assertHealthy();
    }
  });
});

describe('disks with space for small entries only', () => {
  it('every member refuses a large write at once, whichever node leads', async () => {
    const { cluster, nodes } = three('small entries');
    await cluster.leader();
    for (const node of nodes) leave(node, 700_000);
    // In the second round each leader already knows what the others have space for.
    for (const to of [1, 2, 3, 1, 2, 3]) {
      expect(await change(cluster, { request: 'transfer', to })).toEqual({ leader: to });
      await cluster.sleep(2_000);
      for (const node of nodes) {
        expect(await cluster.ask(node, `SET large ${'v'.repeat(900_000)}`, 20_000)).toMatch(/^ERR disk-full /);
        expect(await cluster.ask(node, 'SET small 1')).toBe('OK');
      }
    }
    cluster.assertHealthy();
  });
});

describe('a disk quota that the system does not report', () => {
  it('the node detects the quota and refuses more data until deletions free space', async () => {
    const cluster = new SimCluster('quota', ['js'], { segmentBytes: 1_048_576 });
    const [node] = cluster.nodes as [SimNode];
    node.disk.capacity = 8_000_000;
    node.disk.free = () => 1e12;
    cluster.startAll();
    const client = cluster.client(await cluster.leader());
    const ask = (line: string): Promise<string | undefined> => client.ask(line, 20_000);
    for (let i = 0; i < 1_000; i++) expect(await ask(`SET key${i % 10} ${value.repeat(20)}`)).toBe('OK');
    let taken = 0;
    while ((await ask(`SET more${taken} ${value}`)) === 'OK') taken++;
    expect(taken).toBeGreaterThan(2_000);
    for (let i = 0; i < taken / 2; i++) expect(await ask(`DEL more${i}`)).toBe('(integer) 1');
    await cluster.sleep(2_000);
    expect(await ask('SET a 1')).toBe('OK');
    cluster.assertHealthy();
  });
});

describe('a full disk', () => {
  it('a node starts and serves even if its last log segment is full', async () => {
    const cluster = new SimCluster('used up', ['wasm'], { segmentBytes: 16 * 1024 ** 2 });
    const node = cluster.node(1);
    node.disk.capacity = 16 * 1024 ** 2;
    cluster.startAll();
    const client = cluster.client(await cluster.leader());
    for (let i = 0; i < 250; i++) expect(await client.ask(`SET key${i} ${'v'.repeat(20_000)}`)).toBe('OK');
    await cluster.sleep(1_500);
    leave(node, 300_000);
    await cluster.sleep(2_500);
    for (let left = unusedBytes(node); left >= 2 * SECTOR; left = unusedBytes(node))
      for (let i = 0; i < left / (4 * SECTOR); i++) expect(await client.ask('DEL absent')).toBe('(integer) 0');
    cluster.kill(node);
    cluster.restart(node);
    await cluster.sleep(10_000);
    expect(await cluster.ask(node, 'DEL key1')).toBe('(integer) 1');
    cluster.assertHealthy();
  });

  it('writes resume after another program briefly fills the disk', async () => {
    const cluster = new SimCluster('a moment', ['wasm']);
    const [node] = cluster.nodes as [SimNode];
    cluster.startAll();
    const client = cluster.client(await cluster.leader());
    for (let i = 0; i < 200; i++) expect(await client.ask(`SET key${i} ${value}`)).toBe('OK');
    await cluster.sleep(3_000);
    // The write that was in flight ends with an error when there is plenty of free space again.
    node.diskDelayMs = [20, 20];
    Object.assign(node.disk, { capacity: 0, copies: true });
    const reply = client.ask('SET a 1', 20_000);
    await cluster.sleep(10);
    Object.assign(node.disk, { capacity: 2 ** 40, copies: false });
    expect(await reply).toBe('OK');
    await cluster.sleep(3_000);
    expect(await client.ask('SET a 2', 20_000)).toBe('OK');
    cluster.assertHealthy();
  });

  it('while a majority of disks are full, every node refuses writes but serves reads', async () => {
    const { cluster, nodes } = three('all full');
    expect(await cluster.ask(nodes[0], 'SET a 1')).toBe('OK');
    const leader = await cluster.leader();
    nodes.forEach(fill);
    const taken = await writeUntilFull(cluster, nodes.find((node) => node !== leader)!);
    for (const node of nodes) {
      expect(await cluster.ask(node, 'SET b 1')).toMatch(/^ERR disk-full /);
      expect(await cluster.ask(node, `GET key${taken - 1}`)).toBe(`"${value}"`);
      expect(await cluster.ask(node, 'GET b')).toBe('(nil)');
    }
    // Far longer than the timeout of a request: the cluster stays as it is.
    await cluster.sleep(30_000);
    expect(await cluster.ask(nodes[1], 'SET b 1')).toMatch(/^ERR disk-full /);
    nodes.forEach(free);
    await cluster.sleep(2_000);
    for (const node of nodes) expect(await cluster.ask(node, `SET b ${node.id}`)).toBe('OK');
    expect(await cluster.ask(nodes[0], 'COUNT')).toBe(`(integer) ${taken + 2}`);
    cluster.assertHealthy();
  });

  it('reads, including TTL reads, continue when a majority cannot write to disk at all', async () => {
    const { cluster, nodes } = three('not even in place');
    expect(await cluster.ask(nodes[0], 'SET a 1 PX 3600000')).toBe('OK');
    for (const { disk } of nodes) Object.assign(disk, { capacity: 0, copies: true });
    await cluster.sleep(20_000);
    let shown = 3_600_000;
    let slowest = 0;
    for (let i = 0; i < 9; i++) {
      const asked = cluster.now;
      const node = nodes[i % 3]!;
      const [left, value, begun] = await Promise.all(
        ['PTTL a', 'GET a', 'BEGIN'].map((line) => cluster.ask(node, line)),
      );
      expect([value, begun]).toEqual(['"1"', 'OK']);
      const now = Number(/^\(integer\) (\d+)$/.exec(left!)![1]);
      expect(now).toBeLessThanOrEqual(shown);
      shown = now;
      if (i >= 3) slowest = Math.max(slowest, cluster.now - asked);
    }
    expect(slowest).toBeLessThan(250);
    nodes.forEach(free);
    await cluster.sleep(3_000);
    expect(await cluster.ask(nodes[1], 'PTTL a')).toMatch(/^\(integer\) 35[67]\d{4}$/);
    cluster.assertHealthy();
  });

  it("one follower's full disk delays no client, and the follower catches up once it has space", async () => {
    const { cluster, nodes } = three('one full');
    const leader = await cluster.leader();
    const full = nodes.find((node) => node !== leader)!;
    fill(full);
    const client = cluster.client(full);
    for (let i = 0; i < 300; i++) expect(await client.ask(`SET key${i} ${value}`, 20_000)).toBe('OK');
    free(full);
    await cluster.sleep(5_000);
    const [one, other] = [await cluster.status(full), await cluster.status(leader)];
    expect(one.stateHash).toBe(other.stateHash);
    cluster.assertHealthy();
  });

  it('a follower that falls behind because its disk stays full refuses writes at once, and catches up later', async () => {
    const { cluster, nodes } = three('cut off', { snapshotLogBytes: 1_000_000 });
    const leader = await cluster.leader();
    const full = nodes.find((node) => node !== leader)!;
    fill(full);
    const client = cluster.client(full);
    const replies: (string | undefined)[] = [];
    let slowest = 0;
    while (!replies.at(-1)?.startsWith('ERR ')) {
      replies.push(await client.ask(`SET key${replies.length % 300} ${value}`, 20_000));
      expect(replies.length).toBeLessThan(5_000);
    }
    // Writes that were in flight may take effect. Later ones get an error at once, and take no effect.
    expect(replies.filter((reply) => reply !== 'OK').length).toBeLessThanOrEqual(3);
    expect(await cluster.ask(leader, 'SET news 1')).toBe('OK');
    for (const line of ['SET a 1', 'GET news', 'INCR a', 'BEGIN']) {
      const asked = cluster.now;
      expect(await client.ask(line, 20_000)).toMatch(/^ERR no-leader /);
      slowest = Math.max(slowest, cluster.now - asked);
    }
    expect(slowest).toBeLessThan(250);
    expect(await client.ask('ROLLBACK')).toBe('OK');
    expect(await client.ask('GET key1 STALE')).toContain(value);
    await cluster.sleep(60_000);
    const told = (node: SimNode) => node.lines.filter((line) => /snapshot of entry/.test(line) && !/debug/.test(line));
    expect(told(full).length + told(leader).length).toBeLessThan(12);
    free(full);
    await cluster.sleep(5_000);
    expect(await client.ask('GET news')).toBe('"1"');
    expect(await client.ask('INCR a')).toBe('(integer) 1');
    expect((await cluster.status(full)).stateHash).toBe((await cluster.status(leader)).stateHash);
    cluster.assertHealthy();
  });

  it('a follower with a full disk accepts writes while it keeps up, even if other members were slow', async () => {
    const { cluster, nodes } = three('held up');
    const leader = await cluster.leader();
    const [full, other] = nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    fill(full);
    const client = cluster.client(full);
    for (let i = 0; i < 200; i++) expect(await client.ask(`SET key${i} ${value}`, 20_000)).toBe('OK');
    other.diskDelayMs = [4_500, 4_500];
    const slow = client.ask('SET slow 1', 20_000);
    await cluster.sleep(1_000);
    other.diskDelayMs = [0.1, 0.5];
    expect(await slow).toBe('OK');
    expect(full.lines.join('\n')).toContain('it has fallen behind');
    await cluster.sleep(2_000);
    expect(await client.ask('INCR a', 20_000)).toBe('(integer) 1');
    expect(await client.ask('GET slow', 20_000)).toBe('"1"');
    cluster.assertHealthy();
  });

  it('a leader with a full disk transfers leadership to a member that has space', async () => {
    const { cluster, nodes } = three('leader full');
    const leader = await cluster.leader();
    fill(leader);
    const client = cluster.client(nodes.find((node) => node !== leader)!);
    const replies = new Set<string | undefined>();
    for (let i = 0; i < 300; i++) replies.add(await client.ask(`SET key${i} ${value}`, 20_000));
    await cluster.sleep(5_000);
    expect((await cluster.status(leader)).role).toBe('follower');
    expect([...replies]).toEqual(['OK']);
    free(leader);
    await cluster.sleep(5_000);
    const hashes = new Set(await Promise.all(nodes.map(async (node) => (await cluster.status(node)).stateHash)));
    expect(hashes.size).toBe(1);
    cluster.assertHealthy();
  });

  it('with two disks full and the third member down, writes get disk-full errors and no acknowledged write is lost', async () => {
    const { cluster, nodes } = three('two full');
    const leader = await cluster.leader();
    const [follower, down] = nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    expect(await cluster.ask(leader, 'SET a 1')).toBe('OK');
    cluster.kill(down);
    await cluster.sleep(3_000);
    fill(follower);
    const taken = await writeUntilFull(cluster, leader);
    cluster.restart(down);
    await cluster.sleep(5_000);
    expect(await cluster.ask(leader, 'SET b 1')).toBe('OK');
    expect(await cluster.ask(down, 'COUNT')).toBe(`(integer) ${taken + 2}`);
    cluster.assertHealthy();
  });

  it('a postponed snapshot is taken as soon as space is freed, before the log can use that space', async () => {
    const cluster = new SimCluster('room for a snapshot', ['wasm'], { segmentBytes: 65_536, snapshotLogBytes: 65_536 });
    cluster.startAll();
    const [node] = cluster.nodes as [SimNode];
    const client = cluster.client(await cluster.leader());
    let written = 0;
    const write = (): Promise<string | undefined> => client.ask(`SET key${written++ % 400} ${value}`, 20_000);
    while (written < 1_000) expect(await write()).toBe('OK');
    const busy = cluster.until(() => node.disk.list('/data').some((name) => /snap.*tmp$/.test(name)));
    let taking = false;
    void busy.then(() => {
      taking = true;
      fill(node);
    });
    while (!taking) await write();
    await cluster.until(() => node.lines.some((text) => text.includes('no space for a snapshot')));
    await cluster.sleep(1_000);
    expect(await write()).toMatch(/^ERR disk-full /);
    leave(node, 1_000_000);
    const freed = cluster.now;
    await cluster.sleep(1_200);
    while (cluster.now < freed + 12_000) {
      expect(await write()).toBe('OK');
      await cluster.sleep(10);
    }
    cluster.assertHealthy();
  });

  it('the leader drops the log entries that it had retained for a member receiving a snapshot', async () => {
    const { cluster, nodes } = three('kept log', { snapshotLogBytes: 65_536 });
    const leader = await cluster.leader();
    const [away, other] = nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    const client = cluster.client(other);
    const line = (i: number): string => `SET key${i % 100} ${value}`;
    cluster.kill(away);
    for (let i = 0; i < 1_000; i++) expect(await client.ask(line(i), 20_000)).toBe('OK');
    cluster.restart(away);
    const brought = (node: SimNode): boolean => node.lines.some((text) => text.includes('loaded the snapshot'));
    for (let i = 0; !brought(away); i++) expect(await client.ask(line(i), 20_000)).toBe('OK');
    leave(leader, 700_000);
    const end = cluster.now + 9_000;
    for (let i = 0; cluster.now < end; i++) expect(await client.ask(line(i), 20_000)).toBe('OK');
    expect((await cluster.status(leader)).role).toBe('leader');
    cluster.assertHealthy();
  });
});
