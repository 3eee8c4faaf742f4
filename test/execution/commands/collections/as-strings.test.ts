/** What the commands on strings and keys make of a collection, in a store alone. No client ever sees its head. */
import { describe, expect, it } from 'vitest';
import { noPages, pageKey, typeNames, ValueType } from '../../../../src/core/store/collections.js';
import { PinnedReader } from '../../../../src/core/store/pinned.js';
import type { Effect } from '../../../../src/core/store/rounds.js';
import type { Store } from '../../../../src/core/store/store.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { messages } from '../../../../src/shared/protocol/commands.js';
import { Harness, testOptions, textOf } from '../../../core/store/harness.js';
import { atVersion, play, put } from '../../../core/store/rounds.js';
import { atomic, list, step } from '../../../core/store/steps.js';

const id = 'id-of-it';
const head = `${id}secret`;
const page = pageKey(id, 0);
const wrong = messages.wrongType;
const wrongInResp = '-WRONGTYPE Operation against a key holding the wrong kind of value\r\n';
const headOf = (key: string, value: string, type: ValueType = ValueType.hash, deadline = 0): Effect => ({
  kind: 'put',
  key,
  value,
  deadline,
  type,
});

/** The key `h` holds a hash with a page and a deadline, and `s` a string. */
function started<S extends Store>(store: S) {
  const h = atVersion(new Harness(store));
  play(h, [], [headOf('h', head, ValueType.hash, 1e6), { kind: 'page', key: page, value: 'page' }, put('s', 'text')]);
  const slot = h.open();
  const lines = (...sent: string[]) => sent.map((line) => h.send(slot, `${line}\n`).slice(0, -1));
  return { store, h, slot, lines, held: () => store.read('h', store.logTime) };
}
const kernel = () => started(new WasmStore(testOptions()));
const twin = () => started(new JsStore(testOptions()));

describe.each([
  ['kernel', kernel],
  ['twin', twin],
])('the %s', (_, start) => {
  it('refuses string reads of a collection, including pipelined, session and transaction reads', () => {
    const { h, slot, lines, held } = start();
    const before = held();
    const reads = ['GET h', 'INCR h', `CAS h ${head} x`];
    expect(lines(...reads, 'GET h STALE')).toEqual(Array(4).fill(wrong));
    expect(lines('MGET h s', 'EXISTS h', 'KEYS', 'SET h x NX')).toEqual([
      '[null,"text"]',
      '(integer) 1',
      '["h","s"]',
      '(nil)',
    ]);
    expect(h.send(slot, 'SET a 1\nGET h\nMGET h s\n')).toBe(`OK\n${wrong}\n[null,"text"]\n`);
    expect(lines('BEGIN', ...reads, 'MGET h', 'ROLLBACK')).toEqual(['OK', wrong, wrong, wrong, '[null]', 'OK']);
    expect(lines('SESSION', 'SEQ 1 INCR h')[1]).toBe(wrong);
    expect(held()).toEqual(before);
    expect(lines('SET h 1', 'SEQ 1 INCR h', 'INCR h')).toEqual(['OK', wrong, '(integer) 2']);
  });

  it.each([
    [['PERSIST h']],
    [['BEGIN', 'PERSIST h', 'GET h', 'ROLLBACK', 'BEGIN', 'PERSIST h', 'MGET h', 'COMMIT']],
  ])("preserves a collection's type and pages through %j", (sent) => {
    const { store, lines, held } = start();
    expect(lines(...sent).join()).not.toContain('secret');
    expect([held(), store.page(page)]).toMatchObject([{ type: ValueType.hash, value: head, deadline: 0 }, 'page']);
  });

  it('fails a commit instead of writing back a stale collection head', () => {
    const { h, lines, held } = start();
    lines('BEGIN', 'PERSIST h');
    play(h, [], [headOf('h', `${id}newer`)]);
    expect([lines('COMMIT')[0], held()?.value]).toEqual([expect.stringMatching(/^ERR conflict/), `${id}newer`]);
  });

  it("stores a string if a transaction sets a collection's key after changing its TTL", () => {
    const { lines, held } = start();
    expect(lines('BEGIN', 'PERSIST h', 'SET h x', 'GET h', 'COMMIT').slice(3)).toEqual(['"x"', 'OK']);
    expect(held()).toMatchObject({ type: ValueType.string, value: 'x' });
  });
});

it('gives the same step results and the same trash in the kernel and its twin', () => {
  const later = { deadline: { ttl: 5_000 } } as const;
  const operations = [
    step('h', { gives: 'value', does: 'delete' }),
    step('h', { if: 'absent', does: { splice: 'x' } }),
    step('h', later),
    atomic(['s', { if: 'absent' }], ['h', { if: { equal: head } }], ['s', { does: 'delete' }]),
    list([], step('h', { gives: 'length' }), step('h', { if: { different: '' }, does: 'delete' })),
    list(
      [],
      step('h', later),
      step('h', { does: { add: 1n } }),
      step('g', { does: 'delete' }),
      step('h', { does: 'delete' }),
    ),
  ];
  const [ofKernel, ofTwin] = [kernel(), twin()].map(({ h, store }) => {
    play(h, [], [headOf('g', 'other-id', ValueType.list)]);
    return operations.map((operation) => [textOf(store.run(operation)).trim(), store.stats().stateHash]);
  });
  expect(ofKernel).toEqual(ofTwin);
  expect(ofKernel!.map(([reply]) => reply)).toEqual([
    wrong,
    wrong,
    'OK',
    wrong,
    `[${wrong},${wrong}]`,
    `[OK,${wrong},OK,OK]`,
  ]);
});

