/** What blocked clients cost their node, counted in calls and reads, and that the savings lose no wake-up. */
import { afterEach, describe, expect, it, vi } from 'vitest';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { Keyspace } from '../../../../src/execution/commands/keyspace.js';
import { Reading } from '../../../../src/execution/executor/reading.js';
import { maxWeight } from '../../../../src/execution/executor/waiting/wait.js';
import { array, type Blocked, Queues } from './queues.js';

afterEach(() => vi.restoreAllMocks());

const keys = (count: number, prefix = 'k'): string => Array.from({ length: count }, (_, i) => prefix + i).join(' ');
const times = (count: number, word: string): string => `${word} `.repeat(count).trimEnd();
/** A script that calls a command on each of the keys `k0` and so on. */
const forEach = (count: number, args: string): string =>
  `EVAL for\ti=0,${count - 1}\tdo\tlocal\tk='k'..i\tredis.call(${args})\tend 0`;
const wide = 3 * maxWeight;

async function blockAll(cluster: Queues, lines: readonly string[]): Promise<readonly Blocked[]> {
  const all = lines.map((): Blocked => ({ client: cluster.client(cluster.node(2), 'resp'), replies: [] }));
  all.forEach(({ client, replies }, i) => {
    client.patienceMs = 600_000;
    client.send(lines[i]!, (reply) => replies.push(reply));
  });
  while ((await cluster.blockedAt(2)) < lines.length) await cluster.sleep(20);
  await cluster.sleep(500);
  return all;
}

const answered = (all: readonly Blocked[]): number => all.filter(({ replies }) => replies.length > 0).length;

describe('readers of a stream', () => {
  it.each([
    ['one group', (i: number) => `XREADGROUP GROUP g c${i} BLOCK 0 STREAMS s >`, 1],
    ['later ids', (i: number) => `XREAD BLOCK 0 STREAMS s ${i + 2}-0`, 0],
  ])('a new entry retries only the readers that it can serve (%s)', async (name, lineOf, served) => {
    const cluster = await Queues.start(name);
    await cluster.run('XGROUP CREATE s g $ MKSTREAM');
    const all = await blockAll(
      cluster,
      Array.from({ length: 300 }, (_, i) => lineOf(i)),
    );
    const calls = vi.spyOn(Keyspace.prototype, 'begin');
    await cluster.run('XADD s 1-0 a b');
    await cluster.sleep(200);
    await cluster.run('XACK s g 1-0');
    await cluster.sleep(200);
    expect(answered(all)).toBe(served);
    expect(calls.mock.calls.length).toBeLessThan(10);
  });

  it('each group gives each new entry to one reader, even with more readers than one wake-up batch holds', async () => {
    const cluster = await Queues.start('waves');
    for (const group of 'gh') await cluster.run(`XGROUP CREATE s ${group} $ MKSTREAM`);
    const lineOf = (i: number) => `XREADGROUP GROUP ${i < 300 ? 'g' : 'h'} c${i} COUNT 1 BLOCK 0 STREAMS s >`;
    const all = await blockAll(
      cluster,
      Array.from({ length: 305 }, (_, i) => lineOf(i)),
    );
    await cluster.run(forEach(290, "'xadd','s',(i+1)..'-0','a','b'"));
    await cluster.sleep(500);
    expect([answered(all.slice(0, 300)), answered(all.slice(300))]).toEqual([290, 5]);
    await cluster.run('XGROUP DESTROY s g');
    for (const one of all) await cluster.repliesOf(one);
    expect(all.filter(({ replies }) => replies[0]!.includes('NOGROUP'))).toHaveLength(10);
  });

  it.each([
    ['XREAD', '$', 40_000],
    ['XREADGROUP GROUP g c', '>', wide],
  ])('the store is not polled while %s waits on very many streams', async (command, id, count) => {
    const cluster = await Queues.start(command);
    await cluster.run(forEach(count, "'xgroup','create',k,'g','$','mkstream'"));
    const [blocked] = await blockAll(cluster, [`${command} BLOCK 0 STREAMS ${keys(count)} ${times(count, id)}`]);
    const [reads, probes] = [vi.spyOn(WasmStore.prototype, 'read'), vi.spyOn(Reading.prototype, 'again')];
    await cluster.sleep(3_000);
    expect([reads.mock.calls.length, probes.mock.calls.length]).toEqual([0, 0]);
    await cluster.run(`XADD k${count - 1} 5-0 a b`);
    expect(await cluster.repliesOf(blocked!)).toEqual([expect.stringMatching(`k${count - 1}.*5-0`)]);
    expect(reads.mock.calls.length).toBeLessThan(2 * maxWeight);
  });

  it.each([
    [1, 'DEL'],
    [1, 'PEXPIRE'],
    [wide, 'DEL'],
    [wide, 'PEXPIRE'],
  ])('a reader of %i streams is unblocked when %s removes the last stream', async (count, command) => {
    const cluster = await Queues.start('gone');
    await cluster.run(forEach(count, "'xgroup','create',k,'g','$','mkstream'"));
    const [blocked] = await blockAll(cluster, [
      `XREADGROUP GROUP g c BLOCK 0 STREAMS ${keys(count)} ${times(count, '>')}`,
    ]);
    await cluster.run(`${command} k${count - 1} 2000`);
    expect(await cluster.repliesOf(blocked!)).toEqual(['ERR UNBLOCKED the stream key no longer exists']);
  });
});

