/** The threads for long scripts, and the queue in front of them. */
import { expect, it } from 'vitest';
import type { Failure } from '../../../src/execution/commands/replies/reply.js';
import { Admission } from '../../../src/execution/executor/long/admission.js';
import { WorkerPool } from '../../../src/execution/executor/long/worker-pool.js';
import { simThreads } from '../../../src/testing/sim/threads.js';
import { World } from '../../../src/testing/sim/world.js';

it('the worker pool limits how many scripts run at once', async () => {
  const world = new World('queue');
  const { timers } = world.addHost('a');
  const admission = new Admission(2);
  const work = () => new Promise((resolve) => timers.after(100, () => resolve(world.now)));
  const ends = Array.from({ length: 5 }, () => admission.run(work));
  await world.play(() => false, 1_000);
  expect(await Promise.all(ends)).toEqual([100, 100, 200, 200, 300]);
});

it('a stopping worker pool fails running, queued and newly arriving scripts', async () => {
  const { clock, timers } = new World('pool').addHost('a');
  const pool = new WorkerPool({ clock, timers, threads: simThreads(timers) }, 4, 60_000);
  const use = () => pool.use((worker) => worker.call({ source: '' })).catch(({ text }: Failure) => text);
  const ends = [use(), use()];
  pool.stop();
  expect(await Promise.all([...ends, use()])).toEqual(
    Array(3).fill('TRYAGAIN this node is stopping; nothing was done'),
  );
});
