/** Lua 5.1 as scripts of Redis use it. The recorded cases of test/redis/cases/lua.txt hold more of it. */
import { describe, expect, it } from 'vitest';
import { Budget, ScriptEnd } from '../../../src/execution/budget/budget.js';
import { compile } from '../../../src/execution/lua/compiler.js';
import { addLibraries } from '../../../src/execution/lua/library.js';
import { Machine } from '../../../src/execution/lua/machine.js';
import { LuaError, showNumber, type Value } from '../../../src/execution/lua/values.js';

function run(source: string, budget = new Budget(5_000_000)): Value[] {
  const machine = new Machine(budget);
  addLibraries(machine, { float: () => 0.5 });
  return compile(source, machine, 'test')([]);
}

it.each<[string, Value[]]>([
  ['local t = {} for i = 1, 3 do t[i] = function() return i end end return t[1](), t[2](), t[3]()', [1, 2, 3]],
  ['local n = 0 local function up() n = n + 1 return n end up() up() return n', [2]],
  ['local t = {10, 20, x = 1, [5] = 50} t[3] = 30 t[4] = 40 return #t, t[5], t.x', [5, 50, 1]],
  ['local t = {1, 2, 3} t[#t] = nil return #t', [2]],
  ['local s = 0 for k, v in pairs({1, 2, a = 3, b = 4}) do s = s + v end return s', [10]],
  ['local t = {a = 1, b = 2, c = 3} for k in pairs(t) do t[k] = nil end return next(t)', [undefined]],
  ['local i, t = 1, {} i, t[i] = i + 1, 20 return i, t[1], t[2]', [2, 20, undefined]],
  ['local a a, a = 1, 2 return a', [1]],
  ["return tonumber(' -inf '), tonumber('0x10'), tonumber('1x')", [Number.NEGATIVE_INFINITY, 16, undefined]],
  ['local t = {nil, 2, nil, 4, nil} return #t, table.maxn({1, [9] = 9}), unpack({nil, 2})', [2, 9, undefined, 2]],
  [
    `local m = {__add = function(a, b) return 'sum' end, __eq = function() return true end}
     m.__unm, m.__concat, m.__lt = function() return 'minus' end, function() return 'both' end, function() return 1 end
     local a, b = setmetatable({}, m), setmetatable({}, m)
     return a + 1, 1 + a, -a, a .. 'x', 'x' .. a, a == b, a ~= b, a < b, a == 1`,
    ['sum', 'sum', 'minus', 'both', 'both', true, false, true, false],
  ],
  ['return ("(x)"):find("%b()"), ("ab"):find("", 10)', [1, 3, 2]],
  ['return select(2, pcall(function() error(1e15) end))', ['test:1: 1e+15']],
  ['local t = {1, 2, 3, a = 4} for k in pairs(t) do t[k] = nil end return #t, next(t)', [0, undefined]],
  ['local t = setmetatable({}, {__index = function(_, k) return k .. "!" end}) return t.x', ['x!']],
  ['local a, b, c = (function() return 1, 2, 3 end)() return c, b, a', [3, 2, 1]],
  ['return (select(2, "a", "b", "c"))', ['b']],
  ['local t = {f = function(self, x) return self.n + x end, n = 5} return t:f(2)', [7]],
  ['return 2 ^ 3 ^ 2, -2 ^ 2, not 1 == 2, 1 .. 2 == "12", 10 / 4', [512, -4, false, true, 2.5]],
  ['local x = 1 do local x = 2 end return x', [1]],
  ['return string.format("%5s|%-5s|%q|%g|%.3f", "a", "b", "c\\n", 0.1, 1/3)', ['    a|b    |"c\\\n"|0.1|0.333']],
  ['return string.format("%d %05d %+d %.3d %x", -5.7, -42, 5, 7, -1)', ['-5 -0042 +5 007 ffffffffffffffff']],
  ['return string.format("%d", 1/0)', ['-9223372036854775808']],
  ['return ("a,b,,c"):gsub(",", ";")', ['a;b;;c', 3]],
  ['return ("abc"):gsub("", "-")', ['-a-b-c-', 4]],
  ['return ("  trim  "):match("^%s*(.-)%s*$")', ['trim']],
  ['return ("f(a(b)c)d"):match("%b()"), ("THE (quick) fox"):find("%((%a+)%)")', ['(a(b)c)', 5, 11, 'quick']],
  ['return ("k=v; x=y"):gsub("(%w+)=(%w+)", "%2=%1")', ['v=k; y=x', 2]],
  ['return [[long\nstring]], "\\65\\066", 0xff, 1e2, .5', ['long\nstring', 'AB', 255, 100, 0.5]],
  ['--[[ a\ncomment ]] return 1 -- end', [1]],
  [
    'local ok, e = pcall(function() local x = nil; return x.y end) return e',
    ["test:1: attempt to index local 'x' (a nil value)"],
  ],
  ['local t = {5, 2, 8} table.insert(t, 1, 9) table.remove(t, 2) return unpack(t)', [9, 2, 8]],
])('%s', (source, expected) => {
  expect(run(source)).toEqual(expected);
});

it('formats numbers as C does', () => {
  const shown = [0.1, 1 / 3, 1e100, -1.5, 123456789012345, 2 ** 53, 1e-5, 0.0001, 100, 5e-324, 0.5].map((n) =>
    showNumber(n),
  );
  expect(shown).toEqual([
    '0.1',
    '0.33333333333333',
    '1e+100',
    '-1.5',
    '1.2345678901234e+14',
    '9.007199254741e+15',
    '1e-05',
    '0.0001',
    '100',
    '4.9406564584125e-324',
    '0.5',
  ]);
});

describe('a script that', () => {
  it.each([
    ['never ends', 'while true do end'],
    ['never ends behind pcall', 'while true do pcall(error) end'],
    ['never ends after an argument that is no number', 'pcall(table.concat, {}, "", 0/0) while true do end'],
    ['turns a long string round', 'return ("x"):rep(16e6):reverse()'],
    ['calls itself for ever', 'local function f() return f() end return f()'],
    ['has a pattern that takes for ever', `return ("${'a'.repeat(60)}"):find("${'a*'.repeat(30)}b")`],
    ['packs a table that holds itself many times', 'local t = {} for i = 1, 9 do t[i] = t end cmsgpack.pack(t)'],
    ['inserts far before the first element', 'table.insert({}, -2e9, 1)'],
    ['keeps a large table just full', 'local t = {} for i = 1, 1e5 do t[-i] = 1 t[16383 - i] = nil end'],
    ['sorts with a function that never ends', 'table.sort({1, 2}, function() while true do end end)'],
  ])('%s is aborted', (_, source) => {
    expect(() => run(source)).toThrow(ScriptEnd);
  });

  it.each([
    ['makes a string without end', 'local s = "x" while true do s = s .. s end'],
    ['repeats a string too often', 'return ("x"):rep(1e10)'],
    ['is nested too deep', `return ${'('.repeat(10_000)}1${')'.repeat(10_000)}`],
    ['is no Lua', 'return }'],
  ])('%s gets an error', (_, source) => {
    expect(() => run(source, new Budget(5_000_000, { depth: 200, mayContinue: () => true }))).toThrow(LuaError);
  });
});