describe('the kernel', () => {
  it('refuses value conditions and ENTRY on a collection', () => {
    const { h, slot, lines } = kernel();
    const sent = ['ENTRY s h', `SET h x IFEQ ${head}`, `DELEX h IFEQ ${head}`, 'INCR h PX 5'];
    expect(lines(...sent, `ATOMIC IFVALUE h ${head} DEL s`)).toEqual(Array(5).fill(wrong));
    expect(lines('BEGIN', ...sent, 'ROLLBACK')).toEqual(['OK', ...Array(4).fill(wrong), 'OK']);
    expect(lines('BEGIN', 'DEL s', `COMMIT IFVALUE h ${head}`)).toEqual(['OK', '(integer) 1', wrong]);
    expect(h.send(slot, 'SET a 1\nENTRY h\nGET s\n')).toBe(`OK\n${wrong}\n"text"\n`);
  });

  it('omits a collection from listings with values, even after a transaction has changed its TTL', () => {
    const { lines, held } = kernel();
    const range = 'RANGE "" "" VALUES LIMIT 1';
    const replies = lines(range, 'BEGIN', 'EXPIRE h 5', range, 'KEYS', 'PTTL h', 'COMMIT', 'COUNT');
    for (const at of [0, 3]) expect(JSON.parse(replies[at]!).entries).toEqual([['s', 'text']]);
    expect(replies.slice(4)).toEqual(['["h","s"]', '(integer) 5000', 'OK', '(integer) 2']);
    expect(held()).toMatchObject({ type: ValueType.hash, value: head, deadline: expect.closeTo(5_000, -2) });
  });

  it('answers WRONGTYPE in RESP, also in MULTI', () => {
    const { h, held } = kernel();
    const slot = h.open('resp');
    const ask = (...sent: string[]) => h.send(slot, `${sent.join('\r\n')}\r\n`);
    const reads = ['GET h', 'STRLEN h', 'GETRANGE h 0 -1', 'GETSET h x', 'GETDEL h', 'GETEX h PERSIST', 'GETEX h EX 0'];
    const sent = [...reads, 'SET h x GET', 'SET h x IFNE y', 'DECR h'];
    const before = held();
    const replies = `${wrongInResp.repeat(sent.length)}*2\r\n$-1\r\n$4\r\ntext\r\n`;
    expect(ask(...sent, 'MGET h s')).toBe(replies);
    expect(ask('MULTI', ...sent, 'MGET h s', 'EXEC').split('*11\r\n')[1]).toBe(replies);
    expect(held()).toEqual(before);
    expect(ask('MULTI', 'EXPIRE h 9', 'GET h', 'EXEC')).toContain(`:1\r\n${wrongInResp}`);
    expect(ask('WATCH h', 'TYPE h', 'TYPE s', 'TYPE none')).toBe('+OK\r\n+hash\r\n+string\r\n+none\r\n');
    play(h, [], [headOf('h', head)]);
    expect(ask('MULTI', 'DEL s', 'EXEC')).toBe('+OK\r\n+QUEUED\r\n*-1\r\n');
  });

  it.each([1, 2, 3, 4, 5] as const)('reports the name of value type %d in TYPE and CHANGES', (type) => {
    const { h, store, lines } = kernel();
    const { revision } = store.stats();
    play(h, [], [headOf('k', `${noPages}secret`, type)]);
    const name = typeNames[type];
    expect(JSON.parse(lines(`CHANGES AFTER ${revision} k`)[0]!).changes).toEqual([
      ['modify', 'k', name, store.revisionOf('k', 0)],
    ]);
    const replies = h.send(h.open('resp'), `TYPE k\r\nCHANGES AFTER ${revision} k\r\n`);
    expect(replies).toMatch(
      new RegExp(`^\\+${name}\r\n.*modify\r\n\\$1\r\nk\r\n\\$${name.length}\r\n${name}\r\n`, 's'),
    );
  });

  it('shows a pinned reader the heads and pages as of its revision', () => {
    const { h, store } = kernel();
    const pin = store.pin(store.logTime);
    play(h, [], [put('h', 'string'), put(page, 'a key of a user'), { kind: 'page', key: page, value: null }]);
    while (store.sweep());
    const reader = new PinnedReader(pin.state, store.newReaderSlot());
    expect(reader.read('h')).toMatchObject({ type: ValueType.hash, value: head });
    expect([reader.page(page), reader.read(page), reader.page(pageKey(id, 1))]).toEqual(['page', undefined, undefined]);
    expect([reader.keys('', '', 9), pin.release()]).toEqual([['h', 's'], true]);
  });
});
