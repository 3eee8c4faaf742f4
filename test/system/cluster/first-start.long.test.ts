import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import {
  Cluster,
  freePort,
  hangMs,
  NodePlace,
  Program,
  removeDirectory,
  runProgram,
  type Status,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';
import { exchange } from '../../support/line-client.js';

const clusters: Cluster[] = [];
const places: NodePlace[] = [];
const folders: string[] = [];
afterEach(async () => {
  await Promise.all(clusters.splice(0).map((cluster) => cluster.stop()));
  await Promise.all(places.splice(0).map((place) => place.kill()));
  for (const folder of folders.splice(0)) removeDirectory(folder);
});

async function idleCluster(): Promise<Cluster> {
  const cluster = await Cluster.start({ idle: true });
  clusters.push(cluster);
  return cluster;
}
async function startedCluster(env: Record<string, string> = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ env });
  clusters.push(cluster);
  return cluster;
}
function folder(): string {
  const made = temporaryDirectory();
  folders.push(made);
  return made;
}
async function single(directory = join(folder(), 'node'), id = 1, args: readonly string[] = []): Promise<NodePlace> {
  const place = new NodePlace({ id, port: await freePort(), directory, args });
  places.push(place);
  return place;
}
function reply(node: NodePlace, line: string): Promise<string> {
  return exchange(node.port, [`${line}\n`], { timeoutMs: 12_000 }).then(({ text }) => text);
}
/**
 * Checks that the last line on standard error is the only one for the user, and names what is wrong. The lines before
 * it are the log.
 */
function expectOneLine(stderr: string, ...names: readonly (string | RegExp)[]): void {
  const lines = stderr.trimEnd().split('\n');
  expect(lines.filter((line) => line.startsWith('distributed: '))).toEqual([lines.at(-1)]);
  for (const name of names) expect(lines.at(-1)).toMatch(name);
}

