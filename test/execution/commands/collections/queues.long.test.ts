/** BullMQ, Bull and Bee-Queue, unchanged, on three nodes whose leader dies again and again. */
import { expect, it, onTestFinished } from 'vitest';
import { startQueues } from '../../../redis/failover/queues.js';
import { newestVersion } from '../../../redis/server.js';
import { Cluster } from '../../../support/cluster.js';
import { assertPackages } from '../../../support/packages.js';

/** What each package must have been seen to do. A job that has run too early would add a feature. */
const features = {
  bullmq: 'delay, event, flow, limited, plain, priority, retry, scheduler, stalled, stalled event, workers',
  bull: 'delay, event, plain, priority, retry, scheduler, stalled',
  'bee-queue': 'delay, event, plain, retry, stalled',
};

it('every acknowledged job completes while the leader dies 20 times', async () => {
  assertPackages('test/redis');
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  await Promise.all(cluster.nodes.map(newestVersion));
  const programs = Object.keys(features).map((name) => startQueues(name, cluster));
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
