/** Long requests beside other clients' writes: reservations, and commits of several entries. */

import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { ExpiryClock } from '../../../src/core/replica/time/expiry.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { anyButLocks, KeySet } from '../../../src/execution/executor/long/footprint.js';
import { ReservationHolder } from '../../../src/execution/executor/long/holder.js';
import { runTask, scriptTask } from '../../../src/execution/executor/long/task.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';

const thresholds = {
  optimisticKeys: 20,
  optimisticChecks: 50,
  roundBytes: 2_000,
  pieceBytes: 500,
  scriptSteps: 250_000,
};
const script = (source: string, ...keys: readonly string[]) =>
  ['EVAL', source.replaceAll(' ', '\t'), keys.length, ...keys].join(' ');
/** Takes about the given number of milliseconds on a simulated thread. */
const spin = (ms: number): string => `for i = 1, ${ms * 10_000} do end`;
/** Writes enough keys to need a reservation. */
const fill = (count: number, value = "'v'"): string =>
  `for i = 1, ${count} do redis.call('set', 'k' .. i, ${value}) end`;

const patient = (cluster: SimCluster, node: SimNode, protocol: 'line' | 'resp') =>
  Object.assign(cluster.client(node, protocol), { patienceMs: 600_000 });

async function started(seed: string, options: Partial<NodeOptions> = {}, kinds = ['wasm', 'wasm', 'wasm'] as const) {
  const cluster = new SimCluster(seed, kinds, { thresholds, ...options });
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  const leader = await cluster.leader();
  const [holder, other] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
  const ask = (node: SimNode, line: string) => patient(cluster, node, 'resp').ask(line, 600_000);
  return { cluster, leader, holder, other, ask };
}

/** Repeats lines on one connection until `stop`, which returns the replies to the last line and the longest wait. */
function repeat(cluster: SimCluster, node: SimNode, protocol: 'line' | 'resp', ...lines: readonly string[]) {
  const client = patient(cluster, node, protocol);
  const replies: (string | undefined)[] = [];
  let [isOver, longestMs] = [false, 0];
  const began = cluster.now;
  const running = (async () => {
    while (!isOver) {
      const since = cluster.now;
      replies.push((await Promise.all(lines.map((line) => client.ask(line, 600_000)))).at(-1));
      longestMs = Math.max(longestMs, cluster.now - since);
      await cluster.sleep(Math.max(20, (cluster.now - began) / 50));
    }
  })();
  return async () => {
    isOver = true;
    await running;
    return { replies, longestMs };
  };
}

describe('a long script commits despite constant writes to its key', () => {
  const double = script(`local n = redis.call('get', 'hot') ${spin(100)} return redis.call('set', 'copy', n or 0)`);

  it.each([
    ['line', 'SET hot 1'],
    ['line', 'INCR hot'],
    ['line', 'ATOMIC SET hot 1'],
    ['line', 'BEGIN', 'SET hot 1', 'COMMIT'],
    ['resp', 'SET hot 1'],
    ['resp', 'SETEX hot 100 1'],
    ['resp', 'MSET cold 1 hot 1'],
    ['resp', 'SET hot 1', 'DEL cold hot'],
    ['resp', 'MULTI', 'INCR hot', 'EXEC'],
    ['resp', 'SET hot 1', 'FLUSHALL'],
    ['resp', script("return redis.call('incr', 'hot')")],
  ] as const)('%# on %s: %s', async (protocol, ...lines) => {
    const { cluster, holder, ask } = await started('hot');
    const stops = cluster.nodes.map((node) => repeat(cluster, node, protocol, ...lines));
    const since = cluster.now;
    expect(await ask(holder, double)).toBe('OK');
    // Two runs: no write has got past the reservation.
    expect(cluster.now - since).toBeLessThan(2.9 * (await timeOf(cluster, () => ask(holder, script(spin(100))))));
    for (const stop of stops) expect((await stop()).replies.filter((reply) => /^(ERR|UNK)/.test(reply!))).toEqual([]);
    cluster.assertHealthy();
  });
});

async function timeOf(cluster: SimCluster, work: () => Promise<unknown>): Promise<number> {
  const since = cluster.now;
  await work();
  return cluster.now - since;
}

