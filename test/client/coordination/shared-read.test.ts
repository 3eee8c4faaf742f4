import { expect, it } from 'vitest';
import { SharedRead } from '../../../src/client/coordination/shared-read.js';
import type { Wait } from '../../../src/client/coordination/wait.js';
import type { RequestOptions } from '../../../src/client/core/core.js';
import { parentTrace, type Trace, traceSending } from '../../../src/client/core/tracing.js';
import { track } from './support.js';

interface Sent {
  readonly signal: AbortSignal | undefined;
  readonly calls: number;
  resolve(value: string): void;
  reject(error: Error): void;
}

const settle = () => new Promise((resolve) => setImmediate(resolve));

function setUp() {
  const timers = new Set<{ ms: number; fire: () => void }>();
  const shared = new SharedRead<string>({
    after(ms, fire) {
      const timer = { ms, fire };
      timers.add(timer);
      return { cancel: () => void timers.delete(timer) };
    },
  });
  const sent: Sent[] = [];
  const read = ({ signal, [parentTrace]: trace }: RequestOptions, calls: number) => {
    if (trace) traceSending(trace, { host: 'node1', port: 8080 });
    return new Promise<string>((resolve, reject) => sent.push({ signal, calls, resolve, reject }));
  };
  const call = (controller = new AbortController()) => {
    const { signal } = controller;
    const trace: Trace = { operation: 'tryLock', database: 0, attempts: 0 };
    const outcome = track(shared.run({ signal, options: { signal, [parentTrace]: trace } } as Wait, read));
    return Object.assign(outcome, { trace, cancel: () => controller.abort('cancelled') });
  };
  return { sent, timers, call };
}

it('sends the first read at once, and one more for the other calls of that step', async () => {
  const { sent, call } = setUp();
  const calls = [call(), call(), call()];
  expect(sent).toHaveLength(1);
  await settle();
  calls.push(call());
  await settle();
  expect(sent.map((read) => read.calls)).toEqual([1, 2, 1]);
  const error = new Error('refused');
  sent[0]!.resolve('first');
  sent[1]!.reject(error);
  sent[2]!.resolve('third');
  await settle();
  expect(calls.map((one) => one.value ?? one.error)).toEqual(['first', error, error, 'third']);
  expect(calls.map(({ trace }) => trace.serverAddress)).toEqual(Array(4).fill('node1'));
});

it('gathers calls for longer the more reads are pending, but only until one ends', async () => {
  const { sent, timers, call } = setUp();
  const waitsMs: (number | undefined)[] = [];
  for (let i = 0; i < 11; i++) {
    call();
    await settle();
    const [timer] = timers;
    waitsMs.push(timer?.ms);
    timer?.fire();
  }
  expect(waitsMs).toEqual([...Array(8).fill(undefined), 1, 2, 4]);
  for (let i = 0; i < 3; i++, await settle()) call();
  expect(sent).toHaveLength(11);
  sent[0]!.resolve('first');
  await settle();
  expect([sent[11]?.calls, timers.size]).toEqual([3, 0]);
});

it('cancels a shared read with the last of its calls', async () => {
  const { sent, call } = setUp();
  const [, second, third] = [call(), call(), call()];
  await settle();
  second.cancel();
  await settle();
  expect([second.error, third.isSettled, sent[1]!.signal!.aborted]).toEqual(['cancelled', false, false]);
  third.cancel();
  expect(sent[1]!.signal!.aborted).toBe(true);
});

it('sends no read for cancelled calls, rejects them, and serves those that follow', async () => {
  const { sent, call } = setUp();
  const aborted = new AbortController();
  aborted.abort('early');
  const early = call(aborted);
  call();
  call().cancel();
  const later = call();
  await settle();
  call().cancel();
  sent[1]!.resolve('second');
  await settle();
  expect([early.error, later.value]).toEqual(['early', 'second']);
  expect(sent.map(({ signal }) => signal!.aborted)).toEqual([false, false]);
});
