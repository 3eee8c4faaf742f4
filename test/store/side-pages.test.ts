/** Pages with FOLLOW that are read in their place within an entry. A page that is sent alone is their model. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { WasmStore } from '../../src/store/wasm-store.js';
import { Harness, spillAll, testOptions } from './harness.js';

interface Page {
  readonly revision: number;
  readonly entries: [string, string | null][];
  readonly next: string | null;
}

function started(options: { arenas?: typeof spillAll } = {}, batchesPages = true) {
  const harness = new Harness(new WasmStore({ ...testOptions(), ...options }, 'debug'));
  if (batchesPages) harness.store.batchPages!();
  const slot = harness.open();
  const send = (lines: readonly string[], from = slot) =>
    harness
      .send(from, `${lines.join('\n')}\n`)
      .trimEnd()
      .split('\n');
  /** Also asserts that all lines were answered from one entry, without a read batch. */
  const sendInOneEntry = (lines: readonly string[], from = slot) => {
    harness.feed(from, `${lines.join('\n')}\n`);
    harness.ingest();
    expect(harness.held.has(from)).toBe(false);
    expect(harness.store.gatheredReads).toBe(0);
    harness.run();
    return harness.take(from).trimEnd().split('\n');
  };
  return { harness, slot, send, sendInOneEntry };
}

const page = (options = '') => `RANGE i/ i0 VALUES FOLLOW r/ ${options || 'LIMIT 20'}`;
const contentOf = (reply: string) => {
  const { entries, next } = JSON.parse(reply) as Page;
  return { entries, next };
};

describe.each([
  ['in the heap', {}],
  ['spilled', { arenas: spillAll }],
])('with values that are %s', (_, options) => {
  const name = fc.nat(70).map((n) => `${n}`.padStart(2, '0'));
  const write = fc.oneof(
    { weight: 3, arbitrary: fc.tuple(name, name).map(([key, id]) => `SET i/${key} ${id}`) },
    {
      weight: 3,
      arbitrary: fc.tuple(name, fc.nat(300)).map(([id, length]) => `SET r/${id} "\\"${'v'.repeat(length)}"`),
    },
    fc.tuple(fc.constantFrom('i', 'r'), name).map(([kind, key]) => `DEL ${kind}/${key}`),
  );
  const range = fc
    .tuple(name, name, fc.integer({ min: 1, max: 50 }), fc.constantFrom('', ' REVERSE'))
    .map(([from, to, limit, order]) => `RANGE i/${from} i/${to} VALUES FOLLOW r/ LIMIT ${limit}${order}`);

  test('a page between writes sees exactly those before it', () => {
    const lines = fc.array(fc.oneof(write, range), { maxLength: 100, size: 'max' });
    fc.assert(
      fc.property(fc.array(write, { minLength: 100, maxLength: 200 }), lines, (first, mixed) => {
        const together = started(options);
        const apart = started(options);
        for (const { send } of [together, apart]) send(first);
        const replies = together.sendInOneEntry(['SET a a', ...mixed]).slice(1);
        for (const [i, line] of mixed.entries()) {
          const [expected] = apart.send([line]);
          if (!line.startsWith('RANGE')) expect(replies[i]).toBe(expected);
          else expect(contentOf(replies[i]!).entries).toEqual(contentOf(expected!).entries);
        }
      }),
      { numRuns: 25 },
    );
  });

  test.each(['LIMIT 2', 'LIMIT 2 REVERSE', 'LIMIT 3', 'LIMIT 3 REVERSE'])('%s names the next page', (limit) => {
    const { send, sendInOneEntry } = started(options);
    const [, , , , , reply] = sendInOneEntry([
      'SET i/a a',
      'SET i/b b',
      'SET i/c c',
      'SET r/b B',
      'SET j j',
      page(limit),
    ]);
    expect(reply).toBe(send([page(limit)])[0]);
  });

  test.each([
    ['its bytes', 'v'.repeat(600_000)],
    ['its escapes', '\x01'.repeat(100_000)],
  ])('a page that another client has just filled is cut by %s', (_, value) => {
    for (const order of ['LIMIT 9', 'LIMIT 9 REVERSE']) {
      const { harness, send, sendInOneEntry } = started(options);
      send(['a', 'b', 'c', 'd'].map((key) => `SET i/${key} large`));
      harness.feed(harness.open(), `SET r/large ${value}\n`);
      const [, reply, after] = sendInOneEntry(['SET a a', page(order), 'GET a']);
      expect(contentOf(reply!).entries).toHaveLength(2);
      expect(reply === send([page(order)])[0]).toBe(true);
      expect(after).toBe('"a"');
    }
  });
});

