/** One round on a store: what the leader decides for each task, and the batches that it reads. */

import fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import type { Identity } from '../../../src/core/replica/users/users.js';
import { EffectCode, EffectReader, readRound } from '../../../src/core/store/rounds.js';
import { EntryType } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { Budget } from '../../../src/execution/budget/budget.js';
import { callCommand } from '../../../src/execution/commands/commands.js';
import { Keyspace } from '../../../src/execution/commands/keyspace.js';
import { maxLimits } from '../../../src/execution/commands/limits.js';
import { Cursors } from '../../../src/execution/commands/listing/cursors.js';
import { Fields } from '../../../src/execution/commands/replies/reply.js';
import { seededRandom } from '../../../src/execution/commands/scripts/seeded.js';
import { BatchWriter, readBatch, readResults, splitResults } from '../../../src/execution/executor/batch.js';
import { malformedFailure } from '../../../src/execution/executor/errors.js';
import { attempt, type Completion } from '../../../src/execution/executor/long/attempt.js';
import type { Commit, Run, Task } from '../../../src/execution/executor/request.js';
import { type Fallback, Round } from '../../../src/execution/executor/round.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { Harness } from '../../core/store/harness.js';
import { atVersion } from '../../core/store/rounds.js';
import { head, withReply } from '../../core/store/session-model.js';
import { fake } from '../../support/fake.js';
import { keyspaceOver } from '../../support/keyspace.js';
import { stillClock } from '../../support/still-clock.js';

const origin = new Uint8Array(24).fill(1);
const command = (line: string): Task => ({ program: line.split(' ') });
const lua = (source: string) => ({ program: { source, keys: [], args: [], isReadOnly: false } });
const runOf = (tasks: readonly Task[], user = 'default'): Run => ({
  identity: { user, isProved: true },
  encoding: { protocol: 'resp', version: 2, isRaw: false },
  tasks,
});

function batchOf(sequence: number, ...runs: readonly Run[]): Uint8Array {
  const writer = new BatchWriter();
  for (const run of runs) writer.run(run, 1e6);
  return writer.finish({ origin, sequence });
}

const emptyStore = () => new JsStore({ identity: new Uint8Array(16), starts: 1, nonce: 1, seed: new Uint8Array(16) });

const reserving = {
  roundBytes: 2 ** 30,
  pieceBytes: 2 ** 20,
  optimisticKeys: 1e6,
  optimisticChecks: 1e6,
  isReserved: false,
  isAhead: false,
};

/** The commit of an optimistic run on an empty store, at log time 1 and wall time 1. */
function commitOf(source: string): Commit {
  const one = { request: { ...lua(source), permissions: 'all' as const }, seed: 0.5, logTime: 1, wallTime: 1 };
  const done = attempt(
    { ...one, limits: maxLimits, reserving },
    emptyStore(),
    { cursors: new Cursors() },
    new Budget(1e9),
  ) as Completion;
  return { ...done.commit!, line: '' };
}

/** A round on an empty store. The user `gone` has no permissions. */
function roundWith({
  limitBytes = 0,
  entryBytes = 1e6,
  deletionBytes = 1e6,
  logTime = 1,
  fallback = undefined as Fallback | undefined,
  store = emptyStore(),
  random = { float: (): number => 0.5 },
} = {}): Round {
  const stats = { ...store.stats(), limitBytes };
  store.stats = () => stats;
  const replica = {
    env: { clock: stillClock },
    workClock: stillClock,
    store,
    users: { permissionsOf: ({ user }: Identity) => (user === 'gone' ? 'none' : 'all') },
    freeSpace: { accepted: { entryBytes, deletionBytes } },
  } as const;
  return new Round(
    fake({
      replica,
      thresholds: { roundBytes: 2 ** 24, scriptSteps: 250_000, scriptMs: 100 },
      reservations: {},
      hits: { source: store },
      fieldExpiry: { written() {} },
      evictor: { defers: () => false, endRound: () => {} },
      scripts: { kept: { source: () => undefined } },
    }),
    {
      logTime,
      wallTime: 1,
      random,
      cursors: new Cursors(),
      limits: maxLimits,
    },
    fallback,
  );
}

