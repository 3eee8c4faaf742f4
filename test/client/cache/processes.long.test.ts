/** `db.cache` in four real processes, on three real nodes. */
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { Cluster, Program, until } from '../../support/cluster.js';

const program = fileURLToPath(new URL('./misser.mjs', import.meta.url));

let cluster: Cluster;
beforeAll(async () => {
  cluster = await Cluster.start({ steady: true });
});
afterAll(() => cluster?.stop());

const computing = (all: readonly Program[]) => all.filter(({ stdout }) => stdout.includes('computing'));
const allPrint = (all: readonly Program[], text: string) =>
  until(text, 120_000, () => all.every(({ stdout }) => stdout.includes(text)));

async function start(count: number, key: string, timeoutMs = 60_000): Promise<Program[]> {
  const args = [cluster.nodes.map(({ address }) => address).join(), key, `${timeoutMs}`];
  const all = Array.from({ length: count }, () => new Program(args, { program }));
  for (const one of all) onTestFinished(() => one.signal('SIGKILL'));
  await allPrint(all, 'asked');
  return all;
}

async function signalComputer(all: readonly Program[], signal: NodeJS.Signals): Promise<void> {
  await until('a computation', 120_000, () => computing(all).length > 0);
  computing(all)[0]!.signal(signal);
}

async function expectOneComputation(all: readonly Program[]): Promise<void> {
  await signalComputer(all, 'SIGUSR2');
  await allPrint(all, 'got');
  expect(all.flatMap(({ stdout }) => stdout.match(/computing/g) ?? [])).toHaveLength(1);
  expect(new Set(all.map(({ stdout }) => /got (\d+)\./.exec(stdout)![1])).size).toBe(1);
}

it('400 concurrent misses compute once', async () => expectOneComputation(await start(4, 'once')));

it('another process takes over the computation if the computing process is killed', async () => {
  const all = await start(4, 'killed');
  await signalComputer(all, 'SIGKILL');
  await expectOneComputation(all.filter((one) => !computing(all).includes(one)));
});

it('getOrSet continues answering while all nodes are frozen', async () => {
  const [one] = (await start(1, 'frozen', 500)) as [Program];
  await expectOneComputation([one]);
  for (const node of cluster.nodes) {
    node.pause();
    onTestFinished(() => node.resume());
  }
  await until('three answers', 60_000, () => {
    one.signal('SIGHUP');
    return one.stdout.split('got fallback.').length > 3;
  });
});
