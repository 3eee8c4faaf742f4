/** `work` and `retryDeadLetters`, on a simulated cluster. */
import { describe, expect, it, vi } from 'vitest';
import { type Db, DistributedError, type Job } from '../../../src/client/client.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { collect, isolate, tapped, track } from '../coordination/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { add, asUser, onOneNode, pendingCount } from './support.js';

const options = { group: 'g', claimAfterMs: 900 };
const aborted = ({ signal }: Job<unknown>) => new Promise((resolve) => signal.addEventListener('abort', resolve));
const fail = () => Promise.reject(new Error('no route'));

/** Starts a worker, and resolves with its first job, whose handler returns when `finish` is called. */
async function firstJob(db: Db, extra = {}) {
  await add(db, 1);
  let finish!: () => void;
  let worker!: ReturnType<Db['work']>;
  const job = await new Promise<Job<string>>((resolve) => {
    worker = db.work('s', { ...options, ...extra }, (started) => {
      resolve(started);
      return new Promise<void>((resolveHandler) => {
        finish = resolveHandler;
      });
    });
  });
  return { job, worker, finish };
}

describe('work', () => {
  it('runs `concurrency` jobs at once, each once although they outlast their claim, and acknowledges them', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 7);
      const count = { running: 0, peak: 0, done: 0 };
      const worker = db.work('s', { ...options, concurrency: 3, delete: true }, async () => {
        count.peak = Math.max(count.peak, ++count.running);
        await cluster.sleep(3_000);
        count.running--;
        count.done++;
      });
      await cluster.sleep(12_000);
      await worker.close();
      expect([count.peak, count.done, await db.xlen('s'), warnings]).toEqual([3, 7, 0, []]);
    }));

  it('repeats a job that throws, and warns unless there is onError', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 1);
      const onError = vi.fn();
      const handle = ({ deliveries }: Job<string>) => deliveries < 3 && fail();
      db.work('s', options, handle);
      db.work('s', { ...options, group: 'h', onError }, handle);
      await cluster.sleep(4_000);
      expect([await pendingCount(db), warnings]).toEqual([0, [expect.stringMatching(/"g".*has failed.*no route/)]]);
      expect(onError.mock.calls.map(([{ message }, job]) => `${message} ${job.deliveries}`)).toEqual([
        'no route 1',
        'no route 2',
      ]);
    }));

  it('acknowledges a job that ends during an outage, instead of repeating it', () =>
    onOneNode(async ({ db, host, warnings }, cluster) => {
      const { finish } = await firstJob(db);
      isolate(cluster, host);
      finish();
      await cluster.sleep(25_000);
      cluster.heal();
      await cluster.sleep(10_000);
      expect([await pendingCount(db), warnings.join()]).toEqual([0, expect.not.stringContaining('has failed')]);
    }));

  it('keeps trying while the store refuses it for lack of memory', () =>
    onOneNode(async ({ db, engine, warnings }, cluster) => {
      await add(db, 1);
      vi.spyOn(engine, 'write').mockRejectedValueOnce(new DistributedError('out-of-memory', 'the store is full'));
      const handle = vi.fn();
      db.work('s', options, handle);
      await cluster.until(() => handle.mock.calls.length === 1);
      expect(warnings).toEqual([expect.stringContaining('the store is full')]);
    }));

  it('stops all loops, and rejects `closed`, after an error that lasts', () =>
    onOneNode(async ({ db: admin }, cluster) => {
      const { db } = await asUser(cluster, admin, '-xreadgroup');
      expect((await rejectionOf(db.work('s', { ...options, concurrency: 3 }, () => {}).closed)).code).toBe('denied');
      await admin.xadd('s', { n: '{' });
      const { closed } = admin.json.work('s', { ...options, concurrency: 3, claimAfterMs: 1e9 }, () => {});
      expect((await rejectionOf(closed)).code).toBe('bad-value');
    }));

  it.each([
    [{ group: 'g', concurrency: 0 }, 'concurrency must be an integer'],
    [{ group: 'g', concurency: 2 }, "work has no option 'concurency'"],
    [{ group: 'g', signal: new AbortController().signal }, "work has no option 'signal'"],
    [{ group: 'g', onError: 1 }, 'onError must be a function'],
    [{}, 'group must be a string'],
  ])('refuses the options %j at the call', (bad, message) =>
    onOneNode(async ({ db }) => expect(() => db.work('s', bad as typeof options, () => {})).toThrow(message)));
});