describe('a cluster started with --peers', () => {
  it('nodes print their ready lines while waiting for a late member, and all serve once that member starts', async () => {
    const cluster = await idleCluster();
    const [one, two, three] = cluster.nodes as [NodePlace, NodePlace, NodePlace];
    await Promise.all([one.start(), two.start()]);
    expect(await one.status()).toMatchObject({ leader: null, role: 'follower' });
    expect(await reply(one, 'SET early 1')).toMatch(/^(ERR no-leader|UNKNOWN timeout) /);
    await three.start();
    await cluster.leader();
    for (const node of cluster.nodes) expect(await reply(node, `SET from-${node.id} 1`)).toBe('OK\n');
    expect(await reply(three, 'GET early')).toMatch(/^(\(nil\)|"1")\n$/);
  });

  it('starts even if a member dies and returns during the bootstrap', async () => {
    const cluster = await idleCluster();
    const [one, two, three] = cluster.nodes as [NodePlace, NodePlace, NodePlace];
    await Promise.all([two.start(), three.start()]);
    await two.kill();
    await one.start();
    await one.kill();
    await Promise.all([one.start(), two.start()]);
    await cluster.leader();
    expect(await reply(three, 'SET a 1')).toBe('OK\n');
    for (const node of cluster.nodes) expect(await reply(node, 'GET a')).toBe('"1"\n');
  });

  it('lets a member that missed the bootstrap get the bootstrap record later from any other member', async () => {
    const cluster = await idleCluster();
    const [one, two, three] = cluster.nodes as [NodePlace, NodePlace, NodePlace];
    await Promise.all(cluster.nodes.map((node) => node.start()));
    await cluster.leader();
    await one.kill();
    await three.kill();
    await three.start();
    await until('the two have a leader', hangMs, async () => (await two.status()).leader !== null);
    expect(await reply(three, 'SET b 2')).toBe('OK\n');
    await one.start();
    await cluster.leader();
    expect(await reply(one, 'GET b')).toBe('"2"\n');
  });

  it('continues after all nodes have stopped, and after all were killed', async () => {
    const cluster = await startedCluster();
    expect(await reply(cluster.nodes[1]!, 'SET kept 1')).toBe('OK\n');
    const exits = await Promise.all(cluster.nodes.map((node) => node.terminate()));
    expect(exits.map((exit) => exit.code)).toEqual([0, 0, 0]);
    await Promise.all(cluster.nodes.map((node) => node.start()));
    await cluster.leader();
    expect(await reply(cluster.nodes[2]!, 'GET kept')).toBe('"1"\n');
    const before = await cluster.settled();
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    await Promise.all(cluster.nodes.map((node) => node.start()));
    await cluster.leader();
    const after = await cluster.settled();
    expect(after.map((s) => [s.stateHash, s.keys])).toEqual(before.map((s) => [s.stateHash, s.keys]));
  });

  it('readmits a member whose data directory was lost, and logs it', async () => {
    const cluster = await startedCluster();
    const three = cluster.nodes[2]!;
    expect(await reply(three, 'SET a 1')).toBe('OK\n');
    await three.kill();
    rmSync(three.directory, { recursive: true });
    await three.start();
    await until('it is a voter again', hangMs, () => /has caught up, and is a voter now/.test(three.run!.stderr));
    expect(three.run!.stderr).toMatch(/directory.*lost or replaced; this one asks to take its place/);
    expect(await reply(three, 'GET a')).toBe('"1"\n');
    await cluster.nodes[0]!.kill();
    await until('it takes part in a majority', hangMs, async () => (await reply(three, 'SET a 2')) === 'OK\n');
  });

  it('refuses a node of another cluster at a member’s address', async () => {
    const cluster = await startedCluster();
    const three = cluster.nodes[2]!;
    // While a member of the first cluster is up, an empty node at this address counts as a member that lost its
    // directory.
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    const other = await Cluster.start({ ports: [undefined, undefined, three.port] });
    clusters.push(other);
    await Promise.all(other.nodes.map((node) => node.kill()));
    const foreign = other.nodes[2]!;
    await Promise.all(cluster.nodes.slice(0, 2).map((node) => node.start()));
    await foreign.start();
    await until('both sides say that it is of another cluster', hangMs, () => {
      const said = [foreign, ...cluster.nodes.slice(0, 2)].map((node) => node.run!.stderr);
      return said.every((text) => /another cluster/.test(text));
    });
    expect(await reply(cluster.nodes[0]!, 'SET still 1')).toBe('OK\n');
    const members = (await cluster.nodes[0]!.status()).members;
    expect(members.map((m) => m.id)).toEqual([1, 2, 3]);
  });
});

describe('a single node', () => {
  it('is a cluster of one, and keeps what it acknowledged over SIGKILL and SIGTERM', async () => {
    const node = await single();
    await node.start();
    expect(await reply(node, 'SET a 1')).toBe('OK\n');
    expect(await node.status()).toMatchObject({ id: 1, role: 'leader', leader: 1, keys: 1 });
    await node.kill();
    await node.start();
    expect(await reply(node, 'GET a')).toBe('"1"\n');
    const { stateHash } = await node.status();
    expect((await node.terminate()).code).toBe(0);
    await node.start();
    expect(await reply(node, 'GET a')).toBe('"1"\n');
    expect((await node.status()).stateHash).toBe(stateHash);
  });

  it('adopts its new address when restarted on another port', async () => {
    const first = await single();
    await first.start();
    expect(await reply(first, 'SET a 1')).toBe('OK\n');
    await first.terminate();
    const moved = await single(first.directory);
    await moved.start();
    expect(await reply(moved, 'GET a')).toBe('"1"\n');
    const members = [{ id: 1, address: `127.0.0.1:${moved.port}`, voter: true }];
    expect(JSON.parse(await reply(moved, 'MEMBERS'))).toEqual(members);
    expect((await moved.status()).members).toEqual(members);
  });

  it('reports that it listens on all interfaces, and advertises its host name', async () => {
    const node = await single(undefined, 1, ['--insecure', '--host', '0.0.0.0']);
    const run = node.spawn();
    await until('it is ready', hangMs, () => run.stdout !== '');
    expect(run.stdout).toBe(`node 1 ready on 0.0.0.0:${node.port}\n`);
    const [{ address }] = JSON.parse(await reply(node, 'MEMBERS'));
    expect(address).toBe(`${hostname()}:${node.port}`);
  });
});

