/** An embedded node at its start: the limits that it takes, and its readers before there is a leader. */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, describe, expect, it, vi } from 'vitest';
import {
  type EmbeddedNode,
  type EmbeddedOptions,
  NotReadyError,
  Reader,
  startNode,
} from '../../../dist/node/embed/embed.js';
import { recoverDataDir } from '../../../src/core/replica/restore/from-directory.js';
import { checkedOptions } from '../../../src/node/embed/options.js';
import { realEnv } from '../../../src/shared/env/real.js';
import { freePort, removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { root } from '../../support/sources.js';

const nodes: EmbeddedNode[] = [];
const folders: string[] = [];
afterEach(async () => {
  vi.restoreAllMocks();
  await Promise.all(nodes.splice(0).map((node) => node.stop()));
  for (const folder of folders.splice(0)) removeDirectory(folder);
});

function newFolder(): string {
  folders.push(temporaryDirectory());
  return folders.at(-1)!;
}

async function start(options: Partial<EmbeddedOptions>): Promise<EmbeddedNode> {
  const node = await startNode({ dataDir: newFolder(), port: 0, log: () => {}, ...options });
  nodes.push(node);
  return node;
}

describe('the limits of an embedded node', () => {
  it('the memory limit is derived from the container’s memory', async () => {
    vi.spyOn(process, 'constrainedMemory').mockReturnValue(512 * 1024 ** 2);
    const warnings: string[] = [];
    const node = await start({
      memoryLimitBytes: 100 * 1024 ** 3,
      log: (level, text) => level === 'warn' && warnings.push(text),
    });
    await node.ready();
    expect(warnings).toEqual([
      'memoryLimitBytes is lowered from 107374182400 to its maximum, 34359738368 (32GiB)',
      'the memory limit of the new cluster is 147MiB, not 32768MiB: this process may use 512MiB',
    ]);
  });

  it('the connection limit is derived from the open-file limit', async () => {
    const code = `import { checkedOptions } from './dist/node/embed/options.js';
      console.log(checkedOptions({ dataDir: 'data' }, () => {}).maxConnections);`;
    const script = 'ulimit -n 256 && exec "$0" --input-type=module -e "$1"';
    const { stdout } = await promisify(execFile)('sh', ['-c', script, process.execPath, code], { cwd: root });
    expect(Number(stdout)).toBe(32);
  });
});

it('an embedded node that listens on all addresses advertises the machine’s host name', () => {
  const options = { dataDir: 'data', host: '0.0.0.0', insecure: true };
  expect(checkedOptions(options, () => {}).publicHost).toBe(hostname());
  expect(checkedOptions({ ...options, publicHost: 'db1' }, () => {}).publicHost).toBe('db1');
});

describe('a reader before the first leader', () => {
  it('throws NotReadyError with the reason, and sees the data after ready()', async () => {
    const ports = [await freePort(), await freePort()];
    const peers = ports.map((port, i) => ({ id: i + 1, address: `127.0.0.1:${port}` }));
    const members = ports.map((port, i) => ({ id: i + 1, port, peers, dataDir: newFolder(), requestTimeoutMs: 500 }));
    const first = await Promise.all(members.map((member) => start({ ...member, requestTimeoutMs: 60_000 })));
    await first[0]!.client().set('a', '1');
    await Promise.all(first.map((node) => node.stop()));

    const node = await start(members[0]!);
    let isReady = false;
    const ready = node.ready().then(() => {
      isReady = true;
    });
    const reader = new Reader(await node.reader());
    const blocks = vi.spyOn(Atomics, 'wait');
    for (const read of [() => reader.get('a'), () => reader.getMany(['a']), () => reader.range('', '')]) {
      expect(read).toThrow(NotReadyError);
      expect(read).toThrow(/no leader .* await node\.ready\(\)$/);
    }
    await expect(reader.atLeast(1, 10)).rejects.toThrow(/no leader/);
    expect(blocks).not.toHaveBeenCalled();
    const patient = new Reader(await node.reader(), { timeoutMs: 20 });
    expect(() => patient.get('a')).toThrow(/no leader/);
    expect(isReady).toBe(false);

    await start(members[1]!);
    await ready;
    expect(String(reader.get('a'))).toBe('1');
  });

  it('a pending node.ready() rejects when the node stops', async () => {
    const [port, other] = [await freePort(), await freePort()];
    const peers = [port, other].map((one, i) => ({ id: i + 1, address: `127.0.0.1:${one}` }));
    const node = await start({ port, peers, read: 'stale' });
    // As a promise, `ready` only says that the node accepts clients.
    await node.ready.then(() => {});
    const waiting = expect(node.ready()).rejects.toThrow('the node has stopped');
    await node.client().status();
    await node.stop();
    await waiting;
  });
});

it('the three processes of docs/guides/embedding.md run as they are', async () => {
  const folder = newFolder();
  const page = readFileSync(join(root, 'docs/guides/embedding.md'), 'utf8');
  const shown = /## Three processes[\s\S]*?```ts\n([\s\S]*?)```/.exec(page)![1]!;
  const ports = [await freePort(), await freePort(), await freePort()];
  writeFileSync(join(folder, 'app.mjs'), shown.replace('[7001, 7002, 7003]', JSON.stringify(ports)));
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(root, join(folder, 'node_modules/distributed'));
  const runs = ['1', '2', '3'].map((id) => promisify(execFile)(process.execPath, ['app.mjs', id], { cwd: folder }));
  try {
    await Promise.all(
      runs.map((run) => Promise.race([run, new Promise((end) => run.child.stdout!.once('data', end))])),
    );
  } finally {
    for (const { child } of runs) child.kill('SIGINT');
  }
  const lines = (await Promise.all(runs)).map(({ stdout }) => stdout);
  expect(lines[0]).toMatch(/^process [123] came first\n$/);
  expect(new Set(lines).size).toBe(1);
});

it('a recovered node hands out no reader until a majority of its peers has joined', async () => {
  const dataDir = newFolder();
  const old = await start({ dataDir, requestTimeoutMs: 60_000 });
  await old.client().set('a', '1');
  await old.stop();
  await recoverDataDir(realEnv(), { dataDir, confirm: () => {} });
  const ports = [await freePort(), await freePort()] as const;
  const peers = ports.map((port, i) => ({ id: i + 1, address: `127.0.0.1:${port}` }));
  const node = await start({ dataDir, port: ports[0], peers });
  const handle = node.reader();
  // The node's thread answers in the order of the calls.
  expect(await Promise.race([handle, node.metrics().then(() => 'no handle')])).toBe('no handle');
  await start({ id: 2, port: ports[1], peers });
  expect(String(new Reader(await handle).get('a'))).toBe('1');
});
