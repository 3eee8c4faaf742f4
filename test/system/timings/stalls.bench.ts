/** How long a node's event loop stalls while a million keys expire or are written to a snapshot. */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { type NodePlace, until } from '../../support/cluster.js';
import type { LineClient } from '../../support/line-client.js';
import { keptTo, report, startCluster } from './measure.js';

/**
 * The longest time in ms for which the event loop of any node stood still during some work: the limit that all nodes
 * kept in two windows, of five at most.
 */
async function longestStall(
  nodes: readonly NodePlace[],
  act: () => Promise<unknown>,
  prepare: () => Promise<unknown> = async () => {},
): Promise<number> {
  const stalls = await keptTo(limitMs, 5, async () => {
    await prepare();
    await Promise.all(nodes.map((node) => asked(node, 'start')));
    await act();
    const answers = await Promise.all(nodes.map((node) => asked(node, 'stop')));
    return answers.map(({ longestMs }) => longestMs!);
  });
  return Math.max(...stalls);
}

function asked(node: NodePlace, request: 'start' | 'stop'): Promise<{ longestMs?: number }> {
  return new Promise((resolve) => {
    node.run!.child.once('message', (answer) => resolve(answer as { longestMs?: number }));
    node.run!.child.send(request);
  });
}

/** No event loop may stand still for longer. */
const limitMs = 10;
const million = 1_000_000;

/** Sets a million keys that expire at one moment. Returns how long that took, in ms. */
async function setAMillion(client: LineClient, due = Number.POSITIVE_INFINITY): Promise<number> {
  const started = Date.now();
  const value = 'v'.repeat(50);
  for (let at = 0; at < million; at += 10_000) {
    const deadline = due === Number.POSITIVE_INFINITY ? '' : ` PX ${Math.max(1, due - Date.now())}`;
    const lines = Array.from({ length: 10_000 }, (_, i) => `SET key:${at + i} ${value}${deadline}`);
    expect(new Set(await client.askAll(lines))).toEqual(new Set(['OK']));
  }
  return Date.now() - started;
}

/** Overwrites a few large values slowly, until each node has taken another snapshot. */
async function untilSnapshots(nodes: readonly NodePlace[], client: LineClient): Promise<void> {
  const taken = () => nodes.map((node) => node.run!.stderr.split('took a snapshot').length);
  const before = taken();
  const value = 'v'.repeat(4_000);
  while (taken().some((count, at) => count === before[at])) {
    const lines = Array.from({ length: 10 }, (_, i) => `SET large:${i} ${value}`);
    expect(new Set(await client.askAll(lines))).toEqual(new Set(['OK']));
  }
}

/** Waits until there are no keys, and none to remove. Until then the leader keeps appending entries. */
async function untilRemoved(node: NodePlace): Promise<void> {
  let { applied } = await node.status();
  let quiet = 0;
  await until('all keys are removed', 60_000, async () => {
    const status = await node.status();
    quiet = status.keys === 0 && status.applied === applied ? quiet + 1 : 0;
    applied = status.applied;
    return quiet >= 20 || undefined;
  });
}

it('event loop stalls with a million keys', async () => {
  const probe = fileURLToPath(new URL('../../support/loop-probe.mjs', import.meta.url));
  const cluster = await startCluster({ nodeArgs: ['--import', probe], ipc: true });
  const leader = await cluster.leader();
  const client = await leader.connect();
  let loadMs = await setAMillion(client);
  await untilSnapshots(cluster.nodes, client);
  const idle = await longestStall(cluster.nodes, () => sleep(1_000));
  const snapshot = await longestStall(cluster.nodes, () => untilSnapshots(cluster.nodes, client));
  await client.ask(`DEL ${Array.from({ length: 10 }, (_, i) => `large:${i}`).join(' ')}`);
  const expiry = await longestStall(
    cluster.nodes,
    () => untilRemoved(leader),
    async () => {
      let due = 0;
      // Some keys expired while others were still being set, so the test needs a longer time to live.
      while (Date.now() >= due) {
        due = Date.now() + Math.ceil(1.3 * loadMs) + 1_000;
        loadMs = await setAMillion(client, due);
      }
      await until('they are about to expire', 60_000, () => Date.now() > due - 300);
    },
  );
  client.close();
  for (const [when, ms] of Object.entries({ idle, snapshot, expiry }))
    report(`longest stall, ${when}, ms`, ms, limitMs);
});