describe('job.commit', () => {
  const push = (job: Job<unknown>) => job.commit((tx) => tx.rpush('done', [job.id]));

  it('writes once if two workers run the job, and aborts the signal of the one that was cut off', () =>
    onOneNode(async ({ db, host }, cluster) => {
      const { job } = await firstJob(db);
      isolate(cluster, host);
      const repeat = await new Promise<Job<string>>((resolve) =>
        tapped(cluster).db.work('s', options, (started) => new Promise(() => resolve(started))),
      );
      cluster.heal();
      await aborted(job);
      expect([job.signal.reason.code, repeat.signal.aborted]).toEqual(['lock-lost', false]);
      await push(repeat);
      expect([(await rejectionOf(push(job))).code, await db.lrange('done')]).toEqual(['lock-lost', [job.id]]);
    }));

  it.each([
    ['not awaited', (commit: Promise<unknown>) => void commit],
    ['swallowed', (commit: Promise<unknown>) => commit.catch(() => {})],
  ])('that fails and is %s leaves the job pending', (_, treat) =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 1);
      db.work('s', options, (job) => treat(job.deliveries === 1 ? job.commit(fail) : push(job)));
      await cluster.sleep(2_000);
      expect([await db.llen('done'), warnings]).toEqual([1, [expect.stringContaining('no route')]]);
    }));

  it('outlasts an outage', () =>
    onOneNode(async ({ db, host }, cluster) => {
      const { job } = await firstJob(db);
      isolate(cluster, host);
      const commit = track(push(job));
      await cluster.sleep(25_000);
      cluster.heal();
      await cluster.until(() => commit.isSettled);
      expect([commit.error, await db.lrange('done')]).toEqual([undefined, [job.id]]);
    }));

  it('may follow a failed one, but not a successful one or the end of the handler', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      const { job, finish } = await firstJob(db);
      await rejectionOf(job.commit(fail));
      await push(job);
      expect(() => push(job)).toThrow('has a commit already');
      await cluster.sleep(2_000);
      finish();
      await cluster.sleep(100);
      expect(() => push(job)).toThrow('has ended before its commit');
      expect([job.signal.aborted, warnings]).toEqual([false, []]);
    }));

  it('acknowledges in the space of the stream, and writes with full keys', () =>
    onOneNode(async ({ db }, cluster) => {
      const space = db.space<number>('app/');
      await space.xadd('s', { n: 1 });
      space.work('s', { ...options, delete: true }, (job) => job.commit((tx) => tx.increment('n', job.fields.n)));
      await cluster.sleep(3_000);
      expect([await db.get('n'), await space.xlen('s')]).toEqual(['1', 0]);
    }));

  it('rejects after DELCONSUMER, which also aborts the signal and causes a warning', () =>
    onOneNode(async ({ db, warnings }) => {
      const { job } = await firstJob(db);
      await db.command('XGROUP', 'DELCONSUMER', 's', 'g', 'default');
      await aborted(job);
      expect([(await rejectionOf(push(job))).code, await db.llen('done')]).toEqual(['lock-lost', 0]);
      expect(warnings).toEqual([expect.stringContaining('its consumer was deleted')]);
    }));

  it('succeeds for a job that was trimmed meanwhile, whose signal does not abort', () =>
    onOneNode(async ({ db }, cluster) => {
      const { job } = await firstJob(db);
      await db.command('XTRIM', 's', 'MAXLEN', 0);
      await cluster.sleep(700);
      await push(job);
      expect(job.signal.aborted).toBe(false);
    }));
});

