/** The two rules for repeats, and the warnings of `consume`, on a simulated cluster. */
import { Readable } from 'node:stream';
import { describe, expect, it, vi } from 'vitest';
import { type ConsumeOptions, type Db, DistributedError } from '../../../src/client/client.js';
import { retryOwner, Scan } from '../../../src/client/messaging/repeats.js';
import type { SimCluster, SimHost } from '../../../src/testing/sim/sim.js';
import { collect, inCluster, isolate, tapped, track } from '../coordination/support.js';
import { ack, add, asUser, onOneNode, pendingCount, runLoops } from './support.js';

const deadLetter = { key: 'dead', maxDeliveries: 3 };
const renewed = { claimAfterMs: 3_000, renewForMs: Number.POSITIVE_INFINITY };

/** Starts a process again a second after each crash. Job 0 crashes it half way through `jobMs`. */
async function supervise(cluster: SimCluster, jobMs: number, options: Partial<ConsumeOptions>, isOver: () => boolean) {
  while (!isOver()) {
    const { db, engine } = tapped(cluster);
    const crash = () => engine.end(new DistributedError('closed', 'crash'));
    runLoops(db, 20, { ...renewed, deadLetter, ...options }, async (entry) => {
      await cluster.sleep(entry.fields.n === '0' ? jobMs / 2 : jobMs);
      await (entry.fields.n === '0' ? crash() : ack(db, entry));
    });
    while (!engine.signal.aborted && !isOver()) await cluster.sleep(200);
    crash();
    await cluster.sleep(1_000);
  }
}

describe('a job that crashes its process', () => {
  it.each([
    [3, 500, false],
    [3, 500, true],
    [1, 12_000, false],
    [1, 12_000, true],
  ])('is the only dead letter with %i processes and jobs of %i ms (named: %s)', (processes, jobMs, isNamed) =>
    onOneNode(async ({ db }, cluster) => {
      await add(db, 20);
      let isOver = false;
      const running = [];
      for (let at = 0; at < processes; at++, await cluster.sleep(100))
        running.push(supervise(cluster, jobMs, isNamed ? { consumer: `p${at}` } : {}, () => isOver));
      while ((await pendingCount(db)) > 0) await cluster.sleep(1_000);
      isOver = true;
      await Promise.all(running);
      expect((await db.xrange('dead')).map(({ fields }) => fields.n)).toEqual(['0']);
    }));

  it('does not hide the repeats behind a whole page of others', () =>
    onOneNode(async ({ db }) => {
      const ids = await add(db, 151);
      await db.command('XGROUP', 'CREATE', 's', 'g', '$');
      const strand = (count: number, some: string[]) =>
        db.command('XCLAIM', 's', 'g', 'gone', 0, ...some, 'FORCE', 'IDLE', 1e6, 'RETRYCOUNT', count, 'JUSTID');
      await Promise.all([strand(3, ids.slice(0, 150)), strand(2, ids.slice(150))]);
      expect((await db.consume('s', { group: 'g' }).next()).value.id).toBe(ids[150]);
    }));
});

describe('jobs that fail without a crash', () => {
  it('do not become dead letters because they overload the pool together', () =>
    onOneNode(async (_, cluster) => {
      const { db } = tapped(cluster, { poolSize: 1, timeoutMs: 1_000 });
      await add(db, 60);
      runLoops(db, 60, { ...renewed, deadLetter }, ({ id }) =>
        db.transaction((tx) => cluster.sleep(150).then(() => tx.xack('s', 'g', [id]))).catch(() => {}),
      );
      do await cluster.sleep(1_000);
      while ((await pendingCount(db)) > 0);
      expect(await db.xlen('dead')).toBe(0);
    }));

  it('are repeated concurrently, claimAfterMs after their previous start', () =>
    onOneNode(async ({ db }, cluster) => {
      await add(db, 20);
      const starts: number[] = [];
      runLoops(db, 20, { claimAfterMs: 3_000 }, ({ deliveries }) => {
        starts[deliveries] = cluster.now;
        return cluster.sleep(2_500);
      });
      await cluster.until(() => starts.length === 5);
      expect(starts[3]! - starts[2]!).toSatisfy((ms: number) => ms > 2_500 && ms < 5_000);
    }));

  it('have only the three requests of a claim between their last deliveries', () =>
    onOneNode(async ({ db, packets }, cluster) => {
      await add(db, 10);
      const sentAtRun: number[] = [];
      const options = { claimAfterMs: 10_000, deadLetter: { key: 'dead', maxDeliveries: 2 } };
      runLoops(db, 1, options, () => sentAtRun.push(packets.length));
      await cluster.sleep(60_000);
      const between = packets.slice(sentAtRun[18], sentAtRun[19]).join('');
      expect(between.match(/XPENDING|XRANGE|XCLAIM|EVAL/g)).toEqual(['XPENDING', 'XRANGE', 'EVAL']);
      expect([sentAtRun.length, await db.xlen('dead')]).toEqual([20, 10]);
    }));

  it('cost a number of requests that is linear, also at their last delivery', () =>
    onOneNode(async ({ db, sent }, cluster) => {
      await add(db, 600);
      const { runs } = runLoops(db, 4, { deadLetter: { key: 'dead', maxDeliveries: 2 } }, () => {});
      await cluster.until(() => runs.length === 1_200, 100_000);
      expect(sent('XPENDING')).toBeLessThan(3 * 600);
    }));
});

