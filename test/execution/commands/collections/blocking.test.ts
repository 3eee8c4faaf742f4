/** Blocked clients on a simulated cluster: the order in which they are served, and what ends a wait. */
import { describe, expect, it, vi } from 'vitest';
import { blockMsOf } from '../../../../src/client/command-kind.js';
import { Forwarder } from '../../../../src/execution/executor/forwarder.js';
import { array, type Blocked, Queues } from './queues.js';

async function stop(cluster: Queues, withinMs: number): Promise<void> {
  let isStopped = false;
  const stopping = cluster.node(2).running!.stop();
  void stopping.then(() => (isStopped = true));
  await cluster.until(() => isStopped, withinMs);
}

describe('a blocked client', () => {
  it('receives an element added on another node, for each blocking command', async () => {
    const cluster = await Queues.start('commands');
    for (const [line, adding, reply] of [
      ['BLPOP none a 0', 'RPUSH a 1 2', array('a', '1')],
      ['BRPOP b b 0', 'RPUSH b 1 2', array('b', '2')],
      ['BLMOVE c to LEFT LEFT 0', 'RPUSH c 1 2', '"1"'],
      ['BRPOPLPUSH d to 0', 'RENAME to d', '"1"'],
      ['BLMPOP 0 2 none e RIGHT COUNT 2', 'RPUSH e 1 2 3', JSON.stringify(['"e"', array('3', '2')])],
      ['BZPOPMIN f 0', 'ZADD f 1 x 2 y', array('f', 'x', '1')],
      ['BZPOPMAX g 0', "EVAL return\tredis.call('zadd','g',1,'x',2,'y') 0", array('g', 'y', '2')],
      ['BZMPOP 0 1 h MIN', 'ZADD h 1 x', JSON.stringify(['"h"', JSON.stringify([array('x', '1')])])],
    ] as const) {
      const blocked = await cluster.block(2, line);
      expect([line, blocked.replies, await cluster.blockedAt(2)]).toEqual([line, [], 1]);
      await cluster.run(adding, 3);
      expect(await cluster.repliesOf(blocked)).toEqual([reply]);
    }
    expect(await cluster.blockedAt(2)).toBe(0);
  });

  it('clients are served in order: one new element costs one pop attempt, and a hundred elements share a round', async () => {
    const cluster = await Queues.start('order');
    const before = await cluster.entries();
    const all: Blocked[] = [];
    for (let i = 0; i <= 100; i++) all.push(await cluster.block(2, 'BLPOP jobs 0'));
    const submit = vi.spyOn(Forwarder.prototype, 'submit');
    await cluster.run('RPUSH jobs 0');
    await cluster.sleep(200);
    expect(submit).toHaveBeenCalledTimes(2);
    submit.mockRestore();
    const waited = await cluster.entries();
    // Empty entries let log time pass, but waiting writes nothing.
    expect(waited - before).toBeLessThan(70);
    await cluster.run(`RPUSH jobs ${Array.from({ length: 100 }, (_, i) => i + 1).join(' ')}`);
    for (const [i, blocked] of all.entries()) expect(await cluster.repliesOf(blocked)).toEqual([array('jobs', `${i}`)]);
    expect((await cluster.entries()) - waited).toBeLessThan(5);
  });

  it('keeps its queue position when a client on another node pops the element first', async () => {
    const cluster = await Queues.start('race');
    const all: Blocked[] = [];
    for (let i = 0; i < 12; i++) all.push(await cluster.block(1 + (i % 3), 'BLPOP jobs 0'));
    const pusher = cluster.client(cluster.node(3), 'resp');
    for (let i = 10; i < 22; i++) await pusher.ask(`RPUSH jobs ${i}`);
    const got: string[] = [];
    for (const blocked of all) got.push((await cluster.repliesOf(blocked))[0]!);
    expect([...got].sort()).toEqual(got.map((_, i) => array('jobs', `${10 + i}`)));
    for (let i = 3; i < got.length; i++) expect(got[i]! > got[i - 3]!).toBe(true);
  });

  it('misses no element that arrives while it is starting to wait', async () => {
    const cluster = await Queues.start('window');
    const [popper, pusher] = [cluster.client(cluster.node(2), 'resp'), cluster.client(cluster.node(1), 'resp')];
    for (let i = 0; i < 100; i++) {
      pusher.send(`RPUSH jobs ${i}`, () => {});
      await cluster.sleep(i / 10);
      expect(await popper.ask('BLPOP jobs 0')).toBe(array('jobs', `${i}`));
    }
  });

  it('is not woken by a key of another type', async () => {
    const cluster = await Queues.start('types');
    const [list, sorted] = [await cluster.block(2, 'BLPOP k 0'), await cluster.block(2, 'BZPOPMIN k 0')];
    await cluster.run('ZADD k 1 a');
    expect(await cluster.repliesOf(sorted)).toEqual([array('k', 'a', '1')]);
    await cluster.run('RPUSH k b');
    expect(await cluster.repliesOf(list)).toEqual([array('k', 'b')]);
  });

  it('gets nil at its timeout, which may be 1 ms or longer than the request timeout', async () => {
    const cluster = await Queues.start('time-outs');
    const client = cluster.client(cluster.node(1), 'resp');
    client.patienceMs = 60_000;
    for (const seconds of [0.001, 12]) {
      const began = cluster.now;
      expect(await client.ask(`BRPOPLPUSH a b ${seconds}`)).toBe('(nil)');
      expect(cluster.now - began - 1_000 * seconds).toSatisfy((ms: number) => ms >= 0 && ms < 30);
    }
  });

  it('pipelined requests before the blocking command are answered first, and those after it wait', async () => {
    const cluster = await Queues.start('pipeline');
    const blocked = await cluster.block(2, ['RPUSH other 1', 'BLPOP jobs 0', 'INCR n', 'PING', 'INCR n']);
    await cluster.sleep(12_000);
    expect([blocked.replies, await cluster.run('GET n')]).toEqual([['(integer) 1'], '(nil)']);
    await cluster.run('RPUSH jobs a');
    const replies = ['(integer) 1', array('jobs', 'a'), '(integer) 1', '"PONG"', '(integer) 2'];
    expect(await cluster.repliesOf(blocked)).toEqual(replies);
  });

  it('gets nil at once instead of blocking in MULTI or a script', async () => {
    const cluster = await Queues.start('atomic');
    const lines = [
      'MULTI',
      'BLPOP a 0',
      'BLMOVE a b LEFT LEFT 0',
      'EXEC',
      "EVAL return\tredis.call('blmpop',0,1,'a','left') 0",
    ];
    expect((await cluster.block(2, lines)).replies.slice(3)).toEqual(['["(nil)","(nil)"]', '(nil)']);
  });

  it.each([0, 300])('pops nothing after it has disconnected, even with %i kB of requests queued', async (count) => {
    const cluster = await Queues.start('left');
    const later = Array.from({ length: count }, () => `SET later ${'x'.repeat(1_000)}`);
    const gone = await cluster.block(2, ['BLPOP jobs 0', ...later]);
    gone.client.end();
    await cluster.until(() => gone.client.closed);
    await cluster.run('RPUSH jobs a');
    await cluster.sleep(200);
    expect([await cluster.run('LLEN jobs'), await cluster.run('GET later')]).toEqual(['(integer) 1', '(nil)']);
    expect(await cluster.blockedAt(2)).toBe(0);
  });

  it('waits through a change of leader', async () => {
    const cluster = await Queues.start('election');
    const blocked = await cluster.block(2, 'BLPOP jobs 0');
    cluster.kill(cluster.node(1));
    await cluster.sleep(15_000);
    await cluster.run('RPUSH jobs a', 3);
    expect(await cluster.repliesOf(blocked)).toEqual([array('jobs', 'a')]);
  });

  it('gets UNKNOWN, not nil, if the outcome of its pop is still unknown at the timeout', async () => {
    const cluster = await Queues.start('undecided');
    const blocked = await cluster.block(2, 'BLPOP jobs 1');
    const { submit } = Forwarder.prototype;
    const spy = vi.spyOn(Forwarder.prototype, 'submit').mockImplementation(function (this: Forwarder, run) {
      if (JSON.stringify(run.tasks).includes('BLPOP')) for (const node of cluster.nodes) node.slowDisk(20_000, 20_000);
      return submit.call(this, run);
    });
    await cluster.run('RPUSH jobs a');
    const replies = await cluster.repliesOf(blocked);
    spy.mockRestore();
    expect(replies).toEqual([expect.stringMatching(/^UNKNOWN /)]);
  });

  it.each(['linearizable', 'stale'] as const)('gets an error on a node that is cut off (%s reads)', async (read) => {
    const cluster = await Queues.start('cut off', read === 'stale' ? { read } : {});
    const blocked = await cluster.block(2, 'BLPOP jobs 0');
    cluster.partition(cluster.node(2));
    expect(await cluster.repliesOf(blocked)).toEqual([expect.stringMatching(/CLUSTERDOWN .*nothing was done$/)]);
  });

  it('is disconnected without a RESP reply when its node stops, and does not delay the shutdown', async () => {
    const cluster = await Queues.start('stop');
    await cluster.run('XGROUP CREATE s g $ MKSTREAM');
    const lines = [
      'BRPOP jobs 0',
      'BLMOVE a b LEFT LEFT 9',
      'BZPOPMIN z 0',
      'XREADGROUP GROUP g c BLOCK 0 STREAMS s >',
    ];
    const all: Blocked[] = [];
    for (const line of lines) all.push(await cluster.block(2, ['HGET h f', line, 'INCR behind', 'PING']));
    const onLines = await cluster.block(2, 'BLPOP jobs 0', 'line');
    await stop(cluster, 500);
    for (const one of all) expect(await cluster.repliesOf(one)).toEqual(['(nil)', undefined, undefined, undefined]);
    expect(onLines.replies).toEqual(['ERR stopping this node is stopping; nothing was done']);
    expect(await cluster.run('GET behind')).toBe('(nil)');
  });

  it('if the node stops before the wait begins, a blocking pop is disconnected and a plain read gets an error', async () => {
    const cluster = await Queues.start('stop early', { requestTimeoutMs: 60_000 });
    cluster.partition(cluster.node(2));
    const [pop, read] = [await cluster.block(2, 'BRPOP jobs 0'), await cluster.block(2, 'XREAD STREAMS block 0')];
    await stop(cluster, 20_000);
    expect(await cluster.repliesOf(pop)).toEqual([undefined]);
    expect(await cluster.repliesOf(read)).toEqual(['ERR CLUSTERDOWN this node is stopping; nothing was done']);
  });

  it('gets an element that comes in a snapshot', async () => {
    const cluster = await Queues.start('snapshot', { snapshotLogBytes: 65_536, requestTimeoutMs: 60_000 });
    const blocked = await cluster.block(2, 'BLPOP jobs 0');
    cluster.partition(cluster.node(2));
    await cluster.run('RPUSH jobs a');
    for (let i = 0; i < 40; i++) await cluster.run(`SET filler ${'x'.repeat(100_000)}`);
    await cluster.sleep(15_000);
    cluster.heal();
    expect(await cluster.repliesOf(blocked)).toEqual([array('jobs', 'a')]);
    expect(cluster.node(2).lines.join()).toMatch(/loaded .*snapshot/);
  });

  it('permissions are checked again each time the blocked command is retried', async () => {
    const cluster = await Queues.start('permissions');
    expect(await cluster.run('ACL SETUSER worker on >a-long-password ~* +@all')).toBe('OK');
    const blocked = await cluster.block(2, ['AUTH worker a-long-password', 'BLPOP jobs 0']);
    while ((await cluster.blockedAt(2)) === 0) await cluster.sleep(50);
    expect(await cluster.run('ACL SETUSER worker resetkeys ~other*')).toBe('OK');
    await cluster.run('RPUSH jobs a');
    expect(await cluster.repliesOf(blocked)).toEqual(['OK', expect.stringContaining('NOPERM')]);
    expect(await cluster.run('LLEN jobs')).toBe('(integer) 1');
  });

  it('is released by CLIENT UNBLOCK', async () => {
    const cluster = await Queues.start('unblock');
    const blocked = await cluster.block(2, ['CLIENT ID', 'BLPOP jobs 0', 'BLPOP jobs 0']);
    const id = blocked.replies[0]!.split(' ')[1];
    for (const reason of ['TIMEOUT', 'ERROR']) {
      expect(await cluster.run(`CLIENT UNBLOCK ${id} ${reason}`, 2)).toBe('(integer) 1');
      await cluster.sleep(50);
    }
    expect(blocked.replies.slice(1)).toEqual(['(nil)', expect.stringContaining('UNBLOCKED')]);
    expect(await cluster.run(`CLIENT UNBLOCK ${id}`, 2)).toBe('(integer) 0');
  });
});

