/** The thread of all test servers (test-server.ts). It runs the calls for each server one after the other. */
import { parentPort } from 'node:worker_threads';
import { TestCluster } from './cluster.js';
import type { Action, FromThread, ToThread } from './messages.js';

/** How long the thread stays without a server. It must end eventually, as Jest starts a thread per test file. */
const idleMs = 3_000;

const servers = new Map<number, { readonly cluster: TestCluster; lastCall: Promise<void> }>();
const post = (message: FromThread): void => parentPort!.postMessage(message);
const idleTimer = setTimeout(() => servers.size === 0 && post({ type: 'idle' }), idleMs);

async function runAction(cluster: TestCluster, action: Action): Promise<readonly string[]> {
  if (action.type === 'kill' || action.type === 'freeze') return [await cluster.haltLeader(action.type)];
  if (action.type === 'rest-urls') return cluster.restUrls;
  if (action.type === 'start') await cluster.start(action.settings);
  else if (action.type === 'advance') await cluster.advanceTime(action.ms);
  else await cluster[action.type]();
  return cluster.addresses;
}

/**
 * Ends the thread once no Redis client is connected. Ending earlier would leave a leaked client reconnecting for ever,
 * which disturbs later tests.
 */
function endWithoutClients(): void {
  if (![...servers.values()].some(({ cluster }) => cluster.hasRedisClients)) post({ type: 'idle' });
  setTimeout(endWithoutClients, idleMs);
}

parentPort!.on('message', (message: ToThread) => {
  if (message === 'abandoned') return endWithoutClients();
  const { call, server: id, action } = message;
  if (action.type === 'start') servers.set(id, { cluster: new TestCluster(), lastCall: Promise.resolve() });
  const server = servers.get(id)!;
  server.lastCall = server.lastCall.then(async () => {
    try {
      post({ type: 'done', call, addresses: await runAction(server.cluster, action) });
    } catch (error) {
      post({ type: 'failed', call, reason: (error as Error).message });
    }
    if (!server.cluster.isStopped) return;
    servers.delete(id);
    idleTimer.refresh();
  });
});