it('while a script reserves keys for 30 s, writes to those keys wait without an error and other writes continue', {
  tags: ['slow'],
}, async () => {
  const { cluster, leader, holder, other, ask } = await started('30 s');
  const { term } = JSON.parse((await cluster.ask(leader, 'STATUS'))!);
  // The run under the reservation takes 30 s, without the steps that this would take.
  const slow: typeof runTask = (input, context) => {
    const output = runTask(input, context);
    context.mayGoOn(30_500);
    return output;
  };
  const run = vi.spyOn(scriptTask as { run: typeof runTask }, 'run');
  run.mockImplementationOnce(runTask).mockImplementationOnce(slow);
  onTestFinished(() => run.mockRestore());
  const running = ask(holder, script(`redis.call('incr', 'hot') ${fill(30)} ${spin(50)} return 7`));
  await cluster.sleep(500);
  const waiting = [
    repeat(cluster, other, 'line', 'INCR hot'),
    repeat(cluster, leader, 'line', 'BEGIN', 'SET k1 w', 'COMMIT'),
    repeat(cluster, holder, 'resp', script("return redis.call('incr', 'hot')")),
  ];
  const going = cluster.nodes.flatMap((node) => [
    repeat(cluster, node, 'line', 'INCR cold', 'GET hot'),
    repeat(cluster, node, 'resp', 'HINCRBY hash f 1', 'PING'),
  ]);
  expect(await running).toBe('(integer) 7');
  for (const stop of going) expect((await stop()).longestMs).toBeLessThan(250);
  for (const stop of waiting) {
    const { replies, longestMs } = await stop();
    expect(longestMs).toBeGreaterThan(30_000);
    expect(replies[0]).toMatch(/^(OK|\(integer\) [23])$/);
  }
  expect(JSON.parse((await cluster.ask(leader, 'STATUS'))!).term).toBe(term);
});

it('a script in an endless loop does not delay writes to its keys', async () => {
  const { cluster, holder, other, ask } = await started('loop', { scriptTimeoutMs: 500 });
  const stop = repeat(cluster, other, 'line', 'INCR hot');
  const reply = await ask(holder, script("while true do redis.call('incr', KEYS[1]) end", 'hot'));
  expect(reply).toMatch(/took more than 500 ms, which --script-timeout sets/);
  expect((await stop()).longestMs).toBeLessThan(50);
});

it.each([
  ['reads', "for i = 1, 3000 do n = n + redis.call('exists', 'e' .. i) end"],
  ['lists', "n = #redis.call('keys', 'e*')"],
])('a script that %s keys while they expire commits a result that is correct at commit time', async (_, count) => {
  const { cluster, holder, ask } = await started('expiry');
  await ask(holder, script("for i = 1, 3000 do redis.call('set', 'e' .. i, 1, 'px', 2 * i) end"));
  const source = `local n = 0 ${count} ${spin(100)} redis.call('set', 'lifetime', 1, 'px', 1e5) return n`;
  const counted = Number((await ask(holder, script(source)))!.split(' ')[1]);
  const after = "return {#redis.call('keys', 'e*'), 1e5 - redis.call('pttl', 'lifetime')}";
  const [left, passedMs] = (await ask(holder, script(after)))!.match(/\d+/g)!.map(Number);
  expect(counted).toBeGreaterThan(2_000);
  expect(Math.abs(counted - passedMs! / 2 - left!)).toBeLessThanOrEqual(1);
  cluster.assertHealthy();
});

it.each([
  200, 2_000,
])('the TTLs that a long script sets on %i keys all start when the last part of its commit arrives', async (count) => {
  const { cluster, holder, ask } = await started('lifetimes');
  const { upload } = ReservationHolder.prototype;
  let uploadedAt = 0;
  const slow = vi.spyOn(ReservationHolder.prototype, 'upload').mockImplementation(async function (
    this: ReservationHolder,
    ...args
  ) {
    const isAccepted = await upload.apply(this, args);
    await cluster.sleep(1_000);
    uploadedAt = cluster.now;
    return isAccepted;
  });
  onTestFinished(() => slow.mockRestore());
  const date = "redis.call('set', 'date', 1, 'pxat', '4000000000000')";
  expect(await ask(holder, script(`${fill(count, "'v', 'px', 1e5")} return ${date}`))).toBe('OK');
  const leftMs = Number((await ask(holder, 'PTTL k1'))!.split(' ')[1]);
  expect(leftMs).toBeGreaterThanOrEqual(1e5 - (cluster.now - uploadedAt) - 1);
  expect(leftMs).toBeLessThanOrEqual(1e5);
  const differs = "redis.call('pttl', 'k' .. i) ~= redis.call('pttl', 'k1')";
  const compare = `for i = 2, ${count} do if ${differs} then return i end end`;
  expect(await ask(holder, script(compare))).toBe('(nil)');
  expect(await ask(holder, 'EXPIRETIME date')).toBe('(integer) 4000000000');
  cluster.assertHealthy();
});

