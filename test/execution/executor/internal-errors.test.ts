/** A bug that a request meets is logged and counted, gets a true reply, and stops no node. */

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { RoundWriter } from '../../../src/core/store/rounds.js';
import { Keyspace } from '../../../src/execution/commands/keyspace.js';
import { ResultWriter } from '../../../src/execution/executor/batch.js';
import { Dispatcher } from '../../../src/execution/executor/dispatcher.js';
import { ReadSet } from '../../../src/execution/executor/long/read-set.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { keepPipelinesWhole } from '../../support/sim-clusters.js';

let cluster: SimCluster;
beforeEach(async () => {
  cluster = new SimCluster('internal errors', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  await cluster.leader();
  await cluster.sleep(2_000);
});
afterEach(() => void vi.restoreAllMocks());

function ask(...lines: readonly string[]) {
  const client = cluster.client(cluster.node(2), 'resp');
  return Promise.all(lines.map((line) => client.ask(line)));
}

/** Makes a method throw after its work, whenever its arguments contain `trigger`. */
function plant<T extends object>(prototype: T, name: keyof T & string, trigger = 'bad'): void {
  const methods = prototype as Record<string, (...args: unknown[]) => unknown>;
  const original = methods[name]!;
  vi.spyOn(methods, name as string).mockImplementation(function (this: T, ...args) {
    const result = original.apply(this, args);
    if (JSON.stringify(args).includes(trigger)) throw new TypeError('planted');
    return result;
  });
}

async function expectReported(count: number): Promise<void> {
  vi.restoreAllMocks();
  cluster.assertHealthy();
  let counted = 0;
  for (const node of cluster.nodes)
    counted += JSON.parse((await cluster.ask(node, 'METRICS'))!).distributed_internal_errors_total;
  expect(counted).toBe(count);
  expect(
    cluster.nodes.flatMap(({ lines }) => lines).filter((line) => /internal error.*planted/.test(line)),
  ).toHaveLength(1);
}

const refused = expect.stringMatching(/^ERR .*planted.*nothing was done/);
const long = `EVAL ${"for i=1,3e6 do end redis.call('set','bad',1)".replaceAll(' ', '\t')} 0`;

it.each([
  ['in a command', () => plant(Keyspace.prototype, 'put'), 'RPUSH bad x'],
  ['in a read', () => plant(Keyspace.prototype, 'get'), 'XLEN bad'],
  ['after the round has taken the effects', () => plant(RoundWriter.prototype, 'request'), 'RPUSH bad x'],
  ['in a command on a thread', () => plant(Keyspace.prototype, 'put'), long],
  ['after a run on a thread', () => plant(ReadSet.prototype, 'finish', ''), long],
])('an internal error %s fails only that request', async (_, breakIt, line) => {
  breakIt();
  expect(await ask('RPUSH good x', line, 'RPUSH good x')).toEqual(['(integer) 1', refused, '(integer) 2']);
  await expectReported(1);
  expect(await ask('EXISTS bad', 'LLEN good')).toEqual(['(integer) 0', '(integer) 2']);
});

it('an error that belongs to no single request refuses the whole round', async () => {
  await ask('RPUSH list bad');
  keepPipelinesWhole(cluster);
  plant(ResultWriter.prototype, 'batch');
  expect(await ask('LPOP list', 'RPUSH other x')).toEqual([refused, refused]);
  await expectReported(2);
  expect(await ask('LLEN list', 'LLEN other')).toEqual(['(integer) 1', '(integer) 0']);
});

it('an internal error after the commit gives an UNKNOWN reply', async () => {
  plant(Dispatcher.prototype, 'publish', '');
  expect(await ask(long)).toEqual([expect.stringMatching(/^UNKNOWN .*planted/)]);
  await expectReported(1);
  expect(await ask('EXISTS bad')).toEqual(['(integer) 1']);
});

it('a repeated error is counted each time, and logged once a second', async () => {
  plant(Keyspace.prototype, 'get');
  await ask(...Array(50).fill('XLEN bad'));
  await expectReported(50);
});
