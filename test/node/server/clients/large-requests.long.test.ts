/** Requests and queues of MULTI that are too large for the kernel. */
import { afterEach, describe, expect, it, vi } from 'vitest';
import { scriptTask } from '../../../../src/execution/executor/long/task.js';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import { Queues } from '../../../execution/commands/collections/queues.js';

const MIB = 1024 ** 2;
const text = (mib: number): string => 'v'.repeat(mib * MIB);
/** Stores the length of its last argument, and returns it. */
const measure = (args: string, key = 'n'): string =>
  `EVAL redis.call('set',KEYS[1],#ARGV[#ARGV])return#ARGV[#ARGV] 1 ${key} ${args}`;
/** Values have up to 4 MiB, requests 16 MiB, and the budget of large input is 4 MiB. */
const small = { memoryBytes: 64 * MIB, memoryLimitBytes: 32 * MIB };

const replies = async (cluster: Queues, lines: readonly string[]) => cluster.repliesOf(await cluster.block(2, lines));

afterEach(() => void vi.restoreAllMocks());

describe('a large request', () => {
  it('is answered in pipeline order, and uses a worker thread only above 8 MiB', async () => {
    const cluster = await Queues.start('order');
    const thread = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
    const lines = (mib: number) => ['SET n 0', measure(text(mib)), 'INCR n'];
    expect(await replies(cluster, lines(2))).toEqual(['OK', `(integer) ${2 * MIB}`, `(integer) ${2 * MIB + 1}`]);
    expect(thread).not.toHaveBeenCalled();
    expect(await replies(cluster, lines(9))).toEqual(['OK', `(integer) ${9 * MIB}`, `(integer) ${9 * MIB + 1}`]);
    expect(thread).toHaveBeenCalledOnce();
  });

  it('is refused without effect if it exceeds a size limit, and its connection stays usable', async () => {
    const cluster = await Queues.start('limits', small);
    const lines = [
      measure(text(5)),
      measure(`${text(3)} `.repeat(6)),
      `GET k ${text(2)}`,
      `EVAL ${text(2)} 0`,
      `SUBSCRIBE ${text(2)}`,
      'GET n',
    ];
    expect(await replies(cluster, lines)).toEqual([
      'ERR value of 5242880 bytes; the limit is 4194304; a higher memory limit (distributed cluster memory-limit) raises that',
      expect.stringMatching(/^ERR too-large request of more than 16777216 bytes.*memory-limit.*nothing was done/),
      "ERR wrong number of arguments for 'get' command",
      'ERR value of 2097152 bytes; the limit is 1048576',
      'ERR value of 2097152 bytes; the limit is 1048576',
      '(nil)',
    ]);
  });

  it('needs the permissions for all of its keys', async () => {
    const cluster = await Queues.start('permissions');
    const password = 'a-long-password-for-tests';
    expect(await cluster.run(`ACL SETUSER ann on >${password} ~a* +@read +@write`)).toBe('OK');
    const lines = [`SET b ${text(2)}`, `MSET ${'a 1 '.repeat(100)}b ${text(2)}`, `PUBLISH c ${text(2)}`];
    expect(await replies(cluster, [`AUTH ann ${password}`, ...lines])).toEqual([
      'OK',
      expect.stringMatching(/NOPERM .* one of the keys/),
      expect.stringMatching(/NOPERM /),
      expect.stringMatching(/NOPERM .* the 'publish' command/),
    ]);
    expect(await cluster.run('DBSIZE')).toBe('(integer) 0');
  });
});

describe('a large MULTI queue', () => {
  const many = Array.from({ length: 18 }, () => `SET k ${text(1)}`);

  it('runs a large command in its queued position, and can be discarded', async () => {
    const cluster = await Queues.start('place');
    const queue = ['MULTI', 'SET n 0', measure(text(2)), 'INCR n', 'CLIENT GETNAME'];
    const all = await replies(cluster, [...queue, 'DISCARD', 'GET n', ...queue, 'EXEC', 'MULTI', 'SADD s a', 'EXEC']);
    expect(all.slice(0, 7)).toEqual(['OK', 'QUEUED', 'QUEUED', 'QUEUED', 'QUEUED', 'OK', '(nil)']);
    expect(JSON.parse(all[12]!)).toEqual(['OK', `(integer) ${2 * MIB}`, `(integer) ${2 * MIB + 1}`, '(nil)']);
    expect(all.at(-1)).toBe('["(integer) 1"]');
  });

  it('may have more than 16 MiB, and still checks WATCH', async () => {
    const cluster = await Queues.start('many');
    const queue = ['MULTI', 'INCR n', ...many, 'INCR n', 'EXEC'];
    expect((await replies(cluster, ['WATCH w', 'SET w 1', ...queue])).at(-1)).toBe('(nil)');
    const executed = (await replies(cluster, ['WATCH w', ...queue])).at(-1);
    expect(JSON.parse(executed!)).toEqual(['(integer) 1', ...many.map(() => 'OK'), '(integer) 2']);
  });

  it('runs no command if it exceeds a limit', async () => {
    const cluster = await Queues.start('past', small);
    for (const [queue, error] of [
      [many, /^ERR too-large request of more than 16777216 bytes/],
      [[measure(text(5))], /EXECABORT/],
    ] as const)
      expect((await replies(cluster, ['MULTI', 'INCR n', ...queue, 'EXEC', 'GET n'])).slice(-2)).toEqual([
        expect.stringMatching(error),
        '(nil)',
      ]);
  });
});

