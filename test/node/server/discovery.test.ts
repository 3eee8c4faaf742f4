/** How Redis clients find the leader when the one that they used has died. */

import { expect, it } from 'vitest';
import { versions } from '../../../src/core/store/store.js';
import { clusterCommands } from '../../../src/node/server/commands/discovery.js';
import type { Request } from '../../../src/node/server/commands/handler.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { fake } from '../../support/fake.js';

it('after the leader dies, clients learn the new leader, and no dead member is reported as alive', async () => {
  const cluster = new SimCluster('discovery', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const dead = await cluster.leader();
  const others = cluster.nodes.filter((node) => node !== dead);
  while (!(await cluster.ask(others[0]!, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
    await cluster.sleep(50);
  const clients = others.map((node) => cluster.client(node, 'resp'));
  const [, slots] = await Promise.all(clients.map((client) => client.ask('CLUSTER SLOTS')));
  expect(slots).toContain(dead.host.name);
  cluster.kill(dead);
  await cluster.sleep(5);
  const lines = ['SENTINEL GET-MASTER-ADDR-BY-NAME any', 'CLUSTER SLOTS', 'CLUSTER NODES', 'SENTINEL REPLICAS any'];
  const replies = await Promise.all(clients.flatMap((client) => lines.map((line) => client.ask(line))));
  const leader = await cluster.leader();
  expect(leader).not.toBe(dead);
  replies.forEach((reply, i) => {
    const asked = i % lines.length;
    if (asked === 0) expect(reply).toContain(leader.host.name);
    if (asked < 2) expect(reply).not.toContain(dead.host.name);
    else expect(reply).toMatch(asked === 2 ? /slave,fail/ : /slave,s_down,disconnected/);
  });
});

it('a partitioned node answers CLUSTERDOWN promptly, so that clients try another node', async () => {
  const cluster = new SimCluster('cut off', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  await cluster.leader();
  const [alone] = cluster.nodes as [(typeof cluster.nodes)[0]];
  const client = cluster.client(alone, 'resp');
  while (!(await client.ask('CLUSTER SLOTS'))?.startsWith('[')) await cluster.sleep(50);
  cluster.partition(alone);
  await cluster.sleep(2_000);
  const began = cluster.now;
  expect(await client.ask('CLUSTER SLOTS')).toMatch(/^ERR CLUSTERDOWN /);
  expect(cluster.now - began).toBeLessThan(3_000);
});

it('a node runs one leader lookup at a time, however many clients wait', async () => {
  let now = 0;
  let looks = 0;
  const after = (ms: number, callback: () => void) => {
    looks++;
    now += ms;
    setImmediate(callback);
    return {};
  };
  const replica = {
    id: 1,
    now: () => now,
    consensus: { leader: 0 },
    links: { isUp: () => false },
    env: { timers: { after } },
    roster: { members: [] },
    options: { id: 1, electionMs: [100, 200] as const },
    address: 'a:1',
  };
  const request = fake<Request>({ node: { ...replica, replica }, args: ['CLUSTER', 'SLOTS'] });
  const replies = await Promise.all(Array.from({ length: 1_000 }, () => clusterCommands.slots!(request)));
  expect(new Set(replies).size).toBe(1);
  expect(looks).toBe(60);
});
