/** Requests that share a round: what each one sees, what it reports as its changes, and its limits. */

import { describe, expect, it } from 'vitest';
import { logicalSize } from '../../../src/core/store/store.js';
import { Budget } from '../../../src/execution/budget/budget.js';
import type { Keyspace } from '../../../src/execution/commands/keyspace.js';
import { encode } from '../../../src/execution/commands/replies/reply.js';
import { type Outcome, type Program, type Request, runRequest } from '../../../src/execution/executor/run-request.js';
import { Dice } from '../../core/store/dice.js';
import { keyspaceOver, MapSource, scriptOf, smallLimits } from '../../support/keyspace.js';

/** A thread's budget. Only on a thread does a script have enough steps to reach most limits. */
const longBudget = () => new Budget(1e9, { depth: 200, mayContinue: () => true });

const run = (keyspace: Keyspace, program: Program, more: Partial<Request> = {}): Outcome =>
  runRequest({ program, permissions: 'all', ...more }, keyspace, longBudget());

function done(keyspace: Keyspace, program: Program, more: Partial<Request> = {}) {
  const outcome = run(keyspace, program, more);
  if (outcome.kind !== 'done') expect.fail(outcome.kind);
  return outcome;
}

const errorOf = (keyspace: Keyspace, program: Program): string => encode(done(keyspace, program).reply, false);

describe('the changes of a request', () => {
  it('are its last write to each key, with the resulting size increase', () => {
    const keyspace = keyspaceOver(new MapSource({ old: 'x'.repeat(100), gone: '1' }));
    done(keyspace, ['SET', 'earlier', '1']);
    const lines = [
      'SET old y',
      'INCR earlier',
      'INCR earlier',
      'DEL gone',
      'SET brief 1',
      'DEL brief',
      'SET t 1 PX 50',
    ];
    expect(done(keyspace, { kind: 'exec', parts: lines.map((line) => line.split(' ')) }).changes).toMatchObject({
      wipes: false,
      effects: [
        { key: 'old', value: 'y', deadline: 0 },
        { key: 'earlier', value: '3', deadline: 0 },
        { key: 'gone', value: null, deadline: 0 },
        { key: 't', value: '1', deadline: keyspace.logTime + 50 },
      ],
      messages: [],
      events: '',
      bytes: 14,
      growth: logicalSize(3, 1) - logicalSize(3, 100) - logicalSize(4, 1) + logicalSize(1, 1),
      onlyDeletes: false,
    });
  });

  it('count as delete-only if no written value remains', () => {
    const keyspace = keyspaceOver(new MapSource({ a: '1', b: '1' }));
    const source = "redis.call('incr', 'a') redis.call('del', 'a') redis.call('pexpireat', 'b', 1)";
    expect(done(keyspace, scriptOf(source)).changes).toMatchObject({ onlyDeletes: true, effects: { length: 2 } });
  });

  it('writes and published messages from before a Lua error are kept', () => {
    const { changes } = done(
      keyspaceOver(),
      scriptOf("redis.call('incr', 'a') redis.call('publish', 'c', 'm') error()"),
    );
    expect([changes.effects.length, changes.messages]).toEqual([1, [{ kind: 'channel', channel: 'c', text: 'm' }]]);
  });

  it('exclude the writes of an aborted script in an EXEC', () => {
    const ended = scriptOf("redis.call('flushall') redis.call('publish', 'c', 'm') return ('x'):rep(9e6)");
    const { reply, changes } = done(keyspaceOver(undefined, { limits: smallLimits }), {
      kind: 'exec' as const,
      parts: [['INCR', 'a'], ended, ['INCR', 'a']],
    });
    expect(encode(reply, false)).toMatch(/^\*3\r\n:1\r\n-ERR reply of more than .*\r\n:2\r\n$/);
    expect(changes).toMatchObject({ wipes: false, messages: [], effects: [{ key: 'a', value: '2' }] });
  });
});

