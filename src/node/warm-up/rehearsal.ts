/** What `connect`, Redis clients and netcat commonly send: alone, through a follower, and many at once. */
import { respRequest } from '../../shared/protocol/resp-client.js';
import type { Pause, ScratchCluster, Send } from './scratch-cluster.js';

const concurrentClients = 12;
const value = 'v'.repeat(100);

const resp = (command: string): string => respRequest(command.split(' '));
const numbered = (count: number): string => `SEQ ${count + 1} FROM ${count + 1} ORDERED`;

export async function rehearse(cluster: ScratchCluster, passes: number, pause: Pause): Promise<void> {
  const line = await cluster.client('leader');
  const redis = await cluster.client('leader');
  const multiplexed = await cluster.client('leader');
  const follower = await cluster.client('follower');
  const many: Send[] = [];
  while (many.length < concurrentClients) many.push(await cluster.client(many.length % 4 ? 'leader' : 'follower'));
  const inTransaction: Send = (lines) => multiplexed(`1 ${lines.length}\n${lines}`);
  await line('SESSION\n');
  await multiplexed('MULTIPLEX\n');
  await inTransaction('SESSION\n');
  for (let pass = 0; pass < passes; pass++) {
    const key = `key:${(pass * 7_919) % 10_007}`;
    await pause();
    await line(pass % 2 ? `SET ${key} ${value}\n` : `${numbered(pass / 2)} SET ${key} ${value}\n`);
    await line(`GET ${key}\n`);
    for (const command of [`SET ${key}r ${value}`, `GET ${key}r`, `HSET hash ${key} ${value}`, `HGET hash ${key}`])
      await redis(resp(command));
    if (pass % 4 > 0) continue;
    await pause();
    await follower(`SET ${key} ${value}\n`);
    await follower(`GET ${key}\n`);
    await inTransaction(`BEGIN\nGET ${key}\n`);
    await inTransaction(`SET ${key} ${pass}\n${pass % 8 ? `HSET hash ${key} ${pass}\n` : ''}`);
    await inTransaction(`${numbered(pass / 4)} COMMIT\n`);
    await pause();
    const sendTwo = async (send: Send, i: number): Promise<void> => {
      await send(resp(`HSET hash ${key}.${i} ${value}`));
      await send(resp(i % 2 ? `HSET hash ${key}.${i} ${i}` : `SET ${key}.${i} ${value}`));
    };
    await Promise.all(many.map(sendTwo));
  }
}
