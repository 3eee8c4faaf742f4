/**
 * One client of the leader that reads a large reply slowly, for longer than BullMQ needs to declare a job stalled. The
 * node may disconnect it, but all workloads have to be served meanwhile.
 */
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import { until } from '../../../support/cluster.js';
import { ioredis } from '../packages.js';
import { MIB, timeoutMs, type Workload } from '../task.js';

const readMs = 15_000;

export const start: Workload = async (task) => {
  const redis = ioredis(task);
  const value = 'x'.repeat(MIB / 4);
  await until('the value is set', timeoutMs, () => redis.set('report', value));
  task.every(1_000, async (n) => task.expect('a bystander gets its reply', (await redis.get('report')) === value, n));

  async function readSlowly(): Promise<void> {
    const { port } = await task.scene.cluster.leader(timeoutMs);
    const socket = connect(port, '127.0.0.1').on('error', task.failed);
    // 30 MiB, which is far more than the buffers of the sockets hold.
    socket.write(respRequest(['MGET', ...Array(120).fill('report')]));
    let bytes = 0;
    for (const end = performance.now() + readMs; performance.now() < end; await sleep(250))
      bytes += socket.read()?.length ?? 0;
    socket.destroy();
    task.expect('the slow reader gets a part of its reply', bytes > value.length, bytes);
  }

  return { burst: ['slow reads of a large reply', readSlowly], stop: () => redis.disconnect() };
};
