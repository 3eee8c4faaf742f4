/** `--moved`: members at new addresses, and copies of directories that must not pass for them. */
import { describe, expect, it } from 'vitest';
import type { NodeObserver } from '../../../../src/core/config/observer.js';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { LostEntriesError } from '../../../../src/core/raft/invariant.js';
import { readNote } from '../../../../src/core/replica/membership/notes.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { SimDisk } from '../../../../src/shared/env/sim-disk.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { idleObserver } from '../../../support/observer.js';
import { statusOf, wipe } from '../../../support/sim-clusters.js';
import { refuseNotes } from './full-disk.js';
import { addressesOf, copyOf, hasLogged, movedAmong, relocate, startAgain } from './moving.js';

async function begun(seed: string, size = 3, prepare?: (cluster: SimCluster) => void): Promise<SimCluster> {
  const cluster = new SimCluster(seed, Array(size).fill('js'));
  prepare?.(cluster);
  cluster.startAll();
  for (const node of cluster.nodes) expect(await cluster.ask(node, 'SET begun 1')).toBe('OK');
  return cluster;
}

function move(cluster: SimCluster, hosts: Record<number, string>, options: Partial<NodeOptions> = {}): SimNode[] {
  const nodes = relocate(cluster, hosts);
  for (const node of nodes) startAgain(cluster, node, { ...movedAmong(cluster.nodes), ...options });
  return nodes;
}

const recorded = (cluster: SimCluster, nodes: readonly SimNode[]) =>
  cluster.until(() => nodes.every((node) => hasLogged(node, 'its next start needs no --moved')));

/** Each of these nodes has the old data, takes writes, and lists the present addresses. */
async function expectServing(cluster: SimCluster, nodes: readonly SimNode[] = cluster.nodes): Promise<void> {
  for (const node of nodes) {
    expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
    expect(await cluster.ask(node, 'SET after 1')).toBe('OK');
    expect((await statusOf(cluster, node)).members).toMatchObject(addressesOf(cluster.nodes));
  }
}

async function failureOf(cluster: SimCluster, node: SimNode): Promise<string> {
  await cluster.until(() => node.failure !== undefined);
  return node.failure!;
}

const allAway = { 1: 'new1', 2: 'new2', 3: 'new3' };

