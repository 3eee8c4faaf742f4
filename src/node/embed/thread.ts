/** The thread of an embedded node (embed.ts). It runs the same node as the command line. */
import type { Socket as NetSocket } from 'node:net';
import { parentPort, workerData } from 'node:worker_threads';
import type { NodeLog } from '../../core/config/options.js';
import type { Store, StoreOptions } from '../../core/store/store.js';
import { WasmStore } from '../../core/store/wasm-store.js';
import { realEnv } from '../../shared/env/real.js';
import { RealSocket } from '../../shared/env/real-socket.js';
import { ProbeServer } from '../probes/probes.js';
import { NodeError, type RunningNode, StrayClusterError, startRuntime } from '../server/main.js';
import { makeTls } from '../server/tls.js';
import type { FromNode, ThreadOptions, ToNode } from './messages.js';
import { PortStream } from './port-stream.js';
import { ReaderSlots } from './reader-slots.js';

const { tls, insecure, ...options } = workerData as ThreadOptions;
const post = (message: FromNode): void => parentPort!.postMessage(message);

/** For up to this long after startup, `node.reader()` waits until the node has applied its first entry. */
const startupMs = 5_000;
let startupEnd = 0;

let store: WasmStore | undefined;
let readerSlots: ReaderSlots | undefined;
let node: RunningNode | undefined;
let probes: ProbeServer | undefined;

/** Runs the node, restarting it if it bootstrapped a cluster by mistake. Resolves with the reason why it ended. */
async function serve(): Promise<Error> {
  const log: NodeLog = (level, text, event) => post({ type: 'log', level, text, event });
  const env = realEnv(tls && makeTls(tls, options.id, log));
  const start = async () => {
    const runtime = await startRuntime(env, {
      ...options,
      ...(options.store === 'wasm' && { makeStore: shareStore }),
      log,
    });
    if (options.restPort !== undefined) await (await import('../rest/rest.js')).RestServer.open(runtime, insecure);
    if (options.etcdPort !== undefined) await (await import('../etcd/listener.js')).EtcdListener.open(runtime);
    return runtime;
  };
  probes = await ProbeServer.open(options);
  for (;;) {
    node = await (probes?.watch(start) ?? start());
    let reason = await Promise.race([node.failed, node.settled]);
    if (reason === undefined) {
      startupEnd = performance.now() + startupMs;
      post({ type: 'ready', address: node.listens, kernel: store?.shared });
      reason = await node.failed;
    }
    endReaders();
    if (!(reason instanceof StrayClusterError)) return reason;
    await node.stop();
  }
}

function shareStore(storeOptions: StoreOptions): Store {
  store = new WasmStore(storeOptions);
  store.allowReaders();
  readerSlots = new ReaderSlots(store);
  return store;
}

/** Allocates a slot after the first election, so that a read right after `startNode` blocks no thread. */
function allocateReaderSlot(request: number): void {
  const isEarly = store?.applied === 0 && performance.now() < startupEnd;
  if (isEarly || node?.withholds) setTimeout(allocateReaderSlot, 5, request).unref();
  else post({ type: 'slot', request, slot: readerSlots?.allocate() ?? 0 });
}

function endReaders(): void {
  store?.stopReaders();
  readerSlots?.end();
}

async function stop(): Promise<void> {
  await node?.stop();
  endReaders();
  await end(undefined);
}

async function end(reason: string | undefined): Promise<void> {
  await probes?.close();
  post({ type: 'ended', reason });
  parentPort!.close();
}

parentPort!.on('message', (message: ToNode) => {
  if (message.type === 'stop') void stop();
  else if (message.type === 'slot') allocateReaderSlot(message.request);
  else if (message.type === 'metrics') post({ type: 'metrics', metrics: node!.metrics() });
  else if (message.type === 'gone') readerSlots?.freeSlotsOf(message.thread);
  else {
    const stream = new PortStream(message.port, { allowHalfOpen: true });
    node!.accept(new RealSocket(stream as unknown as NetSocket, '127.0.0.1:0'), true);
  }
});

// Not awaited: after `stop` this never settles, and Node.js 22 warns of an unsettled top-level await.
void serve()
  .catch((error: Error) => error)
  .then((why) => end(why instanceof NodeError ? why.message : `internal error: ${why.message}`));
