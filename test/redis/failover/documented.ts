/** Runs the documented connections (documented.mjs, documented.py) against a cluster whose leader fails. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { expect, onTestFinished } from 'vitest';
import { type Cluster, type NodePlace, watchOver } from '../../support/cluster.js';
import { root } from '../../support/sources.js';

/** Runs a step of a program, and resolves with the result of each of its clients. */
export type Steps = (step: string) => Promise<Readonly<Record<string, unknown>>>;

export function started(command: string, args: readonly string[], nodes: readonly NodePlace[], env = {}): Steps {
  const child = spawn(command, [...args, ...nodes.map(({ port }) => String(port))], {
    cwd: root,
    env: { ...process.env, ...env },
  });
  watchOver(child);
  onTestFinished(() => void child.kill('SIGKILL'));
  // Some clients log each error of their connections.
  let errors = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (errors = (errors + text).slice(-3_000)));
  child.stdin.on('error', () => {});
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (step) => {
    child.stdin.write(`${step}\n`);
    const { value } = await lines.next();
    if (value === undefined) throw new Error(`${args.join(' ')} did not finish the step '${step}': ${errors}`);
    return JSON.parse(value);
  };
}

export const faults = ['frozen', 'killed'] as const;
type Fault = (typeof faults)[number];

export const program = 'test/redis/failover/documented.mjs';

/** node-redis has processes of its own: it computes so long for each connection that other clients would time out. */
export const javaScript = (fault: Fault, nodes: readonly NodePlace[], env = {}): readonly Steps[] =>
  ['redis', 'redis-5', 'others'].map((group) => started(process.execPath, [program, fault, group], nodes, env));

/**
 * Fails the leader, which is the first of the nodes that `start` gets. Clients go on without it as the docs promise,
 * all go on when it is back, and no write is lost or made twice. Returns the clients' titles and outages.
 */
export async function expectFailover(
  cluster: Cluster,
  fault: Fault,
  start: (nodes: readonly NodePlace[]) => readonly Steps[],
): Promise<{ titles: readonly string[]; outages: readonly [title: string, ms: number][] }> {
  const leader = await cluster.leader(60_000);
  const programs = start([leader, ...cluster.nodes.filter((node) => node !== leader)]);
  const all = async (step: string) => (await Promise.all(programs.map((run) => run(step)))).flatMap(Object.entries);
  const write = async (step: string): Promise<readonly [string, number][]> => {
    const results = await all(step);
    expect(results.filter(([, ms]) => typeof ms !== 'number')).toEqual([]);
    return results;
  };
  await write('start');
  if (fault === 'frozen') leader.pause();
  else await leader.kill();
  const outages = await write('leave').finally(() => (fault === 'frozen' ? leader.resume() : leader.start(120_000)));
  await write('write');
  const counts = await all('count');
  expect(counts.filter(([, isRight]) => isRight !== true)).toEqual([]);
  return { titles: counts.map(([title]) => title), outages };
}
