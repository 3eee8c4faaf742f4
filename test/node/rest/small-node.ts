import { onTestFinished, vi } from 'vitest';
import { RestServer } from '../../../src/node/rest/rest.js';
import { defaultNodeOptions, startRuntime } from '../../../src/node/server/main.js';
import { realEnv } from '../../../src/shared/env/real.js';
import { freePort, temporaryDirectory, until } from '../../support/cluster.js';
import { call } from './support.js';

/** Starts a node with 512 MiB in the test's own thread, where spies can count its work. */
export async function smallNode() {
  const [port, restPort] = [await freePort(), await freePort()];
  const limits = { memoryBytes: 512 * 1024 ** 2, memoryLimitBytes: 128 * 1024 ** 2, requestTimeoutMs: 60_000 };
  const options = { ...defaultNodeOptions, ...limits, dataDir: temporaryDirectory(), port, restPort, log() {} };
  const node = await startRuntime(realEnv(), options);
  const rest = await RestServer.open(node, false);
  onTestFinished(async () => {
    vi.restoreAllMocks();
    rest.destroy();
    await node.stop();
  });
  const url = `http://127.0.0.1:${restPort}`;
  await until('a write', 120_000, async () => (await call(`${url}/rpush/ready/1`)).status === 200);
  return { url, port, restPort, pools: node.node.connections.memory.pools };
}
