/** What the stores themselves make of large strings: reads, steps, transactions, listings and changes. */
import { describe, expect, it } from 'vitest';
import type { Effect } from '../../../src/core/store/rounds.js';
import { defaultLimits, type Store } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Budget } from '../../../src/execution/budget/budget.js';
import { maxLimits } from '../../../src/execution/commands/limits.js';
import { effectsOf } from '../../../src/execution/executor/effects.js';
import { runRequest } from '../../../src/execution/executor/run-request.js';
import { LARGE_VERSION } from '../../../src/shared/protocol/data-versions.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { keyspaceOver } from '../../support/keyspace.js';
import { evalAll, Harness, testOptions } from './harness.js';
import { atVersion, play } from './rounds.js';

const text = 'abcdefghij'.repeat(10);
const quoted = `"${text}"`;

/** The effects of a command in an executor whose pages have 32 bytes. */
function effects(store: Store, ...program: string[]): Effect[] {
  const keyspace = keyspaceOver(store, { logTime: store.logTime, limits: { ...maxLimits, inlineBytes: 32 } });
  const outcome = runRequest({ program, permissions: 'all' }, keyspace, new Budget(Number.POSITIVE_INFINITY));
  return outcome.kind === 'done' ? effectsOf(outcome.changes) : expect.fail();
}

function start(store: Store) {
  const harness = atVersion(new Harness(store));
  const execute = (...args: string[]) => play(harness, [], effects(store, ...args));
  execute('SET', 'big', text);
  const [line, resp] = [harness.open(), store.kind === 'js' ? -1 : harness.open('resp')];
  const ask = (...lines: string[]) =>
    harness
      .send(line, `${lines.join('\n')}\n`)
      .split('\n')
      .slice(0, -1);
  const feed = (...commands: string[]) =>
    harness.feed(resp, commands.map((one) => respRequest(one.split(' '))).join(''));
  const replies = (): string => {
    harness.run();
    return harness.take(resp).replaceAll('\r\n', ' ').trim();
  };
  return { harness, store, execute, ask, feed, replies, resp };
}

const kernel = (limits = {}) => new WasmStore({ ...testOptions(), limits: { ...defaultLimits, ...limits } }, 'debug');

describe.each([
  ['the kernel', kernel],
  ['the twin', () => new JsStore(testOptions())],
])('%s', (_, make) => {
  it('ignores a large string below the data version that supports it', () => {
    const harness = atVersion(new Harness(make()), LARGE_VERSION - 1);
    play(harness, [], effects(harness.store, 'SET', 'big', text));
    expect(harness.store.read('big', 0)).toBeUndefined();
  });

  it('reads a large string on the line protocol, alone and between writes', () => {
    const { ask } = start(make());
    const reads = ['GET big', 'MGET none big'];
    expect(ask(...reads)).toEqual([quoted, `[null,${quoted}]`]);
    expect(ask('GET big STALE')[0]).toContain(quoted);
    expect(ask('SET a 1', ...reads, 'SET big small')).toEqual(['OK', quoted, `[null,${quoted}]`, 'OK']);
  });

  it('compares a large string in CAS, and refuses to INCR it', () => {
    const { ask } = start(make());
    expect(ask('INCR big')[0]).toMatch(/^ERR not-an-integer/);
    expect(ask(`CAS big ${text.slice(0, -1)}! x`, `CAS big ${text} x`, 'GET big')).toEqual(['(nil)', 'OK', '"x"']);
  });

  it('a transaction reads a large string as it was at BEGIN', () => {
    const { ask, execute } = start(make());
    execute('EXPIRE', 'big', '100');
    ask('BEGIN');
    execute('SETRANGE', 'big', '40', '!');
    expect(ask('GET big', 'PERSIST big', 'MGET big')).toEqual([quoted, '(integer) 1', `[${quoted}]`]);
    expect(ask(`CAS big ${text} x`, 'COMMIT').join()).toMatch(/^OK,ERR conflict/);
    expect(ask('BEGIN', 'INCR big', 'ROLLBACK')[1]).toMatch(/^ERR not-an-integer/);
    expect(ask('BEGIN', 'PERSIST big', 'COMMIT', 'GET big')[3]).toContain('j!b');
  });
});

