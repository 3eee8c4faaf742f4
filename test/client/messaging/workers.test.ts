/** `consume` with many loops, stops, bad entries, slow handlers and trimming, on a simulated cluster. */
import { describe, expect, it, vi } from 'vitest';
import { type Db, type Delivery, DistributedError } from '../../../src/client/client.js';
import { collect, inCluster, isolate, tapped, track } from '../coordination/support.js';
import { rejectionOf } from '../transactions/support.js';
import { ack, add, addOversized, asUser, onOneNode, pendingCount, runLoops, untilArrived } from './support.js';

const deadLetter = { key: 'dead', maxDeliveries: 3 };
const deadLetters = async (db: Db) =>
  (await db.command<[string, string[]][]>('XRANGE', 'dead', '-', '+')).map(([, fields]) => fields);

describe('healthy loops never share an entry', () => {
  it.each([
    ['XREADGROUP', 0, '+@all'],
    ['EVAL', 20, '+@all'],
    ['XCLAIM', 20, '-eval'],
    ['XAUTOCLAIM', 20, '-xclaim'],
  ])('when the replies to %s are lost', (command, idleCount, rules) =>
    inCluster(async (cluster) => {
      const admin = cluster.db();
      const worker = await asUser(cluster, admin, rules);
      const { db } = worker;
      const ids = await add(db, 20, '.'.repeat(2_000));
      await db.command('XGROUP', 'CREATE', 's', 'g', idleCount ? '$' : '0');
      if (idleCount) await admin.command('XCLAIM', 's', 'g', 'dead', 0, ...ids, 'FORCE', 'IDLE', 30_000, 'JUSTID');
      const { runs } = runLoops(db, 20, {}, () => new Promise(() => {}));
      await untilArrived(cluster, worker, command);
      cluster.world.network.partition([worker.host], [cluster.node(1).host]);
      await cluster.sleep(10_000);
      expect(worker.packets.join('').match(/XRANGE s (\S+) \1\n/g)?.length).toBeGreaterThanOrEqual(10);
      expect(runs.toSorted((a, b) => a - b)).toEqual([...ids.keys()]);
    }));

  it.each(['+@all', '-xpending -xinfo|stream'])('when they start with one name and the rules %s', (rules) =>
    onOneNode(async ({ db: admin }, cluster) => {
      await add(admin, 8);
      await admin.command('XGROUP', 'CREATE', 's', 'g', '0');
      await admin.command('XREADGROUP', 'GROUP', 'g', 'a', 'COUNT', 5, 'STREAMS', 's', '>');
      const { db, warnings } = await asUser(cluster, admin, rules);
      const counts: number[] = [];
      runLoops(
        db,
        20,
        { consumer: 'a' },
        (entry) => counts.push(entry.deliveries) && cluster.sleep(500).then(() => ack(db, entry)),
      );
      await cluster.sleep(3_000);
      expect([counts.sort().join(''), await pendingCount(admin)]).toEqual(['11122222', 0]);
      expect(warnings).toEqual(rules === '+@all' ? [] : [expect.stringContaining('allow this user xpending')]);
    }));
});