it('a script that listed a key conflicts if the key expires in a log entry that is only partly applied', async () => {
  // No empty entry removes the key, so the MSET does. Its entry stands still after that, as if for a snapshot.
  const expiry = vi.spyOn(ExpiryClock.prototype, 'tick').mockReturnValue();
  const pauses = { until: 0, count: 0 };
  class PausingStore extends WasmStore {
    override takeSnapshotWait = () => cluster.now < pauses.until && this.earliestDeadline === undefined;
    override apply = () => (this.takeSnapshotWait() && ++pauses.count ? 'more' : super.apply());
  }
  onTestFinished(() => expiry.mockRestore());
  const cluster = new SimCluster('half', ['wasm'], { thresholds, makeStore: (options) => new PausingStore(options) });
  cluster.startAll();
  const ask = (line: string) => patient(cluster, cluster.node(1), 'resp').ask(line, 600_000);
  await cluster.leader();
  expect(await ask('SET e 1 PX 100')).toBe('OK');
  pauses.until = cluster.now + 1_000;
  const counting = ask(script(`${fill(30)} ${spin(500)} return #redis.call('keys', 'e*')`));
  await cluster.sleep(150);
  expect(await ask(`MSET ${Array.from({ length: 20_000 }, (_, n) => `m${n} 1`).join(' ')}`)).toBe('OK');
  expect([await counting, pauses.count > 0]).toEqual(['(integer) 0', true]);
});

it('a script whose uploaded writes were discarded still succeeds if its rerun only reads', async () => {
  const { cluster, holder, ask } = await started('in vain');
  const { upload } = ReservationHolder.prototype;
  const uploads = vi.spyOn(ReservationHolder.prototype, 'upload').mockImplementationOnce(async function (
    this: ReservationHolder,
    ...args
  ) {
    await cluster.sleep(1_000);
    return upload.apply(this, args);
  });
  onTestFinished(() => uploads.mockRestore());
  await ask(holder, 'SET flag 1 PX 500');
  const source = `${spin(50)} if redis.call('get', 'flag') then ${fill(30)} return 1 end return 0`;
  expect(await ask(holder, script(source))).toBe('(integer) 0');
  expect([uploads.mock.calls.length, await ask(holder, 'DBSIZE')]).toEqual([2, '(integer) 0']);
});

it('a script that reads different keys in each run still commits', async () => {
  const { cluster, holder, other, ask } = await started('moving');
  const slot = "'t' .. math.floor(redis.call('time')[2] / 1000) % 97";
  const stop = repeat(cluster, other, 'resp', script("for i = 0, 96 do redis.call('incr', 't' .. i) end"));
  expect(await ask(holder, script(`redis.call('get', ${slot}) ${spin(100)} return redis.call('set', 'a', 1)`))).toBe(
    'OK',
  );
  await stop();
});

it("a reservation is released when its holder's node dies", { tags: ['slow'] }, async () => {
  const { cluster, holder, other, ask } = await started('holder dies');
  void ask(holder, script(`redis.call('incr', 'hot') ${fill(30)} ${spin(1_000)}`));
  await cluster.sleep(200);
  cluster.kill(holder);
  const since = cluster.now;
  expect(await cluster.ask(other, 'INCR hot', 10_000)).toBe('(integer) 1');
  expect(cluster.now - since).toBeGreaterThan(1_000);
});

