/** A simulated cluster of three nodes, and clients of a user whose rules a test chooses. */
import { expect } from 'vitest';
import type { Protocol } from '../../../../src/core/store/store.js';
import type { SimClient } from '../../../../src/testing/sim/client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

/** Clients connect to a follower. */
export async function clusterWithUsers() {
  const cluster = new SimCluster('users', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const leader = await cluster.leader();
  const node = cluster.nodes.find((one) => one !== leader)!;
  const admin = cluster.client(node, 'resp');
  const setRules = async (rules: string) =>
    expect(await admin.ask(`ACL SETUSER u reset on nopass ${rules}`), rules).toBe('OK');
  const logIn = async (protocol: Protocol = 'resp'): Promise<SimClient> => {
    const client = cluster.client(node, protocol);
    expect(await client.ask('AUTH u any')).toBe('OK');
    return client;
  };
  /** Sends the commands in one pipeline on a new connection, and returns their replies. */
  const pipeline = async (protocol: Protocol, ...commands: readonly string[]): Promise<string[]> => {
    const client = await logIn(protocol);
    const replies: string[] = [];
    for (const command of commands) client.send(command, (reply) => replies.push(reply ?? 'closed'));
    await cluster.until(() => replies.length === commands.length);
    client.close();
    return replies;
  };
  return { cluster, node, admin, setRules, logIn, pipeline };
}