describe('stopping', () => {
  it.each(['abort', 'close'])('by %s lets the entries that were already asked for be handled', (how) =>
    onOneNode(async ({ db: admin }, cluster) => {
      const [worker, stop] = [tapped(cluster), new AbortController()];
      await add(admin, 30);
      const handle = (entry: Delivery<string>) => cluster.sleep(100).then(() => ack(worker.db, entry));
      const { runs, ended } = runLoops(worker.db, 10, { signal: stop.signal }, handle);
      await cluster.until(() => runs.length === 10);
      await untilArrived(cluster, worker, 'XREADGROUP');
      await (how === 'abort' ? stop.abort() : worker.db.close());
      expect(new Set(await ended)).toEqual(new Set([how === 'abort' ? 'cancelled' : undefined]));
      expect([runs.length > 10, await pendingCount(admin), worker.warnings]).toEqual([true, 0, []]);
    }));

  it.each([
    ['waits for a running handler', 3_000, false, 3],
    ['gives up on a handler at timeoutMs', 12_000, false, 10],
    ['does not wait for a handler that has acknowledged', 3_000, true, 0],
  ])('close %s', (_, handlerMs, acksFirst, closeSeconds) =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 1);
      const { runs, ended } = runLoops(db, 2, {}, async (entry) => {
        if (acksFirst) await ack(db, entry);
        await cluster.sleep(handlerMs);
        if (!acksFirst) await ack(db, entry);
      });
      await cluster.until(() => runs.length === 1);
      const startMs = cluster.now;
      await db.close();
      expect(Math.round((cluster.now - startMs) / 1_000)).toBe(closeSeconds);
      await ended;
      const lost = Number(closeSeconds === 10);
      expect([await pendingCount(tapped(cluster).db), warnings.length]).toEqual([lost, lost]);
    }));

  it('close allows work after a later xack, and its warning blames the loop that has not continued', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 1);
      const { value: entry } = await db.consume('s', { group: 'g' }).next();
      const closed = db.close();
      await cluster.sleep(1_000).then(() => ack(db, entry));
      await cluster.sleep(5_000).then(() => db.set('after', '1'));
      await closed;
      expect(warnings).toEqual([expect.stringContaining(`a loop was still at entry ${entry.id}`)]);
    }));

  it.each([
    ['until it ends', 3_000, false, 3],
    ['for at most timeoutMs', 12_000, false, 10],
    ['unless it has acknowledged', 3_000, true, 0],
  ])('close keeps the lock of a handler %s, but no lease', (_, handlerMs, acksFirst, seconds) =>
    onOneNode(async ({ db }, cluster) => {
      const other = cluster.db();
      const [lock] = await Promise.all([db.lock('a', { ttlMs: 2_000 }), db.lease('alive', '1'), add(db, 1)]);
      const { ended } = runLoops(db, 2, {}, async (entry) => {
        if (acksFirst) await ack(db, entry);
        await cluster.sleep(handlerMs);
        await db.xack('s', 'g', [entry.id], { fence: lock });
      });
      await cluster.sleep(100);
      const [startMs, closed] = [cluster.now, db.close()];
      await cluster.sleep(100);
      expect([lock.signal.reason.code, await other.get('alive')]).toEqual(['closed', undefined]);
      await other.lock('a');
      expect(Math.round((cluster.now - startMs) / 1_000)).toBe(seconds);
      await Promise.all([closed, ended]);
      expect(await pendingCount(other)).toBe(Number(seconds === 10));
    }));

  it('ends within timeoutMs if the cluster is unreachable', () =>
    onOneNode(async ({ db, host }, cluster) => {
      const stop = new AbortController();
      await add(db, 1);
      const end = track(runLoops(db, 1, { signal: stop.signal }, () => isolate(cluster, host)).ended);
      await cluster.sleep(1_000);
      stop.abort();
      await cluster.sleep(10_100);
      expect(end.value).toEqual(['cancelled']);
    }));
});

