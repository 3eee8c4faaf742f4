/** All work of a script counts as steps, so that it leaves the node's thread in time. */

import { expect, it } from 'vitest';
import { Budget } from '../../src/lua/budget.js';
import type { Client } from '../../src/node/clients/client.js';
import { Cursors } from '../../src/redis/listing/cursors.js';
import type { Tools } from '../../src/redis/listing/listing.js';
import { exec } from '../../src/redis/multi.js';
import { encode } from '../../src/redis/reply.js';
import { Atomic, type AtomicTools, type Work } from '../../src/redis/scripts/atomic.js';
import { runProgram, runScript, shortBudget } from '../../src/redis/scripts/program.js';
import { overrun } from '../../src/redis/scripts/run.js';
import { View } from '../../src/redis/scripts/view.js';

const keys = Array.from({ length: 1_000 }, (_, i) => `key:${i}`).sort();
const longKeys = keys.slice(0, 50).map((key) => key + 'k'.repeat(60_000));

function viewOf(): View {
  const state = { values: new Map([['k', null]]), deadlines: new Map(), count: 0, ranges: new Map([['', keys]]) };
  return new View(state, 0, { random: { float: () => 0.5 }, cursors: new Cursors() });
}

const run = (source: string, view = viewOf(), budget = new Budget(5_000_000)) =>
  runScript({ source, keys: [], args: [], isReadOnly: false, permissions: 'all' }, view, budget);
const reply = (source: string, view = viewOf()) => encode(run(source, view).reply, false).slice(0, 200);

/** The steps of one more round of a loop. */
function stepsOf(body: string): number {
  const loop = (rounds: number) => run(`local s, t = ('x'):rep(16000), {} for i = 1, ${rounds} do ${body} end`).steps;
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
  ["redis.call('setrange', 'k', 16000, 'x')", 1_000],
  ["redis.call('incrbyfloat', 'k', '0.1')", 400],
  ["redis.call('scan', 0)", 1_000],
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
])("%s leaves the node's thread if its few steps take long, and has changed nothing", (source) => {
  const replyAt = (msALook: number, view = viewOf()) => {
    let now = 0;
    const time = () => (now += msALook);
    return [run(source, view, shortBudget(time)).reply, view.get('k') !== null];
  };
  expect(replyAt(1)).toEqual([null, true]);
  expect(replyAt(40)).toEqual([overrun, false]);
});

it.each([
  ['a costly pattern', [['KEYS', `*${'k?'.repeat(127)}y*`]]],
  ['writes into a long value', new Array(300).fill(['SETRANGE', 'k', '1000000', 'x'])],
  ['very large numbers', new Array(300).fill(['INCRBYFLOAT', 'k', '1e4900'])],
])("an EXEC with %s leaves the node's thread when it is late", (_, parts: readonly (readonly string[])[]) => {
  const late = new Budget(250_000, undefined, () => true);
  const view = new View(
    { values: new Map([['k', null]]), deadlines: new Map(), count: 0, ranges: new Map([['', longKeys]]) },
    0,
    viewOf().tools,
  );
  expect(runProgram({ parts, permissions: 'all' }, view, late).reply).toBe(overrun);
  expect(view.changes).toEqual([]);
  expect(runProgram({ parts: [['KEYS', 'k*y']], permissions: 'all' }, view, late).reply).toEqual([[]]);
});

/** 100 strings of 1 MB, which take no memory until they are read. */
const unread = "local s, t = ('0'):rep(1e6), {} for i = 1, 100 do t[i] = s .. i end";

it.each([
  'math.max(unpack(t))',
  "struct.pack(('c1'):rep(100), unpack(t))",
])('%s ends amid its arguments when the steps are used up', (call) => {
  expect(run(`${unread} ${call}`, viewOf(), new Budget(250_000)).steps).toBeLessThan(500_000);
});

it.each([
  "redis.call('mget', unpack(t))",
  "redis.acl_check_cmd('mget', unpack(t))",
  'cmsgpack.pack(unpack(t))',
])('%s does not copy more than a string can hold', (call) => {
  expect(reply(`${unread} ${call}`)).toMatch(/^-ERR .*not enough memory/);
});

it('a thread checks its memory while strings are read whose steps were counted long before', () => {
  const looksOf = (source: string): number => {
    let looks = 0;
    run(source, viewOf(), new Budget(5_000_000, { depth: 200, mayGoOn: () => ++looks > 0 }));
    return looks;
  };
  const made = "local t = {} for i = 1, 8 do t[i] = ('x'):rep(5e6) end";
  expect(looksOf(`${made} for i = 1, 8 do t[i]:byte() end`) - looksOf(made)).toBe(8);
});

it('a long text is found behind places where it nearly is', () => {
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
])('the steps of a medium script are enough for %s', (source, result) => {
  expect(reply(source)).toBe(result);
});