describe('a client that waits for very many keys', () => {
  it('is served from the first ready key, for each blocking command', async () => {
    const cluster = await Queues.start('wide');
    const both = (args: string) => `EVAL for\t_,k\tin\tipairs({'k9','k7'})\tdo\tredis.call(${args})\tend 0`;
    for (const [line, adding, reply] of [
      [`BRPOP ${keys(wide)} k7 0`, both("'rpush',k,1,2"), array('k7', '2')],
      [
        `BLMPOP 0 ${wide} ${keys(wide)} LEFT COUNT 2`,
        both("'rpush',k,1,2,3"),
        `["\\"k7\\"",${JSON.stringify(array('1', '2'))}]`,
      ],
      [`BZPOPMAX ${keys(wide)} 0`, both("'zadd',k,1,'x'"), array('k7', 'x', '1')],
      [
        `XREAD BLOCK 0 STREAMS k7 ${keys(wide)} 9-0 ${times(wide, '$')}`,
        both("'xadd',k,'1-0',1,1"),
        expect.stringMatching(/k7.*k9/),
      ],
    ] as const) {
      const [blocked] = await blockAll(cluster, [line]);
      await cluster.run(adding);
      expect(await cluster.repliesOf(blocked!)).toEqual([reply]);
      await cluster.run('FLUSHALL');
    }
  });

  it('keeps its place among other waiters', async () => {
    const cluster = await Queues.start('place');
    const all: Blocked[] = [];
    for (const line of ['BLPOP k5 0', `BLPOP ${keys(wide)} 0`, 'BLPOP k5 0']) all.push(await cluster.block(2, line));
    for (const [i, blocked] of all.entries()) {
      await cluster.run(`RPUSH k5 ${i}`);
      expect(await cluster.repliesOf(blocked)).toEqual([array('k5', `${i}`)]);
    }
  });

  it('misses no element that comes while it begins to wait', async () => {
    const cluster = await Queues.start('begins');
    const [popper, pusher] = [cluster.client(cluster.node(2), 'resp'), cluster.client(cluster.node(1), 'resp')];
    for (let i = 0; i < 20; i++) {
      const key = `k${i % 2 === 0 ? 0 : wide - 1}`;
      const replies: unknown[] = [];
      popper.send(`BLPOP ${keys(wide)} 0`, (reply) => replies.push(reply));
      await cluster.sleep(i / 4);
      await pusher.ask(`RPUSH ${key} ${i}`);
      await cluster.until(() => replies.length > 0);
      expect(replies).toEqual([array(key, `${i}`)]);
    }
  });

  it('gets its element even if one round writes to all the keys that it waits for', async () => {
    const cluster = await Queues.start('flood');
    const [blocked] = await blockAll(cluster, [`BLPOP ${keys(wide)} 0`]);
    await cluster.run(forEach(wide, `i==${wide - 1}\tand\t'rpush'\tor\t'sadd',k,1`));
    expect(await cluster.repliesOf(blocked!)).toEqual([array(`k${wide - 1}`, '1')]);
  });

  it('the node checks long keys a few at a time', async () => {
    const cluster = await Queues.start('long');
    const prefix = 'x'.repeat(17_000);
    const { read } = WasmStore.prototype;
    let [inRow, most] = [0, 0];
    const { proceed } = Reading.prototype;
    vi.spyOn(WasmStore.prototype, 'read').mockImplementation(function (this: WasmStore, ...args) {
      inRow++;
      return read.apply(this, args);
    });
    vi.spyOn(Reading.prototype, 'proceed').mockImplementation(function (this: Reading) {
      inRow = 0;
      const hasRead = proceed.call(this);
      most = Math.max(most, inRow);
      return hasRead;
    });
    const [blocked] = await blockAll(cluster, [`BLPOP ${keys(300, prefix)} 0`]);
    await cluster.run(`RPUSH ${prefix}99 1`);
    expect(await cluster.repliesOf(blocked!)).toEqual([array(`${prefix}99`, '1')]);
    expect(most).toBeLessThan(150);
  });
});