describe('a bad entry', () => {
  it.each([
    [1, 'a', undefined],
    [5, 'a', deadLetter],
    [5, undefined, deadLetter],
  ])('that crashes %i loops named %s does not stop the others (%j)', (loops, consumer, deadLetter) =>
    onOneNode(async ({ db: admin }, cluster) => {
      const [poisonId] = await add(admin, 21);
      const handled = new Set<string>();
      for (let start = 0; start < 6; start++) {
        const { db, engine } = tapped(cluster);
        const crash = () => engine.end(new DistributedError('closed', 'crash'));
        runLoops(db, loops, { consumer, deadLetter, claimAfterMs: 1_000 }, async (entry) => {
          await cluster.sleep(entry.id === poisonId ? 10 : 20);
          if (entry.id === poisonId) crash();
          else if (await ack(db, entry)) handled.add(entry.id);
        });
        await cluster.sleep(3_000);
        crash();
      }
      const letters = deadLetter ? [['n', '0', 'pad', '', 'sourceId', poisonId]] : [];
      expect([handled.size, await deadLetters(admin), await pendingCount(admin)]).toEqual([
        20,
        letters,
        1 - letters.length,
      ]);
    }));

  it('is delivered maxDeliveries times, and stays pending while its dead letter is refused', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await Promise.all([add(db, 1), db.set('dead', 'not a stream')]);
      const counts: number[] = [];
      runLoops(db, 3, { deadLetter, claimAfterMs: 200 }, ({ deliveries }) => counts.push(deliveries));
      await cluster.sleep(2_000);
      expect([await pendingCount(db), warnings]).toEqual([1, [expect.stringContaining('stays pending')]]);
      await db.delete('dead');
      await cluster.sleep(1_000);
      expect([counts, await pendingCount(db), (await deadLetters(db)).length]).toEqual([[1, 2, 3], 0, 1]);
    }));

  it('that cannot be decoded becomes a dead letter, with only its id if it has thousands of fields', () =>
    onOneNode(async ({ db }, cluster) => {
      const wide = Object.fromEntries(Array.from({ length: 5_000 }, (_, n) => [n, '{']));
      const ids = [await db.xadd('s', { n: '{' }), await db.xadd('s', wide)].map((id) => JSON.stringify(id));
      const options = { group: 'g', claimAfterMs: 200, deadLetter: { key: 'dead', maxDeliveries: 1 } };
      const { items, end } = collect(db.json.consume('s', options));
      await cluster.sleep(2_000);
      expect([items, end.isSettled]).toEqual([[], false]);
      expect(await deadLetters(db)).toEqual([
        ['n', '{', 'sourceId', ids[0]],
        ['sourceId', ids[1]],
      ]);
    }));

  it('above 8 MiB causes an error that names deadLetter, with which it is moved', { tags: 'slow' }, () =>
    onOneNode(async ({ db }) => {
      await addOversized(db, 'XADD', 's', '*', 'n');
      const [id] = await add(db, 1);
      const error = await rejectionOf(db.consume('s', { group: 'g' }).next());
      expect(error).toMatchObject({ code: 'too-large', message: expect.stringContaining('deadLetter') });
      expect((await db.consume('s', { group: 'g', deadLetter }).next()).value.id).toBe(id);
      expect([await db.command('XLEN', 'dead'), await pendingCount(db)]).toEqual([1, 1]);
    }),
  );

  it('cannot be moved without permission, which is reported at the start', () =>
    onOneNode(async ({ db: admin }, cluster) => {
      const { db } = await asUser(cluster, admin, '-xadd');
      expect(await runLoops(db, 1, { deadLetter }, () => {}).ended).toEqual(['denied']);
    }));
});

it.each([
  [undefined, true],
  [1_000, true],
  [4_000, false],
])('with renewForMs %s, a slow handler is started again and warned of: %s', (renewForMs, isRepeated) =>
  onOneNode(async ({ db, warnings }, cluster) => {
    await add(db, 1);
    const { runs } = runLoops(db, 4, { claimAfterMs: 1_000, renewForMs }, (entry) =>
      cluster.sleep(3_300).then(() => ack(db, entry)),
    );
    await cluster.sleep(7_000);
    expect([runs[0], await pendingCount(db)]).toEqual([0, 0]);
    expect([runs.length > 1, warnings]).toEqual([
      isRepeated,
      isRepeated ? [expect.stringContaining('renewForMs')] : [],
    ]);
  }));

it('renewal ends with the handler, so that an entry that it has not acknowledged comes again', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    const { runs } = runLoops(db, 1, { claimAfterMs: 1_000, renewForMs: Number.POSITIVE_INFINITY }, () => {});
    await cluster.sleep(1_900);
    expect(runs).toEqual([0, 0]);
  }));

