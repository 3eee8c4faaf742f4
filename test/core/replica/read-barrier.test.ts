import { describe, expect, it } from 'vitest';
import { ReadBarrier } from '../../../src/core/replica/read-barrier.js';
import { fake } from '../../support/fake.js';

function setUp() {
  const store = {
    gatheredReads: 0,
    gatheredSince: 0,
    applied: 0,
    logTime: 0,
    readsShowTime: false,
    slices: 1,
    deferredConnections: 0,
    log: [] as string[],
    sealReads(): boolean {
      if (this.gatheredReads === 0) return false;
      this.log.push(`sealed ${this.gatheredReads}`);
      this.gatheredReads = 0;
      return true;
    },
    evalReads(): boolean {
      this.log.push('evaluated');
      return --this.slices <= 0;
    },
    resumeReads(): boolean {
      if (this.deferredConnections === 0) return true;
      this.log.push('resumed');
      return --this.deferredConnections === 0;
    },
    failReads(why: string): void {
      this.log.push(`failed ${why}`);
    },
  };
  const asked: number[] = [];
  const barrier = new ReadBarrier(
    fake({
      options: { read: 'quorum', heartbeatMs: 100 },
      store,
      log: { lastIndex: () => 0 },
      consensus: { raftForInput: () => ({ leader: 1, readIndex: (id) => asked.push(id) }) },
      applier: { canServeRead: (index) => index <= store.applied, awaitsChain: false },
      meters: { read() {} },
      passingTime: { maxAgeMs: 100, requestRecentEntry: () => store.log.push('time wanted') },
      application: { connections: { hasSpace: () => true, flush: () => store.log.push('flushed') } },
    }),
  );
  return { store, barrier, asked };
}