it('a client that disconnects while its pop waits for a reservation pops nothing', async () => {
  const { cluster, holder, other, ask } = await started('leaves');
  await ask(holder, 'RPUSH list a');
  const running = ask(holder, script(`redis.call('llen', 'list') ${fill(30)} ${spin(1_000)}`));
  await cluster.sleep(200);
  const leaving = cluster.client(other, 'resp');
  leaving.send('BLPOP list 0', () => {});
  await cluster.sleep(100);
  leaving.close();
  await running;
  await cluster.sleep(500);
  expect(await ask(other, 'LLEN list')).toBe('(integer) 1');
});

it('a chain of entries applies atomically and once, at whatever moment the leader dies', {
  tags: ['slow'],
}, async () => {
  const outcomes = new Set<string | undefined>();
  for (let delayMs = 0; delayMs < 400; delayMs += 40) {
    const { cluster, leader, holder, other, ask } = await started(`chain ${delayMs}`, { appendBytes: 600 });
    for (const node of cluster.nodes) node.slowDisk(3, 3);
    const stop = repeat(cluster, other, 'resp', 'MGET k1 k400 runs');
    const running = ask(holder, script(`redis.call('incr', 'runs') ${fill(400, "('v'):rep(2000)")} return 1`));
    await cluster.sleep(delayMs);
    cluster.kill(leader);
    expect(await running).toBe('(integer) 1');
    cluster.restart(leader);
    expect(await ask(other, 'GET runs')).toBe('"1"');
    for (const reply of (await stop()).replies) outcomes.add(reply?.replaceAll(/v+/g, 'v').replaceAll('\\"', ''));
    await cluster.until(() => leader.running !== undefined);
    expect(await cluster.ask(leader, 'COUNT')).toBe('(integer) 401');
    cluster.assertHealthy();
  }
  expect([...outcomes].toSorted()).toEqual(['["(nil)","(nil)","(nil)"]', '["v","v","1"]']);
});

describe('a long script that lists by a pattern', () => {
  const byScan = `local c, keys = '0', {} repeat local page = redis.call('scan', c, 'match', '*:a:*') c = page[1]
    for _, key in ipairs(page[2]) do keys[#keys + 1] = key end until c == '0'`;
  const purge = (list: string) =>
    script(`${list} ${spin(500)} for _, key in ipairs(keys) do redis.call('unlink', key) end return #keys`);
  const seed = script("for i = 1, 100 do redis.call('mset', i .. ':a:', 1, i .. ':b:', 1) end");

  it.each(["local keys = redis.call('keys', '*:a:*')", byScan])('blocks writes only to matching keys: %s', {
    tags: ['slow'],
  }, async (list) => {
    const { cluster, leader, holder, other, ask } = await started('pattern');
    await ask(leader, seed);
    const stopPlain = repeat(cluster, other, 'line', 'SET 5:b:new 1', 'DEL 5:b:new', 'SET 6:b: 2');
    const stopRounds = repeat(cluster, leader, 'resp', 'RPUSH 7:c: 1');
    const stopMatching = repeat(cluster, other, 'resp', 'INCR 5:a:');
    expect(await ask(holder, purge(list))).toBe('(integer) 100');
    expect((await stopPlain()).longestMs).toBeLessThan(50);
    expect((await stopRounds()).longestMs).toBeLessThan(50);
    expect((await stopMatching()).longestMs).toBeGreaterThan(200);
  });

  it('detects a newly created matching key, even after a deletion and a second listing with another pattern', {
    tags: ['slow'],
  }, async () => {
    const { cluster, holder, other, ask } = await started('two patterns');
    await ask(other, 'MSET 1:a: 1 3:a: 1');
    const list = "redis.call('del', '1:a:', '3:a:') redis.call('keys', '*:a:*') local n = #redis.call('keys', '*:b:*')";
    const counted = ask(holder, script(`${list} ${spin(500)} return n`));
    await cluster.sleep(100);
    await ask(other, 'SET 2:b: 1');
    expect(await counted).toBe('(integer) 1');
  });
});

it('a reservation of all keys excludes lock keys', () => {
  const keys = new KeySet();
  keys.add({ seed: 0, hashes: new Float64Array(0), ranges: [['', '', anyButLocks]] });
  expect(['cron', `cron\0lock:${'a'.repeat(24)}`].map((key) => keys.hasKey(key))).toEqual([true, false]);
});
