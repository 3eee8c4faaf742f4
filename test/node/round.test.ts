/** One round on a store: what the leader decides for each task, and the batches that it reads. */
import { describe, expect, it } from 'vitest';
import type { Identity } from '../../src/node/users/users.js';
import { BatchWriter, readBatch, readResults, splitResults } from '../../src/redis/executor/batch.js';
import type { Run, Task } from '../../src/redis/executor/request.js';
import { Round } from '../../src/redis/executor/round.js';
import { Cursors } from '../../src/redis/listing/cursors.js';
import { Fields } from '../../src/redis/reply.js';
import { readRound } from '../../src/store/rounds.js';
import { HEADER_BYTES } from '../../src/store/store.js';
import { JsStore } from '../../src/store/twin/js-store.js';

const origin = new Uint8Array(24).fill(1);
const command = (line: string): Task => ({ program: line.split(' ') });
const lua = (source: string): Task => ({ program: { source, keys: [], args: [], isReadOnly: false } });
const runOf = (tasks: readonly Task[], user = 'default'): Run => ({
  identity: { user, isProved: true },
  encoding: { speech: 'resp', version: 2, isRaw: false },
  tasks,
});

function batchOf(sequence: number, ...runs: readonly Run[]): Uint8Array {
  const writer = new BatchWriter();
  for (const run of runs) writer.run(run, 1e6);
  return writer.finish({ origin, sequence });
}

/** A round on an empty store. The user `gone` has no permissions. */
function roundWith({ limitBytes = 0, entryBytes = 1e6 } = {}): Round {
  const store = new JsStore({ identity: new Uint8Array(16), starts: 1, nonce: 1, seed: new Uint8Array(16) });
  const stats = { ...store.stats(), limitBytes };
  store.stats = () => stats;
  const host = {
    env: { clock: { monotonic: () => 0, wall: () => 0 } },
    store,
    users: { permissionsOf: ({ user }: Identity) => (user === 'gone' ? 'none' : 'all') },
    freeSpace: { accepted: { entryBytes, deletionBytes: 1e6 } },
    scripts: { kept: { source: () => undefined } },
  } as const;
  return new Round(host, { logTime: 1, wallTime: 1, random: { float: () => 0.5 }, cursors: new Cursors() });
}

/** For each run of the batches: its replies, each up to the first blank, and why it has stopped. */
function outcomes(round: Round, ...batches: readonly Uint8Array[]): readonly string[] {
  for (const batch of batches) round.add(batch);
  const runs = splitResults(readRound(round.finish()!.record)!.results).flatMap(readResults);
  return runs.map(({ replies, stop }) => [...replies.map((reply) => String(reply).split(/\s/)[0]), stop].join(' '));
}

describe('a round', () => {
  const incr = runOf([command('incr n')]);

  it('takes the batches of an origin once and without gaps', () => {
    const batches = [2, 1, 1, 3, 2].map((sequence) => batchOf(sequence, incr));
    expect(outcomes(roundWith(), ...batches)).toEqual([':1 later', ':2 later']);
  });

  it('takes back the one request that exceeds the memory limit, and counts what earlier ones have freed', () => {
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

  it('refuses on full disks only what stores data', () => {
    const run = runOf([command('incr n'), command('exists n'), lua("return redis.call('flushall')")]);
    expect(outcomes(roundWith({ entryBytes: 0 }), batchOf(1, run))).toEqual(['-MISCONF :0 +OK later']);
  });

  it('fails an EXEC whose watched key was written earlier in the round', () => {
    const exec = runOf([{ program: { parts: [['incr', 'n']] }, watched: [{ key: 'n', revision: 0 }] }]);
    expect(outcomes(roundWith(), batchOf(1, exec, exec, incr))).toEqual(['*1 later', '*-1 later', ':2 later']);
  });

  it('goes by the permissions that the leader knows', () => {
    expect(outcomes(roundWith(), batchOf(1, runOf(incr.tasks, 'gone'), incr))).toEqual(['-NOPERM later', ':1 later']);
  });

  it('returns a script that is too long with the rest of its run, and nothing that it has written', () => {
    const run = runOf([command('incr n'), lua("redis.call('incr', 'n') while true do end"), command('incr n')]);
    expect(outcomes(roundWith(), batchOf(1, run, incr))).toEqual([':1 overrun', ':2 later']);
  });

  it('returns what is left when it has used its steps or its bytes', () => {
    for (const task of [lua('for i = 1, 100000 do end'), command('setrange a 600000 x')]) {
      const [first, second] = outcomes(roundWith({ entryBytes: 1e7 }), batchOf(1, runOf(Array(20).fill(task)), incr));
      expect(first!.split(' ').length).toBeLessThan(10);
      expect(second).toBe('later');
    }
  });

  it('refuses a task whose answers are no replies, and goes on', () => {
    const asks = { program: ['info'], answers: new Map([['["info"]', new Fields([])]]) };
    const record = Buffer.from(batchOf(1, runOf([asks]), incr));
    record.write('E', record.indexOf('entries'));
    expect(outcomes(roundWith(), record)).toEqual(['-ERR later', ':1 later']);
  });
});

describe('a batch', () => {
  const source = 'return 1';
  const sequenced = { session: 2 ** 40, sequence: 300, lowest: 299, ordered: true };
  const call = { watched: undefined, answers: undefined, sequenced: undefined, needsSources: false };
  const run: Run = {
    identity: { user: 'zoë', isProved: true },
    encoding: { speech: 'line', version: 2, isRaw: true },
    tasks: [
      { ...call, program: { source, keys: ['\xff'], args: [''], isReadOnly: false }, sequenced },
      {
        ...call,
        program: { parts: [['get', 'k'.repeat(130)], { source, keys: [], args: [], isReadOnly: true }] },
        watched: [{ key: 'k', revision: 2 ** 50 }],
        answers: new Map([['["info"]', [1, 2n, null, 'text']]]),
      },
      {
        checks: [],
        ranges: [],
        wipes: true,
        effects: [{ key: 'k', value: null, expiry: 'never' as const, ms: 0 }],
        sequenced,
        line: 'OK',
      },
    ],
  };
  const writer = new BatchWriter();
  writer.run(run, 1_000);
  const record = writer.finish({ origin, sequence: 1 });

  it('arrives as it was written, with each source once', () => {
    expect(readBatch(record, () => undefined)).toEqual([run]);
    expect(Buffer.from(record).toString().split(source)).toHaveLength(2);
  });

  it('has no runs if it is cut short, and never makes a round throw', () => {
    for (let at = HEADER_BYTES + 40; at < record.length; at++) {
      expect(readBatch(record.subarray(0, at), () => undefined)).toEqual([]);
      for (const byte of [0, 5, 255]) outcomes(roundWith(), Uint8Array.from(record).fill(byte, at, at + 1));
    }
  });
});
