/** BullMQ, Bull and Bee-Queue, unchanged, on three nodes whose leader dies again and again. */
import { execFile, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { newestVersion } from '../../redis/server.js';
import { Cluster } from '../../support/cluster.js';
import { root } from '../../support/sources.js';

/** What each package must have been seen to do. A job that has run too early would add a feature. */
const features = {
  bullmq: 'delay, event, flow, limited, plain, priority, retry, scheduler, stalled, stalled event, workers',
  bull: 'delay, event, plain, priority, retry, scheduler, stalled',
  'bee-queue': 'delay, event, plain, retry, stalled',
};

/** What queues.mjs prints at its end. */
interface Report {
  readonly acknowledged: number;
  /** The acknowledged jobs that have not completed. */
  readonly open: readonly { id: string; hasRun: boolean; state: string }[];
  readonly seen: Readonly<Record<string, number>>;
  readonly errors: Readonly<Record<string, number>>;
}

function start(name: string, { nodes }: Cluster) {
  const args = ['test/redis/failover/queues.mjs', name, ...nodes.map(({ address }) => address)];
  const program = spawn(process.execPath, args, { cwd: root, stdio: ['pipe', 'pipe', 'inherit'] });
  onTestFinished(() => void program.kill('SIGKILL'));
  const lines = createInterface({ input: program.stdout })[Symbol.asyncIterator]();
  const next = async (): Promise<Report> => JSON.parse((await lines.next()).value);
  return {
    /** Resolves when a new job has been added and processed. */
    wentOn() {
      program.stdin.write('\n');
      return next();
    },
    end() {
      program.stdin.end();
      return next();
    },
  };
}

it('every acknowledged job completes while the leader dies 20 times', async () => {
  await promisify(execFile)(process.execPath, ['scripts/packages.mjs', 'test/redis'], { cwd: root });
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  await Promise.all(cluster.nodes.map(newestVersion));
  const programs = Object.keys(features).map((name) => start(name, cluster));
  const wentOn = () => Promise.all(programs.map((program) => program.wentOn()));
  await wentOn();
  for (let deaths = 0; deaths < 20; deaths++) {
    const leader = await cluster.leader(60_000);
    await leader.kill();
    await Promise.all([wentOn(), leader.start(120_000)]);
  }
  const reports = await Promise.all(programs.map((program) => program.end()));
  for (const [at, [name, expected]] of Object.entries(features).entries()) {
    const { acknowledged, open, seen, errors } = reports[at]!;
    const about = `${name}: ${JSON.stringify({ acknowledged, seen, errors })}`;
    expect(open, about).toEqual([]);
    expect(Object.keys(seen).sort().join(', '), about).toBe(expected);
  }
});
