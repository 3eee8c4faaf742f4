/**
 * Rolling upgrades from released programs. `program.tar.br` under test/released is such a program: what its build made.
 * It finds the packages that it needs in this project.
 */
import { execFile } from 'node:child_process';
import { readFileSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import { versions } from '../../src/store/store.js';
import { started as startSteps } from '../redis/failover/documented.js';
import { startQueues } from '../redis/failover/queues.js';
import { request } from '../redis/fixtures.js';
import { RespConnection } from '../redis/play.js';
import {
  Cluster,
  type NodePlace,
  removeDirectory,
  runProgram,
  type Status,
  temporaryDirectory,
  until,
} from '../support/cluster.js';
import { Writer } from '../support/durability.js';
import { released, unpack, upgradedReleases } from '../support/released.js';
import { Gate } from '../support/roaming-client.js';
import { Scripter } from '../support/scripter.js';
import { root } from '../support/sources.js';

let folder: string;
let cluster: Cluster | undefined;
beforeEach(() => {
  folder = temporaryDirectory();
});
afterEach(async () => {
  await cluster?.stop();
  removeDirectory(folder);
});

const numberOf = (status: Status) => (status as unknown as { version: { active: number } }).version.active;

const reach = (members: Cluster, version: number) =>
  until(`data version ${version} is active`, 20_000, async () => {
    const statuses = await members.statuses();
    return statuses.length === 3 && statuses.every((status) => numberOf(status) === version);
  });

async function startReleased(release: string, steady = false): Promise<{ started: Cluster; version: number }> {
  const directory = join(folder, release);
  unpack(release, 'program', directory);
  symlinkSync(fileURLToPath(new URL('../../node_modules', import.meta.url)), join(directory, 'node_modules'));
  cluster = await Cluster.start({ program: join(directory, 'dist/cli/main.js'), steady });
  const { version } = JSON.parse(readFileSync(join(released, release, 'expected.json'), 'utf8')) as { version: number };
  await reach(cluster, version);
  return { started: cluster, version };
}

/** Restarts a node with the built program. Node 2 crashes, and the others stop in order. */
async function upgrade(members: Cluster, node: NodePlace): Promise<void> {
  if (node.id === 2) await node.kill();
  else await node.terminate();
  node.program = undefined;
  await node.start();
  const { commit } = await (await members.leader(60_000)).status();
  await until(`node ${node.id} has caught up`, 20_000, async () => (await node.status()).applied >= commit);
}

const handOver = (members: Cluster, node: NodePlace) =>
  until(`node ${node.id} leads`, 60_000, async () => {
    if ((await members.leader()) === node) return true;
    await runProgram(['cluster', 'transfer', `${node.id}`, '--at', node.address]);
    return false;
  });

/** Commands that the older members do not know, on a member that has the new program. None of them may stop one. */
async function askNewCommands(node: NodePlace): Promise<void> {
  const connection = new RespConnection(node.port);
  for (const [line, reply] of [
    ['CLIENT LIST', /cmd=client\|list/],
    ['CLIENT LIST TYPE normal', /cmd=client\|list/],
    ['SCAN 12345 MATCH none', /^\*2/],
    ['BLPOP list 0.01', /^\*-1/],
    ['RPUSH list a', /older program/],
  ] as const) {
    connection.send(request(...line.split(' ')));
    expect(await connection.reply()).toMatch(reply);
  }
  connection.close();
}

it('an upgraded follower refuses commands that its older leader lacks, unless it can serve them as reads', async () => {
  const { started } = await startReleased('0.4');
  await upgrade(started, started.node(1));
  await handOver(started, started.node(3));
  const connection = new RespConnection(started.node(1).port);
  const lines = ['ZADD g 1 m', 'GEOADD g 1 1 m', 'SWAPDB 0 1', 'ZRANK g m WITHSCORE', 'ZREM g m'];
  connection.send(Buffer.concat(lines.map((line) => request(...line.split(' ')))));
  for (const reply of [/^:1/, /upgrade all members/, /upgrade all members/, /^\*2/, /^:1/])
    expect(await connection.reply()).toMatch(reply);
  connection.close();
});

it.each(
  upgradedReleases,
)('members that run %s are upgraded one by one under load, and nothing is lost', async (release) => {
  const { started, version } = await startReleased(release);
  const writers = Array.from({ length: 12 }, (_, i) => new Writer(`c${i}`, started, started.nodes[i % 3]!));
  const gate = new Gate();
  // The first release has no scripts.
  const scripters = Array.from({ length: version > 1 ? 6 : 0 }, (_, i) => new Scripter(`s${i}`, started.nodes[i % 3]!));
  const work = Promise.all([...writers, ...scripters].map((client) => gate.loop(() => client.step())));
  work.catch(() => gate.stop());
  const acknowledged = () => writers.reduce((sum, writer) => sum + writer.acknowledged, 0);
  const allWrite = async (isUpgraded = false) => {
    const [before, scripts] = [acknowledged(), scripters.map(({ cycles }) => cycles)];
    const haveRun = () =>
      scripters.every(({ cycles, mayPause }, i) => (mayPause && !isUpgraded) || cycles >= scripts[i]! + 2);
    await until('the clients write', 30_000, () => gate.stopped || (acknowledged() > before + 100 && haveRun()));
  };

  for (const node of started.nodes) {
    await allWrite();
    expect(numberOf(await node.status())).toBe(version);
    for (const [i, scripter] of scripters.entries()) scripter.mayPause ||= version < 6 && i % 3 === node.id - 1;
    await upgrade(started, node);
    if (node.id === 1 && version > 1 && version < 6) await askNewCommands(node);
  }
  await reach(started, versions.newest);
  await allWrite(true);
  gate.stop();
  await work;
  for (const client of [...writers, ...scripters]) client.close();
  expect(new Set((await started.settled()).map(({ stateHash }) => stateHash)).size).toBe(1);
  for (const node of started.nodes) {
    for (const writer of writers) expect(await writer.verify(node)).toEqual([]);
    if (scripters.length > 0) await Scripter.verify(scripters, node);
  }
});

it('ioredis on database 1 keeps its keys through an upgrade from 0.4, and the documented steps move them', async () => {
  await promisify(execFile)(process.execPath, ['scripts/packages.mjs', 'test/redis'], { cwd: root });
  const { Redis } = createRequire(join(root, 'test/redis/package.json'))('ioredis');
  const { started } = await startReleased('0.4', true);
  const { address } = started.node(3);
  const [program, admin] = [1, 0].map((database) => {
    const client = new Redis(`redis://${address}/${database}`, { maxRetriesPerRequest: null }).on('error', () => {});
    onTestFinished(() => client.disconnect());
    return client;
  });
  for (const node of started.nodes) {
    expect(await program.rpush('bull:jobs', node.id)).toBe(node.id);
    await upgrade(started, node);
  }
  await reach(started, versions.newest);
  expect(await program.llen('bull:jobs')).toBe(3);

  const reconnected = new Promise((resolve) => program.once('ready', resolve));
  expect((await runProgram(['cluster', 'databases', 'enable', '--at', address])).stdout).toContain('SELECT 1');
  await reconnected;
  await admin.eval(
    /EVAL "(.*)" 0/.exec(readFileSync(join(root, 'docs/operating/upgrading.md'), 'utf8'))![1],
    0,
    'bull:*',
  );
  expect([await program.llen('bull:jobs'), await admin.dbsize()]).toEqual([3, 0]);
});

/** Cleaning this many jobs takes more steps than a round allows, and fewer keys than data version 6 can commit. */
const oldJobs = 6_000;

/** Runs `clean` through one node after the other, without a pause, so that every step of an upgrade meets one. */
function startCleaning({ nodes }: Cluster) {
  const run = startSteps(process.execPath, ['test/redis/programs/long-scripts.mjs'], nodes);
  const gate = new Gate();
  let begun = 0;
  /** For each node, the number of its last committed long script. */
  const committed = nodes.map(() => -1);
  const work = gate.loop(async () => {
    const [number, at] = [begun, begun++ % nodes.length];
    const { isLong } = await run(`clean ${nodes[at]!.port} ${oldJobs}`);
    if (isLong) committed[at] = number;
  });
  work.catch(() => gate.stop());
  return {
    /** Resolves when each node has committed a long script that began after this call. */
    async onEachNode(): Promise<void> {
      const first = begun;
      await until('a long script of each node commits', 240_000, () => gate.stopped || Math.min(...committed) >= first);
      if (gate.stopped) await work;
    },
    /** Resolves with the program's steps, for other requests. */
    async stop() {
      gate.stop();
      await work;
      return run;
    },
  };
}

it('members that run 0.3 are upgraded under BullMQ and long scripts, and no job is lost', async () => {
  await promisify(execFile)(process.execPath, ['scripts/packages.mjs', 'test/redis'], { cwd: root });
  const { started, version } = await startReleased('0.3', true);
  const [jobs, cleaning, last] = [startQueues('bullmq', started), startCleaning(started), started.node(1)];
  await jobs.wentOn();

  // Old and new nodes work under a new leader, and then under an old one.
  for (const [node, leader] of [
    [started.node(2), started.node(2)],
    [started.node(3), last],
  ] as const) {
    await upgrade(started, node);
    await handOver(started, leader);
    const { term } = await leader.status();
    await Promise.all([jobs.wentOn(), cleaning.onEachNode()]);
    expect(await leader.status()).toMatchObject({ role: 'leader', term, version: { active: version } });
  }
  await upgrade(started, last);
  await reach(started, versions.newest);
  await Promise.all([jobs.wentOn(), cleaning.onEachNode()]);

  // Each is beyond a limit of the release: 1 MiB for a value, and 200,000 keys for a script.
  const run = await cleaning.stop();
  expect(await run(`add ${last.port} ${2 * 1024 ** 2}`)).toEqual({ isStored: true });
  expect(await run(`drain ${last.port} 35000`)).toEqual({ left: 0 });

  await jobs.wentOn();
  const { open, ...about } = await jobs.end();
  expect(open, JSON.stringify(about)).toEqual([]);
  expect(new Set((await started.settled()).map(({ stateHash }) => stateHash)).size).toBe(1);
});