/** For each run of the batches: its replies, each up to the first blank, and why it has stopped. */
function outcomes(round: Round, ...batches: readonly Uint8Array[]): readonly string[] {
  for (const batch of batches) round.add(batch);
  const runs = splitResults(readRound(round.finish()[0]!.record)!.results).flatMap(readResults);
  return runs.map(({ replies, stop }) => [...replies.map((reply) => String(reply).split(/\s/)[0]), stop].join(' '));
}

describe('sessions in a round', () => {
  const seq = (sequence: number, lowest = 0, session = 9) => ({ session, sequence, lowest, ordered: false });
  const write = (line: string, sequenced = seq(1)): Task => ({ ...command(line), sequenced });
  const lineRun = (tasks: readonly Task[]): Run => ({
    ...runOf(tasks),
    encoding: { protocol: 'line', version: 2, isRaw: false },
  });

  /** Runs tasks on a store in which every session has this record. Returns the replies and the logged records. */
  function play(tasks: readonly Task[], options: Parameters<typeof roundWith>[0] = {}, record = head(1, 0)) {
    const round = roundWith({ ...options, store: Object.assign(emptyStore(), { session: () => record }) });
    round.add(batchOf(1, lineRun(tasks)));
    const { effects, results } = readRound(round.finish()[0]!.record)!;
    const records: string[] = [];
    for (const effect = new EffectReader(effects); effect.next(); )
      if (effect.code === EffectCode.session) records.push(effect.value);
    const { replies } = splitResults(results).flatMap(readResults)[0]!;
    return { records, replies: replies.map((reply) => String(reply).trimEnd()) };
  }

  it('the work for a write does not grow with the writes in flight', () => {
    const characterCalls = (inFlight: number): number => {
      const tasks = Array.from({ length: 400 }, (_, n) => write('incr n', seq(n + 1, Math.max(n + 2 - inFlight, 0))));
      const reads = vi.spyOn(String.prototype, 'charCodeAt');
      const writes = vi.spyOn(String, 'fromCharCode');
      const { replies } = play(tasks);
      const count = reads.mock.calls.length + writes.mock.calls.length;
      vi.restoreAllMocks();
      expect(replies.at(-1)).toBe('(integer) 400');
      return count;
    };
    // Encoding and validating the final record visit each of its answers once.
    expect(characterCalls(250) - characterCalls(1)).toBeLessThanOrEqual(10 * 250);
  });

  it('a retry gets the reply from earlier in the round, and only changed sessions are logged', () => {
    const record = withReply(head(1, 0), seq(1), 'OK');
    const tasks = [seq(1, 0, 8), seq(2), seq(2)].map((sequenced) => write('incr n', sequenced));
    expect(play(tasks, {}, record)).toEqual({
      replies: ['OK', '(integer) 1', '(integer) 1'],
      records: [withReply(record, seq(2), '(integer) 1')],
    });
  });

  it('a refused write stores the error in its session, not the reply that it would have had', () => {
    const { replies, records } = play([write('setrange a 2000 x')], { limitBytes: 1_000 });
    expect(replies).toEqual([expect.stringMatching(/^ERR /)]);
    expect(records).toEqual([withReply(head(1, 0), seq(1), replies[0]!)]);
  });

  it('a write deferred to a later round leaves the session’s stored replies unchanged', () => {
    const tasks = [write('setrange a 600 x'), write('setrange b 600 x', seq(2, 2))];
    expect(play(tasks, { entryBytes: 1_000 }).records).toEqual([withReply(head(1, 0), seq(1), '(integer) 601')]);
  });

  it('a full disk refuses a write that would change only its session', () => {
    const store = Object.assign(emptyStore(), { session: () => head(1, 0) });
    const round = roundWith({ store, entryBytes: 0, deletionBytes: 0 });
    expect(outcomes(round, batchOf(1, lineRun([write('del missing')])))).toEqual([expect.stringMatching(/^ERR/)]);
  });

  it('each session record counts once towards the entry size', () => {
    const record = withReply(head(1, 0), seq(1), 'x'.repeat(1_000));
    const answered = (sequenced: (n: number) => ReturnType<typeof seq>): number => {
      const tasks = Array.from({ length: 10 }, (_, n) => write('incr n', sequenced(n)));
      return play(tasks, { entryBytes: 4_000 }, record).replies.length;
    };
    expect([answered((n) => seq(n + 2)), answered((n) => seq(2, 0, n + 1))]).toEqual([10, 3]);
  });
});

