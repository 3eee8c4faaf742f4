/** `schedule` and `unschedule`, and the workers that move due jobs. */
import { describe, expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { read } from '../../support/sources.js';
import { inCluster, tapped } from '../coordination/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { add, asUser, onOneNode } from './support.js';

type Scheduler = Pick<Db, 'schedule' | 'unschedule'>;
type Run = <R>(db: Db, calls: (on: Scheduler) => Promise<R>) => Promise<R>;

const plan = (on: Scheduler, name: string, delayMs = 1_000) => on.schedule('s', { n: name }, { name, delayMs });
const stored = (db: Db) => db.command('EXISTS', 's(due)', 's(scheduled)');
const logLength = async (db: Db) => (await db.command<{ commit: number }>('STATUS')).commit;

function handled(db: Db): string[] {
  const names: string[] = [];
  db.work('s', { group: 'g', delete: true }, ({ fields }) => names.push(fields.n!));
  return names;
}

describe.each<[string, Run]>([
  ['db', (db, calls) => calls(db)],
  ['tx', (db, calls) => db.transaction(calls)],
])('on %s', (_, run) => {
  it('jobs start within 50 ms of their times, and leave no keys', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      const names = handled(db);
      const at = new Date(1_000 * (Number((await db.command<string[]>('TIME'))[0]) + 30));
      await run(db, (on) => Promise.all([plan(on, 'b', 7_000.5), on.schedule('s', { n: 'c' }, { name: 'c', at })]));
      void run(db, (on) => plan(on, 'a', -5));
      for (const [ms, expected] of [
        [6_950, 'a'],
        [100, 'ab'],
        [21_000, 'ab'],
        [2_000, 'abc'],
      ] as const) {
        await cluster.sleep(ms);
        expect(names.join('')).toBe(expected);
      }
      expect([await stored(db), warnings]).toEqual([0, []]);
    }));

  it('a name is replaced, kept or cancelled in the order of the calls', () =>
    onOneNode(async ({ db }, cluster) => {
      const results = await run(db, (on) =>
        Promise.all([
          ...['kept', 'replaced', 'cancelled'].map((name) => plan(on, name)),
          on.schedule('s', { n: 'ignored' }, { name: 'kept', delayMs: 9_000, ifAbsent: true }),
          on.schedule('s', { n: 'new' }, { name: 'replaced', at: new Date(0) }),
          on.unschedule('s', 'cancelled'),
        ]),
      );
      const names = handled(db);
      await cluster.sleep(2_000);
      expect([results.at(-1), names, await stored(db)]).toEqual([true, ['new', 'kept'], 0]);
      expect(await run(db, (on) => on.unschedule('s', 'kept'))).toBe(false);
    }));

  it('a refusal writes neither key', () =>
    onOneNode(async ({ db: admin }, cluster) => {
      const codeOf = async (db: Db, call: (on: Scheduler) => Promise<unknown>) =>
        (await rejectionOf(run(db, call))).code;
      const { db } = await asUser(cluster, admin, '-zadd -zrem');
      const large = (on: Scheduler) => on.schedule('s', { n: 'x'.repeat(1 << 20) }, { name: 'a', delayMs: 1 });
      expect([await codeOf(db, (on) => plan(on, 'a')), await codeOf(admin, large), await stored(db)]).toEqual([
        'denied',
        'too-large',
        0,
      ]);
      await admin.set('s(due)', 'text');
      await rejectionOf(run(admin, (on) => plan(on, 'a')));
      expect(await stored(db)).toBe(1);
      await admin.delete('s(due)');
      await plan(admin, 'a');
      expect([await codeOf(db, (on) => on.unschedule('s', 'a')), await stored(db)]).toEqual(['denied', 2]);
    }));
});

it('a job keeps its bytes, and the prefix of its view', () =>
  onOneNode(async ({ db }, cluster) => {
    const fields = { '3:é': Buffer.from([0, 255, 49, 58]), '': Buffer.alloc(0) };
    await db.bytes.schedule('app/s', fields, { name: 'a', delayMs: 0 });
    await db.space('app/').schedule('s', { n: [1] }, { name: 'b', delayMs: 0 });
    db.bytes.work('app/s', { group: 'g' }, () => {});
    await cluster.sleep(500);
    expect((await db.bytes.xrange('app/s')).map((entry) => entry.fields)).toEqual([fields, { n: Buffer.from('[1]') }]);
  }));