describe('--moved', () => {
  it('retries writing its marker files after a disk-full error, and completes the move only afterwards', async () => {
    const cluster = await begun('full disk');
    const node = relocate(cluster, { 2: 'new2' })[0]!;
    node.disk.unlink('/data/others');
    const freeSpace = refuseNotes(cluster.nodes, 'moved', 'left', 'others');
    startAgain(cluster, node, movedAmong(cluster.nodes));
    await cluster.until(() => hasLogged(node, 'cannot write /data/moved') || hasLogged(node, 'needs no --moved'));
    await expectServing(cluster);
    expect(hasLogged(node, 'needs no --moved')).toBe(false);
    freeSpace();
    await recorded(cluster, [node]);
    expect(readNote(node.disk, '/data', 'moved')[1]).toBe('new2:8080');
    await cluster.until(() => node.disk.exists('/data/others') && cluster.node(1).disk.exists('/data/left'));
  });

  it.each([
    ['one of three', 3, { 2: 'new2' }],
    ['two of three', 3, { 1: 'new1', 3: 'new3' }],
    ['all three', 3, allAway],
    ['one of two', 2, { 1: 'new1' }],
    ['the only member', 1, { 1: 'new1' }],
  ])('moves %s, and the next start needs no flag', async (name, size, hosts) => {
    const cluster = await begun(name, size);
    await recorded(cluster, move(cluster, hosts));
    await expectServing(cluster);
    for (const node of cluster.nodes) startAgain(cluster, node, { peers: undefined });
    await expectServing(cluster);
  });

  it('records swapped addresses in one entry', async () => {
    const cluster = await begun('swap');
    await recorded(cluster, move(cluster, { 1: 'node2', 2: 'node1' }));
    await expectServing(cluster);
    const entries = cluster.nodes.flatMap(({ lines }) => lines.filter((line) => line.includes('records the move')));
    expect(entries).toEqual([expect.stringContaining('node 1 at node2:8080, node 2 at node1:8080')]);
  });

  it('an address that another member still uses is not recorded, and the reason is logged', async () => {
    const cluster = await begun('taken', 5);
    cluster.kill(cluster.node(5));
    const [four] = relocate(cluster, { 4: 'node5' });
    startAgain(cluster, four!, { moved: true, peers: undefined, join: ['node1:8080'] });
    await cluster.until(() => hasLogged(four!, 'node5:8080 is still the address of node 5'));
    const five = copyOf(cluster, cluster.node(5), 'new5');
    cluster.nodes[4] = five;
    startAgain(cluster, five, movedAmong(cluster.nodes));
    await recorded(cluster, [four!, five]);
    await expectServing(cluster);
  });

  it("connects all members when each is given only one peer's new address, so that any member may then fail", async () => {
    const cluster = await begun('one hint');
    const [one, ...others] = relocate(cluster, allAway);
    startAgain(cluster, one!, { moved: true, peers: undefined, join: ['new2:8080'] });
    for (const node of others) startAgain(cluster, node, { moved: true, peers: undefined, join: ['new1:8080'] });
    await recorded(cluster, cluster.nodes);
    cluster.kill(one!);
    await cluster.sleep(2_000);
    await expectServing(cluster, others);
  });

  it('a move succeeds while another member is down, and that member learns of the move later', async () => {
    const cluster = await begun('one down', 5);
    cluster.kill(cluster.node(1));
    await recorded(cluster, move(cluster, { 5: 'new5' }));
    startAgain(cluster, cluster.node(5), { peers: undefined });
    cluster.restart(cluster.node(1));
    await expectServing(cluster);
  });

  it('lets a member move back, even if a peer saw only the start of its first move', async () => {
    const cluster = await begun('and back', 5);
    const [away] = move(cluster, { 5: 'new5' });
    const witness = cluster.node(1);
    await cluster.until(() => witness.disk.exists('/data/left'));
    cluster.kill(witness);
    await recorded(cluster, [away!]);
    await recorded(cluster, move(cluster, { 5: 'node5' }));
    startAgain(cluster, cluster.node(5), {});
    cluster.restart(witness);
    await expectServing(cluster);
    expect(hasLogged(witness, 'has moved away')).toBe(false);
  });

  it("the moved node's certificate needs to name only the new host", async () => {
    const policy = { dials: true, isRequired: true, asksClients: false, expires: Date.UTC(2100, 0) };
    const forHost = (host: string) => ({ ...policy, certificate: { holder: host, uris: [], hosts: [host] } });
    const cluster = await begun('hosts', 3, (made) => {
      made.tlsOf = ({ host }) => forHost(host.name);
      made.clientTls = forHost('clients');
    });
    const [three] = relocate(cluster, { 3: 'first3' });
    three!.tls = forHost('other');
    startAgain(cluster, three!, movedAmong(cluster.nodes));
    await cluster.until(() => hasLogged(three!, 'the certificate of other is not for node 3 at first3'));
    three!.tls = undefined;
    startAgain(cluster, three!, movedAmong(cluster.nodes));
    await recorded(cluster, [three!]);
    await recorded(cluster, move(cluster, allAway));
    await expectServing(cluster);
  });
});