describe('a round', () => {
  const incr = runOf([command('incr n')]);

  it("runs each origin node's batches in sequence, skipping duplicates and out-of-order batches", () => {
    const batches = [2, 1, 1, 3, 2].map((sequence) => batchOf(sequence, incr));
    expect(outcomes(roundWith(), ...batches)).toEqual([':1 later', ':2 later']);
  });

  it('throws instead of creating a log entry if the store changed during the round', () => {
    const store = emptyStore();
    const round = roundWith({ store });
    round.add(batchOf(1, incr));
    atVersion(new Harness(store));
    expect(() => round.finish()).toThrow('the state has changed while the tasks ran');
  });

  it('undoes only the request that exceeds the memory limit, counting what earlier requests freed', () => {
    const large = lua("redis.call('incr', 'n') return redis.call('setrange', 'b', 600, 'x')");
    const run = runOf([
      command('setrange a 600 x'),
      large,
      command('incr n'),
      command('del a'),
      large,
      command('incr n'),
    ]);
    expect(outcomes(roundWith({ limitBytes: 1_000 }), batchOf(1, run))).toEqual([':601 -OOM :1 :1 :601 :3 later']);
  });

  it('refuses only the commands that store data when disks are full', () => {
    const run = runOf([command('incr n'), command('exists n'), lua("return redis.call('flushall')")]);
    expect(outcomes(roundWith({ entryBytes: 0 }), batchOf(1, run))).toEqual(['-MISCONF :0 +OK later']);
  });

  it('refuses a read that cannot move to a thread when its reply fits on no disk', () => {
    const round = roundWith({ entryBytes: 0, deletionBytes: 0 });
    expect(outcomes(round, batchOf(1, runOf([command('lockinfo job')])))).toEqual(['-MISCONF later']);
  });

  it('fails an EXEC whose watched key was written earlier in the round', () => {
    const exec = runOf([
      { program: { kind: 'exec', parts: [['incr', 'n']] }, watched: { count: 1, checks: '\x01n\0' } },
    ]);
    expect(outcomes(roundWith(), batchOf(1, exec, exec, incr))).toEqual(['*1 later', '*-1 later', ':2 later']);
  });

  it("checks permissions against the leader's user table", () => {
    expect(outcomes(roundWith(), batchOf(1, runOf(incr.tasks, 'gone'), incr))).toEqual(['-NOPERM later', ':1 later']);
  });

  it("returns an over-budget script and the rest of its run to the origin node, and discards the script's writes", () => {
    const run = runOf([command('incr n'), lua("redis.call('incr', 'n') while true do end"), command('incr n')]);
    expect(outcomes(roundWith(), batchOf(1, run, incr))).toEqual([':1 overrun', ':2 later']);
  });

  it('returns an EXEC to its origin node if its replies have too many values, and discards its writes', () => {
    const exec = (count: number): Run => {
      const lines = ['incr n', 'zadd z 1 a', `zrandmember z -${count} withscores`];
      return {
        ...runOf([{ program: { kind: 'exec', parts: lines.map((line) => line.split(' ')) } }]),
        encoding: undefined,
      };
    };
    const [few, many, next] = outcomes(roundWith(), batchOf(1, exec(100), exec(5_000), incr));
    expect([few!.startsWith('1,1,'), many, next]).toEqual([true, 'overrun', ':2 later']);
  });

  it('defers the remaining tasks when its step or byte budget is used up', () => {
    const newValue = lua("redis.call('setrange', redis.call('incr', 'keys'), 600000, 'x')");
    for (const task of [lua('for i = 1, 100000 do end'), newValue]) {
      const [first, second] = outcomes(roundWith({ entryBytes: 1e7 }), batchOf(1, runOf(Array(20).fill(task)), incr));
      expect(first!.split(' ').length).toBeLessThan(10);
      expect(second).toBe('later');
    }
  });

  it('accepts edits of a long string value until the edited values total 8 MiB, and defers the rest', () => {
    const edits = runOf(Array(20).fill(command('setrange a 600000 x')));
    const replies = outcomes(roundWith({ entryBytes: 1e8 }), batchOf(1, edits, incr));
    expect(replies).toEqual([`${':600001 '.repeat(14)}later`, 'later']);
  });

  it('if malformed server-call results make a round throw, the next round refuses that task and defers the rest', () => {
    const asks = { program: ['info'], answers: new Map([['["info"]', new Fields([])]]) };
    const record = Buffer.from(batchOf(1, runOf([asks]), incr));
    record.write('E', record.indexOf('entries'));
    const dropped = roundWith();
    expect(() => dropped.add(record)).toThrow(TypeError);
    const fallback = { failure: malformedFailure, task: dropped.tasks };
    expect(outcomes(roundWith({ fallback }), record)).toEqual(['-ERR later', 'later']);
  });
});