it('a suspect whose handler hangs blocks the others only until its claim ends', () =>
  onOneNode(async ({ db }, cluster) => {
    const ids = await add(db, 2);
    await db.command('XGROUP', 'CREATE', 's', 'g', '$');
    await db.command('XCLAIM', 's', 'g', 'gone', 0, ...ids, 'FORCE', 'IDLE', 5_000, 'RETRYCOUNT', 2, 'JUSTID');
    const { runs } = runLoops(db, 2, { claimAfterMs: 1_000 }, () => new Promise(() => {}));
    await cluster.sleep(900);
    expect(runs).toEqual([0]);
    await cluster.sleep(1_000);
    expect(runs).toEqual([0, 1]);
  }));

describe('suspects', () => {
  const hang = () => new Promise(() => {});
  async function strand(db: Db, key: string, deliveries: number, idleMs = 1e6): Promise<void> {
    const id = await db.xadd(key, { n: '0' });
    await db.command('XGROUP', 'CREATE', key, 'g', '$').catch(() => db.command('XGROUP', 'SETID', key, 'g', '$'));
    await db.command('XCLAIM', key, 'g', 'gone', 0, id, 'FORCE', 'IDLE', idleMs, 'RETRYCOUNT', deliveries, 'JUSTID');
  }

  it('of a crash run one at a time in a client, also in different streams, and one that hangs is named', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      const handle = vi.fn(hang);
      for (const key of ['a', 'b']) await strand(db, key, 2);
      for (const key of ['a', 'b']) db.work(key, { group: 'g', claimAfterMs: 500 }, handle);
      await cluster.sleep(6_000);
      expect([handle.mock.calls.length, warnings]).toEqual([1, [expect.stringContaining('if its handler hangs')]]);
    }));

  it('that only have their last delivery wait no longer than claimAfterMs for one that hangs', () =>
    onOneNode(async ({ db }, cluster) => {
      for (const _ of [1, 2]) await strand(db, 's', 1);
      const { runs } = runLoops(db, 2, { ...renewed, deadLetter: { key: 'dead', maxDeliveries: 2 } }, hang);
      await cluster.sleep(2_900);
      expect(runs).toHaveLength(1);
      await cluster.until(() => runs.length === 2, 2_000);
    }));

  it.each([
    ['gone', '(retry)'],
    ['(retry)', 'gone'],
  ])('of a crash run beside no last delivery, whatever deadLetter.concurrency allows (%s first)', (...owners) =>
    onOneNode(async ({ db }, cluster) => {
      const ids = await add(db, 2);
      await db.command('XGROUP', 'CREATE', 's', 'g', '$');
      for (const [at, owner] of owners.entries())
        await db.command('XCLAIM', 's', 'g', owner, 0, ids[at]!, 'FORCE', 'IDLE', 1e6, 'RETRYCOUNT', 2, 'JUSTID');
      const { runs } = runLoops(db, 2, { ...renewed, deadLetter: { ...deadLetter, concurrency: 2 } }, hang);
      await cluster.sleep(2_900);
      expect(runs).toEqual([0]);
    }));

  it('come at once to a short-lived worker, but after the new entries', () =>
    onOneNode(async ({ db }, cluster) => {
      await strand(db, 's', 5, 60_000);
      await db.xadd('s', { n: '1' });
      const { runs } = runLoops(db, 1, {}, (entry) => ack(db, entry));
      await cluster.sleep(500);
      expect(runs).toEqual([1, 0]);
    }));

  it('are not taken together by workers that lose the race for another repeat', () =>
    onOneNode(async ({ db }, cluster) => {
      for (const deliveries of [1, 2, 2, 2, 2, 2]) await strand(db, 's', deliveries);
      const workers = [1, 2, 3].map(() => runLoops(tapped(cluster).db, 3, {}, hang));
      await cluster.sleep(2_000);
      expect(workers.map(({ runs }) => runs.length).sort()).toEqual([1, 1, 2]);
    }));
});

