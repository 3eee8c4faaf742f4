/** ACQUIRE, LEASE, RENEW, RELEASE and LOCKINFO as a Redis client sees them, in simulated time. */
import { describe, expect, it, vi } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { Ranking } from '../../../src/execution/commands/coordination/ranking.js';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { sha1 } from '../../../src/shared/env/sha1.js';
import { ownerKey, stampedValue, unsortedKey } from '../../../src/shared/protocol/lock-keys.js';
import { Failure, type RespValue, respValue } from '../../../src/shared/protocol/resp-client.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { track } from '../../client/coordination/support.js';
import { type Command, RawClient } from '../../node/server/clients/raw-client.js';
import { keepPipelinesWhole } from '../../support/sim-clusters.js';

type Grant = [token: number, key: string, value: string];

const idOf = (n: number): string => `${n}`.padStart(24, 'a');
const [a, b, c] = [idOf(1), idOf(2), idOf(3)];
const tokensOf = (info: unknown): number[] => ((info as RespValue[])[3] as Grant[]).map(([token]) => token);

async function scene(options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster('locks', ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  /** A connection. It sends a pipeline, and returns the replies, with errors as their text. */
  const connect = (node = follower) => {
    const client = new RawClient(cluster, node.id);
    return async (...commands: Command[]) =>
      (await client.ask(...commands)).map((reply) => {
        const { value } = respValue(reply)!;
        return value instanceof Failure ? value.text : value;
      });
  };
  /** Sends a command on a connection of its own, and lets it reach the log. */
  const begin = async (command: string, node = follower) => {
    const reply = track(
      new Promise<string | undefined>((resolve) => cluster.client(node, 'resp').send(command, resolve)),
    );
    await cluster.sleep(30);
    return reply;
  };
  keepPipelinesWhole(cluster);
  return { cluster, leader, follower, connect, begin, ask: connect() };
}

describe('ACQUIRE', () => {
  it('grants the revision of its own write as the token, also within a pipeline and beside an expiry', async () => {
    const { ask, cluster } = await scene();
    for (let round = 0; round < 20; round++) {
      await ask('SET short 1 PX 3');
      await cluster.sleep(round / 4);
      const replies = await ask(`ACQUIRE x${round} ${a} 9000`, 'HSET h f v', `ACQUIRE y${round} ${a} 9000 VALUE me`);
      for (const [token, key, value] of [replies[0], replies[2]] as Grant[]) {
        const [entry] = (await ask(['ENTRY', key])) as [[string, number, string, [[string, number]]]];
        expect([entry[3][0].slice(0, 2), Number(value.slice(0, 16))]).toEqual([[value, token], token]);
      }
    }
  });

  it('skips a waiter whose key was overwritten, and still sees the holder ahead of it', async () => {
    const { ask } = await scene();
    const [first, d] = [idOf(0), idOf(4)];
    await ask(...[first, a, b, c].map((id) => `ACQUIRE job ${id} 9000 WAIT 0`), `RELEASE ${first} job`);
    const [info] = await ask('LOCKINFO job COUNT 3');
    const [holder, edited, last] = (info as RespValue[])[3] as [Grant, Grant, Grant];
    await ask(['SET', edited[1], 'fixed']);
    expect(tokensOf((await ask(`LOCKINFO job BEFORE ${c}`))[0])).toEqual([holder[0], last[0]]);
    expect(await ask(`RELEASE ${a} job`, `ACQUIRE job ${c} 9000 WAIT 0`)).toEqual([1, last]);
    expect(await ask(`RELEASE ${c} job`, `ACQUIRE job ${d} 9000`)).toEqual([1, expect.any(Array)]);
  });

  it('leaves nothing after a failed try, and every command may be sent twice', async () => {
    const { ask } = await scene();
    const [grant, again, refused, size] = await ask(...[a, a, b].map((id) => `ACQUIRE job ${id} 9000`), 'DBSIZE');
    expect([again, refused, size]).toEqual([grant, null, 1]);
    const join = `ACQUIRE job ${b} 9000 WAIT 0 WITHTOKEN`;
    const [token, same, info] = await ask(join, join, 'LOCKINFO job COUNT 9');
    expect([same, tokensOf(info)]).toEqual([token, [(grant as Grant)[0], token]]);
    expect(await ask(`RENEW ${a} 9000 job`, `RENEW ${a} 9000 job none`, `RELEASE ${a} job`)).toEqual([1, 1, 1]);
    expect(await ask(`RELEASE ${a} job`, `RENEW ${a} 9000 job`, join)).toMatchObject([0, 0, { 0: token }]);
    expect(await ask(`RELEASE ${b} job`, 'DBSIZE')).toEqual([1, 0]);
  });

  it('renews a place when it is repeated, and waits for at most a third of the TTL', async () => {
    const { ask, cluster } = await scene();
    await ask(`ACQUIRE job ${a} 60000`);
    const [token] = await ask(`ACQUIRE job ${b} 900 WAIT 0 WITHTOKEN`);
    const startMs = cluster.now;
    for (let i = 0; i < 10; i++) expect(await ask(`ACQUIRE job ${b} 900 WAIT 5000 WITHTOKEN`)).toEqual([token]);
    expect((cluster.now - startMs) / 10).toBeCloseTo(320, -2);
    await cluster.sleep(1_000);
    expect(await ask('DBSIZE')).toEqual([1]);
  });

  it.each([
    ['a release', () => `RELEASE ${a} job`, 15],
    ['a plain DEL', (key: string) => ['DEL', key], 120],
    ['an expiry', (key: string) => ['PEXPIRE', key, '50'], 250],
  ])('wakes only the first waiter after %s', async (_, end, withinMs) => {
    const { ask, begin, cluster, leader } = await scene();
    const [[, key]] = (await ask(`ACQUIRE job ${a} 60000`)) as [Grant];
    const waits = [
      await begin(`ACQUIRE job ${b} 60000 WAIT 5000`),
      await begin(`ACQUIRE job ${c} 60000 WAIT 5000`, leader),
    ];
    await ask(end(key));
    await cluster.sleep(withinMs);
    expect(waits.map(({ value }) => value)).toEqual([expect.stringContaining('lock:~'), undefined]);
  });

  it('does not grant the lock to a waiter whose own place is gone', async () => {
    const { ask, begin, cluster } = await scene();
    await ask(`ACQUIRE job ${a} 60000`);
    const wait = await begin(`ACQUIRE job ${b} 60000 WAIT 500`);
    await ask(`RELEASE ${b} job`, `RELEASE ${a} job`);
    await cluster.sleep(600);
    expect(wait.value).toBe('(nil)');
  });

  it('does not send a late grant as the reply to a later command', async () => {
    const { ask, connect, cluster } = await scene();
    await ask(`ACQUIRE job ${a} 60000`);
    const replies = connect()(`ACQUIRE job ${b} 60000 WAIT 100`, 'BLPOP list 1');
    await cluster.sleep(300);
    await ask(`RELEASE ${a} job`);
    expect(await replies).toEqual([null, null]);
  });

  it('is ended by CLIENT UNBLOCK, and keeps its place', async () => {
    const { ask, connect, cluster } = await scene();
    await ask(`ACQUIRE job ${a} 60000`);
    const waiter = connect();
    const [id] = await waiter('CLIENT ID');
    const replies = waiter(`ACQUIRE job ${b} 60000 WAIT 9000`, `RENEW ${b} 60000 job`);
    await cluster.sleep(100);
    await ask(`CLIENT UNBLOCK ${id} ERROR`);
    expect(await replies).toEqual([expect.stringMatching(/^UNBLOCKED/), 1]);
  });

  it('admits the waiters of a semaphore in order, in the selected database', async () => {
    const { ask, connect, cluster } = await scene();
    const acquire = (n: number) => `ACQUIRE s ${idOf(n)} 60000 PERMITS 2 WAIT 9000`;
    await ask('SELECT 3', acquire(0), acquire(1));
    const granted: number[] = [];
    for (const n of [2, 3, 4, 5]) {
      const client = cluster.client(cluster.node(1 + (n % 3)), 'resp');
      await client.ask('SELECT 3');
      client.send(acquire(n), (reply) => reply?.startsWith('[') && granted.push(n));
      await cluster.sleep(30);
    }
    expect(tokensOf((await connect()('LOCKINFO s'))[0])).toEqual([]);
    for (const [at, n] of [1, 2, 0, 4].entries()) {
      await ask(`RELEASE ${idOf(n)} s`);
      await cluster.sleep(15);
      expect(granted).toEqual([2, 3, 4, 5].slice(0, at + 1));
    }
  });

  it('fills a large semaphore exactly, and lists its holders only a few times in a round', async () => {
    const { ask, leader } = await scene();
    const acquire = (n: number) => `ACQUIRE s ${idOf(n)} 60000 PERMITS 1000`;
    await ask(...Array.from({ length: 900 }, (_, n) => acquire(n)));
    const listings = vi.spyOn((leader.running as NodeRuntime).store, 'keys');
    const first = await ask(...Array.from({ length: 90 }, (_, n) => acquire(900 + n)));
    expect(listings.mock.calls.length).toBeLessThan(20);
    const last = await ask(`RELEASE ${idOf(0)} s`, ...Array.from({ length: 50 }, (_, n) => acquire(990 + n)));
    expect([first, last.slice(1)].map((replies) => replies.filter(Boolean).length)).toEqual([90, 11]);
  });

  it('reads as few keys for 3,000 holders as for 30, in a try, a wait, a release and a listing', async () => {
    const { connect, leader, cluster } = await scene();
    const ask = connect(leader);
    const { store } = leader.running as NodeRuntime;
    const readsFor = async (permits: number): Promise<number> => {
      const acquire = (n: number, rest = '') => `ACQUIRE s${permits} ${idOf(n)} 60000 PERMITS ${permits}${rest}`;
      await ask(...Array.from({ length: permits }, (_, n) => acquire(n)));
      expect(await ask(acquire(permits))).toEqual([null]);
      const spies = [vi.spyOn(store, 'read'), vi.spyOn(store, 'keys')] as const;
      expect(await ask(acquire(permits))).toEqual([null]);
      const waiting = connect(leader)(acquire(permits, ' WAIT 5000'));
      await cluster.sleep(20);
      await ask(`RELEASE ${idOf(0)} s${permits}`, `LOCKINFO s${permits} BEFORE ${idOf(permits)} DETAILS`);
      expect(await waiting).toEqual([expect.any(Array)]);
      const count = spies[0].mock.calls.length + spies[1].mock.results.flatMap(({ value }) => value).length;
      for (const spy of spies) spy.mockRestore();
      return count;
    };
    expect(await readsFor(3_000)).toBeLessThanOrEqual((await readsFor(30)) + 10);
  });

  it.each([
    '',
    ' VALUE me',
  ])('admits a caller only below its own permits and those of every holder%s', async (value) => {
    const { ask } = await scene();
    const acquire = (n: number, permits: number, rest = '') =>
      `ACQUIRE s ${idOf(n)} 60000 PERMITS ${permits}${value}${rest}`;
    const holding = async (...commands: Command[]) => (await ask(...commands)).map(Array.isArray);
    expect(await holding(acquire(0, 1), acquire(1, 2), `RELEASE ${idOf(0)} s`)).toEqual([true, false, false]);
    // A rolling change from 3 to 5. The waiter with one permit demotes nobody, and nobody overtakes it.
    expect(await holding(acquire(1, 3), acquire(2, 5), acquire(3, 5), acquire(4, 5))).toEqual([
      true,
      true,
      true,
      false,
    ]);
    expect(await holding(acquire(4, 5, ' WAIT 0'), acquire(9, 1, ' WAIT 0'), acquire(3, 5))).toEqual([
      false,
      false,
      true,
    ]);
    await ask(`RELEASE ${idOf(1)} s`);
    expect(await holding(acquire(4, 5), acquire(5, 5))).toEqual([true, false]);
    await ask(`RELEASE ${idOf(9)} s`);
    expect(await holding(acquire(5, 5), acquire(6, 5), acquire(7, 5))).toEqual([true, true, false]);
    await ask(...[2, 3, 4, 5, 6].map((n) => `RELEASE ${idOf(n)} s`));
    expect(await ask('DBSIZE')).toEqual([0]);
  });

  it('keeps the permits of a holder with a VALUE as long as it renews', async () => {
    const { ask, cluster } = await scene();
    await ask(`ACQUIRE s ${a} 1000 VALUE me`, `RENEW ${a} 9000 s`);
    await cluster.sleep(2_000);
    expect(await ask(`ACQUIRE s ${b} 9000 PERMITS 2`)).toEqual([null]);
  });

  it('takes no limit from a place without a number, as 0.13 wrote it', async () => {
    const { ask } = await scene();
    await ask(['SET', unsortedKey('s', sha1(a)), stampedValue(1, 'me')]);
    const replies = await ask(`ACQUIRE s ${b} 9000`, `ACQUIRE s ${b} 9000 PERMITS 2`, `ACQUIRE s ${a} 9000`);
    expect(replies.map(Array.isArray)).toEqual([false, true, true]);
  });

  it('leaves the lock free if it arrives after its RELEASE', async () => {
    const { ask, begin, cluster, leader } = await scene();
    // The client gives up on a node that stands still, and repeats its command at another.
    leader.host.pause();
    const late = await begin(`ACQUIRE job ${a} 60000`, leader);
    await cluster.sleep(3_000);
    expect(await ask(`ACQUIRE job ${a} 60000`, `RELEASE ${a} job`)).toEqual([expect.any(Array), 1]);
    leader.host.resume();
    await cluster.until(() => late.isSettled);
    expect(late.value).toMatch(/released that lock already; choose a new id/);
    expect(await ask(`ACQUIRE job ${b} 60000`, `ACQUIRE other ${a} 60000`)).toEqual([
      expect.any(Array),
      expect.any(Array),
    ]);
  });

  it('keeps the order of waiters through a failover', async () => {
    const { ask, begin, cluster, leader } = await scene();
    await ask(`ACQUIRE job ${a} 60000`);
    await begin(`ACQUIRE job ${b} 60000 WAIT 6000`, leader);
    const last = await begin(`ACQUIRE job ${c} 60000 WAIT 6000`);
    cluster.kill(leader);
    await cluster.leader();
    expect(await ask(`RELEASE ${a} job`, `ACQUIRE job ${b} 60000 WAIT 6000`)).toEqual([1, expect.any(Array)]);
    expect(last.isSettled).toBe(false);
    await ask(`RELEASE ${b} job`);
    await cluster.sleep(20);
    expect(last.value).toContain('lock:~');
  });

  it('replies nil, not that nothing was done, when its node is cut off', async () => {
    const { ask, begin, cluster, follower } = await scene({ requestTimeoutMs: 1_000 });
    await ask(`ACQUIRE job ${a} 60000`);
    const wait = await begin(`ACQUIRE job ${b} 60000 WAIT 20000`);
    cluster.partition(follower);
    await cluster.until(() => wait.isSettled);
    expect(wait.value).toBe('(nil)');
  });

  it('waits on the line protocol too, with a sequence', async () => {
    const { ask, cluster, follower } = await scene();
    await ask(`ACQUIRE job ${a} 400`);
    const line = cluster.client(follower);
    await line.ask('SESSION');
    const command = `SEQ 1 ACQUIRE job ${b} 60000 WAIT 5000`;
    const grant = await line.ask(command);
    expect([grant, await line.ask(command)]).toEqual([expect.stringMatching(/^\[\d+,"job/), grant]);
  });

  it('stays in its round if other requests of its size move to a thread', async () => {
    const { ask } = await scene({ thresholds: { roundBytes: 150 } });
    expect(await ask(`ACQUIRE job ${a} 9000 VALUE ${'v'.repeat(500)}`)).toEqual([expect.any(Array)]);
    const lease = `LEASE k ${'v'.repeat(500)} ${a} 9000`;
    expect(await ask(lease, `${lease} XX`, `RENEW ${a} 9000 k job`, `RELEASE ${a} k job`)).toEqual(['OK', 'OK', 2, 2]);
  });
});

it('LOCKINFO lists the places ahead of an id, also those that its own round has changed', async () => {
  const { ask } = await scene();
  const join = (n: number) => `ACQUIRE job ${idOf(n)} 60000 WAIT 0 WITHTOKEN`;
  const tokens = (await ask(...Array.from({ length: 200 }, (_, n) => join(n)))).flatMap((one) => [one].flat()[0]);
  const before = (n: number, count: number) => `LOCKINFO job BEFORE ${idOf(n)} COUNT ${count}`;
  const infos = await ask('LOCKINFO job', before(150, 40), before(2, 5), before(0, 1), before(999, 1));
  expect(infos.map(tokensOf)).toEqual([[tokens[0]], tokens.slice(110, 151), tokens.slice(0, 3), [tokens[0]], []]);
  const releases = Array.from({ length: 100 }, (_, n) => `RELEASE ${idOf(100 + n)} job`);
  const [first, second, info] = (await ask(...releases, join(200), join(201), before(201, 3))).slice(-3);
  expect(tokensOf(info)).toEqual([tokens[98], tokens[99], first, second]);
});

it('LOCKINFO DETAILS gives the plain text of each place, and the last holder', async () => {
  const { ask } = await scene();
  const join = (id: string, rest: string) => `ACQUIRE s ${id} 9000 PERMITS 2 WAIT 0${rest}`;
  const [, second, , info] = await ask(
    join(a, ' VALUE one'),
    join(b, ''),
    join(c, ' VALUE 3'),
    'LOCKINFO s COUNT 9 DETAILS',
  );
  const [, , , entries, ...rest] = info as RespValue[];
  expect((entries as string[][]).map((entry) => entry[3])).toEqual(['one', '', '3']);
  expect(rest).toEqual(['lastHolder', (second as Grant)[0], 'permits', 2]);
});

describe('ATOMIC IFHELD', () => {
  const write = (name: string, id: string) => `ATOMIC IFHELD ${name} ${id} SET state ${id}`;
  const outcomeOf = (reply: unknown) => (reply as string[])[0];

  it('writes only for the holder of a lock, not for a waiter or a former holder', async () => {
    const { ask } = await scene();
    await ask('SELECT 2', `ACQUIRE job ${a} 9000`, `ACQUIRE job ${b} 9000 WAIT 0`);
    const before = await ask(write('job', a), write('job', b), write('job', c), `RELEASE ${a} job`);
    const after = await ask(write('job', b), write('job', a));
    expect([...before.slice(0, 3), ...after].map(outcomeOf)).toEqual([
      'revision',
      'failed',
      'failed',
      'revision',
      'failed',
    ]);
    expect(await ask('GET state', 'SELECT 0', 'GET state')).toEqual([b, 'OK', null]);
  });

  it("writes only while a lease is attached, also if another client's key has the same value", async () => {
    const { ask } = await scene();
    const replies = await ask(
      `LEASE k up ${a} 9000`,
      write('k', a),
      write('k', b),
      'DEL k',
      'SET k up NX PX 9000',
      write('k', a),
    );
    expect([1, 2, 5].map((at) => outcomeOf(replies[at]))).toEqual(['revision', 'failed', 'failed']);
  });

  it('runs once for a sequence of the line protocol, and names its mistakes', async () => {
    const { ask, cluster, follower } = await scene();
    await ask(`LEASE k up ${a} 9000`);
    const line = cluster.client(follower);
    await line.ask('SESSION');
    const reply = await line.ask(`SEQ 1 ${write('k', a)}`);
    expect([reply, await line.ask(`SEQ 1 ${write('k', a)}`)]).toEqual([
      expect.stringMatching(/^{"revision":\d+,"deleted":0}$/),
      reply,
    ]);
    const cases: [string, RegExp][] = [
      [`IFEXISTS k IFHELD k ${a}`, /^ERR syntax IFHELD must be the first clause/],
      ['IFHELD k web-1 DEL k', /^ERR syntax .*new random UUID/],
      [`IFHELD k ${a} DEL k SET x`, /^ERR syntax .*no clause of ATOMIC, or lacks arguments/],
      [`IFHELD k ${a} DEL k IFEXISTS k`, /^ERR syntax .*conditions before its effects/],
      [`IFHELD k ${a} DEL k SETPX x 1 0`, /^ERR syntax .*from 1 to/],
    ];
    for (const [clauses, error] of cases) expect(await line.ask(`ATOMIC ${clauses}`)).toMatch(error);
    await line.ask('BEGIN');
    expect([await line.ask(write('k', a)), await ask('GET k')]).toEqual([
      expect.stringMatching(/^ERR in-transaction/),
      ['up'],
    ]);
  });

  it('checks the permissions of each clause', async () => {
    const { ask, connect } = await scene();
    await ask(`LEASE a:k up ${a} 9000`, `LEASE b:k up ${a} 9000`, 'ACL SETUSER ann on nopass ~a:* +@all -@admin');
    const commands = ['a:k SET a:x', 'a:k SET b:x', 'b:k SET a:x'].map(
      (text) => `IFHELD ${text.replace(' ', ` ${a} `)} 1`,
    );
    const replies = await connect()('AUTH ann any', ...commands, ...commands.map((command) => `ATOMIC ${command}`));
    expect(replies.slice(1).map((reply) => /^NOPERM/.test(`${reply}`))).toEqual([false, true, true, false, true, true]);
  });

  it('has the replies and effects of the kernel for all other clauses', async () => {
    const { ask, cluster } = await scene();
    const { random } = cluster;
    await ask(`LEASE k up ${a} 1000000000`);
    const revisionOf = async (key: string) =>
      ((await ask(`ENTRY ${key}`))[0] as [0, 0, 0, [0, number][]])[3][0]?.[1] ?? 0;
    const key = () => `%${random.integer(1, 3)}`;
    const conditions = [
      () => `IFVALUE ${key()} v`,
      () => `IFEXISTS ${key()}`,
      () => `IFREV ${key()} 0`,
      () => 'IFREV %1 @',
    ];
    const effects = [
      'SET % v',
      'SET % w',
      'SETPX % v 900000',
      'SETKEEP % w',
      'DEL %',
      'PEXPIRE % 500000',
      'PERSIST %',
      'STAMP % s 0',
    ];
    for (let round = 0; round < 150; round++) {
      const clauses = [
        ...Array.from({ length: random.integer(0, 1) }, () => random.pick(conditions)()),
        ...Array.from({ length: random.integer(0, 3) }, () => random.pick(effects).replace('%', key())),
      ].join(' ');
      const states = [];
      for (const [prefix, first] of [
        ['x', 'IFEXISTS k'],
        ['y', `IFHELD k ${a}`],
      ] as const) {
        const own = clauses.replaceAll('%', prefix).replace('@', `${await revisionOf(`${prefix}1`)}`);
        const keys = [1, 2, 3].map((n) => `${prefix}${n}`);
        const [reply, entry] = (await ask(`ATOMIC ${first} ${own}`.trim(), `ENTRY ${keys.join(' ')}`)) as [
          unknown[],
          [0, 0, 0, ([string, number, number] | null)[]],
        ];
        const revision = reply[0] === 'revision' ? reply.splice(1, 1)[0] : 0;
        const items = entry[3].map(
          (item) => item && [item[0].replace(/^\d+/, ''), item[1] === revision, Math.round(item[2] / 1e5)],
        );
        states.push([reply, items]);
      }
      expect(states[1], clauses).toEqual(states[0]);
    }
  });
});

describe('LEASE', () => {
  const lease = (id: string, rest = '') => `LEASE k up ${id} 9000${rest}`;

  it('belongs to its id, so a predecessor with the same value cannot end or renew it', async () => {
    const { ask } = await scene();
    expect(await ask(lease(a), lease(b, ' NX'), lease(b, ' XX'), lease(b))).toEqual(['OK', null, null, 'OK']);
    const late = await ask(`RENEW ${a} 9000 k`, lease(a, ' NX'), `RELEASE ${a} k`, 'GET k');
    expect(late).toEqual([0, null, 0, 'up']);
    expect(await ask(`RELEASE ${b} k`, 'DBSIZE', lease(c, ' XX'), lease(c, ' NX'))).toEqual([1, 0, null, 'OK']);
  });

  it.each([
    'leader',
    'follower',
  ] as const)('spares its successor if a paused %s delays it beyond its RELEASE', async (role) => {
    const { ask, begin, cluster, ...nodes } = await scene();
    const paused = nodes[role];
    const other = cluster.nodes.find((node) => node !== paused)!;
    paused.host.pause();
    const late = await begin(lease(a), paused);
    await cluster.sleep(3_000);
    const replies = [];
    for (const line of [lease(a), `RELEASE ${a} k`, `LEASE k successor ${b} 9000`])
      replies.push(await cluster.ask(other, line));
    expect(replies).toEqual(['OK', '(integer) 1', 'OK']);
    paused.host.resume();
    await cluster.until(() => late.isSettled);
    expect(await ask('GET k', `RENEW ${b} 9000 k`)).toEqual(['successor', 1]);
    expect(late.value).toMatch(/released that lease already; choose a new id/);
  });

  it('does not block a free key after its RELEASE, and its id may still take other keys', async () => {
    const { ask } = await scene();
    const replies = await ask(`RELEASE ${a} k`, lease(a, ' NX'), lease(b, ' NX'), `LEASE other up ${a} 9000`);
    expect(replies).toEqual([0, expect.stringMatching(/released that lease already/), 'OK', 'OK']);
  });

  it('changes its value and keeps a TTL, and only that change is an event', async () => {
    const { ask } = await scene();
    const [[, revision]] = (await ask('CHANGES AFTER NOW k')) as [[string, number]];
    for (const command of [lease(a), lease(a, ' NX'), `RENEW ${a} 9000 k`, `LEASE k draining ${a} 9000 XX`])
      await ask(command);
    const [changes, count, ttl] = await ask(`CHANGES AFTER ${revision} k`, `RENEW ${a} 5000 k`, 'PTTL k');
    const rows = (changes as [string, number, string, string[][]])[3];
    expect(rows.map(([type, , value]) => `${type} ${value}`)).toEqual([
      'set up',
      'touch null',
      'touch null',
      'set draining',
    ]);
    expect([count, ttl]).toEqual([1, expect.closeTo(5_000, -2)]);
  });

  it.each([
    'SET k up',
    'SET k up KEEPTTL',
    'APPEND k x',
    'PEXPIRE k 9000',
    'RENAME other k',
  ])('is ended by %s', async (write) => {
    const { ask } = await scene();
    const end = [`RENEW ${a} 9000 k`, ['EXISTS', ownerKey('k')], `RELEASE ${a} k`, 'EXISTS k'];
    await ask('SET other up', lease(a));
    await ask(write);
    expect(await ask(...end)).toEqual([0, 0, 0, 1]);
    // The same within one round.
    expect((await ask('HSET h f v', 'SET other up', lease(a), write, ...end)).slice(-4)).toEqual([0, 0, 0, 1]);
  });

  it('works in MULTI, where a later SET ends it too', async () => {
    const { ask } = await scene();
    await ask('MULTI', lease(a), `LEASE l up ${a} 9000`, 'SET l mine', 'EXEC');
    expect(await ask(`RELEASE ${a} k l`, 'MGET k l')).toEqual([1, [null, 'mine']]);
  });

  it('tells the longest keys apart', async () => {
    const { ask } = await scene();
    const keys = ['1', '2'].map((last) => last.padStart(65_536, 'k'));
    const leases = keys.map((key, at) => `LEASE ${key} up ${idOf(at)} 9000`);
    expect(await ask(...leases, ...keys.map((key, at) => `RELEASE ${idOf(at)} ${key}`))).toEqual(['OK', 'OK', 1, 1]);
  });
});

it('a large semaphore follows every kind of change, also within a round and through failovers', async () => {
  const { cluster, connect } = await scene();
  const { random } = cluster;
  /** The places by their ids, in order. */
  const model = new Map<string, { permits: number; key: string }>();
  const holders = (permitsList: number[]): number =>
    permitsList.filter((_, at) => at < Math.min(...permitsList.slice(0, at + 1))).length;
  let ids = 0;
  let ask = connect();
  let longest = 0;
  for (let round = 1; round <= 120; round++) {
    const commands: Command[] = [];
    const checks: ((reply: unknown) => void)[] = [];
    const add = (command: Command, check: (reply: unknown) => void = () => {}) =>
      commands.push(command) && checks.push(check);
    for (let count = random.integer(1, 30); count > 0; count--) {
      const [id, place] = model.size > 0 ? random.pick([...model]) : [];
      const all = [...model.values()].map(({ permits }) => permits);
      const draw = random.float();
      if (draw < 0.002) {
        add(random.pick(['FLUSHALL', 'FLUSHDB']));
        model.clear();
      } else if (!id || !place || draw < (model.size < 40 ? 0.6 : 0.3)) {
        const own = { permits: random.pick([25, 30, 40, 40]), key: '' };
        const holds = holders([...all, own.permits]) > all.length;
        const waits = random.chance(0.5);
        if (holds || waits) model.set(idOf(++ids), own);
        add(
          `ACQUIRE s ${idOf(holds || waits ? ids : ++ids)} 900000 PERMITS ${own.permits}${waits ? ' WAIT 0' : ''}`,
          (reply) => {
            expect(Array.isArray(reply)).toBe(holds);
            if (holds) own.key = (reply as Grant)[1];
          },
        );
      } else if (draw < 0.75) {
        const holds = [...model.keys()].indexOf(id) < holders(all);
        add(`ACQUIRE s ${id} 900000 PERMITS ${place.permits}`, (reply) => expect(Array.isArray(reply)).toBe(holds));
      } else {
        add(place.key && random.chance(0.5) ? ['DEL', place.key] : `RELEASE ${id} s`);
        model.delete(id);
      }
    }
    for (const [at, reply] of (await ask(...commands)).entries()) checks[at]!(reply);
    const [expiring] = model.keys();
    if (expiring && round % 3 === 0) await ask(`RENEW ${expiring} 100 s`).then(() => model.delete(expiring));
    await cluster.sleep(200);
    const [info] = await connect(random.pick(cluster.nodes))('LOCKINFO s COUNT 1000 DETAILS');
    const all = [...model.values()].map(({ permits }) => permits);
    expect([tokensOf(info).length, (info as number[])[5]]).toEqual([all.length, tokensOf(info)[holders(all) - 1] ?? 0]);
    longest = Math.max(longest, all.length);
    if (round % 40 !== 0) continue;
    const leader = await cluster.leader();
    cluster.kill(leader);
    cluster.restart(leader);
    await cluster.leader();
    ask = connect(random.pick(cluster.nodes));
  }
  expect(longest).toBeGreaterThan(35);
});

it('a large semaphore whose holders all expire is read again, not changed place by place', async () => {
  const { cluster, connect, leader } = await scene();
  const acquire = (n: number) => `ACQUIRE s ${idOf(n)} 20000 PERMITS 3000`;
  await connect(leader)(...Array.from({ length: 3_001 }, (_, n) => acquire(n)));
  await cluster.sleep(1_100);
  const changes = vi.spyOn(Ranking.prototype, 'set');
  for (const { host } of cluster.nodes) host.suspend();
  await cluster.sleep(30_000);
  for (const { host } of cluster.nodes) host.resume();
  await cluster.sleep(3_000);
  expect(await connect()(acquire(3_001))).toEqual([expect.any(Array)]);
  expect(changes.mock.calls.length).toBeLessThan(100);
  changes.mockRestore();
});

it('a release that the cluster never commits frees no permit of a large semaphore', async () => {
  const { cluster, leader, connect, begin } = await scene();
  const acquire = (n: number, rest = '') => `ACQUIRE s ${idOf(n)} 60000 PERMITS 30${rest}`;
  await connect(leader)(...Array.from({ length: 30 }, (_, n) => acquire(n)), acquire(30, ' WAIT 0'));
  const waiting = await begin(acquire(30, ' WAIT 5000'), leader);
  cluster.partition(leader);
  void connect(leader)(`RELEASE ${idOf(0)} s`, acquire(31)).catch(() => {});
  await cluster.sleep(20);
  const [info] = await connect(leader)('LOCKINFO s COUNT 99 DETAILS STALE');
  expect([tokensOf(info).length, (info as number[])[5], waiting.isSettled]).toEqual([31, tokensOf(info)[29], false]);
});

it('bad arguments are refused with the remedy, and write nothing', async () => {
  const { ask } = await scene();
  const cases: [Command, RegExp][] = [
    ['ACQUIRE job web-1 9000', /new random UUID/],
    [`ACQUIRE job ${'-'.repeat(36)} 9000`, /new random UUID/],
    [`ACQUIRE job ${a} 30`, /milliseconds must be an integer from 100/],
    [`ACQUIRE job ${a} 9000.5 WAIT 10`, /milliseconds must be an integer/],
    [`ACQUIRE job ${a} 9000 PERMITS 0`, /PERMITS must be/],
    [`ACQUIRE job ${a} 9000 WAIT -1`, /WAIT must be/],
    [`ACQUIRE job ${a} 9000 WAIT`, /options of ACQUIRE are PERMITS n/],
    [`ACQUIRE job ${a} 9000 WAIT 1 WAIT 2`, /at most once/],
    [['ACQUIRE', 'a\0b', a, '9000'], /zero byte/],
    [['ACQUIRE', 'n'.repeat(65_507), a, '9000'], /limit is 65506/],
    [`ACQUIRE job ${a} 9000 VALUE ${'v'.repeat(1024 ** 2)}`, /limit is 1048560/],
    [`LEASE k ${'v'.repeat(1024 ** 2 + 1)} ${a} 9000`, /limit is 1048576/],
    [`LEASE k ${a} up 9000`, /new random UUID/],
    [`LEASE k up ${a} 9000 NX XX`, /not both/],
    [`RENEW ${a} job 9000`, /milliseconds must be/],
    [`RELEASE job ${a}`, /new random UUID/],
    [['ACQUIRE', 'job', a, '9000', 'VALUE', ' holder:{"permits":2}'], /other PERMITS/],
    ['LOCKINFO job COUNT 0', /COUNT must be/],
    [['EVAL', `return redis.call('acquire', 'job', '${a}', 9000)`, '0'], /not allowed from script/],
  ];
  for (const [command, error] of cases) expect((await ask(command))[0], `${command}`.slice(0, 60)).toMatch(error);
  const [, , refusal, , size] = await ask('HSET h f v', 'MULTI', `ACQUIRE job ${a} 9000`, 'EXEC', 'DBSIZE');
  expect([refusal, size]).toEqual(['ERR ACQUIRE inside MULTI is not allowed', 1]);
  expect(await ask('ACQUIRE job 0F8FAD5B-D9CB-469F-A165-70867728950E 100')).toEqual([expect.any(Array)]);
});

it('ACQUIRE is refused in an interactive transaction', async () => {
  const { cluster, follower } = await scene();
  const line = cluster.client(follower);
  await line.ask('BEGIN');
  expect(await line.ask(`ACQUIRE job ${a} 9000`)).toMatch(/^ERR in-transaction/);
});