describe('the pages of a round', () => {
  const push = (key: string, i: number) => command(`rpush ${key} ${String(i).padStart(100, '0')}`);
  const pushes = (count: number) => Array.from({ length: count }, (_, i) => push('l', i));

  it('are logged once each, however many requests write them', () => {
    const round = roundWith();
    round.add(batchOf(1, runOf(pushes(100))));
    const keys: string[] = [];
    for (const effect = new EffectReader(readRound(round.finish()[0]!.record)!.effects); effect.next(); )
      if (effect.code === EffectCode.page) keys.push(effect.key);
    expect(keys.length).toBeGreaterThan(5);
    expect(new Set(keys).size).toBe(keys.length);
  });

  it('end up the same as if each request had its own round', () => {
    const lines = ['lpop l 15', 'rpop l 30', 'lmove l m left right', 'rename l m', 'rename m l', 'del m', 'flushall'];
    const some = fc.oneof(
      { arbitrary: fc.nat(40).map(pushes), weight: 2 },
      fc.constantFrom(...lines).map((line) => [command(line)]),
    );
    const play = (rounds: readonly (readonly Task[])[]) => {
      const store = emptyStore();
      const harness = atVersion(new Harness(store));
      const random = seededRandom(0.5);
      for (const [i, tasks] of rounds.entries()) {
        const round = roundWith({ store, random, entryBytes: 1e7 });
        round.add(batchOf(i + 1, runOf(tasks)));
        harness.commit(round.finish()[0]!, EntryType.round);
        harness.applyAll();
      }
      const keyspace = keyspaceOver(store);
      return [
        store.stats().logicalBytes,
        ...['l', 'm'].map((key) => callCommand(keyspace, ['lrange', key, '0', '-1'])),
      ];
    };
    const property = fc.property(fc.array(fc.array(some, { minLength: 1, maxLength: 4 }), { maxLength: 5 }), (all) => {
      const rounds = all.map((parts) => [command('incr n'), ...parts.flat()]);
      expect(play(rounds)).toEqual(play(rounds.flat().map((task) => [task])));
    });
    fc.assert(property, { seed: 1, numRuns: 20 });
  });
});