it.each([
  's',
  '{ok = s}',
  '{err = s}',
  '{big_number = s}',
  "{verbatim_string = {format = 'txt', string = s}}",
])('a reply of many times %s is refused', (element) => {
  const of = (count: number) => `local s, t = ('x'):rep(1e6), {} for i = 1, ${count} do t[i] = ${element} end return t`;
  expect(reply(of(9))).toMatch(/^-ERR reply of more than/);
  expect(reply(of(600))).toMatch(/^-ERR reply of more than/);
});

let clock = (): number => 0;

/** The start of the reply to an EXEC of these commands. */
async function execOn(view: View, ...commands: readonly (readonly string[])[]): Promise<string> {
  const atomic = { time: () => clock(), run: async (work: Work) => work.run(view).reply };
  const tools = { permissions: 'all', scripts: { source: () => '' }, atomic } as unknown as Tools;
  const words = commands.flatMap((command) => [String.fromCharCode(command.length, 0, 0, 0), ...command]);
  return (
    await exec(
      ['exec', '', ...words],
      { version: 2 } as Client,
      (work) => work(tools),
      () => null,
    )
  ).slice(0, 200);
}

it('the scripts of an EXEC share their steps, and take back that EXEC alone', async () => {
  const view = viewOf();
  const long = ['eval', "redis.call('incr', 'k') for i = 1, 15e4 do end", '0'];
  expect(await execOn(view, long)).toBe('*1\r\n$-1\r\n');
  expect(await execOn(view, ['incr', 'k'], long, long, ['incr', 'k'])).toBe(encode(overrun, false));
  expect(view.get('k')).toBe('1');
});

it("an EXEC that lists keys again and again leaves the node's thread, and has changed nothing", async () => {
  const view = viewOf();
  let now = 0;
  clock = () => (now += 10);
  const reply = await execOn(view, ['incr', 'k'], ...Array.from({ length: 100 }, () => ['randomkey']));
  clock = () => 0;
  expect([reply, view.get('k')]).toEqual([encode(overrun, false), null]);
});

it("an EXEC that lists keys once stays on the node's thread, however long its other commands take", async () => {
  let now = 0;
  clock = () => (now += 1_000);
  const reply = await execOn(viewOf(), ['incr', 'k'], ['dbsize']);
  clock = () => 0;
  expect(reply).toBe('*2\r\n:1\r\n:1\r\n');
});

it('a View lists its keys once while nothing changes', () => {
  const view = viewOf();
  view.begin('all');
  expect(view.keys('')).toBe(view.keys(''));
  const mark = view.begin('all');
  view.set('k', '1', 'none');
  expect(view.keys('')).toContain('k');
  view.undo(mark);
  expect(view.keys('')).toEqual(keys);
  view.clear();
  expect(view.keys('')).toEqual([]);
  view.undo(mark);
  expect([view.keys(''), view.keys('key:99')]).toEqual([keys, keys.filter((key) => key.startsWith('key:99'))]);
  view.begin('none');
  expect(view.keys('key:99')).toEqual([]);
});

it('an EXEC of very many commands and one of the node sends them to the kernel in parts', async () => {
  const sizes: number[] = [];
  const exchange: Tools['exchange'] = async (...commands) => {
    sizes.push(commands.length);
    return ['*-1\r\n'];
  };
  const tools = { ask: async () => [], exchange } as unknown as Tools;
  const command = (...words: readonly string[]) => [String.fromCharCode(words.length, 0, 0, 0), ...words];
  const words = Array.from({ length: 200_000 }, () => command('incr', 'n')).flat();
  const all = ['exec', '', ...words, ...command('publish', 'c', 'done')];
  await exec(
    all,
    { version: 2 } as Client,
    (work) => work(tools),
    () => null,
  );
  expect(sizes.reduce((sum, size) => sum + size)).toBe(200_002);
});

it('an EXEC makes no reply that is longer than a string can be', async () => {
  const gets = Array.from({ length: 600 }, () => ['get', 'k']);
  expect(await execOn(viewOf(), ['set', 'k', 'x'.repeat(1e6)], ['dbsize'], ...gets)).toMatch(/^-UNKNOWN/);
});

it.each(['abcd', 'aaaa'])('the node pauses between long scripts on the keys %s', async (names) => {
  const events: string[] = [];
  const ask: AtomicTools['ask'] = async (...commands) => commands.map(([name]) => (name === 'MGET' ? [null] : 'OK'));
  const atomic = new Atomic({
    use: (work) => work({ ask, now: () => 0, random: { float: () => 0.5 } } as AtomicTools),
    atLeader: async () => undefined,
    time: () => 100 * events.length,
    sleep: () => new Promise(setImmediate).then(() => void events.push('pause')),
  });
  const work = () => ({ reply: events.push('run'), messages: [], steps: 0 });
  await Promise.all([...names].map((key) => atomic.run({ keys: [key], run: work })));
  expect(events.join(' ')).toBe('run pause run pause run pause run');
});
