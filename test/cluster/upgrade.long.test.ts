/**
 * Rolling upgrades from released programs. `program.tar.br` under test/released is such a program: what its build made.
 * It finds the packages that it needs in this project.
 */
import { readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { versions } from '../../src/store/store.js';
import { request } from '../redis/fixtures.js';
import { RespConnection } from '../redis/play.js';
import { Cluster, type NodePlace, removeFolder, type Status, temporaryFolder, until } from '../support/cluster.js';
import { Writer } from '../support/durability.js';
import { released, unpack } from '../support/released.js';
import { Gate } from '../support/roaming-client.js';
import { Scripter } from '../support/scripter.js';

let folder: string;
let cluster: Cluster | undefined;
beforeEach(() => {
  folder = temporaryFolder();
});
afterEach(async () => {
  await cluster?.stop();
  removeFolder(folder);
});

const numberOf = (status: Status) => (status as unknown as { version: { active: number } }).version.active;

const reach = (members: Cluster, version: number) =>
  until(`version ${version} is in force`, 20_000, async () => {
    const statuses = await members.statuses();
    return statuses.length === 3 && statuses.every((status) => numberOf(status) === version);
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

it.each(
  readdirSync(released),
)('members that run %s are upgraded one by one under load, and nothing is lost', async (commit) => {
  const directory = join(folder, commit);
  unpack(commit, 'program', directory);
  symlinkSync(fileURLToPath(new URL('../../node_modules', import.meta.url)), join(directory, 'node_modules'));
  const started = await Cluster.start({ program: join(directory, 'dist/cli/main.js') });
  cluster = started;
  const { version } = JSON.parse(readFileSync(join(released, commit, 'expected.json'), 'utf8')) as { version: number };
  await reach(started, version);
  const writers = Array.from({ length: 12 }, (_, i) => new Writer(`c${i}`, started, started.nodes[i % 3]!));
  const gate = new Gate();
  // The first release has no scripts.
  const scripters = Array.from({ length: version > 1 ? 6 : 0 }, (_, i) => new Scripter(`s${i}`, started.nodes[i % 3]!));
  const work = Promise.all([...writers, ...scripters].map((client) => gate.loop(() => client.step())));
  work.catch(() => gate.stop());
  const acknowledged = () => writers.reduce((sum, writer) => sum + writer.acknowledged, 0);
  const allWrite = async () => {
    const [before, scripts] = [acknowledged(), scripters.map(({ cycles }) => cycles)];
    const haveRun = () => scripters.every(({ cycles }, i) => cycles >= scripts[i]! + 2);
    await until('the clients write', 30_000, () => gate.stopped || (acknowledged() > before + 100 && haveRun()));
  };

  for (const node of started.nodes) {
    await allWrite();
    expect(numberOf(await node.status())).toBe(version);
    if (node.id === 2) await node.kill();
    else await node.terminate();
    node.program = undefined;
    await node.start();
    const { commit: reached } = await (await started.leader()).status();
    await until(`node ${node.id} has caught up`, 20_000, async () => (await node.status()).applied >= reached);
    if (node.id === 1 && version > 1 && version < 6) await askNewCommands(node);
  }
  await reach(started, versions.newest);
  await allWrite();
  gate.stop();
  await work;
  for (const client of [...writers, ...scripters]) client.close();
  expect(new Set((await started.settled()).map(({ stateHash }) => stateHash)).size).toBe(1);
  for (const node of started.nodes) {
    for (const writer of writers) expect(await writer.verify(node)).toEqual([]);
    if (scripters.length > 0) await Scripter.verify(scripters, node);
  }
});
