/** What a client publishes on its tracing channels, in simulated time. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { channel, subscribe, unsubscribe } from 'node:diagnostics_channel';
import { inspect } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import type { Trace } from '../../src/client/client.js';
import { simulate } from '../../src/testing/sim/sim.js';

function listen(name: string, event: string, listener: (trace: Trace) => void): void {
  const args = [`tracing:distributed:${name}:${event}`, (trace: unknown) => listener(trace as Trace)] as const;
  subscribe(...args);
  onTestFinished(() => void unsubscribe(...args));
}

function finished(...names: readonly string[]): Trace[] {
  const traces: Trace[] = [];
  for (const name of names) listen(name, 'asyncEnd', (trace) => traces.push({ ...trace }));
  return traces;
}

it('publishes the events of tracePromise, with neither keys nor values', async () => {
  await simulate({ nodes: 1 }, async (cluster) => {
    const db = cluster.db();
    const traces = finished('call', 'transaction', 'lock');
    await db.set('secret key', 'secret');
    await db.transaction((tx) => tx.get('secret key', { timeoutMs: 1_000 }));
    await db.withLock('a', { label: 'secret' }, () => db.command('ECHO', 'secret'));
    await db.election('b').campaign('secret');
    expect(inspect(traces, { depth: null })).not.toMatch(/secret|Buffer/);
    expect(traces.find(({ operation }) => operation === 'GET')?.parent?.operation).toBe('transaction');

    const events: string[] = [];
    for (const event of ['start', 'end', 'error', 'asyncStart', 'asyncEnd'])
      listen('call', event, () => events.push(event));
    await db.get('a');
    const error = await db.llen('secret key').catch((error: unknown) => error);
    expect(events.join(' ')).toBe('start end asyncStart asyncEnd start end error asyncStart asyncEnd');
    expect(traces.at(-1)).toMatchObject({ operation: 'LLEN', outcome: 'wrong-type', error });
    await db.get('a', { signal: AbortSignal.abort() }).catch(() => {});
    expect(traces.at(-1)).toMatchObject({ outcome: 'cancelled', attempts: 0 });
    await db.close();
    await db.get('a').catch(() => {});
    expect(traces.at(-1)).toMatchObject({ operation: 'GET', outcome: 'closed' });
  });
});

it("counts a call's attempts through a failover, and reports the node that answered", async () => {
  await simulate({ nodes: 3 }, async (cluster) => {
    const leader = await cluster.leader();
    const db = cluster.db({ nodes: [leader] });
    const traces = finished('call');
    await db.set('a', '1');
    cluster.powerOff(leader);
    await db.increment('a');
    const first = { operation: 'SET', database: 0, serverAddress: leader.host.name, serverPort: 8080, attempts: 1 };
    expect(traces).toMatchObject([first, { operation: 'INCR', attempts: 2, outcome: 'ok' }]);
    expect(traces[1]!.serverAddress).not.toBe(leader.host.name);
  });
});

it('traces the outcomes of transactions and locks, even if the channel for calls has no subscriber', async () => {
  await simulate({ nodes: 1 }, async (cluster) => {
    const db = cluster.db();
    const traces = finished('transaction', 'lock');
    await db.transaction(async (tx) => {
      if (!(await tx.get('a'))) await db.set('a', '1');
      await tx.set('b', '1');
    });
    await db.transaction(() => Promise.reject(new Error('mine'))).catch(() => {});
    const space = db.space('jobs/');
    const lock = await space.lock('x');
    await space.tryLock('x');
    const waiting = space.withLock('x', ({ key }) => db.delete(key)).catch(() => {});
    await cluster.sleep(500);
    await Promise.all([lock.release(), waiting]);
    expect(traces).toMatchObject([
      { operation: 'transaction', attempts: 2, outcome: 'ok', serverPort: 8080 },
      { operation: 'transaction', attempts: 1, outcome: 'threw' },
      { operation: 'lock', name: 'jobs/x', attempts: 1, outcome: 'ok', serverPort: 8080 },
      { operation: 'tryLock', outcome: 'lock-taken' },
      { operation: 'withLock', outcome: 'lock-lost', waitedMs: expect.closeTo(500, -2) },
    ]);
  });
});

it("runs a transaction's function inside the bound AsyncLocalStorage context", async () => {
  const [start, store] = [channel('tracing:distributed:transaction:start'), new AsyncLocalStorage()];
  start.bindStore(store);
  onTestFinished(() => void start.unbindStore(store));
  await simulate({ nodes: 1 }, async (cluster) => {
    expect(await cluster.db().transaction(() => store.getStore())).toMatchObject({ operation: 'transaction' });
  });
});

it('publishes no trace events for lock renewals, polls, heartbeats or local cache hits', async () => {
  await simulate({ nodes: 1 }, async (cluster) => {
    const db = cluster.db().on('ready', () => {});
    await db.set('a', '1');
    const cache = db.cache('c/', { ttlMs: 60_000 });
    await Promise.all([db.lock('a', { ttlMs: 1_000 }), db.mirror('m/'), cache.getOrSet('k', () => 1)]);
    await cluster.sleep(100);
    await cache.get('k');
    const traces = finished('call');
    await cache.get('k');
    await cluster.sleep(5_000);
    await db.close();
    expect(traces.map(({ operation }) => operation)).toEqual(['RELEASE']);
  });
});
