import { describe, expect, it } from 'vitest';
import { LocalTries } from '../../../src/client/coordination/local-tries.js';
import { OrderedRead, TrailingRead } from '../../../src/client/coordination/shared-read.js';
import type { Wait } from '../../../src/client/coordination/wait.js';
import type { Core, RequestOptions } from '../../../src/client/core/core.js';
import { parentTrace, type Trace, traceSending } from '../../../src/client/core/tracing.js';
import { track } from './support.js';

interface Sent {
  readonly signal: AbortSignal | undefined;
  readonly calls: number | undefined;
  resolve(value: string): void;
  reject(error: Error): void;
}

const settle = () => new Promise((resolve) => setImmediate(resolve));

function setUp(shared: OrderedRead<string> | TrailingRead<string>, onRead = () => {}) {
  const sent: Sent[] = [];
  const read = ({ signal, [parentTrace]: trace }: RequestOptions, calls?: number) => {
    if (trace) traceSending(trace, { host: 'node1', port: 8080 });
    onRead();
    return new Promise<string>((resolve, reject) => sent.push({ signal, calls, resolve, reject }));
  };
  const call = (controller = new AbortController()) => {
    const { signal } = controller;
    const trace: Trace = { operation: 'tryLock', database: 0, attempts: 0 };
    const outcome = track(shared.run({ signal, options: { signal, [parentTrace]: trace } } as Wait, read));
    return Object.assign(outcome, { trace, cancel: () => controller.abort('cancelled') });
  };
  return { sent, call };
}

describe.each([
  ['OrderedRead', () => new OrderedRead<string>({ readPosition: 0 })],
  ['TrailingRead', () => new TrailingRead<string>()],
])('%s', (_, create) => {
  it('gives its calls one outcome and the address, and later calls a new read', async () => {
    const { sent, call } = setUp(create());
    const calls = [call(), call()];
    await settle();
    const error = new Error('refused');
    sent[0]!.reject(error);
    await settle();
    calls.push(call(), call());
    await settle();
    sent[1]!.resolve('second');
    await settle();
    expect(calls.map((one) => one.value ?? one.error)).toEqual([error, error, 'second', 'second']);
    expect(calls.map(({ trace }) => trace.serverAddress)).toEqual(Array(4).fill('node1'));
  });

  it('is cancelled with the last of its calls', async () => {
    const { sent, call } = setUp(create());
    const [first, second] = [call(), call()];
    await settle();
    first.cancel();
    await settle();
    expect([first.error, second.isSettled, sent[0]!.signal!.aborted]).toEqual(['cancelled', false, false]);
    second.cancel();
    expect(sent[0]!.signal!.aborted).toBe(true);
  });

  it('is cancelled by an abort while it starts', async () => {
    const controller = new AbortController();
    const { sent, call } = setUp(create(), () => controller.abort('subscriber'));
    const only = call(controller);
    await settle();
    expect([only.error, sent[0]!.signal!.aborted]).toEqual(['subscriber', true]);
  });

  it('rejects cancelled calls, and serves those that follow', async () => {
    const { sent, call } = setUp(create());
    const aborted = new AbortController();
    aborted.abort('early');
    const early = call(aborted);
    call().cancel();
    const later = call();
    await settle();
    const open = sent.filter(({ signal }) => !signal!.aborted);
    open[0]!.resolve('value');
    await settle();
    expect([early.error, later.value, open.length]).toEqual(['early', 'value', 1]);
  });
});

it('queues an ordered read at once, and shares it until the position advances', () => {
  const core = { readPosition: 0 };
  const { sent, call } = setUp(new OrderedRead(core));
  call();
  call();
  expect(sent).toHaveLength(1);
  core.readPosition++;
  call();
  expect(sent).toHaveLength(2);
});

it('sends one trailing read after the calls of a step, and none for cancelled calls', async () => {
  const { sent, call } = setUp(new TrailingRead());
  for (let i = 0; i < 3; i++) call();
  expect(sent).toHaveLength(0);
  await settle();
  call().cancel();
  await settle();
  call();
  await settle();
  expect(sent.map((read) => read.calls)).toEqual([3, 1]);
});

it('sends trailing reads for ever larger parts of a burst', async () => {
  const { sent, call } = setUp(new TrailingRead());
  for (const count of [1_000, 129]) {
    for (let i = 0; i < count; i++) call();
    await settle();
  }
  expect(sent.map((read) => read.calls)).toEqual([128, 256, 512, 104, 128, 1]);
});

it('runs steps in rounds, which outlast a failed step and leave out a cancelled one', () =>
  LocalTries.run({} as Core, 'a', 1, async (tries) => {
    const ends: ((outcome: unknown) => void)[] = [];
    const step = (signal = new AbortController().signal) =>
      track(tries.inRound(signal, () => new Promise((resolve) => ends.push(resolve))));
    const [failed] = [step(), step()];
    await settle();
    const controller = new AbortController();
    const [cancelled, later] = [step(controller.signal), step(), step()];
    controller.abort('cancelled');
    ends[0]!(Promise.reject('failed'));
    await settle();
    expect([ends.length, failed!.error, cancelled!.error]).toEqual([2, 'failed', 'cancelled']);
    ends[1]!(undefined);
    await settle();
    ends[2]!('value');
    await settle();
    expect([ends.length, later!.value]).toEqual([4, 'value']);
  }));