describe('a moved node', () => {
  it('dials only the given addresses, so nodes started from copied data directories never contact the original cluster', async () => {
    const cluster = await begun('drill');
    const copies = [1, 2].map((id) => copyOf(cluster, cluster.node(id), `drill${id}`));
    const packets = new Set<string>();
    cluster.world.observe = (_time, _host, what) => void packets.add(what);
    for (const copy of copies) cluster.start(copy, movedAmong(copies));
    await cluster.until(() => copies.every((copy) => hasLogged(copy, 'has no link from node 3')));
    expect(packets).toContain('packet drill1 drill2');
    expect([...packets].filter((what) => /drill\d node/.test(what))).toEqual([]);
    expect(await cluster.ask(copies[0]!, 'SET drill 1')).toMatch(/^ERR no-leader/);
  });

  it('contacts no recorded address, even when it finds that it is an old copy', async () => {
    const cluster = await begun('old copy', 2);
    const copy = copyOf(cluster, cluster.node(2), 'drill2');
    const packets: string[] = [];
    cluster.world.observe = (_time, _host, what) => void packets.push(what);
    cluster.start(copy, { moved: true, peers: undefined, join: ['nowhere:8080'] });
    await cluster.until(() => copy.running !== undefined);
    (copy.running as NodeRuntime).replica.fail(new LostEntriesError());
    expect(await failureOf(cluster, copy)).toContain('lacks entries');
    expect(packets.filter((what) => /drill2 node/.test(what))).toEqual([]);
  });

  it('does not link to a given address that belongs to another cluster, and keeps its data', async () => {
    const cluster = await begun('foreign');
    const foreign = copyOf(cluster, cluster.node(1), 'foreign');
    foreign.disk = new SimDisk(foreign.diskOptions);
    cluster.start(foreign, { peers: undefined });
    expect(await cluster.ask(foreign, 'SET foreign 1')).toBe('OK');
    const [three] = move(cluster, { 3: 'new3' }, { peers: undefined, join: ['foreign:8080'] });
    await cluster.sleep(10_000);
    expect(hasLogged(three!, 'the node at foreign:8080 belongs to another cluster')).toBe(true);
    expect(hasLogged(foreign, 'node 3')).toBe(false);
    startAgain(cluster, three!, movedAmong(cluster.nodes));
    await recorded(cluster, [three!]);
    await expectServing(cluster);
  });

  it.each([
    [
      'without the flag',
      { peers: undefined, advertise: 'new3:8080' },
      /knows node 3 at node3:8080, not at new3:8080; .*--moved/,
    ],
    ['without hints', { peers: undefined, moved: true }, /--moved needs --peers or --join/],
  ])('does not start %s', async (name, options, error) => {
    const cluster = await begun(name);
    const [three] = relocate(cluster, { 3: 'new3' });
    startAgain(cluster, three!, options);
    expect(await failureOf(cluster, three!)).toMatch(error);
  });

  it('changes no recorded address without --moved, and suggests the flag', async () => {
    const cluster = await begun('no flag');
    const [three] = move(cluster, { 3: 'new3' }, { moved: false });
    await cluster.sleep(5_000);
    expect(hasLogged(three!, 'at node3:8080, and connects to it only there; start it with --moved')).toBe(true);
    expect((await statusOf(cluster, cluster.node(1))).members).toMatchObject(cluster.peers);
  });

  it('bootstraps no cluster on an empty directory', async () => {
    const cluster = await begun('empty');
    const [one] = relocate(cluster, { 1: 'new1' });
    wipe(one!);
    startAgain(cluster, one!, movedAmong(cluster.nodes));
    expect(await failureOf(cluster, one!)).toContain('--moved needs the data directory of a member');
  });
});