describe('the read barrier', () => {
  it('requests a read index after it has sealed the batch, and gathers the next batch meanwhile (dissertation §6.4)', () => {
    const { store, barrier, asked } = setUp();
    store.gatheredReads = 3;
    barrier.start(0);
    store.gatheredReads = 2;
    barrier.start(1);
    expect(store.log).toEqual(['sealed 3']);
    expect(asked).toEqual([1]);
  });

  it('resumes deferred reads without delaying the next batch', () => {
    const { store, barrier, asked } = setUp();
    store.gatheredReads = 1;
    store.deferredConnections = 3;
    barrier.start(0);
    expect(barrier.evaluate(0)).toBe(true);
    barrier.onReadIndex(1, 0, 0);
    expect(barrier.evaluate(0)).toBe(true);
    store.gatheredReads = 1;
    barrier.start(1);
    expect(asked).toEqual([1, 2]);
    expect(barrier.evaluate(0)).toBe(false);
    // What is answered already does not wait for them either.
    const resumed = ['flushed', 'resumed'];
    expect(store.log).toEqual(['sealed 1', ...resumed, 'evaluated', ...resumed, 'sealed 1', ...resumed]);
  });

  it('evaluates a batch only when its read index is applied', () => {
    const { store, barrier } = setUp();
    store.gatheredReads = 1;
    store.applied = 6;
    barrier.start(0);
    expect(barrier.evaluate(0)).toBe(false);
    barrier.onReadIndex(1, 7, 0);
    barrier.evaluate(0);
    expect(store.log).not.toContain('evaluated');
    store.applied = 7;
    barrier.evaluate(0);
    expect(store.log).toContain('evaluated');
    expect(barrier.idle).toBe(true);
  });

  it('ignores the answer to an earlier request', () => {
    const { store, barrier } = setUp();
    store.gatheredReads = 1;
    barrier.start(0);
    barrier.giveUp(0, false);
    store.gatheredReads = 1;
    barrier.start(1);
    barrier.onReadIndex(1, 0, 0);
    barrier.evaluate(0);
    expect(store.log).not.toContain('evaluated');
  });

  it('retries a failed read index request after a pause, or at once when there is a new leader', () => {
    const { store, barrier, asked } = setUp();
    store.gatheredReads = 1;
    barrier.start(0);
    barrier.onReadIndex(1, -1, 0);
    barrier.repeat(50, false);
    expect(asked).toEqual([1]);
    barrier.repeat(100, false);
    expect(asked).toEqual([1, 1]);
    // Raft itself repeats an open request.
    barrier.repeat(300, true);
    expect(asked).toEqual([1, 1]);
    barrier.onReadIndex(1, -1, 0);
    barrier.repeat(301, true);
    expect(asked).toEqual([1, 1, 1]);
    barrier.onReadIndex(1, 0, 0);
    barrier.repeat(900, true);
    expect(asked).toHaveLength(3);
  });

  it('asks for another loop iteration while the evaluation is not finished', () => {
    const { store, barrier } = setUp();
    store.gatheredReads = 1;
    store.slices = 3;
    barrier.start(0);
    barrier.onReadIndex(1, 0, 0);
    expect([barrier.evaluate(0), barrier.evaluate(0), barrier.evaluate(0)]).toEqual([true, true, false]);
  });

  it('counts the timeout of a batch from its first read, even while another batch is stuck', () => {
    const { store, barrier } = setUp();
    store.gatheredReads = 1;
    barrier.start(0);
    Object.assign(store, { gatheredReads: 1, gatheredSince: 10 });
    barrier.start(10);
    barrier.giveUp(5, false);
    expect(store.log.pop()).toBe('failed no-leader');
    barrier.start(500);
    barrier.giveUp(9, true);
    expect(store.log.pop()).toBe('sealed 1');
    barrier.giveUp(10, true);
    expect(store.log.pop()).toBe('failed timeout');
  });

  it('a batch that depends on log time waits for a recent entry, and requests that entry only once', () => {
    const { store, barrier } = setUp();
    Object.assign(store, { gatheredReads: 1, applied: 7, logTime: 400, readsShowTime: true });
    barrier.start(0);
    barrier.onReadIndex(1, 7, 501);
    for (const now of [0, 1, 2]) barrier.evaluate(now);
    expect(store.log).toEqual(['sealed 1', 'time wanted']);
    // The request may be lost.
    barrier.repeat(100, false);
    expect(store.log.pop()).toBe('time wanted');
    store.logTime = 401;
    barrier.evaluate(101);
    expect(store.log.pop()).toBe('evaluated');
  });

  it('stops waiting for the log time that a former leader reported', () => {
    const { store, barrier, asked } = setUp();
    Object.assign(store, { gatheredReads: 1, applied: 7, logTime: 400, readsShowTime: true });
    barrier.start(0);
    barrier.onReadIndex(1, 7, 9_000);
    barrier.evaluate(0);
    barrier.repeat(10, true);
    expect(asked).toEqual([1, 1]);
    barrier.onReadIndex(1, 7, 450);
    barrier.evaluate(11);
    expect(store.log.pop()).toBe('evaluated');
  });

  it('falls back to the current log time if no entry arrives, and later batches skip the wait until an entry arrives', () => {
    const { store, barrier } = setUp();
    const ask = (id: number, now: number) => {
      Object.assign(store, { gatheredReads: 1, slices: 1, readsShowTime: true });
      barrier.start(now);
      barrier.onReadIndex(id, store.applied, 9_000);
      barrier.evaluate(now);
    };
    ask(1, 0);
    // Another leader does not start the wait again.
    barrier.repeat(1_000, true);
    barrier.onReadIndex(1, 0, 9_000);
    for (const now of [1_001, 1_999]) barrier.evaluate(now);
    expect(store.log).not.toContain('evaluated');
    barrier.evaluate(2_000);
    expect(store.log.pop()).toBe('evaluated');
    ask(2, 2_001);
    expect(store.log.pop()).toBe('evaluated');
    store.applied = 1;
    ask(3, 2_002);
    expect(store.log.pop()).toBe('time wanted');
  });

  it('still answers a read if no entry arrives to advance log time', () => {
    const { store, barrier } = setUp();
    Object.assign(store, { gatheredReads: 1, readsShowTime: true });
    barrier.start(0);
    barrier.onReadIndex(1, 0, 9_000);
    barrier.evaluate(0);
    barrier.giveUp(0, true);
    expect(store.log.pop()).toBe('time wanted');
    barrier.evaluate(1);
    expect(store.log.pop()).toBe('evaluated');
  });
});