describe('stopping a worker', () => {
  it('close with abort acknowledges the job of a handler that never looks at its signal', () =>
    onOneNode(async ({ db }) => {
      const { worker, finish } = await firstJob(db);
      await Promise.all([worker.close({ abort: true }), finish()]);
      expect(await pendingCount(db)).toBe(0);
    }));

  it('close lets a job finish, however long it takes, and starts no other', () =>
    onOneNode(async ({ db }, cluster) => {
      const { job, worker, finish } = await firstJob(db);
      await add(db, 1);
      const closed = track(worker.close());
      const other = collect(tapped(cluster).db.consume('s', { ...options, claimAfterMs: 2_000 }));
      await cluster.sleep(30_000);
      expect([closed.isSettled, job.signal.aborted]).toEqual([false, false]);
      expect(other.items.map(({ id }) => id)).not.toContain(job.id);
      finish();
      await worker.closed;
      expect(await pendingCount(db)).toBe(1);
    }));

  it.each([
    'close with abort',
    'db.close',
    'the end of renewForMs',
  ])('%s aborts the signal, after which a return does not acknowledge', (how) =>
    onOneNode(async ({ db }, cluster) => {
      const { job, worker, finish } = await firstJob(db, how.includes('renew') ? { renewForMs: 500 } : {});
      const closing = how === 'db.close' ? db.close() : worker.close({ abort: how.includes('abort') });
      await cluster.until(() => job.signal.aborted, 2_000);
      finish();
      await Promise.all([closing, worker.closed]);
      expect(job.signal.reason.code).toBe(how.includes('renew') ? 'lock-lost' : 'closed');
      expect(await pendingCount(tapped(cluster).db)).toBe(1);
    }));
});

