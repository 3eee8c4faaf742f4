/**
 * How many values one and two threads read in the memory of an embedded node while a client writes as fast as it can,
 * and what that costs the writes. Beside them is what a program would do without readers: a thread with its own copy in
 * a Map, to which the client sends each batch of writes. The threads run this module too. Linux only.
 *
 * The threads need a core each, beside the node's and the client's. So there are two columns for each speed: by the
 * clock, and by the CPU time of the threads that do the work, which is the speed on a machine with cores to spare.
 */
import { once } from 'node:events';
import { readFileSync, readlinkSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type MessagePort, parentPort, receiveMessageOnPort, Worker, workerData } from 'node:worker_threads';
import { withDirectory } from '../../../src/bench/program.js';
import { type Client, type EmbeddedNode, Reader, type ReaderHandle, startNode } from '../../../src/embed/embed.js';
import { microsOfStat } from '../cpu.js';
import { DEFAULT_VALUE } from '../plan.js';
import { rateText } from '../text.js';
import { measureAlternately, type Scenario, type Settings } from './scenario.js';

/** Key counts. The smaller data set fits in the CPU cache, and the larger does not. */
const sizes = [10_000, 200_000];
const batchKeys = 500;
const keyOf = (n: number): string => `key:${String(n).padStart(96, '0')}`;
const value = Buffer.alloc(DEFAULT_VALUE, 'v');

interface Setup {
  readonly title: string;
  readonly threads: number;
  readonly isMap?: true;
}

const setups: readonly Setup[] = [
  { title: 'none', threads: 0 },
  { title: '1', threads: 1 },
  { title: '2', threads: 2 },
  { title: '1, from a Map', threads: 1, isMap: true },
];

interface Task {
  /** The reader handle, or undefined if the thread reads from a Map. */
  readonly handle: ReaderHandle | undefined;
  readonly keys: number;
  readonly seconds: number;
}

/** Returns a generator of pseudo-random integers below `keys`. */
function shuffled(keys: number): () => number {
  let x = 1;
  return () => {
    x = (Math.imul(x, 1_103_515_245) + 12_345) & 0x7fff_ffff;
    return x % keys;
  };
}

const ownThread = (): string => readlinkSync('/proc/thread-self').split('/').at(-1)!;

/** The CPU time of a thread of this process, µs. */
const threadMicros = (thread: string): number => microsOfStat(readFileSync(`/proc/self/task/${thread}/stat`, 'latin1'));

function takeWrites(port: MessagePort, map: Map<string, Buffer>): void {
  for (let next = receiveMessageOnPort(port); next; next = receiveMessageOnPort(port)) {
    const { keys, values } = next.message as { keys: readonly string[]; values: Uint8Array };
    for (const [i, key] of keys.entries()) map.set(key, Buffer.from(values.buffer, i * value.length, value.length));
  }
}

/** A thread that reports its id, reads until the time is over, and reports its speed. */
function read(port: MessagePort, { handle, keys, seconds }: Task): void {
  const thread = ownThread();
  const names = Array.from({ length: keys }, (_, n) => keyOf(n));
  const reader = handle ? new Reader(handle) : new Map(names.map((_, n) => [keyOf(n), Buffer.from(value)]));
  const next = shuffled(keys);
  const run = (ms: number): number => {
    let count = 0;
    for (const end = performance.now() + ms; performance.now() < end; count += 1_000) {
      if (reader instanceof Map) takeWrites(port, reader);
      for (let i = 0; i < 1_000; i++)
        if (reader.get(names[next()]!)?.length !== value.length) throw new Error('a value is wrong');
    }
    return count;
  };
  port.postMessage(thread);
  run(500);
  const [began, spent] = [performance.now(), threadMicros(thread)];
  const count = run(seconds * 1_000);
  const [ms, micros] = [performance.now() - began, threadMicros(thread) - spent];
  port.postMessage({ byClock: (count * 1_000) / ms, byCpu: (count * 1e6) / micros });
  // Keep the thread alive until it is terminated, because its CPU time is unreadable after it exits.
  port.on('message', () => {});
}