describe('readers of a stream', () => {
  it('a new entry reaches every reader blocked on $, but only one consumer of a group', async () => {
    const cluster = await Queues.start('streams');
    await cluster.run('XADD s 1-0 old 1');
    await cluster.run('XGROUP CREATE s g $');
    const group = (name: string) => `XREADGROUP GROUP g ${name} BLOCK 0 STREAMS s >`;
    const all: Blocked[] = [];
    for (const line of ['XREAD BLOCK 0 STREAMS s 9-0', group('a'), group('b'), 'XREAD BLOCK 0 STREAMS s $'])
      all.push(await cluster.block(2, line));
    await cluster.run('XADD s 2-0 new 1');
    await cluster.sleep(200);
    const entry = [expect.stringContaining('2-0')];
    expect(all.map(({ replies }) => replies)).toEqual([[], entry, [], entry]);
    await cluster.run('DEL s');
    expect(await cluster.repliesOf(all[2]!)).toEqual(['ERR UNBLOCKED the stream key no longer exists']);
    expect(all[0]!.replies).toEqual([]);
  });
});

describe('on the line protocol', () => {
  it('a blocking pop uses up its sequence number only when it gets an element or times out', async () => {
    const cluster = await Queues.start('sessions');
    const other = cluster.client(cluster.node(3));
    const session = `SESSION ${(await other.ask('SESSION'))!.split(' ')[1]}`;
    const blocked = await cluster.block(2, [session, 'SEQ 1 BLPOP jobs 0', 'SEQ 2 ORDERED BLPOP jobs 0.1'], 'line');
    await cluster.run('RPUSH jobs a');
    expect((await cluster.repliesOf(blocked)).slice(1)).toEqual(['["jobs","a"]', '(nil)']);
    await cluster.run('RPUSH jobs b');
    expect(await other.ask('SEQ 2 ORDERED BLPOP jobs 0.1')).toBe('(nil)');
    expect(await cluster.run('LLEN jobs')).toBe('(integer) 1');
  });

  it.each([
    ['BLPOP a b 1.5\n', 1_500],
    ['SEQ 7 FROM 3 ORDERED brpoplpush "a 1" b "2"', 2_000],
    ['BZMPOP 0 1 a MIN', Number.POSITIVE_INFINITY],
    ['XREADGROUP GROUP g c BLOCK 20 STREAMS s >', 20],
    ['XREAD STREAMS s 0', 0],
    ['BLPOP a soon', 0],
    ['SET BLPOP 0', 0],
  ])('clients expect %j to block for %d ms', (line, ms) => {
    expect(blockMsOf(Buffer.from(line))).toBe(ms);
  });
});

it('CLIENT LIST includes the named clients of other reachable nodes', async () => {
  const cluster = await Queues.start('list');
  for (const id of [1, 2, 3]) await cluster.block(id, [`CLIENT SETNAME worker${id}`, 'BLPOP jobs 0']);
  await cluster.block(2, 'PING');
  const listed = async () =>
    (JSON.parse((await cluster.run('CLIENT LIST'))!) as string)
      .split('\n')
      .flatMap((line) => /^id=(0)?.* name=(\S*) .* flags=(\w)/.exec(line)?.slice(1).join() ?? []);
  expect(await listed()).toEqual([',worker1,b', ',,N', '0,worker2,b', '0,worker3,b']);
  cluster.powerOff(cluster.node(3));
  const began = cluster.now;
  expect((await listed()).at(-1)).toBe('0,worker2,b');
  expect(cluster.now - began).toBeLessThan(1_100);
});
