/**
 * A node inside a program: its readers on other threads, its options and its end. It is tried as it is installed.
 * test/client/contract.proc.test.ts holds what its client does.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { MessageChannel, Worker } from 'node:worker_threads';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  Client,
  ConnectionLost,
  type EmbeddedNode,
  type EmbeddedOptions,
  type EmbeddedTls,
  NotReadyError,
  Reader,
  type ReaderHandle,
  startNode,
  WrongTypeError,
} from '../../../dist/node/embed/embed.js';
import { parseAddress } from '../../../src/client/address.js';
import { ADMIN_FILE } from '../../../src/shared/protocol/local-admin.js';
import { request } from '../../redis/fixtures.js';
import { RespConnection } from '../../redis/play.js';
import { certificateOf, filesOf, issuer } from '../../support/certificates.js';
import { until } from '../../support/cluster.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const nodes: EmbeddedNode[] = [];
const folders: string[] = [];
const workers: Worker[] = [];
afterEach(async () => {
  for (const worker of workers.splice(0)) await worker.terminate();
  for (const node of nodes.splice(0)) await node.stop();
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true });
});

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'embed-'));
  folders.push(folder);
  return folder;
}

test('startNode refuses a directory one level above its data, and a path that was meant for a shell', async () => {
  const parent = newFolder();
  await (await start({ dataDir: join(parent, 'copy') })).stop();
  await expect(start({ dataDir: parent })).rejects.toThrow(/copy has that of node 1/);
  await expect(start({ dataDir: join(parent, '$NAME') })).rejects.toThrow(/has a variable/);
});

async function start(options: Partial<EmbeddedOptions> = {}): Promise<EmbeddedNode> {
  const node = await startNode({ dataDir: newFolder(), port: 0, log: () => {}, ...options });
  nodes.push(node);
  return node;
}

describe('an embedded node', () => {
  test('a reader’s getMany sees a single revision, even during concurrent writes', async () => {
    const node = await start();
    const client = node.client();
    await client.set('n', '0');
    const reader = new Reader(await node.reader());
    // Enough that this thread is mostly inside getMany when the node's thread applies a write.
    const keys = Array<string>(5_000).fill('n');
    for (let n = 1; n <= 100; n++) {
      const write = client.set('n', `${n}`);
      for (let seen = ''; seen !== `${n}`; await new Promise(setImmediate)) {
        const values = reader.getMany(keys);
        seen = String(values[0]);
        expect(String(values.at(-1))).toBe(seen);
      }
      await write;
    }
  });

  test('a reader sees the writes of the node’s client', async () => {
    const node = await start();
    const client = node.client();
    await client.set('a', 'one');
    const large = Buffer.alloc(1_000_000, 'xyz');
    await Promise.all(Array.from({ length: 20 }, (_, i) => client.set(`large ${i}`, large)));
    const reader = new Reader(await node.reader());
    expect(reader.get('a')).toEqual(Buffer.from('one'));
    const [one, none, last] = reader.getMany(['a', 'b', Buffer.from('large 3')]);
    expect([one, none, last?.equals(large)]).toEqual([Buffer.from('one'), undefined, true]);
    expect(reader.revision).toBeGreaterThan(20);
    const page = reader.range('', 'large 1');
    expect(page.entries.map(({ key, value }) => `${key} ${value.length}`)).toEqual(['a 3', 'large 0 1000000']);
    expect(() => reader.range('a', '', { reverse: true } as object)).toThrow(/no option 'reverse'/);
    expect(() => reader.get(5 as never)).toThrow(/a string or bytes/);
    expect(reader.range('large 1', '', { limit: 1 }).next).toEqual(Buffer.from('large 1\0'));
    expect(reader.range('a', 'b', { limit: 2 ** 32 }).entries.length).toBe(1);
    client.close();
  });

  test('never returns a collection as a string to a reader or a client', async () => {
    const node = await start();
    const [client, db] = [node.client(), node.db()];
    await db.set('b', 'text');
    await client.command('RPUSH', 'a', 'element');
    const reader = new Reader(await node.reader());
    expect(() => reader.get('a')).toThrow(WrongTypeError);
    expect([reader.get('c'), ...reader.getMany(['a', 'b'])]).toEqual([undefined, undefined, Buffer.from('text')]);
    expect(reader.range('', '').entries.map(({ key }) => `${key}`)).toEqual(['b']);
    expect(await client.command('SCAN', '0', 'TYPE', 'list')).toMatchObject({ kind: 'json', json: ['0', ['a']] });
    await expect(client.get('a')).rejects.toThrow(/wrong-type|another type/);
    await expect(db.get('a')).rejects.toMatchObject({ code: 'wrong-type', definite: true });
    await expect(db.increment('a')).rejects.toMatchObject({ code: 'wrong-type', definite: true });
    client.close();
    await db.close();
  });

  test('runs long scripts, and can stop during an endless one', async () => {
    const node = await start();
    const port = Number(node.address.split(':')[1]);
    const [endless, other] = [new RespConnection(port), new RespConnection(port)];
    endless.send(request('EVAL', 'while true do end', '0'));
    other.send(request('EVAL', 'for i = 1, 3e6 do end return 7', '0'));
    expect(await other.reply()).toBe(':7\r\n');
    await node.stop();
    expect(await endless.reply()).toMatch(/^-.*; nothing was done/);
  });

  test('keeps running while the host program is busy, and loses nothing on a restart', async () => {
    const dataDir = newFolder();
    const first = await start({ dataDir });
    const client = first.client();
    await client.set('a', '1');
    const { term } = (await client.status()) as { term: number };
    const end = performance.now() + 2_000;
    while (performance.now() < end);
    expect(await client.incr('a')).toBe(2n);
    expect(((await client.status()) as { term: number }).term).toBe(term);
    await first.stop();
    await expect(first.reader()).rejects.toThrow(/the node has stopped/);
    expect(() => first.client()).toThrow(/the node has stopped/);
    await expect(client.get('a')).rejects.toThrow(ConnectionLost);
    const again = await start({ dataDir });
    expect(await again.client().get('a')).toEqual(Buffer.from('2'));
  });

  test('serves its host program even at the connection limit', async () => {
    const dataDir = newFolder();
    const node = await start({ dataDir, maxConnections: 2 });
    const others = [await Client.connect(node.address), await Client.connect(node.address)];
    for (const other of others) await other.set('a', '1');
    const own = [node.client(), node.client(), node.client()];
    for (const client of own) expect(String(await client.get('a'))).toBe('1');
    for (const client of own) client.close();
    const connections = async () => ((await others[0]!.status()) as { connections: number }).connections;
    await until('the program has no clients', 20_000, async () => (await connections()) === 2);
    const third = await Client.connect(node.address);
    await expect(third.get('a')).rejects.toMatchObject({ code: 'busy' });
    for (const other of others) other.close();
  });

  test('answers revision() again after a failed call', async () => {
    const dataDir = newFolder();
    const node = await start({ dataDir });
    const [file, away] = [join(dataDir, ADMIN_FILE), join(dataDir, 'away')];
    renameSync(file, away);
    writeFileSync(file, 'damaged');
    await expect(node.revision()).rejects.toThrow(/JSON/);
    renameSync(away, file);
    expect(await node.revision()).toBeGreaterThan(0);
  });

  test('treats an undefined option as absent', async () => {
    const node = await start({ id: undefined, requestTimeoutMs: undefined, electionMs: undefined, store: undefined });
    expect(await node.client().set('a', 'one')).toBe(true);
    expect(new Reader(await node.reader()).get('a')).toBeDefined();
  });

  test('requires TLS from network clients, but not from its host program', async () => {
    const names = ['127.0.0.1'];
    const { cert, key, ca } = filesOf(issuer, await certificateOf(issuer, { names }));
    const node = await start({ tls: { cert, key, ca } });
    const client = node.client();
    await client.set('a', 'one');
    expect(await node.revision()).toBeGreaterThan(0);
    const { host, port } = parseAddress(node.address);
    const other = await Client.connect({ host, port, tls: { ca: issuer.cert } });
    expect(String(await other.get('a'))).toBe('one');
    other.close();
    const plain = new RespConnection(port);
    plain.send(request('PING'));
    expect(await plain.reply()).toMatch(/TLS only/);
    plain.close();
    const another = { cert, key: filesOf(issuer, await certificateOf(issuer, { names })).key, ca };
    await expect(start({ tls: another })).rejects.toThrow(/is not the key of the certificate/);
    await expect(start({ tls: { cert, key } as EmbeddedTls })).rejects.toThrow(
      /'tls' of startNode is the names of files/,
    );
  });

  test('serves its host program even with TLS on and the `default` user off', async () => {
    const node = await start({ tls: filesOf(issuer, await certificateOf(issuer, { names: ['127.0.0.1'] })) });
    const early = node.client();
    await early.set('a', 'one');
    const redis = connect({ ...parseAddress(node.address), ca: issuer.cert }).setEncoding('latin1');
    for (const rules of ['app on >secret ~* +@all', 'default off']) {
      redis.write(request('ACL', 'SETUSER', ...rules.split(' ')));
      expect(await once(redis, 'data')).toEqual(['+OK\r\n']);
    }
    redis.destroy();
    for (const client of [early, node.client()]) {
      await client.command('AUTH', 'app', 'secret');
      expect(String(await client.get('a'))).toBe('one');
    }
    expect(await node.revision()).toBeGreaterThan(0);
  });

  test('does not print a private key that is passed instead of a file name', async () => {
    const files = filesOf(issuer, await certificateOf(issuer, { names: ['127.0.0.1'] }));
    for (const key of [readFileSync(files.key), readFileSync(files.key, 'utf8')]) {
      const starting = start({ tls: { ...files, key: key as string } });
      await expect(starting).rejects.toThrow(/^[^\d]*the names of (the )?files[^\d]*$/);
    }
  });

  test('starts in a program that is given on the command line', async () => {
    const code = `import { startNode } from 'distributed';
      await (await startNode({ dataDir: process.argv[1], port: 0, memoryLimitBytes: 2 ** 20 })).stop();
      console.log('stopped');`;
    const args = ['--input-type=module', '-e', code, newFolder()];
    expect(await promisify(execFile)(process.execPath, args, { cwd: root })).toEqual({
      stdout: 'stopped\n',
      stderr: '',
    });
  });

  test('gives the reason when it cannot start', async () => {
    const node = await start();
    const port = Number(node.address.split(':')[1]);
    await expect(start({ port })).rejects.toThrow(/port \d+ on 127.0.0.1 is in use by another process.* with 'port'$/);
    await expect(startNode({ port: 0 } as EmbeddedOptions)).rejects.toThrow(/dataDir/);
    const address = '127.0.0.1:8080';
    const wrong: Record<string, unknown> = {
      id: '1',
      electionMs: [800, 400],
      memoryLimitBytes: '1GiB',
      heartbeatMs: 5_000,
      read: 'fast',
      masterName: 'my master',
      log: 'info',
      peers: `1=${node.address}`,
      host: '0.0.0.0',
      publicHost: '127.0.0.1:25003',
      join: address,
    };
    for (const [name, value] of Object.entries(wrong))
      await expect(startNode({ dataDir: newFolder(), port: 0, [name]: value }), name).rejects.toThrow(TypeError);
    await expect(start({ port: Number.NaN })).rejects.toThrow(/not NaN$/);
    const twice = [1, 1].map((id) => ({ id, address: `127.0.0.${id}:${port}` }));
    await expect(start({ peers: twice })).rejects.toThrow(/an id and an address of its own/);
    await expect(startNode({ dataDir: newFolder(), prot: 0 } as EmbeddedOptions)).rejects.toThrow(/no option 'prot'/);
  });
});

test('the example in docs/guides/embedding.md runs as it is, and prints the rate of each worker', async () => {
  const folder = newFolder();
  const [, code] = /```ts\n([\s\S]*?)```/.exec(readFileSync(join(root, 'docs/guides/embedding.md'), 'utf8'))!;
  writeFileSync(join(folder, 'app.mjs'), code!);
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(root, join(folder, 'node_modules/distributed'));
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['app.mjs'], { cwd: folder });
  // A small machine gets one warning.
  expect(stderr).toMatch(/^(distributed: the memory limit of the new cluster is .*\n)?$/);
  expect(stdout).toMatch(/^(\d+ reads a second\n){2}$/);
});

describe('a reader of an embedded node', () => {
  const source = `
    const { parentPort, workerData } = require('node:worker_threads');
    import(workerData.module).then(async ({ Reader }) => {
      const reader = new Reader(workerData.handle);
      parentPort.on('message', async ({ key, revision }) => {
        await reader.atLeast(revision);
        parentPort.postMessage(String(reader.get(key)));
      });
      parentPort.postMessage('ready');
    });`;

  async function thread(handle: ReaderHandle): Promise<Worker> {
    const module = new URL('../../../dist/node/embed/embed.js', import.meta.url).href;
    const worker = new Worker(source, { eval: true, workerData: { module, handle } });
    workers.push(worker);
    await once(worker, 'message');
    return worker;
  }

  test('on another thread sees a write as soon as it waits for its revision', async () => {
    const node = await start();
    const client = node.client();
    const [one, two] = await Promise.all([thread(await node.reader()), thread(await node.reader())]);
    for (let i = 0; i < 50; i++) {
      await client.set('k', `${i}`);
      const revision = await node.revision();
      for (const worker of [one, two]) worker.postMessage({ key: 'k', revision });
      expect(await Promise.all([once(one, 'message'), once(two, 'message')])).toEqual([[`${i}`], [`${i}`]]);
    }
  });

  test('can wait for a revision even if the cluster requires a login for reads', async () => {
    const node = await start();
    const client = node.client();
    await client.set('k', 'v');
    const redis = new RespConnection(Number(node.address.split(':')[1]));
    redis.send(
      Buffer.concat([
        request('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '+@all'),
        request('ACL', 'SETUSER', 'default', 'off'),
      ]),
    );
    expect([await redis.reply(), await redis.reply()]).toEqual(['+OK\r\n', '+OK\r\n']);
    redis.close();
    const [revision, again] = await Promise.all([node.revision(), node.revision()]);
    expect(again).toBe(revision);
    const reader = new Reader(await node.reader());
    await reader.atLeast(revision);
    expect(reader.get('k')).toEqual(Buffer.from('v'));
  });

  test('transferring one returned value to another thread does not invalidate other values', async () => {
    const node = await start();
    await node.client().set('k', 'v');
    const reader = new Reader(await node.reader());
    await reader.atLeast(await node.revision());
    const [one, other] = [reader.get('k')!, reader.get('k')!];
    const { port1 } = new MessageChannel();
    try {
      port1.postMessage(one, [one.buffer as ArrayBuffer]);
    } catch {
      // Node.js 20 copies the value instead, newer versions refuse.
    }
    port1.close();
    expect(other).toEqual(Buffer.from('v'));
  });

  test('needs its own handle, which becomes reusable when the reader’s thread ends', async () => {
    const node = await start();
    await node.client().set('k', 'v');
    const handle = await node.reader();
    const worker = await thread(handle);
    expect(() => new Reader(handle)).toThrow(/a handle of its own/);
    expect((await node.reader()).desk).not.toBe(handle.desk);
    await worker.terminate();
    while ((await node.reader()).desk !== handle.desk);
    const reader = new Reader(handle);
    expect(reader.get('k')).toEqual(Buffer.from('v'));
    reader.close();
    expect(() => reader.get('k')).toThrow(/closed/);
    const given = await node.reader();
    expect(given.desk).toBe(handle.desk);
    const next = new Reader(given);
    expect(next.get('k')).toEqual(Buffer.from('v'));
    const { revision } = next;
    await node.client().set('k', 'w');
    // It does not touch the memory that now belongs to the other reader.
    await expect(reader.atLeast(1)).rejects.toThrow(/closed/);
    expect(next.revision).toBe(revision);
  });

  test('does not keep old values in memory, and throws NotReadyError once the node has stopped', {
    tags: ['slow'],
  }, async () => {
    const node = await start({ memoryLimitBytes: 64 * 1024 ** 2 });
    const client = node.client();
    const reader = new Reader(await node.reader());
    await client.set('k', 'first');
    expect(reader.get('k')).toEqual(Buffer.from('first'));
    // Three times as much as the limit allows, if old values stayed.
    const value = Buffer.alloc(1_000_000, 'x');
    for (let i = 0; i < 200; i++) await client.set(`large ${i % 20}`, value);
    expect(reader.get('large 3')?.equals(value)).toBe(true);
    await node.stop();
    // At once, not after the time that a snapshot may take.
    const wait = vi.spyOn(Atomics, 'wait');
    onTestFinished(() => wait.mockRestore());
    expect(() => reader.get('k')).toThrow(NotReadyError);
    await expect(reader.atLeast(1)).rejects.toThrow(/has stopped/);
    expect(wait).not.toHaveBeenCalled();
  });

  test('says that the node has stopped if that happened before its handle was used', async () => {
    const node = await start();
    const handle = await node.reader();
    await node.stop();
    expect(() => new Reader(handle)).toThrow(NotReadyError);
    expect(() => new Reader(handle)).toThrow('the node has stopped');
  });

  test('exceeding the reader limit or passing invalid arguments throws', async () => {
    const node = await start();
    const reader = new Reader(await node.reader());
    const revision = node.revision();
    await expect(reader.atLeast(revision as unknown as number)).rejects.toThrow(/await node.revision/);
    await revision;
    expect(() => reader.range('a', '', 10 as unknown as object)).toThrow(/limit: 100/);
    expect(() => reader.getMany('abc' as unknown as string[])).toThrow(/a list of keys/);
    for (let i = 1; i < 100; i++) await node.reader();
    await expect(node.reader()).rejects.toThrow(/100 readers at most/);
    reader.close();
    new Reader(await node.reader()).close();
  });

  test('is unavailable with the JavaScript store', async () => {
    const node = await start({ store: 'js' });
    await expect(node.reader()).rejects.toThrow(/only the store 'wasm' has readers/);
  });
});

test("CLIENT KILL does not close the host program's in-process client, which cannot reconnect", async () => {
  const node = await start();
  const client = node.client();
  await client.set('a', '1');
  const admin = await Client.connect(node.address);
  onTestFinished(() => admin.close());
  expect(await admin.line('CLIENT KILL TYPE normal')).toBe('(integer) 0');
  expect(await client.get('a')).toEqual(Buffer.from('1'));
});
