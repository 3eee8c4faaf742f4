/** What `work` does with a job whose handler has thrown: `backoff`, `PermanentError` and `keepError`. */
import { describe, expect, it, vi } from 'vitest';
import { type Job, PermanentError } from '../../../src/client/client.js';
import { tapped } from '../coordination/support.js';
import { rejectionOf } from '../transactions/support.js';
import { add, asUser, onOneNode, pendingCount } from './support.js';

const fail = () => Promise.reject(new Error('no route', { cause: 'x'.repeat(2_000) }));
const deadLetter = { key: 'dead', maxDeliveries: 5, keepError: true };

it('the wait doubles up to its limit, and the last error goes into a letter that can be put back', () =>
  onOneNode(async ({ db }, cluster) => {
    await db.json.xadd('s', { n: 1 });
    const starts: number[] = [];
    const options = { group: 'g', concurrency: 2, deadLetter, backoff: { delayMs: 1_000, maxDelayMs: 4_000 } };
    const worker = db.json.work('s', options, () => starts.push(cluster.now) && fail());
    await cluster.until(() => starts.length === 5, 15_000);
    await worker.close();
    for (const [at, ms] of [1_000, 2_000, 4_000, 4_000].entries())
      expect(starts[at + 1]! - starts[at]!).toSatisfy((wait: number) => wait >= ms && wait < 1.25 * ms + 100);
    const [letter] = await db.json.xrange('dead');
    expect(letter!.fields.sourceError).toBe('Error: no route\ncaused by: '.padEnd(1_000, 'x'));
    expect(await db.json.retryDeadLetters('s', { from: 'dead' })).toBe(1);
    expect((await db.json.xrange('s')).map(({ fields }) => fields)).toEqual([{ n: 1 }]);
  }));

it('another process keeps a wait that is longer than claimAfterMs', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    const options = { group: 'g', claimAfterMs: 1_000, backoff: { delayMs: 10_000 } };
    const worker = db.work('s', options, () => cluster.sleep(200).then(fail));
    await cluster.sleep(100);
    await worker.close();
    const handle = vi.fn();
    tapped(cluster).db.work('s', options, handle);
    await cluster.sleep(9_900);
    expect(handle).not.toHaveBeenCalled();
    await cluster.until(() => handle.mock.calls.length === 1, 3_500);
  }));

it.each([2_000, 17_000])('a backoff of %i ms ends on time after a restart', (delayMs) =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    const options = { group: 'g', backoff: { delayMs } };
    const starts: number[] = [];
    db.work('s', options, () => starts.push(cluster.now) && fail());
    await cluster.sleep(500);
    await db.close();
    tapped(cluster).db.work('s', options, () => starts.push(cluster.now));
    await cluster.until(() => starts.length === 2, 40_000);
    expect(starts[1]! - starts[0]!).toSatisfy((ms: number) => ms >= delayMs && ms < 1.25 * delayMs + 200);
  }));

it('workers that have seen a backoff do not all claim its retry', () =>
  onOneNode(async (first, cluster) => {
    const [id] = await add(first.db, 1);
    const options = { group: 'g', backoff: { delayMs: 2_000 } };
    first.db.work('s', options, ({ deliveries }) => deliveries === 1 && fail());
    await cluster.sleep(500);
    const other = tapped(cluster);
    other.db.work('s', options, fail);
    // The first claim is then still uncommitted when the backoff ends for the other worker.
    cluster.node(1).slowDisk(30, 30);
    await cluster.sleep(3_000);
    const claims = other.packets.filter((packet) => packet.includes('retrycount') && packet.includes(id!));
    expect([claims, await pendingCount(first.db)]).toEqual([[], 0]);
  }));

describe('a deploy', () => {
  const options = { group: 'g', claimAfterMs: 3_000, backoff: { delayMs: 60_000 } };
  const returns = ({ signal }: Job<string>) => new Promise((resolve) => signal.addEventListener('abort', resolve));
  const throws = (job: Job<string>) => returns(job).then(fail);

  it.each([
    ['throws', 3_500, {}, throws],
    ['returns', 5_000, {}, returns],
    ['throws in a named consumer', 200, { consumer: 'name' }, throws],
    ['returns in a named consumer', 200, { consumer: 'name' }, returns],
    ['throws and has a short backoff', 800, { backoff: { delayMs: 100 } }, throws],
  ])('delays a job that %s by at most %i ms', (_, limitMs, more, handler) =>
    onOneNode(async ({ db: producer }, cluster) => {
      await add(producer, 1);
      for (let start = 0; start < 4; start++) {
        const { db } = tapped(cluster);
        const handle = vi.fn(handler);
        const worker = db.work('s', { ...options, ...more }, handle);
        await cluster.sleep(limitMs);
        expect(handle).toHaveBeenCalledOnce();
        await (start % 2 ? db.close() : worker.close({ abort: true }));
      }
    }));

  it.each([
    ['is refused a lock by the closing client', 1],
    ['ignores its signal and fails', 0],
    ['has timed out', 0],
    ['has failed just before', 0],
  ])('gives a job that %s %i early retries', (how, retries) =>
    onOneNode(async ({ db }, cluster) => {
      await add(db, 1);
      const jobTimeoutMs = how === 'has timed out' ? 200 : undefined;
      db.work('s', { ...options, jobTimeoutMs, onError: () => cluster.sleep(1_000) }, async (job) => {
        if (jobTimeoutMs) return throws(job);
        if (how === 'has failed just before') return Promise.race([returns(job), fail()]);
        await cluster.sleep(1_000);
        return how.includes('lock') ? db.withLock('lock', () => {}) : fail();
      });
      await cluster.sleep(500);
      await db.close();
      const handle = vi.fn();
      tapped(cluster).db.work('s', options, handle);
      await cluster.sleep(10_000);
      expect(handle).toHaveBeenCalledTimes(retries);
    }));
});