test('a page has the revision of the write before it', () => {
  const replies = started().sendInOneEntry(['SET i/a a', page(), 'ENTRY i/a', 'SET i/b b', page()]);
  const [first, entry, second] = [1, 2, 4].map((i) => (JSON.parse(replies[i]!) as Page).revision);
  expect([first, second]).toEqual([entry, entry! + 1]);
});

test('a page ends after 2,048 keys that its entry has deleted', () => {
  const { harness, send, sendInOneEntry } = started();
  const keys = Array.from({ length: 3_000 }, (_, n) => `i/${1_000 + n}`);
  send(keys.map((key) => `SET ${key} a`));
  // This snapshot keeps the deleted keys in the index for the page that is sent alone.
  send(['BEGIN'], harness.open());
  harness.feed(harness.open(), `DEL ${keys.slice(1).join(' ')}\n`);
  const [, reply] = sendInOneEntry(['SET a a', page()]);
  expect(contentOf(reply!)).toEqual({ entries: [['i/1000', null]], next: 'i/3048' });
  expect(reply).toBe(send([page()])[0]);
});

test('a page leaves out what has expired when its entry is applied', () => {
  const { harness, send, sendInOneEntry } = started();
  send(['SET i/a a PX 100', 'SET i/b b', 'SET r/b B PX 100']);
  harness.logTime += 1_000;
  expect(contentOf(sendInOneEntry(['SET a a', page()])[1]!).entries).toEqual([['i/b', null]]);
});

test('a page and its targets are in the database of the connection', () => {
  const { harness, slot, send, sendInOneEntry } = started();
  harness.store.setDatabaseMode!('on');
  send(['SET i/z a', 'SET r/a zero']);
  harness.store.setDatabase!(slot, 3);
  const [, , , reply] = sendInOneEntry(['SET i/a a', 'SET i/b a', 'SET r/a three', page('LIMIT 1')]);
  expect(contentOf(reply!)).toEqual({ entries: [['i/a', 'three']], next: 'i/b' });
});

test('a page counts each of its targets once', () => {
  const { harness, sendInOneEntry } = started();
  const before = harness.store.commandStats!();
  sendInOneEntry(['SET i/a a', 'SET i/b b', 'SET r/a A', page()]);
  const after = harness.store.commandStats!();
  expect([after.hits - before.hits, after.misses - before.misses]).toEqual([1, 1]);
});

test('the page of a client that has left does not disturb the replies after it', () => {
  const { harness, slot } = started();
  const other = harness.open();
  harness.feed(slot, `SET i/a a\n${page()}\n`);
  harness.feed(other, `SET r/a A\n${page()}\n`);
  harness.ingest();
  harness.store.close(slot);
  harness.run();
  expect(contentOf(harness.take(other).split('\n')[1]!).entries).toEqual([['i/a', 'A']]);
});

test.each([
  ['a high limit', 1, page('LIMIT 257')],
  ['large targets', 20_000, page()],
  ['no FOLLOW', 1, 'RANGE i/ i0 VALUES LIMIT 20'],
])('a page with %s waits for the writes before it', (_, bytes, request) => {
  const { harness, slot, send } = started();
  send([`SET r/a ${'v'.repeat(bytes)}`, ...Array.from({ length: 9 }, (_, n) => `SET i/${n} a`)]);
  harness.feed(slot, `SET i/9 a\n${request}\n`);
  harness.ingest();
  expect(harness.held.has(slot)).toBe(true);
  harness.run();
  expect(contentOf(harness.take(slot).split('\n')[1]!).entries).toHaveLength(10);
});

test.each([
  ['by default, as the disks become full', false],
  ['with batching, once they are full', true],
])('a page is not refused with the write before it: %s', (_, batchesPages) => {
  const { harness, slot, send } = started({}, batchesPages);
  send(['SET i/a a', 'SET r/a A']);
  harness.store.acceptOnlyDeletions(batchesPages);
  harness.feed(slot, `DEL r/a\n${page()}\n`);
  harness.ingest();
  harness.store.giveUpOpen('disk-full');
  harness.run();
  const [refusal, reply] = harness.take(slot).split('\n');
  expect(refusal).toMatch(/^ERR disk-full/);
  expect(reply).toContain('"entries":[["i/a","A"]]');
});

test('an entry takes a bounded number of pages, and the others follow it', () => {
  const { harness, send } = started();
  send([`SET r/a ${'v'.repeat(5_000)}`, ...Array.from({ length: 20 }, (_, n) => `SET i/${n} a`)]);
  const slots = Array.from({ length: 100 }, () => harness.open());
  for (const slot of slots) harness.feed(slot, `SET a a\n${page()}\n`);
  harness.ingest();
  expect(harness.held.size).toBe(61);
  harness.run();
  for (const slot of slots) expect(contentOf(harness.take(slot).split('\n')[1]!).entries).toHaveLength(20);
});
