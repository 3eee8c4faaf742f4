/** A rolling upgrade from the last release, and the rollback, with real processes under load. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { connect, type Db } from '../../../src/client/client.js';
import { HISTORY_VERSION } from '../../../src/shared/protocol/data-versions.js';
import { Failure, type RespValue, respRequest, respValue } from '../../../src/shared/protocol/resp-client.js';
import { RespConnection } from '../../redis/play.js';
import { Cluster, hangMs, type NodePlace, runProgram, until } from '../../support/cluster.js';
import { Writer } from '../../support/durability.js';
import { buildLastRelease } from '../../support/released.js';
import { Gate } from '../../support/roaming-client.js';
import { Scripter } from '../../support/scripter.js';
import { ShopLoad } from './shop-load.js';
import { TicketLoad } from './ticket-load.js';

type Application = ShopLoad | TicketLoad;

const writesPerPhase = 500;
/** From data version 15 on, a renewal would share it. */
const longValue = 'v'.repeat(300);

/** Sends the commands as one pipeline. */
async function ask(node: NodePlace, lines: readonly string[]): Promise<RespValue[]> {
  const connection = new RespConnection(node.port);
  connection.send(lines.map((line) => respRequest(line.split(' '))).join(''));
  const replies: RespValue[] = [];
  while (replies.length < lines.length) replies.push(respValue(await connection.reply())!.value);
  connection.close();
  return replies;
}

/** Creates a user and keys of each type, whose names begin with `name`. */
async function createData(node: NodePlace, name: string): Promise<void> {
  const members = Array.from({ length: 2_000 }, (_, i) => i).join(' ');
  const lines = [
    'ACL SETUSER % on nopass ~%:* &%:* +@all -@dangerous',
    'XGROUP CREATE %:stream g 0 MKSTREAM',
    'XGROUP CREATECONSUMER %:stream g idle',
    'XREADGROUP GROUP g first STREAMS %:stream >',
    'XADD %:stream 1-1 f v',
    'XADD %:stream 1-2 f v',
    'XREADGROUP GROUP g first STREAMS %:stream >',
    'XAUTOCLAIM %:stream g second 0 1-2',
    'XREADGROUP GROUP g second STREAMS %:stream >',
    `HSET %:hash ${members}`,
    'HPEXPIREAT %:hash 9000000000000 FIELDS 1 0',
    `RPUSH %:list ${members}`,
    'PUBLISH %:channel m',
    `SADD %:set ${members}`,
    'ZUNIONSTORE %:sorted 1 %:set',
    'PFADD %:count a b c',
    `SET %:renewed ${longValue}`,
    'EXPIRE %:renewed 100000',
    'SET %:renewed new',
    'CLIENT LIST',
  ].map((line) => line.replaceAll('%', name));
  expect((await ask(node, lines)).filter((reply) => reply instanceof Failure)).toEqual([]);
  // In a round of its own, a collection's TTL is logged as a different effect.
  expect(await ask(node, [`PEXPIREAT ${name}:list 9000000000000`])).toEqual([1]);
}

async function verifyData(node: NodePlace, name: string): Promise<void> {
  const consumer = (id: string, pending: number) => expect.arrayContaining([id, pending]);
  // Expiry pauses during each failover, which moves the date slightly.
  const expiry = expect.closeTo(9e12, -6);
  const expected = {
    'AUTH % any': 'OK',
    'GET other': expect.objectContaining({ text: expect.stringMatching(/^NOPERM/) }),
    // The leader logs a script's denial with its result.
    "EVAL redis.call('incr','%:runs');return(type(redis.pcall('get','other'))) 0": 'table',
    'XREADGROUP GROUP g second STREAMS %:stream 0': [[`${name}:stream`, [['1-2', ['f', 'v']]]]],
    'XINFO CONSUMERS %:stream g': [consumer('first', 1), consumer('idle', 0), consumer('second', 1)],
    'HPEXPIRETIME %:hash FIELDS 2 0 2': [expiry, -1],
    'PEXPIRETIME %:list': expiry,
    'LINDEX %:list 1500': '1500',
    'ZINTERCARD 2 %:set %:sorted': 2_000,
    'PFCOUNT %:count': 3,
    'HISTORY KEY %:renewed': expect.arrayContaining([
      ['new', longValue, longValue].map((value) => expect.arrayContaining([value, 'default'])),
    ]),
  };
  const lines = Object.keys(expected).map((line) => line.replaceAll('%', name));
  expect(await ask(node, lines), `${name} on node ${node.id}`).toEqual(Object.values(expected));
}

/** Starts transactions, locks and workers with the old release's client, and with this one. */
async function startApplications(cluster: Cluster, oldDirectory: string) {
  const oldClient = await import(pathToFileURL(join(oldDirectory, 'dist/client/client.js')).href);
  const addresses = cluster.nodes.map(({ address }) => address).join();
  const caFile = process.env.DISTRIBUTED_TLS_CA;
  const options = { timeoutMs: hangMs, ...(caFile && { tls: { ca: readFileSync(caFile, 'utf8') } }) };
  const [old, current]: [Db, Db] = [oldClient.connect(addresses, options), connect(addresses, options)];
  for (const db of [old, current]) onTestFinished(() => db.close());
  return [new ShopLoad(old, 'old'), new ShopLoad(current, 'new'), new TicketLoad(old, current)] as const;
}

