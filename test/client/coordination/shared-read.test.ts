import { expect, it } from 'vitest';
import { SharedRead } from '../../../src/client/coordination/shared-read.js';
import type { Wait } from '../../../src/client/coordination/wait.js';
import type { RequestOptions } from '../../../src/client/core/core.js';
import { track } from './support.js';

interface Sent {
  readonly signal: AbortSignal | undefined;
  readonly calls: number;
  resolve(value: string): void;
  reject(error: Error): void;
}

const settle = () => new Promise((resolve) => setImmediate(resolve));

function setUp(maxPending: number) {
  const shared = new SharedRead<string>(maxPending);
  const sent: Sent[] = [];
  const read = ({ signal }: RequestOptions, calls: number) =>
    new Promise<string>((resolve, reject) => sent.push({ signal, calls, resolve, reject }));
  const call = () => {
    const controller = new AbortController();
    const { signal } = controller;
    const outcome = track(shared.run({ signal, options: { signal } } as Wait, read));
    return Object.assign(outcome, { cancel: () => controller.abort('cancelled') });
  };
  return { sent, call };
}

it('sends the first read at once, and lets later calls wait only while too many reads are pending', async () => {
  const { sent, call } = setUp(2);
  const calls = [call(), call(), call()];
  expect(sent).toHaveLength(1);
  for (let i = 0; i < 3; i++) {
    await settle();
    calls.push(call());
  }
  expect(sent.map((read) => read.calls)).toEqual([1, 2]);
  sent[0]!.resolve('first');
  await settle();
  const error = new Error('refused');
  sent[1]!.reject(error);
  sent[2]!.resolve('third');
  await settle();
  expect(calls.map((one) => one.value ?? one.error)).toEqual(['first', error, error, 'third', 'third', 'third']);
});

it('cancels a shared read with the last of its calls', async () => {
  const { sent, call } = setUp(2);
  const [, second, third] = [call(), call(), call()];
  await settle();
  second.cancel();
  await settle();
  expect([second.error, third.isSettled, sent[1]!.signal!.aborted]).toEqual(['cancelled', false, false]);
  third.cancel();
  expect(sent[1]!.signal!.aborted).toBe(true);
});

it('sends no read for cancelled calls, and serves those that follow', async () => {
  const { sent, call } = setUp(1);
  call();
  call().cancel();
  const later = call();
  sent[0]!.resolve('first');
  await settle();
  call().cancel();
  sent[1]!.resolve('second');
  await settle();
  expect([later.value, sent.map(({ signal }) => signal!.aborted)]).toEqual(['second', [false, false]]);
});
