/** All work of a script counts as steps, so that it leaves the node's thread in time. */

import { expect, it, onTestFinished, vi } from 'vitest';
import { Budget } from '../../../src/execution/budget/budget.js';
import type { Keyspace } from '../../../src/execution/commands/keyspace.js';
import { encode } from '../../../src/execution/commands/replies/reply.js';
import { type Program, runRequest, shortBudget } from '../../../src/execution/executor/run-request.js';
import * as compiler from '../../../src/execution/lua/compiler.js';
import { keyspaceOver, MapSource, scriptOf, smallLimits } from '../../support/keyspace.js';
import { stillClock } from '../../support/still-clock.js';

const keys = Array.from({ length: 1_000 }, (_, i) => `key:${i}`);
const longKeys = keys.slice(0, 50).map((key) => key + 'k'.repeat(60_000));

const holding = (names = keys): Keyspace =>
  keyspaceOver(new MapSource(Object.fromEntries(names.map((name) => [name, '1']))));

const threadBudget = () => new Budget(5_000_000, { depth: 200, mayContinue: () => true });

/** The start of the reply, or the kind of another outcome. */
function reply(program: string | Program, keyspace = holding(), budget = new Budget(5_000_000)): string {
  const request = { program: typeof program === 'string' ? scriptOf(program) : program, permissions: 'all' } as const;
  const outcome = runRequest(request, keyspace, budget);
  return outcome.kind === 'done' ? encode(outcome.reply, false).slice(0, 200) : outcome.kind;
}

function stepsIn(source: string, budget = new Budget(5_000_000)): number {
  reply(source, holding(), budget);
  return budget.steps;
}

/** The steps of one more round of a loop. */
function stepsOf(body: string): number {
  const loop = (rounds: number) => stepsIn(`local s, t = ('x'):rep(16000), {} for i = 1, ${rounds} do ${body} end`);
  return loop(2) - loop(1);
}

it.each([
  [`i = i${' + i'.repeat(50)}`, 50],
  ["s = s .. 'x' s:sub(-1)", 1_000],
  ['i = t[s .. i]', 1_000],
  ["i = s .. i < 'a'", 1_000],
  ['tonumber(s, 16)', 1_000],
  ['s:upper()', 16_000],
  ['s:format()', 16_000],
  ["s:find('[%d%p%c]')", 100_000],
  ["s:find(s:sub(1, 4000) .. 'y' .. s:sub(1, 4000), 1, true)", 100_000],
  ["redis.acl_check_cmd('get', s)", 1_000],
  ["string.gsub('a', '.', s)", 1_000],
  ["cjson.encode(('/'):rep(1000))", 5_000],
  ["pcall(struct.unpack, 's', s)", 650],
  ['redis.error_reply(s)', 1_000],
  ["redis.call('publish', 'c', s)", 1_000],
  ["redis.call('setrange', 'k', 16000, 'x') redis.call('del', 'k')", 1_000],
  ["redis.call('setrange', 'k', 16000, 'x') redis.call('get', 'k'):sub(-1)", 1_000],
  ["redis.call('incrbyfloat', 'k', '0.1')", 400],
  ["redis.call('scan', 0, 'count', 500)", 2_000],
  ["redis.call('flushall') redis.call('set', s, 1) redis.call('keys', '*' .. ('x?'):rep(100) .. 'y*')", 40_000],
  ["redis.call('keys', ('[]'):rep(8000))", 40_000],
  ["redis.call('incrbyfloat', 'k', '1e4900')", 40_000],
  ["(''):find('[' .. s .. ']')", 4_000],
])('%s counts as more than %i steps', (body, least) => {
  expect(stepsOf(body)).toBeGreaterThan(least);
});

it.each(["s = s .. 'x'", 's:sub(i, i)'])('%s copies nothing, and is cheap', (body) => {
  expect(stepsOf(body)).toBeLessThan(20);
});

it.each([
  "for i = 1, 100 do redis.call('incr', 'k') end",
  "redis.call('incr', 'k') for i = 1, 2e5 do end",
])('%s moves off the main thread, with nothing changed, if it uses few steps but much time', (source) => {
  const replyAt = (msALook: number, cpuShare = 1, keyspace = holding()) => {
    let now = 0;
    const time = () => (now += msALook);
    return [
      reply(source, keyspace, shortBudget({ monotonic: time, cpu: () => cpuShare * now })),
      keyspace.get('k') !== undefined,
    ];
  };
  expect(replyAt(1)).toEqual(['$-1\r\n', true]);
  expect(replyAt(40)).toEqual(['overrun', false]);
  // Under a CPU quota slow work still leaves, but time in which the process was stopped is not the script's.
  expect(replyAt(200, 1 / 4)).toEqual(['overrun', false]);
  expect(replyAt(200, 1 / 1_000)).toEqual(['$-1\r\n', true]);
});