function startLoad(cluster: Cluster, applications: readonly Application[]) {
  const writers = Array.from({ length: 9 }, (_, i) => new Writer(`c${i}`, cluster, cluster.nodes[i % 3]!));
  const scripters = cluster.nodes.map((node) => new Scripter(`s${node.id}`, node));
  const gate = new Gate();
  const work = Promise.all([...writers, ...scripters, ...applications].map((client) => gate.loop(() => client.step())));
  work.catch(() => gate.stop());
  onTestFinished(() => gate.stop());
  const total = (outcome: 'acknowledged' | 'refused' | 'unknown') =>
    writers.reduce((sum, one) => sum + one[outcome], 0);
  const cyclesNow = () => [...scripters.map((one) => one.cycles), ...applications.flatMap((one) => one.counts)];
  return {
    total,
    async progress(): Promise<void> {
      const [before, cycles] = [total('acknowledged'), cyclesNow()];
      const isDone = () =>
        total('acknowledged') >= before + writesPerPhase && cyclesNow().every((count, i) => count > cycles[i]!);
      await until('the clients write', 60_000, () => gate.stopped || isDone());
      if (gate.stopped) await work;
    },
    async stopAndVerify(): Promise<void> {
      gate.stop();
      await work;
      for (const application of applications) await application.stopAndVerify();
      for (const client of [...writers, ...scripters]) client.close();
      for (const node of cluster.nodes) {
        for (const writer of writers) expect(await writer.verify(node)).toEqual([]);
        await Scripter.verify(scripters, node);
      }
    },
  };
}

/** Restarts a node with another program, and makes it the leader. Node 2 crashes, and the others stop cleanly. */
async function replace(cluster: Cluster, node: NodePlace, program: string | undefined): Promise<void> {
  await (node.id === 2 ? node.kill() : node.terminate());
  node.program = program;
  await node.start();
  await until(`node ${node.id} leads`, 60_000, async () => {
    await runProgram(['cluster', 'transfer', `${node.id}`, '--at', node.address]);
    return (await cluster.leader()) === node;
  });
}

/** Waits until every node has a snapshot that includes all writes so far. */
async function awaitSnapshots(cluster: Cluster): Promise<void> {
  const { commit } = await (await cluster.leader()).status();
  const hasSnapshot = async (node: NodePlace) => {
    // The load alone would take minutes to fill the log.
    await ask(node, [`SET filler ${'x'.repeat(500_000)}`]);
    const client = await node.connect();
    const metrics = JSON.parse(await client.ask('METRICS').finally(() => client.close())) as Record<string, number>;
    return metrics.distributed_snapshot_index! >= commit;
  };
  for (const node of cluster.nodes) await until(`node ${node.id} has a snapshot`, 120_000, () => hasSnapshot(node));
}

it('a cluster running the last release loses no write in an upgrade and rollback under load', async () => {
  const oldDirectory = await buildLastRelease();
  const old = join(oldDirectory, 'dist/cli/main.js');
  const heldVersion = HISTORY_VERSION;
  const env = { DISTRIBUTED_MAX_DATA_VERSION: `${heldVersion}` };
  const cluster = await Cluster.start({ program: old, env, steady: true, args: ['--snapshot-log-bytes', '64KiB'] });
  onTestFinished(() => cluster.stop());
  await until('the history is declared', hangMs, async () => {
    return (await runProgram(['history', 'add', 'app', '--at', cluster.nodes[0]!.address])).code === 0;
  });
  const applications = await startApplications(cluster, oldDirectory);
  const load = startLoad(cluster, applications);
  const names: string[] = [];
  const work = async () => {
    for (const node of cluster.nodes) {
      names.push(`app${names.length}`);
      await createData(node, names.at(-1)!);
    }
    await load.progress();
    for (const node of cluster.nodes) await Promise.all(names.map((name) => verifyData(node, name)));
    for (const node of cluster.nodes) expect((await node.status()).version.active).toBe(heldVersion);
  };
  const replaceAll = async (program: string | undefined) => {
    for (const node of cluster.nodes) {
      await replace(cluster, node, program);
      await work();
    }
  };

  await work();
  await replaceAll(undefined);
  await applications[2].withCurrentLocks(() => awaitSnapshots(cluster).then(work));
  await replaceAll(old);

  await load.stopAndVerify();
  expect(load.total('acknowledged')).toBeGreaterThanOrEqual(8 * writesPerPhase);
  expect(load.total('refused') + load.total('unknown')).toBeLessThan(load.total('acknowledged') / 10);
  expect(new Set((await cluster.settled()).map(({ stateHash }) => stateHash)).size).toBe(1);
});
