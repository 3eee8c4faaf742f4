/** Clients that read one large value, alone and in bursts of 200. They are plain sockets, which keep none of it. */
import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import { until } from '../../../support/cluster.js';
import { ioredis } from '../packages.js';
import { MIB, pick, timeoutMs, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const value = randomBytes(9 * MIB);
  const reply = Buffer.concat([Buffer.from(`$${value.length}\r\n`), value, Buffer.from('\r\n')]);
  const redis = ioredis(task);
  await until('the large value is set', timeoutMs, () => redis.set('large', value));
  redis.disconnect();

  /** Resolves once the node has accepted the connection, or it has failed. */
  function open(port: number): Promise<Socket> {
    const socket = connect(port, '127.0.0.1').on('error', task.failed);
    socket.write(respRequest(['PING']));
    return new Promise((resolve) => socket.once('data', () => resolve(socket)).on('close', () => resolve(socket)));
  }

  /** Resolves with false if the read was refused or cut short. */
  async function read(socket: Socket): Promise<boolean> {
    if (!socket.writable) return false;
    let offset = 0;
    socket.on('data', (chunk) => {
      const isRight = chunk.equals(reply.subarray(offset, offset + chunk.length));
      const isError = offset === 0 && chunk.toString('latin1', 0, 1) === '-';
      offset += chunk.length;
      if (isRight && offset < reply.length) return;
      if (isError) task.failed(new Error(chunk.toString('latin1', 1).trim()));
      else task.expect('each gets the value', isRight, { offset });
      socket.destroy();
    });
    setTimeout(() => socket.destroy(), timeoutMs).unref();
    socket.write(respRequest(['GET', 'large']));
    return new Promise((resolve) => socket.on('close', () => resolve(offset === reply.length)));
  }

  async function expectValue(socket: Socket): Promise<void> {
    if (!(await read(socket))) throw new Error('a large read was refused or cut short');
  }

  task.every(2_000, async () => expectValue(await open(pick(task.scene.cluster.nodes).port)));

  /** Each read is an attempt, so it counts towards the share that must succeed. */
  async function burst({ port }: { port: number }): Promise<void> {
    const sockets = await Promise.all(Array.from({ length: 200 }, () => open(port)));
    await Promise.all(sockets.map((socket) => task.attempt(() => expectValue(socket))));
  }

  return { burst: ['bursts of 200 large reads', burst] };
};
