/** What one script makes of its keys, and what its values become as a reply. */
import { createRequire } from 'node:module';
import { describe, expect, it } from 'vitest';
import type { Keyspace } from '../../../src/execution/commands/keyspace.js';
import { RecentTexts } from '../../../src/execution/executor/scripts/recent.js';
import { context, MapSource, scriptOf, smallLimits } from '../../support/keyspace.js';

// Node.js loads these itself. Under Vitest an import is undefined if the stack overflows while it is read.
const built = createRequire(new URL('../../../dist/execution/', import.meta.url));
const { Budget } = built('./budget/budget.js') as typeof import('../../../src/execution/budget/budget.js');
const { encode } = built(
  './commands/replies/reply.js',
) as typeof import('../../../src/execution/commands/replies/reply.js');
const executor = built('./commands/keyspace.js') as typeof import('../../../src/execution/commands/keyspace.js');
const { runRequest } = built(
  './executor/run-request.js',
) as typeof import('../../../src/execution/executor/run-request.js');

const newKeyspace = (): Keyspace =>
  new executor.Keyspace(new MapSource({ k: 'old' }), context({ limits: smallLimits }));
const threadBudget = () => new Budget(5_000_000, { depth: 1_000, mayContinue: () => true });

/** The reply, or the kind of another outcome. */
function reply(source: string, keyspace = newKeyspace(), budget = threadBudget()): string {
  const outcome = runRequest({ program: scriptOf(source), permissions: 'all' }, keyspace, budget);
  return outcome.kind === 'done' ? Buffer.from(encode(outcome.reply, false), 'latin1').toString('utf8') : outcome.kind;
}

it.each([
  ['return (""):rep(1/0)', '$0\r\n\r\n'],
  ['return {1/0, 0/0, 1e30, 2^53 + 2}', `*4\r\n${':-9223372036854775808\r\n'.repeat(3)}:9007199254740994\r\n`],
  ["return redis.status_reply('a\\r\\n+b')", '+a  +b\r\n'],
  [
    "return {redis.call('set', 'k', 1), redis.pcall('incr', 'k', 'k')}",
    '*2\r\n+OK\r\n-ERR Wrong number of args calling Redis command from script\r\n',
  ],
  ["return redis.error_reply('NO \\195\\164')", '-NO ä\r\n'],
])('%s gives one well-formed reply', (source, expected) => {
  expect(reply(source)).toBe(expected);
});

it('the cache for scripts and cursors keeps the newest entries within a byte limit', () => {
  const recent = new RecentTexts(3, 100);
  for (const name of 'abc') recent.add(name, name.repeat(30));
  recent.add('a', 'A'.repeat(30));
  recent.add('d', 'd');
  expect([...'abcd'].map((name) => recent.get(name)?.[0])).toEqual(['A', undefined, 'c', 'd']);
  recent.add('e', 'e'.repeat(60));
  expect([...'acde'].map((name) => recent.get(name)?.[0])).toEqual(['A', undefined, 'd', 'e']);
  recent.add('f', 'f'.repeat(101));
  expect(recent.get('f')).toBe(undefined);
});

describe('a script that the node aborts', () => {
  it.each([
    ['takes too many steps', 'while true do end', /^overrun$/],
    ['unpacks what is nested too deep', 'cmsgpack.unpack(string.char(145):rep(1e5))', /^-ERR Maximum call stack/],
    ['has a long pattern', 'local s = ("a"):rep(20000) return s:match(s)', /^-ERR Maximum call stack/],
    ['returns too much', 'return ("x"):rep(9e6)', /^-ERR reply of more than/],
  ])('changes nothing and affects no other script (the script %s)', (_, end, error) => {
    const keyspace = newKeyspace();
    expect(reply("return redis.call('set', 'k', 'first')", keyspace)).toBe('+OK\r\n');
    const writes = "redis.call('set', 'k', 'second') redis.call('del', 'k') redis.call('publish', 'c', 'm')";
    expect(reply(`${writes} ${end}`, keyspace)).toMatch(error);
    expect(reply("return redis.call('get', 'k')", keyspace)).toBe('$5\r\nfirst\r\n');
  });
});

describe('a script run sees no state from an earlier run', () => {
  const probe = `local ok, place = pcall(error, 'here', 3)
    return {cjson.encode(1/3), tostring({}), tostring(redis.call('get', 'none')), #KEYS, place, math.random(1e9),
      select(2, pcall(loadstring('error("x")', '=second'))), type(string.len), type(rawget(_G, 'x')), type(redis.x)}`;
  const probed = () => {
    const budget = threadBudget();
    const keyspace = new executor.Keyspace(new MapSource(), context({ random: { float: () => 0.25 } }));
    return [reply(probe, keyspace, budget), budget.steps];
  };

  it.each([
    'cjson.encode_number_precision(2)',
    'math.randomseed(7)',
    'redis.setresp(3)',
    'tostring({}) tostring({})',
    "KEYS[1] = 'mine'",
    "loadstring('return 1', '=first')",
    "pcall(rawset, _G, 'x', 1) pcall(rawset, redis, 'x', 1) pcall(setmetatable, redis, {__index = string})",
    "pcall(function() getmetatable('').__index.len = nil end) pcall(function() getmetatable(_G).__index = nil end)",
    'local function f() return 1 + f() end f()',
    'local function f() return f() end f()',
    'cmsgpack.unpack(string.char(145):rep(1e5))',
  ])('%s', (source) => {
    const before = probed();
    expect(before[0]).toMatch(/^\*10\r\n/);
    reply(source);
    expect(probed()).toEqual(before);
  });
});

describe('the cache of compiled scripts', () => {
  /** The steps of a run, and how often it has looked at the clock, which compiling does too. */
  function measure(source: string): { steps: number; looks: number } {
    let looks = 0;
    const budget = new Budget(5_000_000, undefined, () => ++looks < 0);
    expect(reply(source, newKeyspace(), budget)).toBe(':1\r\n');
    return { steps: budget.steps, looks };
  }
  const padded = (name: string | number, bytes: number) => `return 1 --${name}${'.'.repeat(bytes)}`;

  it('compiles a script once, but charges the same steps for every run', () => {
    const [first, second] = [measure(padded('once', 0)), measure(padded('once', 0))];
    expect(second.looks).toBeLessThan(first.looks);
    expect(second.steps).toBe(first.steps);
  });

  it('charges each run of a very long script for compiling it', () => {
    const [first, second] = [measure(padded('long', 1_010_000)), measure(padded('long', 1_010_000))];
    expect(first.steps).toBeGreaterThan(1_000_000);
    expect(second.steps).toBe(first.steps);
  });

  it('evicts the oldest scripts', () => {
    const first = measure(padded('oldest', 0));
    for (let i = 0; i < 10; i++) measure(padded(i, 900_000));
    expect(measure(padded('oldest', 0))).toEqual(first);
  });
});