describe('--store js', () => {
  it('runs a node on the JavaScript store, and a cluster with both stores agrees on its state', async () => {
    const cluster = await Cluster.start({ args: (id) => (id === 2 ? ['--store', 'js'] : []) });
    clusters.push(cluster);
    for (const node of cluster.nodes)
      expect(await reply(node, `SET a ${node.id}\nINCR a\nSET b 2\nDEL b`)).toBe(
        `OK\n(integer) ${node.id + 1}\nOK\n(integer) 1\n`,
      );
    const statuses = (await cluster.settled()) as (Status & { readonly store: string })[];
    expect(statuses.map((status) => status.store)).toEqual(['wasm', 'js', 'wasm']);
    expect(new Set(statuses.map((status) => status.stateHash)).size).toBe(1);
  });
});

describe('a node that cannot start says why in one line, and exits', () => {
  it('with code 1, naming both ids, if the data directory belongs to another node id', async () => {
    const node = await single();
    await node.start();
    await node.terminate();
    const args = ['--id', '2', '--port', String(node.port), '--data-dir', node.directory];
    const run = await runProgram(args);
    expect(run.code).toBe(1);
    expectOneLine(run.stderr, /node 1/, /node 2|--id 2/);
  });

  it('with code 1 if the data directory is in use, and the first process keeps running', async () => {
    const node = await single();
    await node.start();
    const args = ['--id', '1', '--port', String(await freePort()), '--data-dir', node.directory];
    const run = await runProgram(args);
    expect(run.code).toBe(1);
    expectOneLine(run.stderr, /another process|in use|locked/);
    expect(await reply(node, 'SET a 1')).toBe('OK\n');
  });

  it('with code 1, naming --id, if the default data directory is in use', async () => {
    const cwd = temporaryDirectory();
    folders.push(cwd);
    const node = new NodePlace({ id: 1, port: await freePort(), directory: join(cwd, 'data', 'node-1') });
    places.push(node);
    await node.start();
    const run = await runProgram(['--port', String(await freePort())], { cwd });
    expect(run.code).toBe(1);
    expectOneLine(run.stderr, /node-1 is in use by another process; .*an unused --id and --port .*--data-dir/);
  });

  it('with code 1, naming the file, if the log is damaged', async () => {
    const node = await single();
    await node.start();
    expect(await reply(node, 'SET a rot-me')).toBe('OK\n');
    await node.terminate();
    const name = readdirSync(node.directory).find((file) => file.endsWith('-0000000001.seg'))!;
    const path = join(node.directory, name);
    const bytes = readFileSync(path);
    const at = bytes.indexOf('rot-me');
    expect(at).toBeGreaterThan(0);
    bytes[at] = bytes[at]! ^ 1;
    writeFileSync(path, bytes);
    const run = node.spawn();
    expect((await run.finish()).code).toBe(1);
    expectOneLine(run.stderr, name, /corrupt/);
  });

  it('with code 1, naming the port, if the port is in use', async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as { port: number };
    const run = await runProgram(['--id', '1', '--port', String(port), '--data-dir', join(folder(), 'node-1')]);
    server.close();
    expect(run.code).toBe(1);
    expectOneLine(run.stderr, new RegExp(String(port)));
  });

  it('with code 1, naming the flag, if Node.js runs without WebAssembly', async () => {
    const run = await runProgram(['--port', String(await freePort())], { cwd: folder(), nodeArgs: ['--jitless'] });
    expect(run.code).toBe(1);
    expect(run.stderr).toMatch(/the store needs WebAssembly: run Node.js without --jitless\n$/);
  });

  it.each([
    ['an unknown flag', ['--nope'], /--nope/],
    ['a port that is none', ['--port', 'x'], /--port/],
    ['a port out of range', ['--port', '70000'], /--port|70000/],
    ['an id that is none', ['--id', '0'], /--id/],
    ['a store that is none', ['--store', 'paper'], /--store|paper/],
    ['peers that are none', ['--peers', '1=x'], /--peers|1=x/],
    ['peers without this node', ['--id', '1', '--peers', '2=127.0.0.1:1,3=127.0.0.1:2'], /--peers|--id/],
  ])('with code 2, without writing any file: %s', async (_name, args, named) => {
    const cwd = folder();
    const run = await runProgram([...args, ...(args.includes('--port') ? [] : ['--port', String(await freePort())])], {
      cwd,
    });
    expect(run.code).toBe(2);
    expectOneLine(run.stderr, named);
    expect(run.stdout).toBe('');
    expect(existsSync(join(cwd, 'data'))).toBe(false);
  });

  it('if --host is not loopback, and --insecure is missing', async () => {
    // With TLS, only a node that also takes connections without it needs the flag.
    const mode = process.env.DISTRIBUTED_TLS_CERT ? ['--tls', 'accept'] : [];
    const args = ['--host', '0.0.0.0', '--port', String(await freePort()), ...mode];
    const run = await runProgram(args, { cwd: folder() });
    expect(run.code).toBe(2);
    expectOneLine(run.stderr, /--insecure/);
  });
});

