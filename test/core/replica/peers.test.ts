/** Requests between members, around the restart of one of them. */

import { expect, it } from 'vitest';
import { Peers } from '../../../src/core/replica/peers/peer-requests.js';
import type { PeerMessage, PeerRequest, PeerResponse } from '../../../src/core/transport/types.js';
import { realRandom } from '../../../src/shared/env/real-time.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { fake } from '../../support/fake.js';

it('PUBLISH does not wait for the timeout while a restarted node is linked in only one direction', async () => {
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

/** One of two members, which answers `cluster` with its argument. Its messages stay in `sent`. */
function member(id: number) {
  const sent: (PeerRequest | PeerResponse)[] = [];
  const timers: (() => void)[] = [];
  const after = (_: number, callback: () => void) => {
    timers.push(callback);
    return { cancel() {} };
  };
  const host = {
    id,
    env: { random: realRandom, clock: { wall: () => 0, monotonic: () => 0 }, timers: { after, defer() {} } },
    options: {},
    store: { crc32c: () => 0 },
    roster: { peers: [{ id: 3 - id }] },
    versions: { active: 2 },
    links: {
      send: (message: PeerMessage) => sent.push(message as PeerRequest | PeerResponse),
      isUp: () => true,
      flush() {},
    },
  };
  const peers = new Peers(fake(host));
  peers.on('cluster', ([text]) => text);
  return { sent, timers, host, peers };
}

it('a node ignores the answer to a request from before its restart', async () => {
  const [before, after, asked] = [member(1), member(1), member(2)];
  void before.peers.askOne(2, ['cluster', 'old']);
  const answer = after.peers.askOne(2, ['cluster', 'new']);
  for (const request of [...before.sent, ...after.sent]) asked.peers.receive(request);
  for (const reply of asked.sent) after.peers.receive(reply);
  expect(await answer).toBe('new');
});

it('a request that is lost on a link that stays up is repeated', async () => {
  const [asking, asked] = [member(1), member(2)];
  const answer = asking.peers.askUntilAnswered(2, ['cluster', 'again']);
  asking.timers[0]!();
  asked.peers.receive(asking.sent[1]!);
  asking.peers.receive(asked.sent[0]!);
  expect(await answer).toBe('again');
});

it('each peer request type has only one handler, and an unknown type is answered with an empty list', async () => {
  const [asking, asked] = [member(1), member(2)];
  expect(() => asked.peers.on('cluster', () => '')).toThrow('has a handler already');
  const answer = asking.peers.askOne(2, ['report']);
  asked.peers.receive(asking.sent[0]!);
  asking.peers.receive(asked.sent[0]!);
  expect(await answer).toEqual([]);
});