it('reads, listings and counts agree with a model, through writes, wipes and undoing', () => {
  const dice = new Dice(1);
  const names = ['', 'a', 'a\0', 'ab', 'a\xff', 'b', 'c', 'd', '\xff', '\xff\xff'];
  for (let round = 0; round < 100; round++) {
    let model = new Set(names.filter(() => dice.once(2)));
    const keyspace = keyspaceOver(new MapSource(Object.fromEntries([...model].map((name) => [name, '1']))));
    for (let request = 0; request < 10; request++) {
      const next = new Set(model);
      const parts = dice.many(1, 3, () => {
        const key = dice.of(...names);
        if (dice.once(20)) next.clear();
        else if (dice.once(2)) return next.add(key) && ['SET', key, '1'];
        else if (next.delete(key)) return ['DEL', key];
        return next.size === 0 ? ['FLUSHALL'] : ['DEL', key];
      });
      done(keyspace, { kind: 'exec', parts });
      if (dice.once(4)) keyspace.undo();
      else model = next;
      const all = [...model].sort();
      const prefix = dice.of('a', '\xff');
      const reads = [['KEYS', '*'], ['KEYS', `${prefix}*`], ['DBSIZE'], ['EXISTS', ...names]];
      const expected = [all, all.filter((key) => key.startsWith(prefix)), all.length, all.length];
      expect(done(keyspace, { kind: 'exec', parts: reads }).reply).toEqual(expected);
      expect(scanned(keyspace)).toEqual(all);
      expect(all.length > 0 ? all : [null]).toContain(done(keyspace, ['RANDOMKEY']).reply);
    }
  }
});

it('listings and counts between thousands of writes agree with a model, in each layer', () => {
  const dice = new Dice(2);
  const name = () => `k${dice.below(3_000)}`;
  let model = new Set(Array.from({ length: 500 }, name));
  const keyspace = keyspaceOver(new MapSource(Object.fromEntries([...model].map((key) => [key, '1']))));
  const work = () => {
    for (let step = 0; step < 8; step++) {
      const doomed = dice.once(3) ? [...model].sort().slice(0, 700) : dice.many(0, 50, name);
      for (const key of doomed) expect(keyspace.delete(key)).toBe(model.delete(key));
      for (const key of dice.many(0, 700, name)) if (model.add(key)) keyspace.put(key, '1', 0);
      const [from, to] = [dice.of('', '', name()), dice.of('', name())];
      const expected = [...model].filter((key) => key >= from && (to === '' || key < to)).sort();
      expect([[...keyspace.range(from, to)].join(), keyspace.count()]).toEqual([expected.join(), model.size]);
    }
  };
  for (let request = 0; request < 8; request++) {
    const before = new Set(model);
    keyspace.begin('all');
    work();
    if (request === 5) for (const keys of [keyspace, model]) keys.clear();
    keyspace.atomically(work);
    work();
    keyspace.finish();
    if (request % 3 !== 0) continue;
    keyspace.undo();
    model = before;
  }
});

it.each([
  ['deletes', '', 'cursor', "redis.call('del', key)"],
  ['deletes, always from the start', '', '0', "redis.call('del', key)"],
  ['rewrites', '', 'cursor', "redis.call('expire', key, 100)"],
  ['renames', '', 'cursor', "redis.call('rename', key, 'z' .. key)"],
  ['deletes and counts', '', 'cursor', "redis.call('del', key) redis.call('dbsize')"],
  [
    'reads its own writes',
    "for _, key in ipairs(redis.call('keys', '*')) do redis.call('incr', key) end",
    'cursor',
    '',
  ],
])('a script that scans and %s uses a number of steps linear in the number of keys', (_, before, cursor, each) => {
  const program = scriptOf(`${before} local cursor, seen = '0', 0
    repeat
      local page = redis.call('scan', ${cursor}, 'match', 'k*')
      for _, key in ipairs(page[2]) do ${each} seen = seen + 1 end
      cursor = page[1]
    until cursor == '0'
    return seen`);
  const stepsPerKey = (length: number) => {
    const source = new MapSource(Object.fromEntries(Array.from({ length }, (_, i) => [`k${i}`, '1'])));
    const budget = longBudget();
    expect(runRequest({ program, permissions: 'all' }, keyspaceOver(source), budget)).toMatchObject({ reply: length });
    return budget.steps / length;
  };
  expect(stepsPerKey(1_000)).toBeLessThan(1.1 * stepsPerKey(250));
});

function scanned(keyspace: Keyspace, cursor = '0'): readonly string[] {
  const [next, keys] = done(keyspace, ['SCAN', cursor, 'COUNT', '2']).reply as [string, string[]];
  return next === '0' ? keys : [...keys, ...scanned(keyspace, next)];
}