describe('a renewed job stays with its worker', () => {
  /** The job's worker is the last to come back. */
  const outage = async (cluster: SimCluster, host: SimHost) => {
    isolate(cluster, host);
    for (const node of cluster.nodes) cluster.kill(node);
    await cluster.sleep(25_000);
    for (const node of cluster.nodes) cluster.restart(node);
    await cluster.sleep(3_000);
    cluster.heal();
  };
  const step = (ms: number) => async (cluster: SimCluster) => {
    for (const node of cluster.nodes) node.host.jump(ms);
  };

  it.each([
    ['an outage', outage],
    ['a step of the clock', step(3_600_000)],
  ])('through %s', (_, fault) =>
    inCluster(async (cluster) => {
      const [{ db, host }, options] = [tapped(cluster), { ...renewed, claimAfterMs: 20_000 }];
      await add(db, 5);
      const { runs } = runLoops(db, 5, options, () => new Promise(() => {}));
      await cluster.until(() => runs.length === 5);
      const others = [];
      for (let at = 0; at < 4; at++, await cluster.sleep(2_500))
        others.push(runLoops(tapped(cluster).db, 1, options, () => {}));
      await fault(cluster, host);
      await cluster.sleep(25_000);
      expect(others.flatMap((other) => other.runs)).toEqual([]);
    }));

  it('but not with a dead one, even if the clock was set back', () =>
    onOneNode(async ({ db }, cluster) => {
      await add(db, 1);
      await db.consume('s', { group: 'g' }).next();
      await step(-3_600_000)(cluster);
      const { runs } = runLoops(tapped(cluster).db, 1, renewed, () => {});
      await cluster.until(() => runs.length === 1, 6_500);
    }));
});

describe('warnings', () => {
  it.each([
    [5_000, [expect.stringContaining('use work() for concurrency')]],
    [100, []],
  ])('name unawaited work of %i ms only if it outlasts half of its claim', (jobMs, expected) =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 3);
      const handle = (entry: { id: string }) => cluster.sleep(jobMs).then(async () => void (await ack(db, entry)));
      track(Readable.from(db.consume('s', { group: 'g', ...renewed })).forEach(handle, { concurrency: 20 }));
      await cluster.sleep(2_500);
      expect(warnings).toEqual(expected);
    }));

  it('do not call a failure after awaited work unawaited', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 3);
      runLoops(db, 1, renewed, () => cluster.sleep(10));
      await cluster.sleep(10_000);
      expect(warnings).toEqual([]);
    }));

  it('name a running entry whose consumer was deleted', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 1);
      await db.consume('s', { group: 'g', ...renewed }).next();
      await db.command('XGROUP', 'DELCONSUMER', 's', 'g', 'default');
      await cluster.sleep(2_500);
      expect(warnings).toEqual([expect.stringContaining('is no longer pending while its handler runs')]);
    }));

  it.each([
    [0, true],
    [1, true],
    [0, false],
    [2, false],
  ])('do not call an xdel of waiting job %i trimming (worker is running: %s)', (at, isRunning) =>
    onOneNode(async ({ db, warnings }, cluster) => {
      const start = () =>
        runLoops(db, 1, { claimAfterMs: 1_000 }, ({ id }) =>
          cluster.sleep(700).then(() => db.xack('s', 'g', [id], { delete: true })),
        );
      const running = isRunning ? start() : undefined;
      await add(db, 1).then(() => cluster.sleep(100));
      await db.xdel('s', [(await add(db, 3))[at]!]);
      const { runs } = running ?? start();
      await cluster.sleep(5_000);
      expect([runs.length, warnings]).toEqual([3, []]);
    }));

  it.each([
    [true, true],
    [false, true],
    [false, false],
  ])('do not call SETID 0 trimming (entries were deleted: %s, worker is running: %s)', (deletes, isRunning) =>
    onOneNode(async ({ db, warnings }, cluster) => {
      const stop = new AbortController();
      await add(db, 30);
      const handle = ({ id }: { id: string }) => db.xack('s', 'g', [id], { delete: deletes });
      const { ended } = runLoops(db, 1, { claimAfterMs: 1_000, signal: stop.signal }, handle);
      await cluster.sleep(1_000);
      if (!isRunning) await Promise.all([stop.abort(), ended]);
      await db.command('XTRIM', 's', 'MAXLEN', 0);
      await db.command('XGROUP', 'SETID', 's', 'g', 0);
      if (!isRunning) runLoops(db, 1, { claimAfterMs: 1_000 }, handle);
      await cluster.sleep(3_000);
      expect(warnings).toEqual([]);
    }));

  it('name trimming beside workers that delete their entries', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      runLoops(db, 1, { claimAfterMs: 1_000 }, ({ id }) =>
        cluster.sleep(200).then(() => db.xack('s', 'g', [id], { delete: true })),
      );
      await add(db, 100).then(() => cluster.sleep(1_000));
      await db.command('XTRIM', 's', 'MAXLEN', 10);
      await cluster.sleep(3_000);
      expect(warnings).toContainEqual(expect.stringMatching(/at least \d\d entries were trimmed/));
    }));
});

