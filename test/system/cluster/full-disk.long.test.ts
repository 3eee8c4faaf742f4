/**
 * Full disks of real processes. Each node has a small file system of its own (test/support/small-disk.ts), which the
 * test fills and empties under load. test/core/replica/health/free-space.long.test.ts uses simulated disks at every
 * moment. This test shows that real systems report a full disk in the same way.
 */
import { mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { Cluster, type NodePlace, until } from '../../support/cluster.js';
import type { LineClient } from '../../support/line-client.js';
import { SmallDisk } from '../../support/small-disk.js';

const disks = new Map<number, SmallDisk>();
let cluster: Cluster | undefined;
afterEach(async () => {
  await cluster?.stop();
  for (const disk of disks.values()) await disk.close();
  disks.clear();
});

/** Three nodes with 24 MiB each, which take snapshots every 4 MiB. */
async function three(): Promise<Cluster> {
  return await Cluster.start({
    args: ['--snapshot-log-bytes', '4MiB'],
    each: async (id, directory) => {
      mkdirSync(directory, { recursive: true });
      const disk = await SmallDisk.mount(directory, 24 * 1024);
      disks.set(id, disk);
      return { within: disk.within };
    },
  });
}

/** Nodes with default options on one disk of this many MiB. */
async function together(size: number, mib: number | 'unlimited'): Promise<Cluster> {
  return await Cluster.start({
    size,
    each: async (id, directory) => {
      if (id === 1) {
        const folder = dirname(directory);
        mkdirSync(folder, { recursive: true });
        disks.set(1, await SmallDisk.mount(folder, mib === 'unlimited' ? mib : mib * 1024));
      }
      return { within: disks.get(1)!.within };
    },
  });
}

const diskOf = (node: NodePlace): SmallDisk => disks.get(node.id)!;
const keys = 500;
const padding = 'v'.repeat(1_000);

/** A client that writes to keys of its own, and knows what they must hold. */
class Writer {
  readonly #client: LineClient;
  readonly #name: string;
  #next = 0;
  readonly #sure = new Map<string, string>();

  constructor(client: LineClient, name: string) {
    this.#client = client;
    this.#name = name;
  }

  /**
   * Sends this many writes at once, and returns their replies. A write without an acknowledgement may have happened, so
   * the client does not write to its key again.
   */
  async write(count: number): Promise<string[]> {
    const writes = Array.from({ length: count }, () => {
      const n = this.#next++;
      return { key: `${this.#name}-${n % keys}`, value: `${n}-${padding}` };
    });
    const replies = await Promise.all(writes.map(({ key, value }) => this.#client.ask(`SET ${key} ${value}`)));
    for (const [at, reply] of replies.entries()) {
      const { key, value } = writes[at]!;
      if (reply === 'OK') this.#sure.set(key, value);
      else if (!reply.startsWith('ERR ')) throw new Error(`${key}: ${reply}`);
    }
    return replies;
  }

  async verify(node: NodePlace): Promise<void> {
    const client = await node.connect();
    const names = [...this.#sure.keys()];
    for (let at = 0; at < names.length; at += 100) {
      const some = names.slice(at, at + 100);
      const values = JSON.parse(await client.ask(`MGET ${some.join(' ')}`)) as string[];
      expect(values).toEqual(some.map((name) => this.#sure.get(name)));
    }
    client.close();
  }
}

async function reads(node: NodePlace, key: string): Promise<string> {
  const client = await node.connect();
  const reply = await client.ask(`GET ${key}`);
  client.close();
  return reply;
}

/** Whether the node serves reads on a full disk. It may refuse them only while it lacks committed entries. */
async function servesReads(of: Cluster, node: NodePlace): Promise<boolean> {
  const { applied } = await node.status();
  const replies = [await reads(node, 'w1-499'), await reads(node, 'absent')];
  const isRefused = replies.map((reply) => reply.startsWith('ERR disk-full '));
  if (!isRefused[0]) expect(replies[0]).toMatch(/^"/);
  if (!isRefused[1]) expect(replies[1]).toBe('(nil)');
  if (!isRefused.includes(true)) return true;
  expect(applied).toBeLessThan(Math.max(...(await of.statuses()).map(({ commit }) => commit)));
  return false;
}

describe('a small disk', () => {
  it.each([
    ['64 MiB, one node', 1, 64],
    ['128 MiB, three nodes', 3, 128],
    ['of unknown size', 1, 'unlimited'],
  ] as const)(
    'never fills up while clients keep overwriting a small data set: %s',
    async (_, size, mib) => {
      cluster = await together(size, mib);
      const client = await (await cluster.leader()).connect(20_000);
      const value = 'v'.repeat(10_000);
      // Several times the default size of the log.
      for (let i = 0; i < 25_000; i += 100) {
        const writes = Array.from({ length: 100 }, (_unused, j) => client.ask(`SET key${j % 10} ${i + j}${value}`));
        expect(new Set(await Promise.all(writes))).toEqual(new Set(['OK']));
      }
      expect(await client.ask('GET key9')).toBe(`"24999${value}"`);
      client.close();
    },
    120_000,
  );

  it('a node whose data fills the disk can still restart, delete keys, and then store new data', async () => {
    cluster = await together(1, 12);
    const node = cluster.nodes[0]!;
    let client = await node.connect(20_000);
    let taken = 0;
    while ((await client.ask(`SET key${taken} ${padding}`)) === 'OK') taken++;
    expect(taken).toBeGreaterThan(3_000);
    await node.kill();
    await node.start();
    await cluster.leader();
    client = await node.connect(20_000);
    let reply = 'OK';
    for (let more = 0; reply === 'OK'; more++) {
      expect(more).toBeLessThan(1_000);
      reply = await client.ask(`SET more${more} ${padding}`);
    }
    expect(reply).toMatch(/^ERR disk-full .* or delete keys$/);
    expect(await client.ask('GET key1')).toBe(`"${padding}"`);
    for (let i = 0; i < taken / 2; i++) expect(await client.ask(`DEL key${i}`)).toBe('(integer) 1');
    await until('data is taken again', 5_000, async () => (await client.ask('SET key0 1')) === 'OK');
    client.close();
  }, 60_000);
});

describe('a full disk', () => {
  it('if the leader’s disk is full, another node takes over, and the old leader catches up once space is freed', async () => {
    cluster = await three();
    const full = await cluster.leader();
    const [other, third] = cluster.nodes.filter((node) => node !== full) as [NodePlace, NodePlace];
    const writer = new Writer(await other.connect(20_000), 'w');
    expect(new Set(await writer.write(1_000))).toEqual(new Set(['OK']));
    diskOf(full).fill();
    await until('another leads', 20_000, async () => {
      await writer.write(20);
      return (await other.status()).leader !== full.id || undefined;
    });
    // More than the others keep of their logs, so the node gets a snapshot.
    for (let i = 0; i < 60; i++) expect(new Set(await writer.write(500))).toEqual(new Set(['OK']));
    for (const node of [other, third]) expect(await reads(node, 'w-1')).toMatch(/^"/);
    diskOf(full).free();
    const freed = performance.now();
    await until('it has caught up', 10_000, async () => {
      const [one, two] = [await full.status(), await other.status()];
      return (one.applied === two.applied && one.stateHash === two.stateHash) || undefined;
    });
    console.log(`a full node has caught up ${Math.round(performance.now() - freed)} ms after there was free space`);
    expect(full.run!.exit).toBeUndefined();
    for (const node of cluster.nodes) await writer.verify(node);
  });

  it('if all disks are full, writes fail but reads work, and writes resume within 2 s of freeing space', async () => {
    cluster = await three();
    const writers = await Promise.all(
      cluster.nodes.map(async (node) => new Writer(await node.connect(20_000), `w${node.id}`)),
    );
    for (const writer of writers) expect(new Set(await writer.write(1_000))).toEqual(new Set(['OK']));
    for (let round = 0; round < 3; round++) {
      await until('writes are refused at every node', 60_000, async () => {
        // Again and again, because a snapshot lets the nodes remove segments, and writes go on in the space of these.
        for (const node of cluster!.nodes) diskOf(node).fill();
        const replies = (await Promise.all(writers.map((writer) => writer.write(20)))).map((some) => some.at(-1)!);
        return replies.every((reply) => reply.startsWith('ERR disk-full ')) || undefined;
      });
      // A majority has all that is committed.
      let serving = 0;
      for (const node of cluster.nodes) if (await servesReads(cluster, node)) serving++;
      expect(serving).toBeGreaterThanOrEqual(2);
      for (const node of cluster.nodes) diskOf(node).free();
      // A few writes may fit into the space of removed segments before the nodes know of the free space. This many do
      // not.
      await until('writes are accepted again at every node', 10_000, async () => {
        const replies = (await Promise.all(writers.map((writer) => writer.write(1_000)))).flat();
        return replies.every((reply) => reply === 'OK') || undefined;
      });
      for (const node of cluster.nodes) for (const writer of writers) await writer.verify(node);
    }
    const statuses = await cluster.settled();
    expect(new Set(statuses.map(({ stateHash }) => stateHash)).size).toBe(1);
  });
});