describe('a node started from a copy of a data directory', () => {
  /** Node 3 still has its links, and its vote. */
  async function expectUndisturbed(cluster: SimCluster): Promise<void> {
    expect(hasLogged(cluster.node(3), 'refused by')).toBe(false);
    cluster.kill(cluster.node(1));
    await cluster.sleep(2_000);
    await expectServing(cluster, cluster.nodes.slice(1));
  }

  it('stops if any member can still reach the original node', async () => {
    const cluster = await begun('answers');
    const [one, two, three] = cluster.nodes as [SimNode, SimNode, SimNode];
    cluster.world.network.partition([two.host], [three.host]);
    const copy = copyOf(cluster, three, 'copy');
    cluster.start(copy, movedAmong([one, two, copy]));
    expect(await failureOf(cluster, copy)).toContain('node 3 still answers at node3:8080, as node 1 says');
    cluster.heal();
    await expectUndisturbed(cluster);
  });

  it('does not displace the original node when started without --moved', async () => {
    const cluster = await begun('no flag');
    const copy = copyOf(cluster, cluster.node(3), 'copy');
    cluster.start(copy, { peers: undefined });
    await cluster.sleep(5_000);
    cluster.kill(copy);
    await expectUndisturbed(cluster);
  });

  it('cannot form a second majority while its original is partitioned', async () => {
    const cluster = await begun('two majorities');
    const [one, two, three] = cluster.nodes as [SimNode, SimNode, SimNode];
    const copy = copyOf(cluster, three, 'copy');
    cluster.world.network.partition([one.host, three.host], [two.host, copy.host]);
    cluster.start(copy, movedAmong([one, two, copy]));
    await cluster.sleep(15_000);
    expect(await cluster.ask(three, 'SET side original')).toBe('OK');
    expect(await cluster.ask(copy, 'SET side copy')).toMatch(/^ERR no-leader/);
  });

  /**
   * Node 3 does something after the copy was made, and is cut off. `helper` is the node with which it did it, and
   * `other` knows nothing of it. The two cannot reach each other, so no leader clears the copy.
   */
  async function behindOriginal(seed: string, options: Partial<NodeOptions> = {}) {
    const cluster = await begun(seed);
    const [helper, other, original] = cluster.nodes as [SimNode, SimNode, SimNode];
    const copy = copyOf(cluster, original, 'copy');
    cluster.partition(other);
    // The restart brings an election, which needs the vote of the original.
    startAgain(cluster, helper, {});
    await cluster.sleep(3_000);
    expect(await cluster.ask(helper, 'SET late 1')).toBe('OK');
    cluster.partition(original);
    cluster.world.network.partition([copy.host], [original.host]);
    await cluster.sleep(3_000);
    cluster.start(copy, { ...movedAmong([helper, other, copy]), ...options });
    return { cluster, helper, other, original, copy };
  }

  it('cannot help elect a leader that lacks entries which the original acknowledged', async () => {
    const { cluster, helper, other, copy } = await behindOriginal('acknowledged');
    await cluster.until(() => copy.disk.exists('/data/moved'));
    cluster.world.network.partition([helper.host], [copy.host]);
    await cluster.sleep(10_000);
    expect(await cluster.ask(other, 'GET late')).toMatch(/^ERR no-leader/);
    cluster.heal();
    await cluster.sleep(3_000);
    expect(await cluster.ask(other, 'GET late')).toBe('"1"');
  });

  it('casts no vote in a term in which the original may have voted', async () => {
    const starts: object[] = [];
    const began: NodeObserver['began'] = ({ term, vote }) => void starts.push({ term, vote });
    const { cluster, helper } = await behindOriginal('voteResponse', { observer: { ...idleObserver, began } });
    const { term } = await statusOf(cluster, helper);
    await cluster.until(() => starts.length > 0);
    expect(starts).toEqual([{ term, vote: 3 }]);
  });

  it('once a member has accepted the copy, the original node is refused, even after restarts', async () => {
    const { cluster, helper, other, original, copy } = await behindOriginal('fenced');
    await cluster.until(() => copy.disk.exists('/data/moved'));
    cluster.kill(copy);
    startAgain(cluster, helper, {});
    for (let starts = 0; starts < 3; starts++) {
      startAgain(cluster, original, {});
      await cluster.until(() => original.running !== undefined);
    }
    cluster.heal();
    cluster.partition(other);
    await cluster.sleep(5_000);
    expect(await cluster.ask(original, 'SET again 1')).toMatch(/^ERR no-leader/);
    expect(hasLogged(original, 'node 3 has moved away from node3:8080')).toBe(true);
  });

  it('the original node stops when it reconnects, and keeps its data', async () => {
    const cluster = await begun('returns');
    const original = cluster.node(3);
    cluster.partition(original);
    const copy = copyOf(cluster, original, 'copy');
    cluster.nodes[2] = copy;
    cluster.start(copy, movedAmong(cluster.nodes));
    await recorded(cluster, [copy]);
    cluster.heal();
    expect(await failureOf(cluster, original)).toContain('node 3 stops: it has moved to copy:8080');
    await expectServing(cluster);
    expect(original.disk.exists('/data/founding')).toBe(true);
  });
});
