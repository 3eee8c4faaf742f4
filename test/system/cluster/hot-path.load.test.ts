import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { afterEach, describe, expect, it } from 'vitest';
import { runLoad } from '../../../src/apps/bench/load.js';
import { Cluster, type NodePlace, residentBytes, runProgram, until } from '../../support/cluster.js';

let cluster: Cluster | undefined;
afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

describe('distributed bench cluster', () => {
  it('measures a given cluster, and prints percentiles, errors and its own CPU use', async () => {
    cluster = await Cluster.start();
    const args = ['--clients', '4', '--seconds', '0.2', '--value-size', '10', '--keys', '50', '--read-ratio', '0.5'];
    const run = await runProgram(['bench', 'cluster', ...cluster.nodes.map((node) => node.address), ...args]);
    expect(run.code, run.stderr).toBe(0);
    expect(run.stdout).toMatch(/^4 clients, 1 in flight on each, values of 10 bytes, 50 % reads$/m);
    expect(run.stdout).toMatch(
      /ops\/s +p50 ms +p90 +p99 +p99\.9 +max +errors +clients use of a core\ncluster +\d+ +[\d. ]+ %$/m,
    );
    expect(run.stdout).toMatch(/^kernel counters: exactly the commands served/m);
    const keysLeft = (await cluster.settled()).map((status) => status.keys);
    expect(keysLeft).toEqual([0, 0, 0]);
  });
});

describe('the JavaScript heap', () => {
  const probe = fileURLToPath(new URL('../../support/heap-probe.mjs', import.meta.url));
  // No command makes an object. What remains is a command's share of the objects of its batch: entry, messages, writes
  // and turns.
  const limit = 64;
  it.each([
    ['SET', 0],
    ['GET', 1],
  ])(`grows for each pipelined %s by less than ${limit} bytes`, async (_name, readRatio) => {
    cluster = await Cluster.start({ nodeArgs: ['--import', probe], ipc: true });
    const targets = cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
    const load = (seconds: number) => {
      const fixed = { clients: 48, pipeline: 128, readRatio, valueSize: 100, keys: 10_000, warmupSeconds: 0 };
      return runLoad({ targets, seconds, preload: false, ...fixed });
    };
    await load(0.5);
    // Connecting and probing make objects too. So one load must serve many commands, however busy the machine is.
    let served = 0;
    let allocated: Allocated[] = [];
    for (let seconds = 1.5; served < 100_000; seconds *= 2) {
      await Promise.all(cluster.nodes.map((node) => probed(node, 'start')));
      const { sent, errors } = await load(seconds);
      allocated = await Promise.all(cluster.nodes.map((node) => probed(node, 'stop')));
      expect(errors).toBe(0);
      served = (sent.sets + sent.gets) / cluster.nodes.length;
    }
    for (const { bytes, top } of allocated) {
      const each = (n: number) => (n / served).toFixed(1);
      const story = top.map(([place, n]) => `  ${each(n)} in ${place}`).join('\n');
      const text = `${each(bytes)} bytes for each of ${Math.round(served)} commands, of which\n${story}`;
      expect(bytes / served, text).toBeLessThan(limit);
    }
  });

  it('external buffers cause fewer than one full garbage collection per 20 MB written', async () => {
    cluster = await Cluster.start({ nodeArgs: ['--import', probe], ipc: true });
    const targets = cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
    const fixed = { clients: 48, pipeline: 32, readRatio: 0, valueSize: 1000, keys: 10_000, warmupSeconds: 0 };
    await Promise.all(cluster.nodes.map((node) => probed(node, 'start')));
    // By work, not by time: a busy machine writes little in a few seconds.
    let megabytes = 0;
    while (megabytes < 100) {
      const { sent } = await runLoad({ targets, seconds: 2, preload: false, ...fixed });
      megabytes += (sent.sets * fixed.valueSize) / 1e6;
    }
    for (const { marked } of await Promise.all(cluster.nodes.map((node) => probed(node, 'stop')))) {
      expect(marked / megabytes).toBeLessThan(1 / 20);
    }
  });
});

interface Allocated {
  readonly bytes: number;
  /** Places in the code, with the bytes that each one allocated. */
  readonly top: readonly (readonly [string, number])[];
  /** How often V8 has marked the whole heap. */
  readonly marked: number;
}

function probed(node: NodePlace, request: 'start' | 'stop'): Promise<Allocated> {
  return new Promise((resolve) => {
    node.run!.child.once('message', (answer) => resolve(answer as Allocated));
    node.run!.child.send(request);
  });
}

describe('a node', () => {
  it('opens its log segment with O_DSYNC, according to /proc', async () => {
    cluster = await Cluster.start();
    for (const node of cluster.nodes) {
      const flags = openFiles(node).filter((file) => file.path.startsWith(node.directory) && file.writable);
      const segments = flags.filter((file) => file.dsync);
      expect(segments.length, JSON.stringify(flags)).toBeGreaterThan(0);
      expect(
        segments.some((file) => /log|wal|segment/.test(file.path)),
        JSON.stringify(segments),
      ).toBe(true);
    }
  });

  it('uses less than 120 MB while idle, as leader and as follower', async () => {
    cluster = await Cluster.start();
    // A node that has served before has compiled its code and allocated its buffers.
    const targets = cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
    const load = { clients: 48, pipeline: 1, readRatio: 0.5, valueSize: 100, keys: 10_000, warmupSeconds: 0 };
    await runLoad({ targets, seconds: 3, preload: false, ...load });
    await until('every node is below 120 MB', 6_000, () =>
      cluster!.nodes.every(({ pid }) => residentBytes(pid) < 120e6),
    );
  });
});

/** The regular files that a process has open, with their flags in /proc. */
function openFiles(node: NodePlace): { path: string; dsync: boolean; writable: boolean }[] {
  const folder = `/proc/${node.pid}`;
  const files: { path: string; dsync: boolean; writable: boolean }[] = [];
  for (const fd of readdirSync(`${folder}/fd`)) {
    try {
      const path = readlinkSync(`${folder}/fd/${fd}`);
      const flags = Number.parseInt(
        /^flags:\s+([0-7]+)$/m.exec(readFileSync(`${folder}/fdinfo/${fd}`, 'utf8'))![1]!,
        8,
      );
      if (path.startsWith('/')) files.push({ path, dsync: (flags & 0o10000) !== 0, writable: (flags & 3) !== 0 });
    } catch {
      // The file was closed meanwhile.
    }
  }
  return files;
}