it('transactions with different names conflict neither with each other nor with a worker', () =>
  onOneNode(async ({ db }, cluster) => {
    const names = handled(db);
    let attempts = 0;
    await together(200, (n) =>
      db.transaction(async (tx) => {
        attempts++;
        await tx.unschedule('s', `old ${n}`);
        await plan(tx, `${n}`, 0);
        await cluster.sleep(n);
      }),
    );
    await cluster.until(() => names.length === 200, 10_000);
    expect(attempts).toBe(200);
  }));

it('a transaction that fails, or does not await the call, schedules nothing', () =>
  onOneNode(async ({ db }) => {
    await rejectionOf(db.transaction((tx) => plan(tx, 'a').then(() => Promise.reject(new Error('no')))));
    expect((await rejectionOf(db.transaction((tx) => void plan(tx, 'a')))).message).toContain('an await is missing');
    expect(await stored(db)).toBe(0);
  }));

it.each([
  [{ delayMs: 1 }, 'name must be a string'],
  [{ name: 'a' }, 'either delayMs or at'],
  [{ name: 'a', delayMs: 1, at: new Date(0) }, 'either delayMs or at'],
  [{ name: 'a', delayMs: '1' }, 'delayMs must be a number'],
  [{ name: 'a', delayMs: Number.NaN }, 'delayMs must be a number'],
  [{ name: 'a', at: 5 }, 'at must be a valid Date'],
  [{ name: 'a', at: new Date('soon') }, 'at must be a valid Date'],
  [{ name: 'a', delay: 1 }, "no option 'delay'"],
])('schedule refuses %j', (options, message) =>
  onOneNode(async ({ db }) => expect(() => db.schedule('s', { n: '1' }, options as never)).toThrow(message)));

it('waiting adds no log entries, and a closed worker moves nothing', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    await plan(db, 'a', 30_000);
    const workers = cluster.nodes.map((node) => tapped(cluster, {}, [node]).db.work('s', { group: 'g' }, () => {}));
    await cluster.sleep(1_000);
    const before = await logLength(db);
    await cluster.sleep(12_000);
    expect(await logLength(db)).toBe(before);
    await Promise.all(workers.map((worker) => worker.close()));
    await cluster.sleep(20_000);
    expect(await db.xlen('s')).toBe(0);
  }));

describe.each([
  ['s(due)', 's(due) lacks the times of 1 jobs'],
  ['s(scheduled)', 's(scheduled) lacks 1 jobs'],
])('without the key %s', (key, warning) => {
  it.each(['restored', 'gone'])('a worker warns, stays idle, and goes on when it is %s', (fate) =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await plan(db, 'a', 0);
      await db.command('RENAME', key, 'saved');
      const names = handled(db);
      await cluster.sleep(1_000);
      const before = await logLength(db);
      await cluster.sleep(12_000);
      expect([warnings, await logLength(db)]).toEqual([[expect.stringContaining(warning)], before]);
      await (fate === 'restored' ? db.command('RENAME', 'saved', key) : plan(db, 'b', 0));
      await cluster.sleep(200);
      expect(names).toEqual([fate === 'restored' ? 'a' : 'b']);
    }));
});

it.each(['{"n":1}', '1:n', '1:n9:a', ''])('the damaged job %j stays in the hash, and holds up no other', (text) =>
  onOneNode(async ({ db, warnings }, cluster) => {
    await Promise.all([plan(db, 'a', 0), plan(db, 'b', 0), db.hset('s(scheduled)', { a: text })]);
    const names = handled(db);
    await cluster.sleep(500);
    expect([names, await db.hget('s(scheduled)', 'a')]).toEqual([['b'], text]);
    expect(warnings[0]).toContain('1 names were removed');
  }));

it.each([
  '-eval -time -@hash -@sortedset',
  '-hdel',
  '-zrem',
  '-xadd',
])('a worker with %s warns only of a scheduled job', (rules) =>
  onOneNode(async ({ db: admin }, cluster) => {
    const { db, warnings } = await asUser(cluster, admin, rules);
    const names = handled(db);
    await cluster.sleep(6_000);
    expect([warnings, await admin.command('ACL', 'LOG')]).toEqual([[], []]);
    await Promise.all([plan(admin, 'a', 0), add(admin, 1)]);
    await cluster.sleep(6_000);
    expect([names, warnings]).toEqual([['0'], [expect.stringContaining('scheduled jobs were not moved')]]);
    await admin.command('ACL', 'SETUSER', 'app', '+@all');
    await cluster.sleep(6_000);
    expect(names).toEqual(['0', 'a']);
  }));

