/** What one script makes of its keys, and what its values become as a reply. */
import { createRequire } from 'node:module';
import { describe, expect, it } from 'vitest';
import type { RespValue } from '../../src/protocol/resp-client.js';
import { Cursors } from '../../src/redis/listing/cursors.js';
import { Recent } from '../../src/redis/recent.js';
import { Atomic, type AtomicTools } from '../../src/redis/scripts/atomic.js';
import { View } from '../../src/redis/scripts/view.js';

// Node.js loads these itself. Under Vitest an import is undefined if the stack overflows while it is read.
const built = createRequire(new URL('../../dist/', import.meta.url));
const { Budget } = built('./lua/budget.js') as typeof import('../../src/lua/budget.js');
const { encode } = built('./redis/reply.js') as typeof import('../../src/redis/reply.js');
const { runScript } = built('./redis/scripts/program.js') as typeof import('../../src/redis/scripts/program.js');

const budget = () => new Budget(5_000_000, { depth: 1_000, mayGoOn: () => true });

/** A View of one key. */
function viewOf(value: string | null): View {
  const state = { values: new Map([['k', value]]), deadlines: new Map(), count: undefined, ranges: new Map() };
  return new View(state, 0, { random: { float: () => 0.5 }, cursors: new Cursors() });
}

function reply(source: string, view = viewOf(null)): string {
  const { reply } = runScript({ source, keys: [], args: [], isReadOnly: false, permissions: 'all' }, view, budget());
  return Buffer.from(encode(reply, false), 'latin1').toString('utf8');
}

it.each([
  ['return (""):rep(1/0)', '$0\r\n\r\n'],
  ['return {1/0, 0/0, 1e30, 2^53 + 2}', `*4\r\n${':-9223372036854775808\r\n'.repeat(3)}:9007199254740994\r\n`],
  ["return redis.status_reply('a\\r\\n+b')", '+a  +b\r\n'],
  [
    "return {redis.call('set', 'k', 1), redis.pcall('set', 'k', ('v'):rep(2^20 + 1))}",
    '*2\r\n+OK\r\n-ERR value of 1048577 bytes; the limit is 1048576\r\n',
  ],
  ["return redis.error_reply('NO \\195\\164')", '-NO ä\r\n'],
])('%s is one reply that clients can read', (source, expected) => {
  expect(reply(source)).toBe(expected);
});

it('scripts and cursors are kept up to a number of bytes, the newest ones', () => {
  const recent = new Recent(3, 100);
  for (const name of 'abc') recent.add(name, name.repeat(30));
  recent.add('a', 'A'.repeat(30));
  recent.add('d', 'd');
  expect([...'abcd'].map((name) => recent.get(name)?.[0])).toEqual(['A', undefined, 'c', 'd']);
  recent.add('e', 'e'.repeat(60));
  expect([...'acde'].map((name) => recent.get(name)?.[0])).toEqual(['A', undefined, 'd', 'e']);
  recent.add('f', 'f'.repeat(101));
  expect(recent.get('f')).toBe(undefined);
});

describe('a script that the node ends', () => {
  it.each([
    ['takes too many steps', 'while true do end', /^-ERR the script took too many steps/],
    ['unpacks what is nested too deep', 'cmsgpack.unpack(string.char(145):rep(1e5))', /^-ERR Maximum call stack/],
    ['has a long pattern', 'local s = ("a"):rep(20000) return s:match(s)', /^-ERR Maximum call stack/],
    ['returns too much', 'return ("x"):rep(9e6)', /^-ERR reply of more than/],
  ])('because it %s gets an error, and has changed nothing', (_, end, error) => {
    const view = viewOf('old');
    expect(reply("return redis.call('set', 'k', 'first')", view)).toBe('+OK\r\n');
    const writes = "redis.call('set', 'k', 'second') redis.call('del', 'k') redis.call('publish', 'c', 'm')";
    expect(reply(`${writes} ${end}`, view)).toMatch(error);
    expect(view.changes).toEqual([{ key: 'k', value: 'first', deadline: 'none', before: 'old' }]);
    expect(view.size).toBe(5);
  });
});

it('scripts whose changes are written do not run again, whatever fails after that', async () => {
  let written = 0;
  const answers: Readonly<Record<string, RespValue>> = { MGET: ['1'], EXEC: ['OK'] };
  const tools = {
    random: { float: () => 0.5 },
    now: () => 0,
    afterSoleTurn: async () => {},
    ask: async (...all: readonly (readonly string[])[]) => {
      written += all.filter(([name]) => name === 'EXEC').length;
      return all.map(([name]) => answers[name!] ?? 'OK');
    },
    publish: async () => {
      throw new Error('no way');
    },
  } as unknown as AtomicTools;
  const source = "redis.call('publish', 'c', 'm') return redis.call('incr', 'k')";
  const script = { source, keys: ['k'], args: [], isReadOnly: false, permissions: 'all' } as const;
  const atomic = new Atomic({
    use: (work) => work(tools),
    atLeader: async () => undefined,
    time: () => 0,
    sleep: async () => {},
  });
  const run = (view: View) => runScript(script, view, budget());
  const ends = await Promise.allSettled([1, 2].map(() => atomic.run({ keys: ['k'], run })));
  expect(ends.map(({ status }) => status)).toEqual(['rejected', 'rejected']);
  expect(written).toBe(1);
});
