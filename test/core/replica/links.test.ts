/** What a node logs about its links: no line that is of no use, and the reason for each loss. */
import { describe, expect, it } from 'vitest';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { initialMembers, kinds, three } from '../../support/sim-clusters.js';

const told = (node: SimNode): string[] => node.lines.map((line) => line.replace(/^\S+ /, ''));
const warnings = (node: SimNode): string[] => told(node).filter((line) => line.startsWith('warn'));

describe("a node's log output", () => {
  it('has no warnings or link flapping messages when a cluster starts', async () => {
    for (const seed of ['a', 'b', 'c', 'd', 'e', 'f']) {
      const cluster = await three(`begins ${seed}`);
      await cluster.sleep(1_000);
      for (const node of cluster.nodes.slice(0, 3)) {
        expect(warnings(node)).toEqual([]);
        const links = told(node).filter((line) => /^info .*(link|refused)/.test(line));
        const others = [1, 2, 3].filter((id) => id !== node.id);
        expect(links.sort()).toEqual(others.map((id) => `info linked to node ${id}`));
      }
    }
  });

  it('reports why a link was lost, and reports only once why reconnecting fails', async () => {
    const cluster = await three('lost');
    const leader = await cluster.leader();
    const lost = cluster.nodes.find((node) => node !== leader)!;
    cluster.kill(lost);
    await cluster.sleep(60_000);
    expect(warnings(leader)).toEqual([
      `warn lost the link to node ${lost.id}: closed by the other side`,
      `warn no link to node ${lost.id} at node${lost.id}:8080 for 10 s: nothing listens there (ECONNREFUSED)`,
    ]);
    cluster.restart(lost);
    await cluster.until(() => told(leader).at(-1) === `info linked to node ${lost.id}`);
    cluster.powerOff(lost);
    await cluster.until(() => warnings(leader).length > 2);
    expect(warnings(leader)[2]).toBe(`warn lost the link to node ${lost.id}: timed out: nothing was heard for 2 s`);
  });

  it("reports a peer's host name that does not resolve, even before the cluster is bootstrapped", async () => {
    const cluster = new SimCluster('typo', kinds);
    const [first, second] = initialMembers(cluster).peers;
    const peers = [first!, second!, { id: 3, address: 'nodd3:8080' }];
    for (const id of [1, 2]) cluster.start(cluster.node(id), { peers });
    await cluster.sleep(30_000);
    for (const id of [1, 2])
      expect(warnings(cluster.node(id))).toEqual([
        'warn no link to node 3 at nodd3:8080 for 10 s: its name has no address (ENOTFOUND)',
      ]);
  });
});
