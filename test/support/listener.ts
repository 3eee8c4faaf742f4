/** A subscriber of a simulated cluster. Unlike `SimClient`, it keeps all that arrives, replies and messages alike. */

import { SimDisk } from '../../src/shared/env/sim-disk.js';
import { type RespValue, respRequest, respValue } from '../../src/shared/protocol/resp-client.js';
import type { SimCluster, SimNode } from '../../src/testing/sim/cluster.js';

export interface Listener {
  readonly received: RespValue[];
  closed: boolean;
  /** The texts of the messages among `received`. */
  texts(): string[];
  close(): void;
}

/** Sends commands of RESP2, and resolves when something has arrived for each. */
export async function listen(cluster: SimCluster, node: SimNode, ...commands: readonly string[]): Promise<Listener> {
  const { network } = cluster.clients.env(new SimDisk({ schedule: () => {}, random: () => 0 }));
  const socket = network.dial(node.host.name, 8080, () => {});
  const received: RespValue[] = [];
  const texts = () => received.flatMap((one) => (Array.isArray(one) && /message$/.test(one[0]) ? [one.at(-1)] : []));
  const listener: Listener = { received, closed: false, texts, close: () => socket.destroy() };
  let rest = '';
  socket.on({
    data: (bytes) => {
      rest += Buffer.from(bytes).toString('latin1');
      for (let found = respValue(rest); found; found = respValue(rest)) {
        received.push(found.value);
        rest = rest.slice(found.end);
      }
    },
    end: () => socket.destroy(),
    drain: () => {},
    close: () => {
      listener.closed = true;
    },
  });
  for (const command of commands) socket.write(Buffer.from(respRequest(command.split(' '))));
  await cluster.until(() => received.length >= commands.length);
  return listener;
}
