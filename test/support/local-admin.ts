/** Logs in as the administrator of a simulated machine, by the file in the data directory of its node. */

import { readWhole } from '../../src/core/log/files.js';
import { realSecrets } from '../../src/shared/env/real-secrets.js';
import { ADMIN_FILE, type AdminFile, adminProof, LOCAL_USER } from '../../src/shared/protocol/local-admin.js';
import type { SimClient } from '../../src/testing/sim/client.js';
import type { SimCluster, SimNode } from '../../src/testing/sim/cluster.js';

let proofs = 0;

/** The line with which a command on the machine of this node logs in. */
export function localLogin({ disk, host }: SimNode): string {
  const { secret } = JSON.parse(Buffer.from(readWhole(disk, `/data/${ADMIN_FILE}`)!).toString()) as AdminFile;
  const key = Buffer.from(secret, 'hex');
  const sign = (text: string) => realSecrets.sign(key, Buffer.from(text));
  return `AUTH ${LOCAL_USER} ${adminProof(sign, String(host.clock.wall()), String(++proofs))}`;
}

/** A client that may do everything. */
export async function administrator(cluster: SimCluster, node: SimNode): Promise<SimClient> {
  await cluster.until(() => node.running !== undefined);
  const client = cluster.localClient(node, 'resp');
  const reply = await client.ask(localLogin(node));
  if (reply !== 'OK') throw new Error(`the administrator of node ${node.id} was refused: ${reply}`);
  return client;
}

/** Lets the clients of this user do everything. The cluster must have a majority. */
export async function admit(cluster: SimCluster, node: SimNode, user: string): Promise<void> {
  const client = await administrator(cluster, node);
  const reply = await client.ask(`ACL SETUSER ${user} on allkeys allchannels +@all`);
  client.close();
  if (!reply?.startsWith('OK')) throw new Error(`the user was not made: ${reply}`);
}