it("a worker follows a jump of the leader's clock at the next change, and one of its own node within 5 s", () =>
  inCluster(async (cluster) => {
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader)!;
    const { db } = tapped(cluster, {}, [follower]);
    const names = handled(db);
    await plan(db, 'b', 5_000_000);
    await cluster.sleep(500);
    leader.host.jump(3_000_000);
    await plan(db, 'a');
    await cluster.until(() => names.join() === 'a', 1_200);
    await cluster.sleep(500);
    for (const node of [leader, follower]) node.host.jump(6_000_000);
    await cluster.until(() => names.join() === 'a,b', 5_000);
  }));

it('a worker sends few scripts while only later jobs are added, and still moves the next one in time', () =>
  onOneNode(async ({ db }, cluster) => {
    const worker = tapped(cluster);
    worker.db.work('s', { group: 'g' }, () => {});
    cluster.node(1).slowDisk(50, 50);
    await plan(db, 'a', 5_000);
    const dueMs = Number(await db.command('ZSCORE', 's(due)', 'a'));
    await together(200, (n) => cluster.sleep(30 * n).then(() => plan(db, `${n}`, 60_000)));
    expect(worker.sent('EVAL')).toBeLessThan(25);
    expect(Number.parseInt((await db.xrange('s'))[0]!.id, 10) - dueMs).toBeLessThan(160);
  }));

it('a backlog moves without pauses, also after a worker has followed a flush', () =>
  onOneNode(async ({ db }, cluster) => {
    const names = handled(db);
    await plan(db, 'flushed');
    await db.command('FLUSHALL');
    await db.transaction((tx) => together(1_000, (n) => plan(tx, `${n}`)));
    await cluster.sleep(1_060);
    expect([await stored(db), names[0]]).toEqual([0, '0']);
  }));

it('one script moves about 1 MB', () =>
  onOneNode(async ({ db }, cluster) => {
    for (const name of 'abcd') await db.schedule('s', { n: name, pad: 'x'.repeat(600_000) }, { name, delayMs: 0 });
    cluster.node(1).slowDisk(50, 50);
    db.work('s', { group: 'g' }, () => {});
    await cluster.sleep(2_000);
    const times = (await db.xrange('s')).map(({ id }) => Number.parseInt(id, 10));
    expect([times.length, new Set(times).size]).toEqual([4, 2]);
  }));

it('the undo guide brings missing jobs back, and keeps newer ones', () =>
  onOneNode(async ({ db }, cluster) => {
    const old = cluster.db({ database: 15 });
    await Promise.all([plan(old, 'a'), plan(old, 'b', 0), plan(db, 'b', 2_000), plan(db, 'c', 3_000)]);
    const code = /```js\n(.*?)```/s
      .exec(read('docs/guides/undo.md'))![1]!
      .replaceAll('jobs(', 's(')
      .replace('2030', '1990');
    await new Function('db', 'old', `return (async () => {${code}})()`)(db, old);
    const names = handled(db);
    await cluster.sleep(4_000);
    expect([names, await stored(old)]).toEqual([['a', 'b', 'c'], 0]);
  }));

it('a running transaction schedules a job while its client closes', () =>
  onOneNode(async ({ db }, cluster) => {
    const committed = db.transaction((tx) => cluster.sleep(500).then(() => plan(tx, 'a')));
    await Promise.all([committed, db.close()]);
    expect(await tapped(cluster).db.unschedule('s', 'a')).toBe(true);
  }));

it("the guide's recurring job retries a failed run, but does not catch up after 20 minutes of failures", () =>
  inCluster(
    async (cluster) => {
      const { db } = tapped(cluster);
      const recipe = /A recurring job.*?```js\n(.*?)```/s.exec(read('docs/guides/job-queue.md'))![1]!;
      const offsetMs = Number.parseInt(await db.xadd('clock', { a: '' }), 10) - cluster.now;
      const recoveryMs = cluster.now + 1_195_000;
      const runs = { failed: 0, sent: 0 };
      const log = () => {
        if (cluster.now >= recoveryMs) return runs.sent++;
        runs.failed++;
        throw new Error('no route');
      };
      const program = new Function(
        'db',
        'console',
        'Date',
        `return (async () => {${recipe.replace('3_600_000', '60_000')}})()`,
      );
      await program(db, { log }, { now: () => cluster.now + offsetMs });
      await cluster.sleep(1_250_000);
      expect(runs.sent).toBe(1);
      expect(runs.failed).toBeGreaterThan(30);
      expect(await db.xlen('mail/digests')).toBe(0);
    },
    { nodes: 1, limitMs: 1_300_000 },
  ));
