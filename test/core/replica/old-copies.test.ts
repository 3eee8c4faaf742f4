/** A member keeps the acknowledged writes that a majority has lost (src/core/replica/commit-note.ts). */
import { expect, it } from 'vitest';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';

async function started() {
  const cluster = new SimCluster('old copies', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const third = await cluster.leader();
  await cluster.sleep(2_000);
  const [first, second] = cluster.nodes.filter((node) => node !== third) as [SimNode, SimNode];
  return { cluster, first, second, third };
}

const hasValue = ({ disk }: SimNode) =>
  disk
    .list('/data')
    .some((name) => name.endsWith('.seg') && Buffer.from(disk.content(`/data/${name}`)).includes('precious'));

it.each([
  ['stop', 0],
  ['power cut', 0],
  ['power cut', 20],
])('stops and keeps them after a %s, when the leader has %d other writes', async (end, laterWrites) => {
  const { cluster, first, second, third } = await started();
  const copy = first.disk.fork(first.diskOptions);
  cluster.kill(second);
  for (let n = 0; n < 5; n++) expect(await cluster.ask(third, `SET k${n} precious`)).toBe('OK');
  if (end === 'stop') {
    let hasStopped = false;
    cluster.kill(first);
    void third.running!.stop().then(() => (hasStopped = true));
    await cluster.until(() => hasStopped);
  } else await cluster.sleep(1_100);
  for (const node of [first, third]) if (node.host.up) cluster.powerOff(node);
  copy.crash('kill');
  first.disk = copy;
  for (const node of [first, second]) cluster.restart(node);
  for (let n = 0; n < laterWrites; n++) await cluster.ask(await cluster.leader(), 'INCR n');
  await cluster.leader();
  for (let starts = 0; starts < 2; starts++) {
    cluster.restart(third);
    await cluster.until(() => third.failure !== undefined);
    expect(third.failure).toMatch(/has acknowledged writes that the leader lacks .* old copy .* `distributed recover /);
    expect(hasValue(third)).toBe(true);
    cluster.kill(third);
  }
});

it('cuts an uncommitted tail without a word', async () => {
  const { cluster, first, third } = await started();
  cluster.partition(third);
  cluster.client(third).send('SET k precious', () => {});
  await cluster.sleep(3_000);
  expect(hasValue(third)).toBe(true);
  cluster.kill(third);
  cluster.heal();
  expect(await cluster.ask(first, 'SET k other')).toBe('OK');
  third.lines.length = 0;
  cluster.restart(third);
  await cluster.sleep(2_000);
  expect([await cluster.ask(third, 'GET k'), third.lines.filter((line) => / (warn|error) /.test(line))]).toEqual([
    '"other"',
    [],
  ]);
});