/** Writes as fast as it can until `stop`. */
class WritingClient {
  writes = 0;
  /** Threads that get each batch of writes as a message. */
  copies: readonly Worker[] = [];
  #isOver = false;
  readonly #done: Promise<void>;

  constructor(client: Client, keys: number) {
    this.#done = this.#write(client, shuffled(keys));
  }

  async #write(client: Client, next: () => number): Promise<void> {
    while (!this.#isOver) {
      const keys = Array.from({ length: batchKeys }, () => keyOf(next()));
      await Promise.all(keys.map((key) => client.set(key, value)));
      for (const thread of this.copies) thread.postMessage({ keys, values: Buffer.concat(keys.map(() => value)) });
      this.writes += batchKeys;
    }
  }

  stop(): Promise<void> {
    this.#isOver = true;
    return this.#done;
  }
}

/** Starts threads that read, and measures them and the client that writes. */
async function measureSetup(node: EmbeddedNode, writer: WritingClient, setup: Setup, keys: number, seconds: number) {
  const tasks: Task[] = [];
  for (let i = 0; i < setup.threads; i++)
    tasks.push({ handle: setup.isMap ? undefined : await node.reader(), keys, seconds });
  const threads = tasks.map((task) => new Worker(new URL(import.meta.url), { workerData: task }));
  writer.copies = setup.isMap ? threads : [];
  const ids = await Promise.all(threads.map((thread) => once(thread, 'message')));
  const results = Promise.all(threads.map((thread) => once(thread, 'message')));
  const micros = (): number => {
    const { user, system } = process.cpuUsage();
    return ids.reduce((sum, [id]) => sum - threadMicros(id), user + system);
  };
  await sleep((seconds * 1_000) / 3);
  const [before, began, spent] = [writer.writes, performance.now(), micros()];
  await sleep((seconds * 2_000) / 3);
  const count = writer.writes - before;
  const [writes, writesByCpu] = [(count * 1_000) / (performance.now() - began), (count * 1e6) / (micros() - spent)];
  const rates = await results;
  await Promise.all(threads.map((thread) => thread.terminate()));
  const sumOf = (name: 'byClock' | 'byCpu'): number => rates.reduce((sum, [rate]) => sum + rate[name], 0);
  return { writes, writesByCpu, reads: sumOf('byClock'), readsByCpu: sumOf('byCpu') };
}

async function measureSize(node: EmbeddedNode, keys: number, { rounds, seconds }: Settings): Promise<string[][]> {
  const client = node.client();
  for (let n = 0; n < keys; n += batchKeys)
    await Promise.all(Array.from({ length: batchKeys }, (_, i) => client.set(keyOf(n + i), value)));
  const writer = new WritingClient(client, keys);
  const measuring = measureAlternately(setups, rounds, (setup) => measureSetup(node, writer, setup, keys, seconds));
  return (await measuring.finally(() => writer.stop())).map(({ reads, readsByCpu, writes, writesByCpu }, i) => [
    keys.toLocaleString('en'),
    setups[i]!.title,
    ...[reads, readsByCpu].map((rate) => (setups[i]!.threads === 0 ? '' : rateText(rate))),
    ...[writes, writesByCpu].map(rateText),
  ]);
}

export const readers: Scenario = {
  name: 'readers',
  title: 'Readers of an embedded node, beside a client that writes',
  programs: [],
  measure: (_fleet, settings) =>
    withDirectory(async (dataDir) => {
      const node = await startNode({ dataDir, port: 0 });
      const rows = [['keys', 'readers', 'reads', 'by CPU time', 'writes', 'by CPU time']];
      try {
        for (const keys of sizes) rows.push(...(await measureSize(node, keys, settings)));
      } finally {
        await node.stop();
      }
      return [rows];
    }),
};

if (parentPort) read(parentPort, workerData as Task);
