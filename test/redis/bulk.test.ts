/**
 * Requests with very many arguments: they get their usual replies, and no node's own thread holds an object for each.
 */
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { maxArgs } from '../../src/core/store/packed-args.js';
import { WasmStore } from '../../src/core/store/wasm-store.js';
import { Forwarder } from '../../src/execution/executor/forwarder.js';
import { runTask, scriptTask } from '../../src/execution/executor/long/task.js';
import { itemsPerSlice } from '../../src/execution/executor/pause.js';
import { RoundScheduler } from '../../src/execution/executor/round-scheduler.js';
import { Serving } from '../../src/node/server/clients/serving.js';
import { PubSub } from '../../src/node/server/pubsub/pubsub.js';
import { sha1 } from '../../src/shared/env/sha1.js';
import { array, Queues } from '../execution/commands/collections/queues.js';

const many = maxArgs + 1;
const keys = (count: number): string => Array.from({ length: count }, (_, i) => `k${i}`).join(' ');

/** The strings, numbers and objects in a value. A block of bytes is one. */
function valuesIn(value: unknown): number {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return 1;
  return Object.values(value).reduce<number>((sum, one) => sum + valuesIn(one), 1);
}

/** What has come from the kernel, gone to the leader, and crossed to and from a thread. */
let crossed: readonly { readonly mock: { readonly calls: unknown; readonly results: unknown } }[] = [];

