import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { ClusterClient } from '../../../src/cli/shell/cluster-client.js';
import { parseAddress } from '../../../src/client/address.js';
import { freePort, NodePlace, removeDirectory, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import { exchange, type LineClient } from '../../support/line-client.js';

const places: NodePlace[] = [];
const folders: string[] = [];
afterEach(async () => {
  await Promise.all(places.splice(0).map((place) => place.kill()));
  for (const folder of folders.splice(0)) removeDirectory(folder);
});

function folder(): string {
  folders.push(temporaryDirectory());
  return folders.at(-1)!;
}

/** Places for nodes 1 … n, which get only id, port and directory. The first node that they try is node 1. */
async function standBy(n: number, args: readonly string[] = []): Promise<NodePlace[]> {
  const parent = folder();
  const ports = await Promise.all(Array.from({ length: n }, () => freePort()));
  const env = { DISTRIBUTED_FIRST_NODE: `127.0.0.1:${ports[0]}` };
  const made = ports.map(
    (port, i) => new NodePlace({ id: i + 1, port, directory: join(parent, `node-${i + 1}`), env, args }),
  );
  places.push(...made);
  return made;
}

async function reply(node: NodePlace, line: string): Promise<string> {
  return (await exchange(node.port, [`${line}\n`], { timeoutMs: 12_000 })).text;
}

/** Runs `distributed cluster …` against one node. */
function cluster(at: NodePlace, ...args: string[]) {
  return runProgram(['cluster', ...args, '--at', at.address], { deadlineMs: 30_000 });
}

/** Waits until each of these nodes says that exactly these are the members, and that all of them vote. */
async function voters(nodes: readonly NodePlace[], deadlineMs: number): Promise<void> {
  const want = nodes.map(({ id, address }) => ({ id, address, voter: true }));
  await until(`nodes ${want.map(({ id }) => id)} are the voters`, deadlineMs, async () => {
    const seen = await Promise.all(nodes.map((node) => node.status(500)));
    return seen.every(({ members }) => JSON.stringify(members) === JSON.stringify(want));
  });
}

async function three(args: readonly string[] = []): Promise<[NodePlace, NodePlace, NodePlace, NodePlace]> {
  const nodes = (await standBy(4, args)) as [NodePlace, NodePlace, NodePlace, NodePlace];
  for (const node of nodes.slice(0, 3)) await node.start();
  await voters(nodes.slice(0, 3), 10_000);
  return nodes;
}

async function leaderOf(nodes: readonly NodePlace[]): Promise<NodePlace> {
  return await until('a leader', 30_000, async () => {
    const seen = await Promise.all(nodes.map((node) => node.status(500)));
    return nodes.find((node) => seen.every(({ leader }) => leader === node.id));
  });
}

type Client = Pick<LineClient, 'ask' | 'close'>;

/** The CLI's connection, which continues on another node when this one stops. For one command at a time. */
async function session(node: NodePlace): Promise<Client> {
  let answer = (_line: string) => {};
  const quiet = { note: () => {}, drain: () => {}, quit: () => {}, unreachable: () => {} };
  const made = new ClusterClient(
    { addresses: [parseAddress(node.address)], timeoutMs: 40_000, reconnectMs: 10_000 },
    { ...quiet, reply: (line) => answer(line.toString()) },
  );
  await made.start();
  const ask = (line: string) =>
    new Promise<string>((resolve) => {
      answer = resolve;
      made.send(Buffer.from(line));
    });
  return { ask, close: () => made.close() };
}

/** Counts up one key on each of some nodes, one command after another. */
class Load {
  readonly counts = new Map<string, number>();
  readonly bad: string[] = [];
  #stopped = false;
  #loops: Promise<void>[] = [];

  async start(nodes: readonly NodePlace[], connect: (node: NodePlace) => Promise<Client>): Promise<void> {
    for (const node of nodes) this.#loops.push(this.#count(await connect(node), `key${node.id}`));
  }

  /** Waits until each count has risen, or one has failed. */
  async goesOn(): Promise<void> {
    const before = new Map(this.counts);
    await until('each client counts on', 10_000, () => {
      const on = [...this.counts].every(([key, count]) => count > (before.get(key) ?? 0));
      return (on && this.counts.size === this.#loops.length) || this.bad.length > 0;
    });
  }

  async #count(client: Client, key: string): Promise<void> {
    while (!this.#stopped) {
      const line = await client.ask(`INCR ${key}`).catch((error: unknown) => String(error));
      const count = Number(/^\(integer\) (\d+)$/.exec(line)?.[1]);
      if (count === (this.counts.get(key) ?? 0) + 1) this.counts.set(key, count);
      else {
        this.bad.push(line);
        return;
      }
    }
    client.close();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#loops);
  }
}

describe('nodes that are started one by one', () => {
  it('become three voters with nothing but id and port, and log each step', async () => {
    const [one, two, three] = (await standBy(3)) as [NodePlace, NodePlace, NodePlace];
    await one.start();
    await two.start();
    await three.start();
    await voters([one, two, three], 20_000);
    for (const node of [two, three]) {
      const steps = [/asks 127\.0\.0\.1:\d+ to join/, /member of cluster/, /is a learner/, /caught up, and is a voter/];
      for (const step of steps) expect(node.run!.stderr).toMatch(step);
    }
    expect(await reply(one, 'SET a 1')).toBe('OK\n');
    await one.kill();
    expect(await reply(three, 'GET a')).toBe('"1"\n');
    // The initial member is away: the others go on, and it returns to them.
    expect(await reply(two, 'SET a 2')).toBe('OK\n');
    await one.start();
    await voters([one, two, three], 10_000);
    expect(await reply(one, 'GET a')).toBe('"2"\n');
    const table = await runProgram(['status', two.address]);
    expect(table.code).toBe(0);
    expect(table.stdout.trimEnd().split('\n')).toHaveLength(4);
  });

  it('adding a node, removing a node and changing the leader under load lose no write and fail no request', async () => {
    // A transfer ends after the shortest election timeout, which must outlast a node that stands still. If the last
    // handover fails for that reason, requests must outlast an election.
    const [one, two, three_, four] = await three(['--election', '4000-6000', '--request-timeout', '30s']);
    const leaving = await leaderOf([one, two, three_]);
    const [to, other] = [one, two, three_].filter((node) => node !== leaving) as [NodePlace, NodePlace];
    const load = new Load();
    await load.start([leaving, to], session);
    await load.start([other], (node) => node.connect());
    await four.start();
    await voters([one, two, three_, four], 10_000);
    await load.start([four], (node) => node.connect());
    await load.goesOn();
    const removed = await cluster(four, 'remove', `${leaving.id}`);
    expect(removed).toMatchObject({ code: 0, stdout: `node ${leaving.id} is no longer a member\n` });
    expect(await leaving.run!.finish(10_000)).toEqual({ code: 0, signal: null });
    expect(leaving.run!.stderr).toMatch(/^distributed: node \d stops: it was removed from the cluster$/m);
    await voters([to, other, four], 10_000);
    expect(await cluster(four, 'transfer', `${to.id}`)).toMatchObject({ code: 0, stdout: `node ${to.id} leads\n` });
    await leaderOf([to, other, four]);
    await load.goesOn();
    // test/node/server/stop.test.ts checks the transfer of the leadership, in simulated time.
    expect(await to.terminate()).toEqual({ code: 0, signal: null });
    await leaderOf([other, four]);
    await load.goesOn();
    await load.stop();
    expect(load.bad).toEqual([]);
    expect(load.counts.size).toBe(4);
    for (const node of [other, four])
      for (const [key, count] of load.counts) expect(await reply(node, `GET ${key}`)).toBe(`"${count}"\n`);
  });
});

describe('a member whose directory was deleted', () => {
  it('rejoins by itself after a normal start, and counts towards the quorum again', async () => {
    const [one, two, three_] = await three();
    expect(await reply(one, 'SET a 1')).toBe('OK\n');
    for (const node of [three_, one]) {
      await node.kill();
      rmSync(node.directory, { recursive: true });
      await node.start();
      await until('it is a voter again', 15_000, () => /caught up, and is a voter now/.test(node.run!.stderr));
      await voters([one, two, three_], 10_000);
      expect(await reply(node, 'GET a')).toBe('"1"\n');
    }
    await two.kill();
    expect(await reply(one, 'SET a 2')).toBe('OK\n');
    expect(await reply(three_, 'GET a')).toBe('"2"\n');
  });
});

describe('a node with --join', () => {
  it('reports that it is ready when the cluster has admitted it', async () => {
    const [one, two] = (await standBy(2)) as [NodePlace, NodePlace];
    const joiner = two.spawn();
    await until('it has asked in vain', 10_000, () => joiner.stderr.includes('cannot join yet'));
    expect(joiner.stdout).toBe('');
    await one.start();
    await two.ready();
    await voters([one, two], 5_000);
  });
});

describe('a member with a deleted data directory', () => {
  it('rejoins its own cluster, even if the default join address belongs to another cluster', async () => {
    const [stranger, ...members] = (await standBy(4)) as [NodePlace, NodePlace, NodePlace, NodePlace];
    await stranger.start();
    expect(await reply(stranger, 'SET whose strange')).toBe('OK\n');
    const parent = folder();
    const own: NodePlace[] = [];
    for (const [at, { port }] of members.entries()) {
      const env = { DISTRIBUTED_FIRST_NODE: stranger.address };
      const args = at === 0 ? [] : ['--join', own[0]!.address];
      own.push(new NodePlace({ id: at + 1, port, directory: join(parent, `own-${at + 1}`), env, args }));
      places.push(own[at]!);
      await own[at]!.start();
    }
    await voters(own, 10_000);
    expect(await reply(own[0]!, 'SET whose own')).toBe('OK\n');
    const lost = own[2]!;
    await lost.kill();
    rmSync(lost.directory, { recursive: true });
    const untold = new NodePlace({
      id: 3,
      port: lost.port,
      directory: lost.directory,
      env: { DISTRIBUTED_FIRST_NODE: stranger.address },
    });
    places.push(untold);
    await untold.start();
    await until('it is a voter again', 15_000, () => /caught up, and is a voter now/.test(untold.run!.stderr));
    await voters([own[0]!, own[1]!, untold], 10_000);
    expect(await reply(untold, 'GET whose')).toBe('"own"\n');
    await voters([stranger], 10_000);
  });
});

describe('distributed cluster', () => {
  it('removes, adds and lists members, and a removed node id cannot rejoin until it is invited', async () => {
    const [one, two, three_] = await three();
    const leader = await leaderOf([one, two, three_]);
    const gone = three_ === leader ? two : three_;
    const rest = [one, two, three_].filter((node) => node !== gone);
    expect((await cluster(gone, 'remove', `${gone.id}`)).code).toBe(0);
    expect(await gone.run!.finish(10_000)).toEqual({ code: 0, signal: null });
    gone.spawn();
    expect(await gone.run!.finish(15_000)).toEqual({ code: 0, signal: null });
    expect(gone.run!.stderr).toMatch(/stops: it was removed from the cluster/);
    rmSync(gone.directory, { recursive: true });
    gone.spawn();
    expect(await gone.run!.finish(15_000)).toEqual({ code: 1, signal: null });
    expect(gone.run!.stderr).toMatch(
      new RegExp(`^distributed: .*cluster add --at \\S+ ${gone.id} ${gone.address}`, 'm'),
    );
    // A busy machine may have caused an election by now, or cause one during the command.
    const { listed, leading } = await until('one node leads during a listing', 30_000, async () => {
      const leading = await leaderOf(rest);
      const { term } = await leading.status();
      const listed = await cluster(rest[0]!, 'status');
      const after = await leading.status();
      return after.role === 'leader' && after.term === term && { listed, leading };
    });
    expect(listed).toMatchObject({ code: 0, stderr: '' });
    expect(listed.stdout).toMatch(new RegExp(`^ ${gone.id}  ${gone.address}  removed$`, 'm'));
    expect(listed.stdout).toMatch(new RegExp(`^ ${leading.id}  ${leading.address}  voter    yes +[0-9.]+$`, 'm'));
    const added = await cluster(rest[1]!, 'add', `${gone.id}`, gone.address);
    expect(added.code).toBe(0);
    expect(added.stdout).toMatch(new RegExp(`/main\\.js --id ${gone.id} --port ${gone.port} .*--join `));
    await gone.start();
    await voters([one, two, three_], 10_000);
    const json = JSON.parse((await cluster(gone, 'status', '--json')).stdout) as { members: unknown[] };
    expect(json.members).toHaveLength(3);
    const again = await cluster(rest[0]!, 'add', `${gone.id}`, gone.address);
    expect(again).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^node \d is a member at \S+ already; [^\n]+\n$/),
    });
  });

  it('says in one line why it cannot do something, with exit code 1', async () => {
    const [one, two, three_, four] = await three();
    const refused = async (pattern: RegExp, ...args: string[]) => {
      const { code, stdout, stderr } = await cluster(two, ...args);
      expect({ code, stdout }).toEqual({ code: 1, stdout: '' });
      expect(stderr).toMatch(/^distributed: [^\n]*\n$/);
      expect(stderr).toMatch(pattern);
    };
    await refused(/the cluster has no member 9/, 'remove', '9');
    await refused(/node 9 is not a voter/, 'transfer', '9');
    await refused(new RegExp(`node 1 is a member at ${one.address}`), 'add', '1', four.address);
    await refused(/is the address of node 3, which is a member/, 'add', '4', three_.address);
    const invited = `127.0.0.1:${await freePort()}`;
    expect((await cluster(two, 'add', '4', invited)).code).toBe(0);
    const elsewhere = await freePort();
    const fifth = new NodePlace({
      id: 4,
      port: elsewhere,
      directory: join(folder(), 'elsewhere'),
      args: ['--join', one.address],
    });
    places.push(fifth);
    fifth.spawn();
    expect(await fifth.run!.finish(15_000)).toEqual({ code: 1, signal: null });
    const advice = `start it with --port ${invited.split(':')[1]}, or invite it at ${fifth.address}: `;
    expect(fifth.run!.stderr).toContain(`node 4 is invited at ${invited}; ${advice}`);
    expect(fifth.run!.stderr).toContain(`/main.js cluster add --at ${one.address} 4 ${fifth.address}`);
    const unanswered = await runProgram(['cluster', 'status', '--at', four.address]);
    expect(unanswered).toMatchObject({
      code: 1,
      stderr: `distributed: no node answers: ${four.address}: connection refused\n`,
    });
    // A node with the id of a member, at another address.
    const twin = new NodePlace({
      id: 2,
      port: four.port,
      directory: join(folder(), 'twin'),
      args: ['--join', one.address],
    });
    places.push(twin);
    twin.spawn();
    expect(await twin.run!.finish(15_000)).toEqual({ code: 1, signal: null });
    expect(twin.run!.stderr).toMatch(new RegExp(`^distributed: .*node 2 is a member at ${two.address}`, 'm'));
    await Promise.all([one.kill(), three_.kill()]);
    await until('node 2 knows of no leader', 10_000, async () => (await two.status()).role === 'candidate');
    expect((await cluster(two, 'status')).stdout).toMatch(/^no leader: these are the members as node 2 knows them$/m);
  });
});
