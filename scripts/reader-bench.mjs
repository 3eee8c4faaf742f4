/**
 * `npm run bench:readers`: how many values one and two threads read in the memory of an embedded node while a client
 * writes as fast as it can, and what that costs the writes. Beside them is what a program would do without readers: a
 * thread with its own copy in a Map, to which the client sends each batch of writes.
 *
 * The threads need a core each, beside the node's and the client's. So there are two columns for each speed: by the
 * clock, and by the CPU time of the threads that do the work, which is the speed on a machine with cores to spare.
 */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readlinkSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { isMainThread, parentPort, receiveMessageOnPort, Worker, workerData } from 'node:worker_threads';
import { microsOfStat } from '../build/tools/compare/cpu.js';
import { Reader, startNode } from '../dist/embed/embed.js';
import { printTable } from '../tools/plant.mjs';

/** The records of the first number fit into a processor's cache, those of the second do not. */
const sizes = [10_000, 200_000];
const keyOf = (n) => `key:${String(n).padStart(96, '0')}`;
const value = Buffer.alloc(100, 'v');
const seconds = 3;
const rounds = 3;
const setups = [
  { name: 'none', readers: 0 },
  { name: '1', readers: 1 },
  { name: '2', readers: 2 },
  { name: '1, from a Map', readers: 1, isMap: true },
];

const wait = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1];
const perSecond = (rate) => `${Math.round(rate).toLocaleString('en')}/s`;

/** Numbers from 0 to `keys`, in an order without pattern. */
function shuffled(keys) {
  let x = 1;
  return () => {
    x = (Math.imul(x, 1_103_515_245) + 12_345) & 0x7fff_ffff;
    return x % keys;
  };
}

/** The CPU time of this thread, or of another one of this process, µs. */
function threadMicros(thread = readlinkSync('/proc/thread-self').split('/').at(-1)) {
  return microsOfStat(readFileSync(`/proc/self/task/${thread}/stat`, 'latin1'));
}

function takeWrites(map) {
  for (let next = receiveMessageOnPort(parentPort); next; next = receiveMessageOnPort(parentPort)) {
    const { keys, values } = next.message;
    for (const [i, key] of keys.entries()) map.set(key, Buffer.from(values.buffer, i * value.length, value.length));
  }
}

/** A thread that reads until the time is over. */
function read() {
  const { handle, keys } = workerData;
  parentPort.postMessage(readlinkSync('/proc/thread-self').split('/').at(-1));
  const names = Array.from({ length: keys }, (_, n) => keyOf(n));
  const reader = handle ? new Reader(handle) : new Map(names.map((_, n) => [keyOf(n), Buffer.from(value)]));
  const next = shuffled(keys);
  const run = (ms) => {
    let count = 0;
    for (const end = performance.now() + ms; performance.now() < end; count += 1_000) {
      if (!handle) takeWrites(reader);
      for (let i = 0; i < 1_000; i++) {
        if (reader.get(names[next()])?.length !== value.length) throw new Error('a value is wrong');
      }
    }
    return count;
  };
  run(500);
  const [began, spent] = [performance.now(), threadMicros()];
  const count = run(seconds * 1_000);
  const [ms, micros] = [performance.now() - began, threadMicros() - spent];
  parentPort.postMessage({ byClock: (count * 1_000) / ms, byCpu: (count * 1e6) / micros });
}

/** Starts threads that read, and measures them and the client that writes. */
async function measure(node, client, keys, { readers, isMap }) {
  const threads = [];
  for (let i = 0; i < readers; i++)
    threads.push(
      new Worker(new URL(import.meta.url), { workerData: { handle: !isMap && (await node.reader()), keys } }),
    );
  client.copies = isMap ? threads : [];
  const ids = await Promise.all(threads.map((thread) => once(thread, 'message')));
  const results = threads.map((thread) => once(thread, 'message'));
  const micros = () => {
    const { user, system } = process.cpuUsage();
    return ids.reduce((sum, [id]) => sum - threadMicros(id), user + system);
  };
  await wait(1_000);
  const [writes, began, spent] = [client.writes, performance.now(), micros()];
  await wait((seconds - 1) * 1_000);
  const count = client.writes - writes;
  const figures = {
    writes: (count * 1_000) / (performance.now() - began),
    writesByCpu: (count * 1e6) / (micros() - spent),
  };
  const rates = (await Promise.all(results)).map(([rate]) => rate);
  const sumOf = (name) => rates.reduce((sum, rate) => sum + rate[name], 0);
  return { ...figures, reads: sumOf('byClock'), readsByCpu: sumOf('byCpu') };
}

/** Writes as fast as it can until `stop`. */
class WritingClient {
  writes = 0;
  /** Threads that get each batch of writes as a message. */
  copies = [];
  #isOver = false;
  #done;

  constructor(client, keys) {
    const next = shuffled(keys);
    this.#done = (async () => {
      while (!this.#isOver) {
        const batch = Array.from({ length: 500 }, () => keyOf(next()));
        await Promise.all(batch.map((key) => client.set(key, value)));
        for (const thread of this.copies)
          thread.postMessage({ keys: batch, values: Buffer.concat(batch.map(() => value)) });
        this.writes += 500;
      }
    })();
  }

  async stop() {
    this.#isOver = true;
    await this.#done;
  }
}

async function main(folder) {
  const node = await startNode({ dataDir: folder, port: 0 });
  const client = node.client();
  const rows = [];
  for (const keys of sizes) {
    for (let n = 0; n < keys; n += 500)
      await Promise.all(Array.from({ length: 500 }, (_, i) => client.set(keyOf(n + i), value)));
    const writer = new WritingClient(client, keys);
    const found = new Map(setups.map((setup) => [setup, []]));
    for (let round = 0; round < rounds; round++)
      for (const [setup, figures] of found) figures.push(await measure(node, writer, keys, setup));
    await writer.stop();
    for (const [setup, figures] of found) {
      const rate = (name) => perSecond(median(figures.map((one) => one[name])));
      const reads = setup.readers === 0 ? ['', ''] : [rate('reads'), rate('readsByCpu')];
      rows.push([keys.toLocaleString('en'), setup.name, ...reads, rate('writes'), rate('writesByCpu')]);
    }
  }
  await node.stop();
  const columns = ['keys', 'readers', 'reads', 'by CPU time', 'writes', 'by CPU time'];
  printTable([columns, ...rows.map((row) => row.map(String))]);
  console.log(`${availableParallelism()} cores; medians of ${rounds}`);
}

if (isMainThread) {
  const folder = mkdtempSync(join(tmpdir(), 'distributed-readers-'));
  try {
    await main(folder);
  } finally {
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  }
} else read();