describe('a cluster without a quorum', () => {
  it('fails reads, writes and BEGIN, answers STATUS, and serves again later', async () => {
    const cluster = await startedCluster({ DISTRIBUTED_REQUEST_TIMEOUT: '1500ms' });
    const [one, two, three] = cluster.nodes as [NodePlace, NodePlace, NodePlace];
    // A busy machine may take longer than this request timeout.
    await until('a write is served', hangMs, async () => (await reply(one, 'SET a 1')) === 'OK\n');
    const client = await one.connect();
    await Promise.all([two.kill(), three.kill()]);
    const others = await Promise.all([one.connect(), one.connect()]);
    const replies = await Promise.all([client.ask('SET a 2'), others[0]!.ask('GET a'), others[1]!.ask('BEGIN')]);
    expect(replies[0]).toMatch(/^(ERR no-leader|UNKNOWN timeout) /);
    expect(replies[1]).toMatch(/^ERR (no-leader|timeout) /);
    expect(replies[2]).toMatch(/^ERR (no-leader|timeout) /);
    const status = async () => JSON.parse(await client.ask('STATUS')) as Status;
    await until('it knows of no leader', hangMs, async () => (await status()).leader === null);
    await Promise.all([two.start(), three.start()]);
    await cluster.leader();
    expect(await until('writes are served', hangMs, async () => (await client.ask('SET a 3')) === 'OK')).toBe(true);
    const read = await until('a read is served', hangMs, async () => {
      const text = await reply(three, 'GET a');
      return !/^ERR (no-leader|timeout) /.test(text) && text;
    });
    expect(read).toBe('"3"\n');
    for (const other of [client, ...others]) other.close();
  });

  it('needs two of three nodes, whichever one is dead', async () => {
    const cluster = await startedCluster();
    for (const victim of cluster.nodes) {
      await victim.kill();
      const rest = cluster.nodes.filter((node) => node !== victim);
      for (const node of rest) {
        await until(
          `node ${node.id} serves`,
          20_000,
          async () => (await reply(node, `SET without-${victim.id} 1`)) === 'OK\n',
        );
      }
      await victim.start();
      await cluster.leader();
    }
    expect(await reply(cluster.nodes[0]!, 'COUNT')).toBe('(integer) 3\n');
  });
});

describe('a node with a channel to its supervisor', () => {
  it('stops when the channel closes, even if that happens before the node is ready', async () => {
    for (const ready of [false, true]) {
      const args = ['--port', String(await freePort()), '--data-dir', join(folder(), 'node')];
      const node = new Program(args, { ipc: true });
      if (ready) await until('it serves', hangMs, () => node.stdout.includes('ready'));
      node.child.disconnect();
      // Not `finish`: its event does not come if the test closed the channel.
      await until('it has stopped', hangMs, () => node.child.exitCode !== null).finally(() => node.signal('SIGKILL'));
      expect(node.child.exitCode).toBe(0);
      expect(node.stderr).toContain('the supervisor is gone');
    }
  });
});