describe('dead letters', () => {
  const deadLetter = { key: 'dead', maxDeliveries: 1 };
  const from = 'dead';
  type View = Pick<Db['json'], 'work' | 'xlen'>;

  /** Runs a worker that always fails, until there are `count` dead letters. */
  async function failAll(view: View, cluster: SimCluster, count: number, key = 's') {
    const worker = view.work(key, { ...options, concurrency: 10, deadLetter, onError: () => {} }, fail);
    while ((await view.xlen('dead')) < count) await cluster.sleep(500);
    await worker.close();
  }

  it.each(['text', 'space', 'bytes'])('of work name their stream and group, and go back unchanged (%s)', (kind) =>
    onOneNode(async ({ db }, cluster) => {
      const view = { text: db, space: db.space('app/'), bytes: db.bytes }[kind] as Db['json'];
      const value = (text: string) => (kind === 'bytes' ? Buffer.from(text) : text);
      const fields = { sourceId: value('mine') };
      const id = await view.xadd('s', fields);
      await failAll(view, cluster, 1);
      const [sourceKey, sourceGroup] = [value(kind === 'space' ? 'app/s' : 's'), value('g')];
      expect((await view.xrange('dead'))[0]!.fields).toEqual({ sourceKey, sourceGroup, sourceId: value(id) });
      expect(await view.retryDeadLetters('s', { from })).toBe(1);
      expect([await view.xrange('s'), await view.xlen('dead')]).toEqual([[{ id: expect.any(String), fields }], 0]);
    }));

  it('go back once if several callers retry hundreds at once', () =>
    onOneNode(async ({ db }, cluster) => {
      await add(db, 250);
      await failAll(db as View, cluster, 250);
      const counts = await together(3, () => tapped(cluster).db.retryDeadLetters('s', { from }));
      const numbers = (await db.xrange('s')).map(({ fields }) => Number(fields.n));
      expect([counts.reduce((a, b) => a + b), numbers.toSorted((a, b) => a - b)]).toEqual([
        250,
        [...Array(250).keys()],
      ]);
    }));

  it('go back only to their own group, with a fresh count', () =>
    onOneNode(async ({ db }, cluster) => {
      const [other, again] = [vi.fn(), vi.fn()];
      await add(db, 1);
      db.work('s', { ...options, group: 'h' }, other);
      await failAll(db as View, cluster, 1);
      db.work('s', { ...options, deadLetter }, ({ deliveries }) => again(deliveries));
      await db.retryDeadLetters('s', { from });
      await cluster.sleep(2_000);
      expect([other.mock.calls.length, again.mock.calls, await pendingCount(db)]).toEqual([1, [[1]], 0]);
    }));

  it('go back only to their own group after another one has deleted the original, also twice', () =>
    onOneNode(async ({ db }, cluster) => {
      const [other, again] = [vi.fn(), vi.fn()];
      await db.json.xadd('s', { n: 1 });
      await failAll(db.json, cluster, 1);
      db.json.work('s', { ...options, group: 'h', delete: true }, other);
      while ((await db.xlen('s')) > 0) await cluster.sleep(100);
      await db.retryDeadLetters('s', { from });
      await failAll(db.json, cluster, 1);
      await db.command('XTRIM', 's', 'MAXLEN', 0);
      await db.retryDeadLetters('s', { from });
      db.json.work('s', { ...options, delete: true }, ({ fields }) => again(fields));
      await cluster.sleep(2_000);
      expect([other.mock.calls.length, again.mock.calls, await db.xlen('s')]).toEqual([1, [[{ n: 1 }]], 0]);
    }));

  it('stay if they belong to another stream, are not chosen, or are no dead letters', () =>
    onOneNode(async ({ db }, cluster) => {
      await Promise.all([add(db, 2), db.xadd('t', { n: '9' }), db.xadd('dead', { note: 'foreign' })]);
      await failAll(db as View, cluster, 3);
      await failAll(db as View, cluster, 4, 't');
      const ids = (await db.xrange('dead')).map(({ id }) => id);
      const retry = (some?: string[]) => db.retryDeadLetters('s', some ? { from, ids: some } : { from });
      expect([await retry([]), await retry([ids[1]!, ids[3]!, '1-1']), await retry()]).toEqual([0, 1, 1]);
      expect((await db.xrange('dead')).map(({ id }) => id)).toEqual([ids[0], ids[3]]);
      expect(() => db.retryDeadLetters('s', { from, ids: undefined as never })).toThrow('ids must be an array');
    }));

  it('of consume go back without deleting an unrelated entry that has the same id', () =>
    onOneNode(async ({ db }) => {
      await db.command('XADD', 's', '1-1', 'n', 'unrelated');
      await db.xadd('dead', { n: 'failed', sourceId: '1-1' });
      await db.retryDeadLetters('s', { from });
      expect((await db.xrange('s')).map(({ fields }) => fields)).toEqual([{ n: 'unrelated' }, { n: 'failed' }]);
    }));

  it('that lack the thousands of fields of their entry make that entry pending again', () =>
    onOneNode(async ({ db }, cluster) => {
      const id = await db.xadd('s', Object.fromEntries(Array.from({ length: 5_000 }, (_, n) => [n, '1'])));
      await failAll(db as View, cluster, 1);
      expect(await db.retryDeadLetters('s', { from })).toBe(1);
      expect((await db.consume('s', options).next()).value.id).toBe(id);
    }));

  it('stay if their stream cannot take them', () =>
    onOneNode(async ({ db }) => {
      await db.command('XADD', 's', '18446744073709551615-18446744073709551615', 'n', 'last');
      await db.xadd('dead', { n: 'failed', sourceId: '1-1' });
      await rejectionOf(db.retryDeadLetters('s', { from }));
      expect(await db.xlen('dead')).toBe(1);
    }));
});

it('refuses a handler that expects a callback, whose job it would acknowledge too early', () =>
  onOneNode(async ({ db }) => {
    const handler = (_job: unknown, done?: () => void) => done?.();
    expect(() => db.work('s', { group: 'g' }, handler)).toThrow('takes only the job');
  }));
