/** What `work` and `retryDeadLetters` do when a job, a worker or a pass ends at an awkward moment. */
import { expect, it, vi } from 'vitest';
import type { Job, Lock } from '../../../src/client/client.js';
import { isolate, track } from '../coordination/support.js';
import { clean, Users, userOf } from '../tables/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { add, onOneNode, pendingCount, untilArrived } from './support.js';

const options = { group: 'g' };

it('close with abort also aborts a job whose entry is on its way', () =>
  onOneNode(async (client, cluster) => {
    const { db } = client;
    await add(db, 1);
    await db.command('XGROUP', 'CREATE', 's', 'g', '0');
    const wasAborted: boolean[] = [];
    const worker = db.work('s', options, ({ signal }) => wasAborted.push(signal.aborted));
    await untilArrived(cluster, client, 'XREADGROUP');
    expect(wasAborted).toEqual([]);
    await worker.close({ abort: true });
    expect(wasAborted).toEqual([true]);
  }));

it('a worker forgets a job that has ended, and does not abort it', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    const signals: AbortSignal[] = [];
    const worker = db.work('s', options, ({ signal }) => signals.push(signal));
    await cluster.sleep(1_000);
    await worker.close({ abort: true });
    expect(signals.map(({ aborted }) => aborted)).toEqual([false]);
  }));

it('close ends during an outage, and reports the job that it could not acknowledge', () =>
  onOneNode(async ({ db, host }, cluster) => {
    await add(db, 1);
    const [handle, onError] = [vi.fn(() => isolate(cluster, host)), vi.fn()];
    const worker = db.work('s', { ...options, onError }, handle);
    await cluster.until(() => handle.mock.calls.length === 1);
    const closed = track(worker.close());
    await cluster.sleep(30_000);
    expect([closed.isSettled, onError.mock.calls.length]).toEqual([true, 1]);
  }));

it('a handler that throws has ended: its running commit is awaited, and a later one is refused', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 2);
    const jobs: Job<string>[] = [];
    const worker = db.work('s', { ...options, concurrency: 2, onError: () => {} }, (job) => {
      if (jobs.push(job) === 2) void job.commit((tx) => cluster.sleep(500).then(() => tx.set('done', '1')));
      throw new Error('no route');
    });
    await cluster.until(() => jobs.length === 2);
    await worker.close();
    expect(await db.get('done')).toBe('1');
    expect(() => jobs[0]!.commit(() => {})).toThrow('has ended before its commit');
  }));

it('retryDeadLetters leaves the letters that arrive while it runs', () =>
  onOneNode(async ({ db }) => {
    const addLetter = (n: number) => db.xadd('dead', { n: `${n}`, sourceId: '1-1' });
    await together(150, addLetter);
    const [count] = await Promise.all([db.retryDeadLetters('s', { from: 'dead' }), addLetter(150)]);
    expect([count, await db.xlen('dead')]).toEqual([150, 1]);
  }));

it.each(['all letters', 'ids'])('an interrupted retryDeadLetters of %s reports what it has put back', (kind) =>
  onOneNode(async ({ db }, cluster) => {
    const ids = await together(150, (n) => db.xadd('dead', { n: `${n}`, sourceId: '1-1' }));
    const retryOptions = { from: 'dead', ...(kind === 'ids' && { ids }) };
    const closing = cluster.db();
    await closing.set('ready', '1');
    const [error] = await Promise.all([rejectionOf(closing.retryDeadLetters('s', retryOptions)), closing.close()]);
    expect(error).toMatchObject({ code: 'closed', definite: false, message: expect.stringContaining('put back 100') });
    expect([await db.retryDeadLetters('s', retryOptions), await db.xlen('s')]).toEqual([50, 150]);
  }));

it('a commit whose fence is lost writes no record, and leaves its job pending', () =>
  onOneNode(async ({ db }) => {
    await add(db, 1);
    const job = await new Promise<Job<string>>((resolve) =>
      db.work('s', options, (started) => new Promise(() => resolve(started))),
    );
    const insert = (fence: Lock) => job.commit((tx) => tx.table(Users).insert(userOf(1)), { fence });
    const lost = await db.lock('l');
    await lost.release();
    const { code } = await rejectionOf(insert(lost));
    expect([code, await pendingCount(db), await db.table(Users).verify()]).toEqual(['lock-lost', 1, clean(0)]);
    await db.withLock('l', insert);
    expect([await pendingCount(db), await db.table(Users).verify()]).toEqual([0, clean(1)]);
  }));

it('the warning of a dead letter names work', () =>
  onOneNode(async ({ db, warnings }, cluster) => {
    await db.xadd('s', { n: '1' });
    const failing = { group: 'g', claimAfterMs: 200, deadLetter: { key: 'dead', maxDeliveries: 1 }, onError: () => {} };
    const worker = db.work('s', failing, () => Promise.reject(new Error('failed')));
    await cluster.sleep(2_000);
    await worker.close();
    expect(warnings).toEqual([expect.stringMatching(/^work\("s", .* has reached maxDeliveries/)]);
  }));
