/** Threads that read a node's memory and are stopped, as in a debugger, hold up nothing: readers announce nothing. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { afterEach, expect, test } from 'vitest';
import type { Client, EmbeddedNode } from '../../../dist/node/embed/embed.js';
import { until } from '../../support/cluster.js';
import { LocalCluster, type Place } from '../../support/local-cluster.js';

const memoryLimitBytes = 64 * 1024 ** 2;
const before = 'before'.repeat(100);
const after = 'after'.repeat(100);

/** Blocks between two reads, or inside the second one, when the value is found but not copied yet. */
const source = `
  const { parentPort, workerData } = require('node:worker_threads');
  const { module, handle, revision, isInside, gate } = workerData;
  import(module).then(async ({ Reader }) => {
    const reader = new Reader(handle);
    await reader.atLeast(revision);
    const first = String(reader.get('k'));
    const block = () => {
      parentPort.postMessage('blocked');
      Atomics.wait(gate, 0, 0);
    };
    const { allocUnsafe } = Buffer;
    if (isInside) {
      Buffer.allocUnsafe = (bytes) => {
        Buffer.allocUnsafe = allocUnsafe;
        block();
        return allocUnsafe(bytes);
      };
    } else block();
    const second = String(reader.get('k'));
    parentPort.once('message', async (newest) => {
      await reader.atLeast(newest);
      parentPort.postMessage([first, second, String(reader.get('k'))]);
    });
  });`;

let cluster: LocalCluster | undefined;
const threads: Worker[] = [];
afterEach(async () => {
  for (const thread of threads.splice(0)) await thread.terminate();
  await cluster?.stop();
});

async function blocked(node: EmbeddedNode, revision: number, isInside: boolean, gate: Int32Array): Promise<Worker> {
  const module = new URL('../../../dist/node/embed/embed.js', import.meta.url).href;
  const workerData = { module, handle: await node.reader(), revision, isInside, gate };
  const thread = new Worker(source, { eval: true, workerData });
  threads.push(thread);
  expect(await once(thread, 'message')).toEqual(['blocked']);
  return thread;
}

/** Writes until it succeeds: on a busy machine a leader may be deposed meanwhile. */
const write = (client: Client, key: string, value: Buffer | string): Promise<boolean> =>
  until(`${key} is written`, 60_000, () => client.set(key, value));

const revisionOf = (node: EmbeddedNode): Promise<number> =>
  until('a leader tells the revision', 60_000, () => node.revision());

/** Overwrites more bytes than the nodes may hold, which needs the memory of what the threads have read. */
async function overwrite(client: Client): Promise<void> {
  const value = Buffer.alloc(256 * 1024, 'v');
  for (let i = 0; i < (3 * memoryLimitBytes) / value.length; i += 16)
    await Promise.all(Array.from({ length: 16 }, (_, n) => write(client, `large ${n}`, value)));
}

const follower = (places: readonly Place[]): Promise<EmbeddedNode> =>
  until('a node follows', 60_000, async () => {
    for (const { node } of places) {
      const client = node!.client();
      const { role } = (await client.status()) as { readonly role: string };
      client.close();
      if (role === 'follower') return node;
    }
    return undefined;
  });

test('blocked reader threads delay no writes, elections or memory reuse, and read correct values afterwards', async () => {
  cluster = await LocalCluster.start({ memoryLimitBytes });
  const node = await follower(cluster.places);
  const client = node.client();
  await write(client, 'k', before);
  const revision = await revisionOf(node);
  const gate = new Int32Array(new SharedArrayBuffer(4));
  const between = await blocked(node, revision, false, gate);
  const inside = await blocked(node, revision, true, gate);
  await write(client, 'k', after);
  await overwrite(client);
  await cluster.replaceLeader(false, node);
  await overwrite(client);
  const newest = await revisionOf(node);
  Atomics.store(gate, 0, 1);
  Atomics.notify(gate, 0);
  const seen = async (thread: Worker): Promise<unknown> => {
    thread.postMessage(newest);
    return (await once(thread, 'message'))[0];
  };
  expect(await seen(between)).toEqual([before, after, after]);
  expect(await seen(inside)).toEqual([before, before, after]);
  client.close();
}, 300_000);