it('workers that race for retries of 1 ms run each delivery once', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 20);
    const runs: string[] = [];
    const options = { group: 'g', concurrency: 3, claimAfterMs: 100, backoff: { delayMs: 1 }, deadLetter };
    for (const _ of [1, 2, 3])
      tapped(cluster).db.work('s', options, ({ id, deliveries }) => runs.push(`${id} ${deliveries}`) && fail());
    while ((await db.xlen('dead')) < 20) await cluster.sleep(100);
    expect([runs.length, new Set(runs).size]).toEqual([100, 100]);
  }));

it.each([deadLetter, undefined])('a PermanentError gives a job up at once, with deadLetter %j', (option) =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    db.work('s', { group: 'g', deadLetter: option }, () => Promise.reject(new PermanentError('no such order')));
    await cluster.sleep(500);
    const errors = (await db.xrange('dead')).map(({ fields }) => fields.sourceError);
    expect([await pendingCount(db), errors]).toEqual([0, option ? ['PermanentError: no such order'] : []]);
  }));

it('a late failure does not affect a job that has been delivered again', () =>
  onOneNode(async ({ db }, cluster) => {
    const [id] = await add(db, 1);
    db.work('s', { group: 'g', deadLetter }, async () => {
      await db.command('XCLAIM', 's', 'g', 'other', 0, id!);
      throw new PermanentError('late');
    });
    await cluster.sleep(500);
    expect([await pendingCount(db), await db.xlen('dead')]).toEqual([1, 0]);
  }));

it('a wrong backoff, or a missing permission for it, is reported at the start', () =>
  onOneNode(async ({ db: admin }, cluster) => {
    const { db } = await asUser(cluster, admin, '-xclaim');
    expect(() => db.work('s', { group: 'g', backoff: { delayMs: 2, maxDelayMs: 1 } }, fail)).toThrow('maxDelayMs');
    const { closed } = db.work('s', { group: 'g', backoff: { delayMs: 1 } }, fail);
    expect((await rejectionOf(closed)).message).toContain('backoff needs');
  }));

it.each([deadLetter, undefined])('a PermanentError does not give up the next job, with deadLetter %j', (option) =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 2);
    const onError = (error: unknown) => error instanceof PermanentError || Promise.reject(error);
    const worker = db.work('s', { group: 'g', deadLetter: option, onError }, ({ fields }) =>
      fields.n === '0' ? Promise.reject(new PermanentError('no such order')) : cluster.sleep(1_000).then(fail),
    );
    await cluster.sleep(500);
    expect((await rejectionOf(worker.close())).message).toBe('no route');
    expect(await pendingCount(db)).toBe(1);
  }));

it('a letter tells why a connection to a host with several addresses has failed', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    const cause = new AggregateError([new Error('connect ECONNREFUSED')]);
    db.work('s', { group: 'g', deadLetter }, () => Promise.reject(new PermanentError('fetch failed', { cause })));
    await cluster.sleep(500);
    expect((await db.xrange('dead'))[0]!.fields.sourceError).toContain('ECONNREFUSED');
  }));

it("of two claims around a forward jump of the leader's clock, only the first wins", () =>
  onOneNode(async ({ db: rival }, cluster) => {
    const [id] = await add(rival, 1);
    const { db, engine } = tapped(cluster);
    const handle = vi.fn(fail);
    db.work('s', { group: 'g' }, handle);
    await cluster.sleep(500);
    const write = engine.write.bind(engine);
    let isClaimed = false;
    vi.spyOn(engine, 'write').mockImplementation(async (args, options) => {
      if (args.includes(id!) && !isClaimed) {
        await rival.command('XCLAIM', 's', 'g', 'rival', 30_000, id!);
        cluster.node(1).host.jump(3_600_000);
        isClaimed = true;
      }
      return write(args, options);
    });
    await cluster.until(() => isClaimed, 50_000);
    await cluster.sleep(1_000);
    expect(handle).toHaveBeenCalledOnce();
  }));

it('jobs that fail together spread their retries, even if the error is its own cause', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 20);
    const error = new Error('circular');
    error.cause = error;
    const starts: number[] = [];
    db.work('s', { group: 'g', concurrency: 20, backoff: { delayMs: 10_000 } }, ({ deliveries }) =>
      deliveries === 1 ? Promise.reject(error) : starts.push(cluster.now),
    );
    await cluster.until(() => starts.length === 20, 13_000);
    expect(starts.at(-1)! - starts[0]!).toBeGreaterThan(1_000);
  }));

it('last deliveries that fail among successful ones become dead letters without waiting for claimAfterMs', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 10);
    const options = {
      group: 'g',
      concurrency: 5,
      backoff: { delayMs: 500 },
      deadLetter: { key: 'dead', maxDeliveries: 3 },
    };
    db.work('s', options, async ({ fields, deliveries }) => {
      await cluster.sleep(200);
      if (deliveries < 3 || Number(fields.n) % 3 === 2) await fail();
    });
    await cluster.sleep(8_000);
    expect([await db.xlen('dead'), await pendingCount(db)]).toEqual([3, 0]);
  }));