beforeEach(() => {
  crossed = [vi.spyOn(Serving.prototype, 'request'), vi.spyOn(Forwarder.prototype, 'submit')];
  crossed = [...crossed, vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run')];
});

afterEach(() => {
  const values = valuesIn(crossed.map(({ mock }) => [mock.calls, mock.results]));
  vi.restoreAllMocks();
  expect(values).toBeLessThan(maxArgs / 2);
});

/** The reply to the last of these lines, from a follower. */
async function lastReply(cluster: Queues, lines: readonly string[]): Promise<string | undefined> {
  return (await cluster.repliesOf(await cluster.block(2, lines))).at(-1);
}

describe('a request with very many arguments', () => {
  it('runs as a command or a script', { tags: ['slow'] }, async () => {
    const cluster = await Queues.start('commands');
    expect(await lastReply(cluster, ['RPUSH l a', `RPUSH l ${keys(many)}`, 'LLEN l'])).toBe(`(integer) ${many + 1}`);
    const source = 'return{#KEYS,#ARGV,ARGV[#ARGV]}';
    const reply = JSON.stringify(['(integer) 200', `(integer) ${many - 200}`, `"k${many - 1}"`]);
    expect(await cluster.run(`EVALSHA ${sha1(source)} 200 ${keys(many)}`, 2)).toContain('NOSCRIPT');
    expect(await cluster.run(`EVAL ${source} 200 ${keys(many)}`, 2)).toBe(reply);
    expect(await cluster.run(`EVALSHA ${sha1(source)} 200 ${keys(many)}`, 2)).toBe(reply);
    expect(await cluster.run(`EVAL ${source} ${many + 1} ${keys(many)}`, 2)).toContain('greater than number of args');
    expect(await cluster.run(`SCAN 0 ${'MATCH x '.repeat(many / 2)}MATCH l`, 2)).toMatch(/"l\\/);
  });

  it('a large EXEC returns the replies of scripts, failed commands and server commands in order', async () => {
    const cluster = await Queues.start('exec');
    const adds = Array.from({ length: 1_000 }, (_, i) => `SADD s ${i % 500}${' x'.repeat(maxArgs / 1_000)}`);
    const others = ['SCRIPT LOAD return\t7', `EVALSHA ${sha1('return\t7')} 0`, 'EVALSHA none 0', 'UNWATCH', 'LLEN s'];
    const lines = ['WATCH w', 'MULTI', ...adds, ...others, `PUBSUB NUMSUB ${keys(150)}`, 'SCARD s', 'EXEC'];
    const replies = JSON.parse((await lastReply(cluster, lines))!) as readonly string[];
    expect(replies.slice(0, 2)).toEqual(['(integer) 2', '(integer) 1']);
    expect(replies.slice(adds.length - 1)).toEqual([
      '(integer) 0',
      `"${sha1('return\t7')}"`,
      '(integer) 7',
      expect.stringContaining('NOSCRIPT'),
      'OK',
      expect.stringContaining('WRONGTYPE'),
      expect.stringContaining('k149'),
      '(integer) 501',
    ]);
  });

  it('is queued, not refused, while long scripts occupy all threads', async () => {
    const cluster = await Queues.start('behind scripts', { scriptTimeoutMs: 6_000 });
    const scripts = [];
    for (let i = 0; i < 3; i++) {
      // Each script reaches its time limit, without the steps that this would take.
      vi.mocked(scriptTask.run).mockImplementationOnce((_, context) => {
        context.mayGoOn(7_000);
        return { kind: 'overrun', cursors: [] };
      });
      scripts.push(await cluster.block(2, 'EVAL while\ttrue\tdo\tend 1 k0'));
      await cluster.sleep(200);
    }
    expect(await lastReply(cluster, [`SREM k0 ${keys(many)}`])).toBe('(integer) 0');
    for (const script of scripts) expect(await cluster.repliesOf(script)).toEqual([expect.stringContaining('6000 ms')]);
  });

  it('has the same time limit on its thread as a script', async () => {
    const cluster = await Queues.start('slow machine', { scriptTimeoutMs: 10_000 });
    for (const [workedMs, reply] of [
      [9_000, '(integer) 0'],
      [11_000, expect.stringContaining('took more than 10000 ms')],
    ] as const) {
      vi.mocked(scriptTask.run).mockImplementationOnce((input, context) => {
        const output = runTask(input, context);
        context.mayGoOn(workedMs);
        return output;
      });
      expect(await lastReply(cluster, [`SREM k0 ${keys(many)}`])).toEqual(reply);
    }
  });

  it('EXEC detects a change to the last of very many watched keys', async () => {
    const cluster = await Queues.start('watch');
    const client = cluster.client(cluster.node(2), 'resp');
    for (const [change, reply] of [
      ['SET other 1', '["(integer) 1"]'],
      [`SET k${many - 1} 1`, '(nil)'],
    ] as const) {
      await client.ask(`WATCH ${keys(many)}`);
      await cluster.run(change);
      for (const line of ['MULTI', 'SADD s a']) await client.ask(line);
      expect(await client.ask('EXEC')).toBe(reply);
    }
  });

  it('the watched keys of an EXEC are checked in slices, not all at once', async () => {
    const cluster = await Queues.start('precheck');
    const client = cluster.client(cluster.node(2), 'resp');
    const { revisionOf } = WasmStore.prototype;
    const { proceed } = RoundScheduler.prototype;
    const counts = { inRow: 0, most: 0 };
    // A spy would record each call.
    WasmStore.prototype.revisionOf = function (...args) {
      counts.most = Math.max(counts.most, ++counts.inRow);
      return revisionOf.apply(this, args);
    };
    onTestFinished(() => {
      WasmStore.prototype.revisionOf = revisionOf;
    });
    vi.spyOn(RoundScheduler.prototype, 'proceed').mockImplementation(function (this: RoundScheduler) {
      counts.inRow = 0;
      proceed.call(this);
    });
    await cluster.run('SET lasting 1');
    for (const line of [`WATCH lasting ${keys(many)}`, 'MULTI', 'SADD s a']) await client.ask(line);
    expect(await client.ask('EXEC')).toBe('["(integer) 1"]');
    expect(counts.most).toBeLessThan(many / 4);
  });

  it('a BLPOP blocks until it times out, an element arrives, or its connection closes', {
    tags: ['slow'],
  }, async () => {
    const cluster = await Queues.start('blocks');
    expect(await lastReply(cluster, [`BLPOP ${keys(many)} 0.1`])).toBe('(nil)');
    const [left, served] = [
      await cluster.block(2, `BLPOP ${keys(many)} 0`),
      await cluster.block(2, `BLPOP ${keys(many)} 0`),
    ];
    while ((await cluster.blockedAt(2)) < 2) await cluster.sleep(50);
    left.client.close();
    while ((await cluster.blockedAt(2)) > 1) await cluster.sleep(50);
    await cluster.run(`RPUSH k${many - 1} a`);
    expect(await cluster.repliesOf(served)).toEqual([array(`k${many - 1}`, 'a')]);
  });

  it('a retried BLPOP gets the reply stored in its session, and does not block', async () => {
    const cluster = await Queues.start('session');
    const client = cluster.client(cluster.node(2));
    expect(await client.ask('SESSION')).toMatch(/^\(integer\) /);
    await cluster.run('RPUSH k0 a');
    for (let i = 0; i < 2; i++) expect(await client.ask(`SEQ 1 BLPOP ${keys(many)} 0`)).toBe('["k0","a"]');
  });
});

it('a short script with 131,072 arguments runs without a worker thread', async () => {
  const cluster = await Queues.start('short');
  const script = "EVAL return\tredis.call('rpush',KEYS[1],#ARGV) 1 l";
  expect(await cluster.run(`${script}${' x'.repeat(2 ** 17)}`, 2)).toBe('(integer) 1');
  expect(scriptTask.run).not.toHaveBeenCalled();
  vi.clearAllMocks();
});

it('a very large SUBSCRIBE is confirmed before any message arrives, and is undone by RESET or a disconnect', async () => {
  const cluster = await Queues.start('subscriptions');
  const count = 3 * itemsPerSlice;
  const subscribe = vi.spyOn(PubSub.prototype, 'subscribe');
  const heard: string[] = [];
  const listen = () => {
    const client = cluster.client(cluster.node(1), 'resp');
    client.send(`SUBSCRIBE ${keys(count)}`, (reply) => heard.push(reply!));
    return client;
  };
  const numbers = async () => (await cluster.run(`PUBSUB NUMSUB ${keys(count)}`, 2))!.split('(integer) 1').length - 1;
  const client = listen();
  while ((await cluster.run('PUBLISH k0 m')) !== '(integer) 1');
  while ((await numbers()) < count);
  expect(heard).toEqual([expect.stringMatching(/subscribe.*k0/)]);
  expect(Math.max(...subscribe.mock.calls.map(([, , names]) => names.length))).toBe(itemsPerSlice);
  await client.ask('RESET');
  expect(await numbers()).toBe(0);
  const other = listen();
  await cluster.until(() => heard.length === 2);
  other.close();
  await cluster.sleep(100);
  expect(await numbers()).toBe(0);
  vi.clearAllMocks();
});