it('a request reads each key only once, and a SCAN page examines few more keys than it returns', () => {
  const source = new MapSource(Object.fromEntries(Array.from({ length: 500 }, (_, i) => [`k${i}`, '1'])));
  done(keyspaceOver(source), scriptOf("for i = 1, 9 do redis.call('incr', 'k1') end redis.call('scan', 0)"));
  expect([source.reads, source.listed]).toEqual([1, 11]);
});

it.each([
  ['nothing', ['GET', 'a'], 'done'],
  ['a write of another key', ['SET', 'other', '1'], 'done'],
  ['a write of the same value', ['SET', 'a', '1'], 'conflict'],
  ['a deletion', ['DEL', 'a'], 'conflict'],
  ['a write of the absent key', ['SET', 'absent', '1'], 'conflict'],
  ['a wipe', ['FLUSHALL'], 'conflict'],
])('WATCH accounts for %s earlier in the same round', (_, words, kind) => {
  const keyspace = keyspaceOver(new MapSource({ a: '1' }));
  const watching = (revision: number) => {
    const watched = { count: 2, checks: `\x01a${String.fromCharCode(revision)}\x06absent\0` };
    return run(keyspace, { kind: 'exec', parts: [] }, { watched }).kind;
  };
  done(keyspace, words);
  keyspace.undo();
  expect([watching(1), watching(2)]).toEqual(['done', 'conflict']);
  done(keyspace, words);
  expect(watching(1)).toBe(kind);
});

it('a request that needs server state changes nothing, and returns the list of server calls that it needs', () => {
  const keyspace = keyspaceOver();
  const script = scriptOf(`redis.call('publish', 'unheard', 'm')
    return {redis.call('incr', 'n'), redis.call('publish', 'a', 'm'), redis.call('publish', 'b', 'm')}`);
  const serverCalls = ['["publish","a"]', '["publish","b"]'];
  expect(run(keyspace, script)).toEqual({ kind: 'asks', serverCalls });
  const { reply, changes } = done(keyspace, script, { answers: new Map(serverCalls.map((one, i) => [one, i + 5])) });
  expect([reply, changes.messages.length]).toEqual([[1, 5, 6], 3]);
});

describe('a request beyond a limit', () => {
  const fill = (count: number) => `for i = 1, ${count} do redis.call('setrange', i, 1e6, 'x') end`;

  it.each([
    [fill(17), /^-ERR too-large transaction of more than 16777216 bytes; nothing/],
    [fill(40), /^-ERR too-large .* a higher memory limit/],
    ["for i = 1, 40 do redis.call('publish', 'c', ('m'):rep(1e6)) end", /^-ERR too-large .* a higher memory limit/],
  ])('%s', (source, error) => {
    const keyspace = keyspaceOver(undefined, { limits: smallLimits });
    expect(errorOf(keyspace, scriptOf(`redis.call('set', 'first', 1) pcall(function() ${source} end)`))).toMatch(error);
    expect(done(keyspace, ['EXISTS', 'first']).reply).toBe(0);
  });

  it('aborts its whole EXEC', () => {
    const keyspace = keyspaceOver(undefined, { limits: smallLimits });
    const commands = Array.from({ length: 40 }, (_, i) => ['SETRANGE', `${i}`, '1000000', 'x']);
    expect(errorOf(keyspace, { kind: 'exec', parts: [['INCR', 'n'], scriptOf(fill(40))] })).toMatch(
      /^-EXECABORT too-large/,
    );
    expect(errorOf(keyspace, { kind: 'exec', parts: commands })).toMatch(/^-EXECABORT too-large/);
    expect(done(keyspace, ['DBSIZE']).reply).toBe(0);
  });
});

it.each([
  ['changes', "for i = 1, 100001 do redis.call('set', i, 1) end"],
  ['reads', "for i = 1, 200001 do redis.call('get', i) end"],
  ['reads the bytes of', "for i = 1, 70 do redis.call('get', 'big' .. i) end"],
])('there is no limit on the number of keys that a script %s', (_, source) => {
  const big = 'v'.repeat(1e6);
  const stored = new MapSource(Object.fromEntries(Array.from({ length: 71 }, (_, i) => [`big${i}`, big])));
  expect(done(keyspaceOver(stored, { limits: smallLimits }), scriptOf(`${source} return 1`)).reply).toBe(1);
});