describe('large strings in the kernel', () => {
  it('RANGE lists a large string, with a null value if it does not fit in the reply', () => {
    const { ask, execute } = start(kernel({ maxReply: 2_000 }));
    execute('SET', 'escaped', '\0'.repeat(400));
    execute('SET', 'long', 'x'.repeat(3_000));
    const entries = `[["big",${quoted}],["escaped",null],["long",null]],"next":null`;
    expect(ask('RANGE "" "" VALUES')[0]).toContain(entries);
    expect(ask('BEGIN', 'PEXPIRE big 900', 'RANGE "" "" VALUES', 'ROLLBACK')[2]).toContain(entries);
    expect(ask('ENTRY big')[0]).toContain(`[[${quoted},`);
    for (const read of ['GET long', 'MGET big long', 'ENTRY long'])
      for (const before of [[], ['SET a 1'], ['BEGIN']])
        expect(ask(...before, read, 'ROLLBACK').at(-2)).toMatch(/^ERR too-large reply/);
  });

  it('CHANGES reports a modified large string without its value', () => {
    const { ask, execute, store } = start(kernel());
    const { revision } = store.stats();
    execute('SETRANGE', 'big', '0', '!');
    expect(ask(`CHANGES AFTER ${revision} ""`)[0]).toContain('[["modify","big","string",');
  });

  it('passes a RESP read of a large string to the host, and keeps the reply order', () => {
    const { feed, replies } = start(kernel());
    feed('STRLEN none', 'GET big', 'STRLEN big', 'TYPE big', 'GETRANGE big 2 -30', 'MGET none big', 'GETEX big EX x');
    feed('DELEX big IF x', 'SET big small', 'STRLEN big');
    expect(replies()).toMatch(
      /^:0 \+GET big \+STRLEN big \+string \+GETRANGE big 2 -30 \+MGET none big -ERR value [^-]*-ERR Invalid.* \+OK :5$/,
    );
  });

  it('lets no later command of the connection overtake a read that was passed to the host', () => {
    const { harness, store, feed, replies, resp } = start(kernel());
    feed('GET big', 'EXISTS big', 'SET big small');
    store.ingest(0);
    store.sealReads();
    evalAll(store);
    store.drain({ output: () => expect.fail(), event() {} });
    store.pause(resp, true);
    store.pause(resp, false);
    expect([replies(), harness.write()]).toEqual(['', false]);
    store.release(resp);
    expect(replies()).toBe(':1 +OK');
  });

  it('passes APPEND and SETRANGE to the host, together with the writes after them', () => {
    const { feed, replies } = start(kernel());
    feed('SET a 1', 'APPEND a 2', 'SET a 3', 'SETRANGE a 0 4');
    expect(replies()).toBe('+OK +APPEND a 2 +SET a 3 +SETRANGE a 0 4');
  });

  it('passes a command to the host if it would return a large string', () => {
    const { feed, replies } = start(kernel({ maxValue: 50 }));
    feed('EXPIRE big 100', 'GETSET big x');
    expect(replies()).toBe(':1 +GETSET big x');
  });

  const long = 'x'.repeat(5_000);
  const bulk = `$5000 ${long}`;
  it.each([
    ['SET a 1,GET k,STRLEN k,GETRANGE k 0 1,MGET k a,SET k y', `+OK ${bulk} :5000 $2 xx *2 ${bulk} $1 1 +OK`],
    ['GETEX k EX 100,GETSET k y,GET k', `${bulk} ${bulk} $1 y`],
    ['SET k y IFEQ x,SET k y IFNE x GET,GETDEL k', `$-1 ${bulk} $1 y`],
    ['MULTI,STRLEN k,EXPIRE k 9,GETDEL k,EXEC', `+OK +QUEUED +QUEUED +QUEUED *3 :5000 :1 ${bulk}`],
  ])('the kernel answers %s, even above the reply size limit, if the value became a large string after parsing', (commands, expected) => {
    const { harness, execute, feed, replies } = start(kernel({ maxValue: 100, maxReply: 2_000 }));
    feed(...commands.split(','));
    harness.ingest();
    execute('SET', 'k', long);
    expect(replies()).toBe(expected);
  });
});
