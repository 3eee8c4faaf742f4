/**
 * A leader that is cut off, and still believes that it leads. Freezing one rarely has that effect, because it wakes up
 * to its successor's messages. So this one loses its links, and its election timeout outlasts the test.
 */
import { expect, it, onTestFinished } from 'vitest';
import { Cluster, freePort, hangMs, NodePlace, until } from '../../support/cluster.js';
import { LinkRelays } from './link-relay.js';

async function ask(node: NodePlace, line: string): Promise<string> {
  const client = await node.connect(hangMs);
  return client.ask(line).finally(() => client.close());
}

/** Repeats a command that has timed out or found no leader, and returns its first result. */
const resultOf = (node: NodePlace, line: string): Promise<string> =>
  until(`node ${node.id} answers ${line}`, hangMs, async () => {
    const reply = await ask(node, line);
    return !/^(ERR|UNKNOWN) /.test(reply) && reply;
  });

/** Restarts a node with the default election timeout. */
async function restartImpatient(node: NodePlace, advertised: string): Promise<NodePlace> {
  await node.kill();
  const { id, port, directory } = node;
  const restarted = new NodePlace({ id, port, directory, args: ['--advertise', advertised] });
  onTestFinished(() => restarted.kill());
  await restarted.start();
  return restarted;
}

it('a deposed leader that still believes that it leads answers no read', async () => {
  const relays = new LinkRelays();
  onTestFinished(() => relays.close());
  const ports = [await freePort(), await freePort(), await freePort()];
  const advertised = await Promise.all(ports.map((port) => relays.add(port)));
  const args = (id: number) => ['--advertise', advertised[id - 1]!, '--election=590000-600000', '--request-timeout=2s'];
  const cluster = await Cluster.start({ steady: true, ports, args });
  onTestFinished(() => cluster.stop());
  const deposed = await cluster.leader();
  const { term } = await deposed.status();
  expect(await resultOf(deposed, 'SET key old')).toBe('OK');
  expect(await resultOf(deposed, 'GET key')).toBe('"old"');

  // Only now do the others get a short timeout, so that a stall cannot depose the leader before it is cut off.
  relays.isolate(deposed);
  const rest = cluster.nodes.filter((node) => node !== deposed);
  const [other] = await Promise.all(rest.map((node) => restartImpatient(node, advertised[node.id - 1]!)));
  expect(await resultOf(other!, 'SET key new')).toBe('OK');

  expect(await ask(deposed, 'GET key')).toMatch(/^ERR timeout /);
  expect(await deposed.status()).toMatchObject({ role: 'leader', term });

  relays.heal();
  expect(await resultOf(deposed, 'GET key')).toBe('"new"');
});