it.each([
  ['a costly pattern', [['KEYS', `*${'k?'.repeat(127)}y*`]]],
  ['writes into a long value', new Array(300).fill(['SETRANGE', 'k', '1000000', 'x'])],
  ['very large numbers', new Array(300).fill(['INCRBYFLOAT', 'k', '1e4900'])],
])('an EXEC with %s moves off the main thread when it exceeds its time budget', (_, parts: readonly (readonly string[])[]) => {
  const late = new Budget(250_000, undefined, () => true);
  const keyspace = holding(longKeys);
  expect(reply({ kind: 'exec', parts: [['SET', 'first', '1'], ...parts] }, keyspace, late)).toBe('overrun');
  expect([keyspace.get('first'), keyspace.get('k')]).toEqual([undefined, undefined]);
  expect(reply({ kind: 'exec', parts: [['KEYS', 'key:7k*y']] }, keyspace, late)).toBe('*1\r\n*0\r\n');
});

/** 100 strings of 1 MB, which take no memory until they are read. */
const unread = "local s, t = ('0'):rep(1e6), {} for i = 1, 100 do t[i] = s .. i end";

it.each([
  'math.max(unpack(t))',
  "struct.pack(('c1'):rep(100), unpack(t))",
])('%s stops partway through its arguments when the step budget runs out', (call) => {
  expect(stepsIn(`${unread} ${call}`, new Budget(250_000))).toBeLessThan(500_000);
});

it.each([
  "redis.call('mget', unpack(t))",
  "redis.acl_check_cmd('mget', unpack(t))",
  'cmsgpack.pack(unpack(t))',
])('%s fails instead of building a string above the maximum length', (call) => {
  expect(reply(`${unread} ${call}`)).toBe('overrun');
  expect(reply(`${unread} ${call}`, holding(), threadBudget())).toMatch(/^-ERR .*not enough memory/);
});

it('a worker thread checks its memory use when a script first reads a lazily concatenated string', () => {
  const looksOf = (source: string): number => {
    let looks = 0;
    stepsIn(source, new Budget(5_000_000, { depth: 200, mayContinue: () => ++looks > 0 }));
    return looks;
  };
  const made = "local t = {} for i = 1, 8 do t[i] = ('x'):rep(5e6) end";
  expect(looksOf(`${made} for i = 1, 8 do t[i]:byte() end`) - looksOf(made)).toBe(8);
});

it('finds a long substring after several near matches', () => {
  const source = "local a = ('a'):rep(300) return {(a .. 'c' .. a .. 'ab'):find(a .. 'b', 2, true)}";
  expect(reply(source)).toBe('*2\r\n:303\r\n:603\r\n');
});

// Replies of Redis.
it.each([
  ['local n=0 for i=1,1000000 do n=n+i end return n', ':500000500000\r\n'],
  ['local function f(n,s) if n==0 then return s end return f(n-1,s+n) end return f(50000,0)', ':1250025000\r\n'],
  [
    `return #cjson.decode('['..('{"id":12345,"name":"some name","tags":["a","b"],"ok":true,"n":1.5},'):rep(15000)..'1]')`,
    ':15001\r\n',
  ],
  [
    `math.randomseed(1) local r={} for n=1,150 do local t={}
     for i=1,n do local k=math.random(-3,n) if math.random(4)==1 then k='k'..k end
     t[k]=math.random(4)>1 and i or nil end
     r[#r+1]=#t for k in pairs(t) do r[#r+1]=k end end
     return redis.sha1hex(table.concat(r,','))`,
    '$40\r\ned33334734fd667f3846d498348fa045476d336c\r\n',
  ],
  [
    `math.randomseed(2) local r={} for n=0,60 do local t={}
     for i=1,n do t[i]={math.random(5),i} end
     table.sort(t,function(a,b) return a[1]<b[1] end)
     for i=1,n do r[#r+1]=t[i][2] end end
     return redis.sha1hex(table.concat(r,','))`,
    '$40\r\n4ec34416343994af8755988705dced4607ec0bc2\r\n',
  ],
  [
    `local t,m={},{} for i=1,300 do t[i]=i m['k'..i]=-i end
     local p=cmsgpack.pack(t,m,('x'):rep(300),('y'):rep(70000))
     return {redis.sha1hex(p),redis.sha1hex(cmsgpack.pack(cmsgpack.unpack(p)))}`,
    '*2\r\n$40\r\n75f500bd7bd8c32a8ecacb933f43815e2d2a6ddf\r\n$40\r\n73df6740138d588eb1c60b0a75c2761e13d623ee\r\n',
  ],
])("a medium script's step budget is enough for %s", (source, result) => {
  expect(reply(source)).toBe(result);
});

it.each([
  's',
  '{ok = s}',
  '{err = s}',
  '{big_number = s}',
  "{verbatim_string = {format = 'txt', string = s}}",
])('an oversized reply that repeats %s is refused', (element) => {
  const of = (count: number) => `local s, t = ('x'):rep(1e6), {} for i = 1, ${count} do t[i] = ${element} end return t`;
  expect(reply(of(9))).toBe('overrun');
  const small = () => keyspaceOver(new MapSource(), { limits: smallLimits });
  for (const count of [9, 600]) expect(reply(of(count), small(), threadBudget())).toMatch(/^-ERR reply of more than/);
});