describe('the commit of a long script', () => {
  const incr = runOf([command('incr n')]);
  const set = runOf([commitOf("redis.call('set', 'n', 5)")]);

  it('conflicts only if an earlier request in the round wrote its keys, and otherwise ends the round', () => {
    expect(outcomes(roundWith(), batchOf(1, incr, set, incr))).toEqual([':1 later', 'null later', ':2 later']);
    const other = runOf([command('incr m')]);
    expect(outcomes(roundWith(), batchOf(1, other, set, incr))).toEqual([':1 later', '+OK later', 'later']);
  });

  it('costs the leader one revision lookup per key, and no value read, buffered write or allocation', () => {
    const commit = commitOf("for i = 1, 5000 do redis.call('set', 'k' .. i, i, 'px', 9) end");
    const record = batchOf(1, runOf([commit]));
    const objectsIn = (value: unknown): number =>
      value && typeof value === 'object' ? Object.values(value).reduce((sum, one) => sum + objectsIn(one), 1) : 0;
    expect(objectsIn([commit, readBatch(record, () => undefined)])).toBeLessThan(20);
    const store = emptyStore();
    const looks = vi.spyOn(store, 'revisionOf').mockReturnValue(0);
    const others = [vi.spyOn(store, 'read'), vi.spyOn(Keyspace.prototype, 'put')];
    expect(outcomes(roundWith({ store }), record)).toEqual(['+OK later']);
    expect([looks, ...others].map(({ mock }) => mock.calls.length)).toEqual([5000, 0, 0]);
    vi.restoreAllMocks();
  });

  it("starts a relative TTL at the round's time, and keeps an absolute expiry time", () => {
    const source = "redis.call('set', 'a', 1, 'pxat', 70) redis.call('set', 'b', 1) redis.call('set', 'c', 1, 'px', 9)";
    const round = roundWith({ logTime: 50 });
    round.add(batchOf(1, runOf([commitOf(source)])));
    const deadlines: number[] = [];
    for (const effect = new EffectReader(readRound(round.finish()[0]!.record)!.effects); effect.next(); )
      deadlines.push(effect.deadline);
    expect(deadlines).toEqual([70, 0, 59]);
  });

  it('conflicts if the id of a collection that it creates has been taken meanwhile', () => {
    const batch = batchOf(1, runOf([commitOf("for i = 1, 50 do redis.call('rpush', 'l', ('x'):rep(1000)) end")]));
    expect(outcomes(roundWith(), batch)).toEqual(['+OK later']);
    const store = emptyStore();
    store.page = () => 'taken';
    expect(outcomes(roundWith({ store }), batch)).toEqual(['null later']);
  });

  it('is refused at the memory limit and on full disks, unless it only deletes', () => {
    const batch = batchOf(1, set, runOf([commitOf("redis.call('flushall')")]));
    expect(outcomes(roundWith({ limitBytes: 1 }), batch)).toEqual(['-OOM later', '+OK later']);
    expect(outcomes(roundWith({ entryBytes: 0 }), batch)).toEqual(['-MISCONF later', '+OK later']);
  });

  it('is refused, without affecting other requests, if its checks or effects are malformed', () => {
    const { checks, effects } = set.tasks[0] as Commit;
    const damages = [
      { checks: checks.slice(0, -1) },
      { effects: effects.slice(0, -1) },
      { effects: `\x7f${effects.slice(1)}` },
      { effects: `${effects[0]}\0${effects.slice(2)}` },
    ];
    for (const damage of damages) {
      const run = runOf([{ ...(set.tasks[0] as Commit), ...damage }]);
      expect(outcomes(roundWith(), batchOf(1, run, incr))).toEqual(['-ERR later', ':1 later']);
    }
  });
});

describe('a batch', () => {
  const source = 'return 1';
  const sequenced = { session: 2 ** 40, sequence: 300, lowest: 299, ordered: true };
  const call = { database: 15, watched: undefined, answers: undefined, sequenced: undefined, needsSources: false };
  const run: Run = {
    identity: { user: 'zoë', isProved: true },
    encoding: { protocol: 'line', version: 2, isRaw: true },
    tasks: [
      { ...call, program: { source, keys: ['\xff'], args: [''], isReadOnly: false, isFunction: false }, sequenced },
      {
        ...call,
        program: {
          kind: 'exec' as const,
          parts: [['get', 'k'.repeat(130)], { source, keys: [], args: [], isReadOnly: true, isFunction: false }],
        },
        watched: { count: 1, checks: `\x01k${'\x80'.repeat(7)}\x02` },
        answers: new Map([['["info"]', [1, 2n, null, 'text']]]),
      },
      { ...commitOf("redis.call('get', 'a') redis.call('set', 'k', 'v', 'px', 9)"), growth: -3, sequenced, line: 'OK' },
    ],
  };
  const writer = new BatchWriter();
  writer.run(run, 1_000);
  const record = writer.finish({ origin, sequence: 1 });

  it('round-trips, and stores each script source only once', () => {
    expect(readBatch(record, () => undefined)).toEqual([run]);
    expect(Buffer.from(record).toString().split(source)).toHaveLength(2);
  });

  it('a truncated batch decodes as empty, and never makes a round throw', () => {
    for (let at = HEADER_BYTES + 40; at < record.length; at++) {
      expect(readBatch(record.subarray(0, at), () => undefined)).toEqual([]);
      for (const byte of [0, 5, 255]) outcomes(roundWith(), Uint8Array.from(record).fill(byte, at, at + 1));
    }
  });
});
