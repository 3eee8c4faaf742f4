/** A `connect` client on a simulated node. */
import type { Platform } from '../../src/client/core/platform.js';
import { Db, type DbOptions, startEngine } from '../../src/client/db/db.js';
import { clientPlatform } from '../../src/testing/sim/client-platform.js';
import { simulate } from '../../src/testing/sim/sim.js';

/** After `loseReply`, the connection breaks when the next reply arrives. */
export async function withDb(
  test: (db: Db, loseReply: () => void, packets: string[]) => Promise<void>,
  options: DbOptions = {},
) {
  await simulate({ nodes: 1 }, async (cluster) => {
    const { host, disk } = cluster.node(1);
    const env = cluster.clients.env(disk);
    const real = clientPlatform(cluster.world, () => env);
    const packets: string[] = [];
    let losesReply = false;
    const open: Platform['open'] = async (address, timeoutMs) => {
      const wire = await real.open(address, timeoutMs);
      const { on, send } = wire;
      wire.send = (bytes) => {
        packets.push(String(bytes));
        send(bytes);
      };
      wire.on = ({ reply, closed }) =>
        on({
          closed,
          reply(line) {
            if (!losesReply) return reply(line);
            losesReply = false;
            on({ reply() {}, closed() {} });
            closed('the connection broke');
          },
        });
      return wire;
    };
    const db = new Db(
      startEngine('db', { platform: { ...real, open }, addresses: [{ host: host.name, port: 8080 }] }, options),
    );
    await test(
      db,
      () => {
        losesReply = true;
      },
      packets,
    );
    await db.close();
  });
}