describe('clients whose large requests together exceed the memory budget', () => {
  it('are all answered', async () => {
    const cluster = await Queues.start('crowd', small);
    const sent = Array.from({ length: 8 }, () => cluster.client(cluster.node(2), 'resp'));
    const answers: unknown[] = [];
    for (const client of sent) client.send(measure(text(3)), (reply) => answers.push(reply));
    await cluster.until(() => answers.length === sent.length);
    expect(answers).toEqual(sent.map(() => `(integer) ${3 * MIB}`));
  });

  it('wait only briefly for a stalled sender, whose request is then refused', async () => {
    const cluster = await Queues.start('stall', small);
    const stalled = cluster.client(cluster.node(2), 'resp');
    const request = Buffer.from(respRequest(measure(`${text(3)} ${text(3)}`, 'stalled').split(' ')));
    stalled.sendRaw(request.subarray(0, 5 * MIB));
    await cluster.sleep(500);
    expect(await replies(cluster, ['SET a 1', measure(text(3))])).toEqual(['OK', `(integer) ${3 * MIB}`]);
    stalled.sendRaw(request.subarray(5 * MIB));
    expect(await stalled.ask('PING')).toMatch(/TRYAGAIN this large request came too slowly/);
    expect(await cluster.run('EXISTS stalled')).toBe('(integer) 0');
  });

  it.each([
    { kBPerSecond: 2, reply: /TRYAGAIN this large request came too slowly/ },
    { kBPerSecond: 100, reply: /^\(integer\)/ },
  ])('a slow sender keeps its memory only if it sends at the minimum rate: $kBPerSecond kB/s', async ({
    kBPerSecond,
    reply,
  }) => {
    const cluster = await Queues.start('trickle', small);
    const slow = cluster.client(cluster.node(2), 'resp');
    const request = Buffer.from(respRequest(measure(Array(5).fill(text(3)).join(' '), 'slow').split(' ')));
    let sent = 5 * MIB;
    slow.sendRaw(request.subarray(0, sent));
    await cluster.sleep(500);
    const answers: unknown[] = [];
    const waiting = Object.assign(cluster.client(cluster.node(2), 'resp'), { patienceMs: 20_000 });
    waiting.send(measure(text(3)), (answer) => answers.push(answer));
    for (let ms = 0; ms < 12_000; ms += 50, sent += 50 * kBPerSecond) {
      slow.sendRaw(request.subarray(sent, sent + 50 * kBPerSecond));
      await cluster.sleep(50);
    }
    slow.sendRaw(request.subarray(sent));
    expect(await slow.ask('PING')).toMatch(reply);
    await cluster.until(() => answers.length > 0);
    expect(answers).toEqual([`(integer) ${3 * MIB}`]);
  });

  it('a client that stalls in a refused command does not block other clients with its MULTI queue', async () => {
    const cluster = await Queues.start('refused', small);
    const stalled = cluster.client(cluster.node(2), 'resp');
    await stalled.ask('MULTI');
    expect(await stalled.ask(measure(text(3), 'stalled'))).toBe('QUEUED');
    const request = Buffer.from(respRequest(['SET', 'stalled', text(5)]));
    stalled.sendRaw(request.subarray(0, MIB));
    await cluster.sleep(500);
    expect(await replies(cluster, [measure(text(3))])).toEqual([`(integer) ${3 * MIB}`]);
  });
});

it('a line-protocol GET of an oversized value suggests GETRANGE, which can read that value', async () => {
  const cluster = await Queues.start('line');
  await cluster.run(`SETRANGE k ${9 * MIB} x`);
  expect(await cluster.ask(cluster.node(1), 'GET k')).toMatch(/^ERR too-large reply .* GETRANGE/);
  expect(await cluster.ask(cluster.node(1), 'GETRANGE k -1 -1')).toBe('"x"');
});