it('renewal counts no delivery, and ends when the loop is left', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 1);
    const options = { claimAfterMs: 1_000, renewForMs: Number.POSITIVE_INFINITY };
    await runLoops(db, 1, options, () => cluster.sleep(2_000).then(() => Promise.reject(new Error('failure')))).ended;
    const next = track(db.consume('s', { group: 'g', ...options }).next());
    await cluster.sleep(1_900);
    expect(next.value?.value.deliveries).toBe(2);
  }));

it.each([
  ['leaves a trimmed entry pending, and warns', ['XTRIM', 's', 'MAXLEN', '0'], 1],
  ['does not warn of an entry that its xack has deleted', ['XACKDEL', 's', 'g', 'IDS', '1', '1-1'], 0],
] as const)('renewal %s', (_, [command, ...args], count) =>
  onOneNode(async ({ db, warnings }, cluster) => {
    await db.command('XADD', 's', '1-1', 'n', '0');
    const { value: entry } = await db.consume('s', { group: 'g', claimAfterMs: 1_000, renewForMs: 5_000 }).next();
    await db.command(command, ...args);
    await cluster.sleep(2_000);
    expect([await ack(db, entry), warnings]).toEqual([count, count ? [expect.stringContaining('was trimmed')] : []]);
  }));

it('an entry from XAUTOCLAIM is skipped if its previous worker has just acknowledged it', () =>
  onOneNode(async ({ db: admin }, cluster) => {
    const { db, engine } = await asUser(cluster, admin, '-xclaim');
    await add(db, 1);
    const { value: entry } = await db.consume('s', { group: 'g' }).next();
    await cluster.sleep(1_500);
    const write = engine.write.bind(engine);
    vi.spyOn(engine, 'write').mockImplementation((args, options) =>
      write(args, options).finally(() => args[0] === 'XAUTOCLAIM' && ack(db, entry)),
    );
    const { runs } = runLoops(db, 1, { claimAfterMs: 1_000 }, () => {});
    await cluster.sleep(500);
    expect([runs, await pendingCount(db)]).toEqual([[], 0]);
  }));

describe('retention', () => {
  it('xack with delete counts an entry once, and removes it when the last group has acknowledged it', () =>
    onOneNode(async ({ db }) => {
      const ids = await add(db, 1);
      for (const group of ['g', 'h']) await db.consume('s', { group }).next();
      const remove = async (group: string) => [
        await db.transaction((tx) => tx.xack('s', group, ids, { delete: true })),
        await db.command('XLEN', 's'),
      ];
      expect([await remove('g'), await remove('g'), await remove('h'), await remove('h')].join(' ')).toBe(
        '1,1 0,1 1,0 0,0',
      );
    }));

  it('workers that delete their entries cause no warning', () =>
    onOneNode(async ({ db, warnings }, cluster) => {
      runLoops(db, 4, { claimAfterMs: 200 }, ({ id }) => db.xack('s', 'g', [id], { delete: true }));
      for (let burst = 0; burst < 5; burst++) await add(db, 10).then(() => cluster.sleep(150));
      expect([await db.command('XLEN', 's'), warnings]).toEqual([0, []]);
    }));

  it.each([0, 1])('workers warn of trimmed entries after reading %i, and of a destroyed group', (readCount) =>
    onOneNode(async ({ db, warnings }, cluster) => {
      await add(db, 21);
      if (readCount) await runLoops(db, 1, {}, () => Promise.reject(new Error('crash'))).ended;
      await db.command('XTRIM', 's', 'MAXLEN', 2);
      const { runs } = runLoops(db, 2, { claimAfterMs: 1_000 }, (entry) => ack(db, entry));
      await cluster.sleep(2_000);
      await db.command('XGROUP', 'DESTROY', 's', 'g');
      await cluster.until(() => runs.length === 4);
      const texts = [
        `at least ${19 - readCount} entries were trimmed`,
        ...(readCount ? ['before its xack'] : []),
        'was destroyed',
      ];
      expect(warnings).toEqual(expect.arrayContaining(texts.map((text) => expect.stringContaining(text))));
    }));
});
