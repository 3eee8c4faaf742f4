/** The npm package `etcd3`. */
import type { EventEmitter } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { hangMs, until } from '../../../support/cluster.js';
import { throughFaults } from '../support/members.js';
import { loadPackage } from '../support/programs.js';
import { workplace } from '../support/workplace.js';

interface Keys {
  get(key: string): { string(): Promise<string | null>; exec(): Promise<{ kvs: { version: string }[] }> };
  put(key: string): { value(value: string | number): PromiseLike<unknown> };
}

interface Etcd3 extends Keys {
  watch(): { key(key: string): { create(): Promise<EventEmitter & { cancel(): Promise<void> }> } };
  lease(seconds: number): EventEmitter & Pick<Keys, 'put'> & { revoke(): Promise<void>; release(): void };
  lock(key: string): { ttl(seconds: number): { do<T>(work: () => Promise<T>): Promise<T> } };
  stm(): { transact(work: (tx: Keys) => Promise<unknown>): Promise<unknown> };
  close(): void;
}

const { Etcd3 } = loadPackage<{ Etcd3: new (options: object) => Etcd3 }>('etcd3');

it('watches, locks, transacts and keeps a lease through faults', async () => {
  const { members, addresses } = await workplace();
  const client = new Etcd3({
    hosts: addresses,
    // Without these, the package waits for a frozen member for ever.
    grpcOptions: { 'grpc.keepalive_time_ms': 10_000, 'grpc.keepalive_timeout_ms': 3_000, 'grpc.enable_http_proxy': 0 },
    defaultCallOptions: ({ isStream }: { isStream: boolean }) => (isStream ? {} : { deadline: Date.now() + 5_000 }),
  });
  onTestFinished(() => client.close());
  const eventually = <T>(work: () => PromiseLike<T>) => until('a call succeeds', hangMs, async () => [await work()]);
  const failures: unknown[] = [];
  const versions: number[] = [];
  const watcher = await client.watch().key('count').create();
  watcher.on('put', ({ version }: { version: string }) => versions.push(Number(version)));
  watcher.on('error', (error) => failures.push(error));
  const lease = client.lease(90).on('lost', (error) => failures.push(error));
  onTestFinished(() => lease.release());
  await lease.put('alive').value('yes');
  const increment = (tx: Keys) =>
    tx
      .get('count')
      .string()
      .then((count) => tx.put('count').value(Number(count) + 1));
  await throughFaults(members, async (phase) => {
    await Promise.all([1, 2, 3].map(() => eventually(() => client.stm().transact(increment))));
    const [held] = await eventually(() =>
      client
        .lock('lock')
        .ttl(10)
        .do(() => client.get('alive').string()),
    );
    expect(held).toBe('yes');
    // The package can open a stream to a frozen member, and has no timeout for that.
    if (phase === 'frozen leader') return;
    const [reply] = await eventually(() => client.get('count').exec());
    await until('the watch has the last put', hangMs, () => versions.includes(Number(reply!.kvs[0]!.version)));
  });
  expect(failures).toEqual([]);
  expect(versions).toEqual(versions.map((_, i) => i + 1));
  // Each increment has read the one before it.
  const [count] = await eventually(() => client.get('count').string());
  expect(Number(count)).toBe(versions.length);
  await lease.revoke();
  expect(await client.get('alive').string()).toBeNull();
  await watcher.cancel();
});