it('the scripts of an EXEC share one step budget, and an overrun undoes only that EXEC', () => {
  const keyspace = holding();
  const long = scriptOf("redis.call('incr', 'k') for i = 1, 15e4 do end");
  const short = () => shortBudget(stillClock);
  expect(reply({ kind: 'exec', parts: [long] }, keyspace, short())).toBe('*1\r\n$-1\r\n');
  expect(reply({ kind: 'exec', parts: [['incr', 'k'], long, long, ['incr', 'k']] }, keyspace, short())).toBe('overrun');
  expect(keyspace.get('k')?.value).toBe('1');
});

it('an EXEC that lists keys repeatedly moves off the main thread with nothing changed', () => {
  const keyspace = holding();
  let now = 0;
  const budget = shortBudget({ monotonic: () => (now += 40), cpu: () => now });
  const parts = [['incr', 'k'], ...Array.from({ length: 100 }, () => ['keys', '*'])];
  expect([reply({ kind: 'exec', parts }, keyspace, budget), keyspace.get('k')]).toEqual(['overrun', undefined]);
});

it('an EXEC of cheap commands stays on the main thread, even past its time budget', () => {
  const late = new Budget(250_000, undefined, () => true);
  expect(reply({ kind: 'exec', parts: [['incr', 'k'], ['dbsize']] }, holding(), late)).toBe('*2\r\n:1\r\n:1001\r\n');
});

it('a command that overwrites many long values moves off the main thread when it exceeds its time budget', () => {
  const long = 'v'.repeat(1e6);
  const keyspace = keyspaceOver(new MapSource(Object.fromEntries(keys.map((key) => [key, long]))));
  const words = ['MSET', ...keys.slice(0, 100).flatMap((key) => [key, '1'])];
  expect(reply(words, keyspace, new Budget(250_000, undefined, () => true))).toBe('overrun');
});

it('an EXEC never builds a reply above the maximum string length', () => {
  const gets = Array.from({ length: 600 }, () => ['get', 'k']);
  expect(
    reply({ kind: 'exec', parts: [['set', 'k', 'x'.repeat(1e6)], ['dbsize'], ...gets] }, holding(), threadBudget()),
  ).toMatch(/^-UNKNOWN/);
});

it('the CPU time of one compilation does not count against the time budget, up to a limit', () => {
  let [now, count] = [0, 0];
  const { compile } = compiler;
  const spy = vi.spyOn(compiler, 'compile');
  onTestFinished(() => spy.mockRestore());
  const replyAfter = (compileMs: number, scripts: number) => {
    spy.mockImplementation((...args) => {
      now += compileMs;
      return compile(...args);
    });
    const parts = Array.from({ length: scripts }, () => scriptOf(`return redis.call('incr', 'new${count++}')`));
    return reply({ kind: 'exec', parts }, holding(), shortBudget({ monotonic: () => 4 * now, cpu: () => now }));
  };
  expect([replyAfter(90, 1), replyAfter(160, 1), replyAfter(50, 2)]).toEqual(['*1\r\n:1\r\n', 'overrun', 'overrun']);
});

it.each([
  "string.format, ('%s'):rep(#t), unpack(t)",
  'cmsgpack.pack, t',
  'cmsgpack.pack, unpack(t)',
  'cjson.encode, t',
  "string.gsub, s, '^.*', ('%0'):rep(#t)",
  "string.gsub, s, '^x', s:rep(16)",
  "struct.pack, ('c0'):rep(#t), unpack(t)",
  'table.concat, t',
])('pcall(%s) catches the error for an oversized string of any length', (call) => {
  const source = `local s, t = ('x'):rep(2^20), {} for i = 1, 600 do t[i] = s end return select(2, pcall(${call}))`;
  const budget = new Budget(1e9, { depth: 200, mayContinue: () => true });
  expect(reply(source, holding(), budget)).toMatch(/^\$\d+\r\n.*not enough memory: .* \d+ bytes; process the data/);
});

it('in a round, a script may take more steps than a command, but is still bound by the time budget', () => {
  const medium = (msALook = 0) => {
    let now = 0;
    const clock = { monotonic: () => (now += msALook), cpu: () => now };
    return shortBudget(clock, { scriptSteps: 2_500_000, scriptMs: 100 });
  };
  expect(reply('for i = 1, 2e6 do end', holding(), medium())).toBe('$-1\r\n');
  expect(reply('for i = 1, 3e6 do end', holding(), medium())).toBe('overrun');
  expect(reply('for i = 1, 2e6 do end', holding(), medium(3))).toBe('overrun');
  const budget = medium();
  expect(reply('return 1', holding(), budget)).toBe(':1\r\n');
  expect(() => budget.spend(300_000)).toThrow();
});
