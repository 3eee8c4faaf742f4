/** Questions between members, around the restart of one of them. */
import { expect, it } from 'vitest';
import { realRandom } from '../../src/env/real-time.js';
import { Peers, type PeersHost } from '../../src/node/redis/peers.js';
import { SimCluster } from '../../src/sim/cluster.js';
import type { Answer, Question } from '../../src/transport/types.js';

it('PUBLISH does not wait for the time-out while a node that is back has its links in one direction', async () => {
  const cluster = new SimCluster('back', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  for (let round = 0; round < 5; round++) {
    cluster.kill(follower);
    await cluster.sleep(1_000 + 130 * round);
    cluster.restart(follower);
    await cluster.until(() => follower.running !== undefined);
    const clients = cluster.nodes.map((node) => cluster.client(node, 'resp'));
    for (const end = cluster.now + 500; cluster.now < end; await cluster.sleep(1)) {
      const since = cluster.now;
      await Promise.all(clients.map((client) => client.ask('PUBLISH c m')));
      expect(cluster.now - since).toBeLessThan(1_500);
    }
  }
});

/** One of two members, which answers with the first word of the question. Its messages stay in `sent`. */
function member(id: number) {
  const sent: (Question | Answer)[] = [];
  const host = {
    id,
    env: { random: realRandom, timers: { after: () => ({ cancel() {} }), defer() {} } },
    options: {},
    store: { crc32c: () => 0 },
    roster: { peers: [{ id: 3 - id }] },
    versions: { active: 2 },
    links: { send: (message: Question | Answer) => sent.push(message), isUp: () => true, flush() {} },
  };
  return { sent, peers: new Peers(host as unknown as PeersHost, ([word]) => word!) };
}

it('a node does not take the answer to a question from before its restart', async () => {
  const [before, after, asked] = [member(1), member(1), member(2)];
  void before.peers.askOne(2, ['old']);
  const answer = after.peers.askOne(2, ['new']);
  for (const question of [...before.sent, ...after.sent]) asked.peers.receive(question);
  for (const reply of asked.sent) after.peers.receive(reply);
  expect(await answer).toBe('new');
});
