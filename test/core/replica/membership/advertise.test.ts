/** `--advertise`: the address that others are told, and one list of `--peers` for all nodes. */
import { describe, expect, it } from 'vitest';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { initialMembers, kinds, voters } from '../../../support/sim-clusters.js';

function sameFlags(seed: string): SimCluster {
  const cluster = new SimCluster(seed, kinds);
  cluster.optionsOf = ({ id }) => ({ ...initialMembers(cluster), host: '0.0.0.0', advertise: `node${id}:8080` });
  return cluster;
}

describe('--advertise', () => {
  it('lets nodes that are not in --peers join with the same flags, and restart without a warning', async () => {
    const cluster = sameFlags('same flags');
    cluster.startAll();
    await voters(cluster, [1, 2, 3, 4, 5]);
    for (const node of cluster.nodes) cluster.kill(node);
    for (const node of cluster.nodes) cluster.restart(node);
    expect(await cluster.ask(cluster.node(5), 'SET a b')).toBe('OK');
    const members = JSON.parse((await cluster.ask(cluster.node(4), 'MEMBERS'))!);
    expect(members).toMatchObject(cluster.peers);
    expect(cluster.nodes.flatMap(({ lines }) => lines.filter((line) => line.includes('is ignored')))).toEqual([]);
  });

  it('may specify a port other than the listening port', async () => {
    const cluster = new SimCluster('mapped', ['js'], { advertise: 'outside:9000' });
    cluster.startAll();
    expect(await cluster.ask(cluster.node(1), 'SET a b')).toBe('OK');
    expect(await cluster.ask(cluster.node(1), 'MEMBERS')).toContain('"address":"outside:9000"');
  });

  it.each([
    ['other:8080', '--peers says that node 1 is at node1:8080, but --advertise is other:8080'],
    ['0.0.0.0:8080', '--advertise 0.0.0.0:8080 is not an address that other nodes can connect to'],
    ['[::]:8080', '--advertise [::]:8080 is not an address that other nodes can connect to'],
  ])('refuses %s', async (advertise, error) => {
    const cluster = sameFlags('refused');
    cluster.start(cluster.node(1), { advertise });
    await cluster.until(() => cluster.node(1).failure !== undefined);
    expect(cluster.node(1).failure).toContain(error);
  });
});