it.each(['consume', 'work', 'watch', 'observe'])('%s waits timeoutMs for a cluster that starts later', (call) =>
  onOneNode(async ({ db: admin }, cluster) => {
    await Promise.all([add(admin, 1), admin.set('k', '1')]);
    const [{ db, host }, timeoutMs] = [tapped(cluster), Number.POSITIVE_INFINITY];
    isolate(cluster, host);
    const jobs: unknown[] = [];
    const starts = {
      consume: () => collect(db.consume('s', { group: 'g', timeoutMs })).items,
      work: () => db.work('s', { group: 'g', timeoutMs }, (job) => jobs.push(job)) && jobs,
      watch: () => collect(db.watch('k', { timeoutMs })).items,
      observe: () => collect(db.election('e').observe({ timeoutMs })).items,
    };
    const items = starts[call as keyof typeof starts]();
    await cluster.sleep(30_000);
    cluster.heal();
    await cluster.until(() => items.length === 1);
  }));

it.each(['-xclaim', '-xpending', '-xclaim -xpending'])('a user with the rules %s still gets repeats', (rules) =>
  onOneNode(async ({ db: admin }, cluster) => {
    await add(admin, 3);
    const { db } = await asUser(cluster, admin, rules);
    const { runs, ended } = runLoops(db, 2, { claimAfterMs: 500 }, () => {});
    const end = track(ended);
    await cluster.until(() => [0, 1, 2].every((n) => runs.filter((run) => run === n).length >= 4), 10_000);
    expect(end.isSettled).toBe(false);
  }));

it('a pass over jobs in their backoff reads each planned retry only a few times, and plans none twice', () => {
  const scan = new Scan({
    claimAfterMs: 3e6,
    maxDeliveries: undefined,
    backoff: { delayMs: 60_000, maxDelayMs: 60_000 },
  });
  let reads = 0;
  scan.expected = new Proxy(scan.expected, {
    get(target, name) {
      // Moving elements is a copy of memory.
      if (name === 'splice' || name === 'shift') return Array.prototype[name].bind(target);
      reads++;
      return Reflect.get(target, name);
    },
  });
  const page = Array.from({ length: 2_000 }, (_, n) => ({ id: `${n}-0`, owner: retryOwner, idleMs: n, deliveries: 1 }));
  for (const nowMs of [0, 10]) scan.record(page, nowMs, nowMs);
  expect(reads).toBeLessThan(20 * page.length);
  const times = scan.expected.map(({ seenMs }) => seenMs);
  expect([times.length, times]).toEqual([page.length, times.toSorted((a, b) => b - a)]);
});
