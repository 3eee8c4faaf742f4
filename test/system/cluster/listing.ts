/** Listings beside writes on a real node. A test checks the results, and a benchmark reports the times. */

import type { Socket } from 'node:net';
import { expect, onTestFinished } from 'vitest';
import { runLoad } from '../../../src/apps/bench/load.js';
import { median } from '../../../src/apps/bench/statistics.js';
import { Client } from '../../../src/client/client.js';
import { dial } from '../../../src/client/tls.js';
import { Cluster } from '../../support/cluster.js';

const PAGE = 1_000;
const READERS = 20;

/** Pages through all keys again and again, until told to stop. It looks only for a page's last key. */
class Reader {
  readonly done: Promise<void>;
  /** The pages of each pass through all keys. */
  readonly passes: number[] = [];
  pages = 0;
  /** The reader stops once it has completed this many passes. */
  stopAfter = Number.POSITIVE_INFINITY;
  #isPaused = true;
  /** The next request, while the reader is paused. */
  #request: string | undefined = `KEYS LIMIT ${PAGE}\n`;
  readonly #socket: Socket;

  constructor(port: number) {
    const { socket } = dial({ host: '127.0.0.1', port });
    let end = Buffer.alloc(0);
    this.#socket = socket;
    socket.on('data', (chunk) => {
      // The rest of a page would cost time that the writers measure.
      end = Buffer.concat([end, chunk.subarray(-80)]).subarray(-80);
      if (chunk.at(-1) !== 0x0a) return;
      const page = end.toString('latin1');
      end = Buffer.alloc(0);
      this.pages++;
      if (page === '[]\n') {
        this.passes.push(this.pages);
        this.pages = 0;
      }
      if (this.passes.length >= this.stopAfter) return void socket.end();
      const last = /"([^"]*)"\]\n$/.exec(page)?.[1];
      this.#request = last === undefined ? `KEYS LIMIT ${PAGE}\n` : `KEYS AFTER ${last} LIMIT ${PAGE}\n`;
      if (!this.#isPaused) this.resume();
    });
    this.done = new Promise((resolve, reject) => {
      socket.once('close', () => resolve());
      socket.once('error', reject);
    });
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#request !== undefined) this.#socket.write(this.#request);
    this.#request = undefined;
  }
}

/** Each round writes for `seconds` alone, and as long beside the readers. The p99 of one round varies threefold. */
export async function listBesideWrites({
  keys,
  seconds,
  minPasses,
  rounds = 1,
}: Record<'keys' | 'seconds' | 'minPasses', number> & { rounds?: number }) {
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  const [node] = cluster.nodes;
  const load = (seconds: number, preload: boolean) => {
    const fixed = { clients: 20, pipeline: 1, readRatio: 0, valueSize: 1, keys, warmupSeconds: 0.5 };
    return runLoad({ targets: [{ host: '127.0.0.1', port: node!.port }], seconds, preload, ...fixed });
  };
  expect((await load(0.1, true)).errors).toBe(0);

  const client = await Client.connect(node!.address);
  const times: number[] = [];
  for (let i = 0; i < 200; i++) {
    const prefix = `bench:000${i % 10}`;
    const began = performance.now();
    const found = await client.keys(prefix, 5);
    times.push(performance.now() - began);
    expect(found.map(String)).toEqual(Array.from({ length: 5 }, (_, n) => `${prefix}${String(n).padStart(4, '0')}`));
  }
  expect(await client.count('bench:0000')).toBe(10_000);
  client.close();

  const readers = Array.from({ length: READERS }, () => new Reader(node!.port));
  const aloneP99: number[] = [];
  const besideP99: number[] = [];
  for (let round = 0; round < rounds; round++) {
    for (const reader of readers) reader.pause();
    const alone = await load(seconds, false);
    for (const reader of readers) reader.resume();
    const beside = await load(seconds, false);
    expect([alone.errors, beside.errors]).toEqual([0, 0]);
    aloneP99.push(alone.micros.p99);
    besideP99.push(beside.micros.p99);
  }
  for (const reader of readers) reader.stopAfter = minPasses;
  await Promise.all(readers.map((reader) => reader.done));
  const passes = readers.flatMap((reader) => reader.passes);
  return { passes, medianMs: times.sort((a, b) => a - b)[100]!, p99Ratio: median(besideP99) / median(aloneP99) };
}
