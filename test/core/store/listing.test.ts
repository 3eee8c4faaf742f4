/** Listings: KEYS, COUNT with a prefix, and RANGE, which the kernel reads from its index of keys. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { decodePage, type Page } from '../../../src/client/strings.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { atVersion } from './rounds.js';

function started(): { h: Harness; c: number; send: (...lines: string[]) => string[] } {
  const h = atVersion(new Harness(new WasmStore(testOptions(), 'debug')));
  const c = h.open();
  return { h, c, send: (...lines) => lines.map((line) => h.send(c, `${line}\n`).slice(0, -1)) };
}

function fill(h: Harness, c: number, keys: readonly string[], line = (key: string) => `SET ${key} v\n`): void {
  for (let i = 0; i < keys.length; i += 1_000) {
    h.send(
      c,
      keys
        .slice(i, i + 1_000)
        .map(line)
        .join(''),
    );
  }
}

const numbered = (prefix: string, n: number) =>
  Array.from({ length: n }, (_, i) => `${prefix}${String(i).padStart(6, '0')}`);

function pageOf(reply: string): Page {
  const page = decodePage(Buffer.from(reply, 'latin1'));
  if (!page) expect.fail(`not a page: ${reply.slice(0, 100)}`);
  return page;
}

const words = fc
  .array(fc.constantFrom('a', 'b', '\\u0000', '\\udcfe', '\\udcff', 'é'), { maxLength: 4 })
  .map((all) => JSON.parse(`"${all.join('')}"`) as string);
/** A word in quotes, with the bytes that are no text as the protocol escapes them. */
const quoted = (word: string) =>
  JSON.stringify(word).replace(/[\u0080-\uffff]/g, (one) =>
    one === 'é' ? Buffer.from(one).toString('latin1') : `\\u${one.charCodeAt(0).toString(16)}`,
  );
const bytesOf = (word: string) =>
  Buffer.concat(
    [...word].map((one) => (/[\udc80-\udcff]/.test(one) ? Buffer.of(one.charCodeAt(0) & 0xff) : Buffer.from(one))),
  );

describe('listings', () => {
  test('KEYS AFTER resumes after a key, with or without a prefix', () => {
    const { send } = started();
    send('SET b 1', 'SET a 1', 'SET ab 1', 'SET ac 1', 'SET c 1', 'SET "" 1');
    expect(
      send('KEYS AFTER ab', 'KEYS AFTER ""', 'KEYS AFTER abb LIMIT 1', 'KEYS a AFTER a', 'KEYS a limit 1 after ab'),
    ).toEqual(['["ac","b","c"]', '["a","ab","ac","b","c"]', '["ac"]', '["ab","ac"]', '["ac"]']);
    // A key before the prefix leaves nothing out, one behind it leaves nothing.
    expect(send('KEYS b AFTER a', 'KEYS a AFTER b', 'KEYS AFTER c', 'KEYS AFTER')).toEqual(['["b"]', '[]', '[]', '[]']);
    expect(
      send('KEYS a AFTER', 'KEYS a REVERSE', 'KEYS AFTER a AFTER b', 'KEYS a b c', `KEYS AFTER ${'k'.repeat(65_537)}`),
    ).toEqual([
      ...['AFTER', 'REVERSE', 'AFTER', 'b'].map(
        (word) =>
          `ERR syntax KEYS takes AFTER and a key, and LIMIT and a number from 1 to 1000000, after the prefix, not "${word}"`,
      ),
      'ERR too-large key of 65537 bytes; the limit is 65536',
    ]);
  });

  test('COUNT counts the keys with a prefix', () => {
    const { h, c, send } = started();
    fill(h, c, [...numbered('a', 5_000), ...numbered('b', 3), 'c']);
    expect(send('COUNT a', 'COUNT a00001', 'COUNT b', 'COUNT d', 'COUNT ""', 'COUNT')).toEqual(
      [5_000, 10, 3, 0, 5_004, 5_004].map((n) => `(integer) ${n}`),
    );
  });

  test('RANGE returns a page of keys, the revision, and the start of the next page', () => {
    const { h, send } = started();
    send('SET a 1', 'SET b 2', 'SET c 3', 'SET d "4\\n"');
    const { revision } = h.store.stats();
    const page = (rest: string) => `{"revision":${revision},${rest}}`;
    expect(
      send('RANGE a c', 'RANGE "" ""', 'RANGE b "" LIMIT 2', 'RANGE a d REVERSE LIMIT 2', 'RANGE b "" VALUES reverse'),
    ).toEqual([
      page('"keys":["a","b"],"next":null'),
      page('"keys":["a","b","c","d"],"next":null'),
      page('"keys":["b","c"],"next":"d"'),
      page('"keys":["c","b"],"next":"b"'),
      page('"entries":[["d","4\\n"],["c","3"],["b","2"]],"next":null'),
    ]);
    expect(send('RANGE a b REVERSE', 'RANGE c a', 'RANGE x y VALUES', 'RANGE a b LIMIT 1')).toEqual([
      page('"keys":["a"],"next":null'),
      page('"keys":[],"next":null'),
      page('"entries":[],"next":null'),
      page('"keys":["a"],"next":null'),
    ]);
    const option = (word: string) =>
      `ERR syntax RANGE takes LIMIT and a number from 1 to 1000000, REVERSE, VALUES, REVISIONS, SIZES, STALE, FOLLOW and a prefix, and TABS and a key after the two keys, not "${word}"`;
    expect(send('RANGE a b LIMIT', 'RANGE a b LIMIT 0', 'RANGE a b VALUES VALUES', 'RANGE a b 5', 'RANGE a')).toEqual([
      ...['LIMIT', '0', 'VALUES', '5'].map(option),
      'ERR syntax usage: RANGE from to [LIMIT n] [REVERSE] [VALUES] [REVISIONS] [SIZES] [STALE] [FOLLOW prefix] [TABS key]',
    ]);
  });

  test('in a transaction, all pages come from the same snapshot', () => {
    const { h, c, send } = started();
    const keys = numbered('k', 3_000);
    fill(h, c, keys);
    const t = h.open();
    const ask = (line: string) => h.send(t, `${line}\n`).slice(0, -1);
    const { revision } = h.store.stats();
    expect(ask('BEGIN')).toBe('OK');
    const found: string[] = [];
    for (let next = 'k', round = 0; next !== ''; round++) {
      const page = pageOf(ask(`RANGE ${next} "" LIMIT 500`));
      expect(page.revision).toBe(revision);
      found.push(...page.entries.map(({ key }) => key.toString()));
      next = page.next?.toString() ?? '';
      send(`DEL ${keys[2_900 + round]} ${keys[round]}`, `SET k002${round}new v`);
    }
    expect(found).toEqual(keys);
    expect(ask('GET k000001')).toBe('"v"');
    expect(ask('COMMIT')).toBe('OK');
  });

  test('a transaction that has read a range commits only if the range has stayed as it was', () => {
    const { h, send } = started();
    const other = h.open();
    send('SET a1 1', 'SET a2 2', 'SET a3 3', 'SET b 4');
    /** Reads by these lines and writes a key, while another client does something. */
    const outcome = (reads: readonly string[], meanwhile: string): string => {
      expect(send('BEGIN')).toEqual(['OK']);
      for (const line of reads) pageOf(send(line)[0]!);
      expect(h.send(other, `${meanwhile}\n`)).not.toContain('ERR');
      const [written, committed] = send('SET out x', 'COMMIT');
      expect(written).toBe('OK');
      return committed!.slice(0, 27);
    };
    const conflict = 'ERR conflict key "a" has ch';
    expect(outcome(['RANGE a b'], 'PING')).toBe('OK');
    expect(outcome(['RANGE a b'], 'SET a4 new')).toBe(conflict);
    expect(outcome(['RANGE a b'], 'DEL a4')).toBe(conflict);
    expect(outcome(['RANGE a b'], 'DEL a2\nSET a22 new')).toBe(conflict);
    expect(outcome(['RANGE a b'], 'SET b 5\nSET 0 0')).toBe('OK');
    // An overwrite counts only if the value was read.
    expect(outcome(['RANGE a b'], 'SET a1 other')).toBe('OK');
    expect(outcome(['RANGE a b VALUES'], 'SET a1 another')).toBe(conflict);
    // A page that has ended early depends on what it has shown, and on nothing behind it.
    expect(outcome(['RANGE a b LIMIT 2'], 'DEL a3')).toBe('OK');
    expect(outcome(['RANGE a b LIMIT 1'], 'SET a11 new')).toBe(conflict);
    expect(outcome(['RANGE a b LIMIT 1 REVERSE'], 'SET a0 new')).toBe('OK');
    expect(outcome(['RANGE a b LIMIT 1 REVERSE'], 'SET a9 new')).toBe('ERR conflict key "a22" has ');
    expect(outcome(['RANGE x y', 'RANGE a b', 'RANGE b c'], 'SET a1 1\nDEL x')).toBe('OK');
    expect(outcome(['RANGE b c', 'RANGE a b'], 'DEL a1')).toBe(conflict);
  });

  test("a listing in a transaction includes the transaction's own writes in key order, and counts them toward LIMIT", () => {
    const { h, send } = started();
    send('SET b 1', 'SET d 2', 'SET f 3');
    const { revision } = h.store.stats();
    const page = (rest: string) => `{"revision":${revision},${rest}}`;
    expect(send('BEGIN', 'SET c own', 'DEL d', 'SET f new', 'SET g own', 'SET a own', 'DEL a')).toEqual([
      ...['OK', 'OK', '(integer) 1', 'OK', 'OK', 'OK', '(integer) 1'],
    ]);
    expect(send('KEYS', 'KEYS LIMIT 2', 'KEYS AFTER b LIMIT 2', 'KEYS AFTER c', 'KEYS d', 'COUNT', 'COUNT g')).toEqual([
      ...['["b","c","f","g"]', '["b","c"]', '["c","f"]', '["f","g"]', '[]', '(integer) 4', '(integer) 1'],
    ]);
    expect(
      send('RANGE a "" VALUES', 'RANGE a z LIMIT 2', 'RANGE a z REVERSE LIMIT 2', 'RANGE a f REVERSE', 'RANGE g ""'),
    ).toEqual([
      page('"entries":[["b","1"],["c","own"],["f","new"],["g","own"]],"next":null'),
      page('"keys":["b","c"],"next":"d"'),
      page('"keys":["g","f"],"next":"f"'),
      page('"keys":["c","b"],"next":null'),
      page('"keys":["g"],"next":null'),
    ]);
    expect(send('COMMIT', 'KEYS')).toEqual(['OK', '["b","c","f","g"]']);
  });

  test('a listing inside a transaction equals the listing after its COMMIT, for random writes', () => {
    const writes = fc.array(fc.tuple(words, fc.boolean()), { maxLength: 40, size: 'max' });
    const listing = fc.tuple(words, words, fc.integer({ min: 1, max: 9 }), fc.boolean());
    fc.assert(
      fc.property(writes, writes, fc.array(listing, { minLength: 1, maxLength: 6 }), (before, own, listings) => {
        const { send } = started();
        const apply = (all: readonly (readonly [string, boolean])[], value: string) =>
          send(...all.map(([key, isSet]) => (isSet ? `SET ${quoted(key)} ${value}` : `DEL ${quoted(key)}`)));
        apply(before, 'old');
        send('BEGIN');
        const lines = listings.flatMap(([from, to, limit, reverse]) => [
          `RANGE ${quoted(from)} ${quoted(to)} VALUES${reverse ? ' REVERSE' : ''}`,
          `RANGE ${quoted(from)} ${quoted(to)} LIMIT ${limit}${reverse ? ' REVERSE' : ''}`,
          `KEYS ${quoted(from)} LIMIT ${limit}`,
          `KEYS ${quoted(from)} AFTER ${quoted(to)}`,
          `COUNT ${quoted(from)}`,
        ]);
        // The next page may begin at a key that the transaction has deleted.
        const look = () => send(...lines).map((reply) => reply.replace(/"revision":\d+,|,"next":.*/g, ''));
        const seen: string[][] = [];
        for (const part of [own.slice(0, 5), own.slice(5)]) {
          apply(part, 'new');
          seen.push(look());
        }
        expect(send('COMMIT')).toEqual(['OK']);
        expect(seen[1]).toEqual(look());
      }),
      { numRuns: 100 },
    );
  });

  test('KEYS and COUNT in a transaction make COMMIT check the range that they scanned', () => {
    const { h, send } = started();
    const other = h.open();
    send('SET a1 1', 'SET a2 2', 'SET a3 3', 'SET b 4');
    /** Whether a transaction of these lines commits, although another client does something before its COMMIT. */
    const commits = (lines: readonly string[], meanwhile: string): boolean => {
      expect(send('BEGIN', ...lines).join()).not.toContain('ERR');
      expect(h.send(other, `${meanwhile}\n`)).not.toContain('ERR');
      const [committed] = send('COMMIT');
      if (committed !== 'OK') expect(committed).toMatch(/^ERR conflict /);
      return committed === 'OK';
    };
    for (const read of ['KEYS a', 'COUNT a', 'KEYS a LIMIT 3', 'KEYS', 'COUNT']) {
      for (const lines of [
        [read, 'SET out x'],
        ['SET out x', read],
      ]) {
        expect([lines, commits(lines, 'SET a22 new')]).toEqual([lines, false]);
        expect([lines, commits(lines, 'DEL a22')]).toEqual([lines, false]);
        expect([lines, commits(lines, 'SET a1 other')]).toEqual([lines, true]);
      }
    }
    expect(commits(['KEYS a LIMIT 2', 'SET out x'], 'SET a21 new\nDEL a3')).toBe(true);
    expect(commits(['KEYS a AFTER a1', 'SET out x'], 'DEL a1\nSET a0 new\nSET b 5')).toBe(true);
    expect(commits(['KEYS a AFTER a1', 'SET out x'], 'SET a11 new')).toBe(false);
    // An own write is no part of what the COMMIT expects, and hides no other one.
    expect(commits(['SET a5 own', 'SET a2 own', 'COUNT a'], 'PING')).toBe(true);
    expect(commits(['SET a4 own', 'COUNT a'], 'SET a4 theirs')).toBe(false);
    expect(commits(['DEL a5', 'KEYS a LIMIT 1', 'SET a00 x'], 'DEL a4')).toBe(true);
  });

  test('a transaction that writes can list 1,000,000 keys in all, before or after its writes', () => {
    const { h, c, send } = started();
    fill(h, c, numbered('k', 10_000));
    const many = /^ERR too-large a transaction that writes can list 1000000 keys in all/;
    const listings = Array<string>(100).fill('COUNT k');
    const lastReply = (...lines: string[]) => send('BEGIN', ...lines, 'ROLLBACK').at(-2);
    expect(send('BEGIN', ...listings, 'SET a 1', 'COMMIT', 'GET a').slice(-3)).toEqual(['OK', 'OK', '"1"']);
    expect(lastReply(...listings, 'RANGE k l LIMIT 1', 'SET a 2')).toMatch(many);
    expect(lastReply('SET a 2', ...listings)).toBe('(integer) 10000');
    expect(lastReply('SET a 2', ...listings, 'RANGE k l LIMIT 1')).toMatch(many);
    expect(send('BEGIN', ...listings, 'COUNT k', 'COMMIT').slice(-2)).toEqual(['(integer) 10000', 'OK']);
  });

  test('paging returns each key once, for any keys, limit and direction', () => {
    const sets = fc.uniqueArray(words, { maxLength: 60, size: 'max' });
    fc.assert(
      fc.property(
        sets,
        words,
        words,
        fc.integer({ min: 1, max: 7 }),
        fc.boolean(),
        (keys, from, to, limit, reverse) => {
          const { send } = started();
          send(...keys.map((key) => `SET ${quoted(key)} ${quoted(key)}`));
          const wanted = keys
            .map(bytesOf)
            .filter((key) => key.compare(bytesOf(from)) >= 0 && (to === '' || key.compare(bytesOf(to)) < 0))
            .sort(Buffer.compare);
          if (reverse) wanted.reverse();
          const found: Buffer[] = [];
          let [first, last] = [quoted(from), quoted(to)];
          for (let next: string | undefined = ''; next !== undefined; ) {
            const [reply] = send(`RANGE ${first} ${last} LIMIT ${limit} VALUES ${reverse ? 'REVERSE' : ''}`);
            const page = pageOf(reply!);
            expect(page.entries.length).toBeLessThanOrEqual(limit);
            for (const { key, value } of page.entries) {
              expect(value).toEqual(key);
              found.push(key);
            }
            next = /"next":("(?:[^"\\]|\\.)*")/.exec(reply!)?.[1];
            if (reverse) last = next ?? last;
            else first = next ?? first;
          }
          expect(found).toEqual(wanted);
        },
      ),
      { numRuns: 200 },
    );
  });

  test('a RANGE page examines a bounded number of keys, while KEYS continues until it is complete', () => {
    const { h, c, send } = started();
    const gone = numbered('k', 10_000);
    fill(h, c, [...gone, 'l1', 'l2']);
    // An open transaction still sees the deleted keys, so they stay in the index.
    const t = h.open();
    h.send(t, 'BEGIN\nGET k\n');
    fill(h, c, gone, (key) => `DEL ${key}\n`);
    const found: string[] = [];
    let pages = 0;
    for (let next = 'k'; next !== ''; pages++) {
      const page = pageOf(send(`RANGE ${next} "" LIMIT 5`)[0]!);
      found.push(...page.entries.map(({ key }) => key.toString()));
      next = page.next?.toString() ?? '';
    }
    expect(found).toEqual(['l1', 'l2']);
    expect(pages).toBeGreaterThan(2);
    expect(pages).toBeLessThan(20);
    expect(send('KEYS LIMIT 5', 'KEYS k LIMIT 5', 'COUNT k', 'COUNT l')).toEqual([
      '["l1","l2"]',
      '[]',
      '(integer) 0',
      '(integer) 2',
    ]);
  });

  test('a RANGE page ends at its size limit, and an oversized KEYS reply is an error', () => {
    const { h, c, send } = started();
    fill(h, c, numbered('k', 30), (key) => `SET ${key} ${'v'.repeat(300_000)}\n`);
    const page = pageOf(send('RANGE k "" VALUES')[0]!);
    expect(page.entries.length).toBe(4);
    expect(page.next?.toString()).toBe('k000004');
    fill(h, c, numbered('k'.repeat(60_000), 150));
    expect(send('KEYS kk')).toEqual([
      'ERR too-large reply of more than 8388608 bytes; read fewer keys at a time, or a long value in parts with GETRANGE',
    ]);
    expect(pageOf(send('RANGE kk ""')[0]!).entries.length).toBeLessThan(30);
  });

  test('a long KEYS or COUNT blocks no other client, and sees a consistent snapshot', () => {
    const { h, c } = started();
    const keys = numbered('k', 30_000);
    fill(h, c, keys);
    const [counts, lists, reads, writes] = [h.open(), h.open(), h.open(), h.open()];
    h.feed(counts, 'COUNT k\n');
    h.feed(lists, 'KEYS k LIMIT 1000000\n');
    h.ingest();
    expect(h.store.sealReads()).toBe(true);
    expect(h.store.evalReads()).toBe(true);
    for (let i = 0; i < 2; i++) expect(h.store.resumeReads()).toBe(false);
    h.drain();
    // They are in progress. Meanwhile keys come and go, and another client lists some.
    for (let i = 0; i < 3; i++) {
      h.feed(writes, `DEL ${keys[10_000 + i]} ${keys[29_000 + i]}\nSET k02${i} new\n`);
      h.ingest();
      expect(h.write()).toBe(true);
      expect(h.take(writes)).toBe('(integer) 2\nOK\n');
      h.feed(reads, 'KEYS k00000 LIMIT 2\n');
      h.ingest();
      expect(h.store.sealReads()).toBe(true);
      expect(h.store.evalReads()).toBe(true);
      for (let i = 0; i < 3; i++) h.store.resumeReads();
      h.drain();
      expect(h.take(reads)).toBe('["k000000","k000001"]\n');
    }
    expect(h.take(counts) + h.take(lists)).toBe('');
    h.run();
    expect(h.take(counts)).toBe('(integer) 30000\n');
    expect(h.take(lists)).toBe(`${JSON.stringify(keys)}\n`);
    expect(h.send(c, 'COUNT k\n')).toBe('(integer) 29997\n');
  });

  test('a slice lists at most 1,000 keys, which bounds the delay of writes however many clients list', () => {
    const { h, c } = started();
    fill(h, c, numbered('k', 3_000));
    const readers = Array.from({ length: 20 }, () => h.open());
    for (const reader of readers) h.feed(reader, 'KEYS k LIMIT 1000\n');
    h.ingest();
    expect(h.store.sealReads()).toBe(true);
    expect(h.store.evalReads()).toBe(true);
    for (let left = readers.length - 1; left >= 0; left--) {
      expect(h.store.resumeReads()).toBe(left === 0);
      h.drain();
      expect(readers.filter((reader) => h.take(reader) !== '').length).toBe(1);
    }
  });

  test('a listing that skips deleted or expired keys during a snapshot blocks no other client', () => {
    const { h, c } = started();
    const gone = 50_000;
    fill(h, c, numbered('a', gone));
    fill(h, c, numbered('b', gone), (key) => `SET ${key} v PX 1000\n`);
    fill(h, c, numbered('c', 9));
    h.store.snapshotBegin();
    fill(h, c, numbered('a', gone), (key) => `DEL ${key}\n`);
    h.logTime += 1_000;
    h.send(c, 'SET d v\n');

    const [lister, other] = [h.open(), h.open()];
    h.feed(lister, 'KEYS LIMIT 5\n');
    h.ingest();
    h.store.sealReads();
    expect(h.store.evalReads()).toBe(true);
    let rounds = 0;
    let listed = '';
    for (; listed === ''; rounds++) {
      h.store.snapshotNext(65_536);
      h.feed(other, `SET d ${rounds}\n`);
      h.ingest();
      expect(h.write()).toBe(true);
      h.feed(other, 'KEYS c LIMIT 1\n');
      h.ingest();
      expect(h.store.sealReads()).toBe(true);
      expect(h.store.evalReads()).toBe(true);
      for (let slice = 0; slice < 2; slice++) h.store.resumeReads();
      h.drain();
      expect(h.take(other)).toBe('OK\n["c000000"]\n');
      listed = h.take(lister);
    }
    expect(listed).toBe(`${JSON.stringify(numbered('c', 5))}\n`);
    // A slice examines 1,000 of the keys that are gone.
    expect(rounds).toBeGreaterThanOrEqual((2 * gone) / 2_000);
    h.store.snapshotEnd();
  });

  test('a listing in a transaction runs in slices, and ends with the transaction', () => {
    const { h, c, send } = started();
    fill(h, c, numbered('k', 5_000));
    const t = h.open();
    const begin = (lines: string): void => {
      expect(h.send(t, 'BEGIN\nSET k0 own\n')).toBe('OK\nOK\n');
      h.feed(t, lines);
      h.ingest();
      expect(h.store.resumeReads()).toBe(false);
      h.drain();
      expect(h.take(t)).toBe('');
    };
    begin('COUNT k\nDEL k0\nCOMMIT\n');
    // Another client writes between two slices. The transaction does not see that, but its COMMIT does.
    expect(send('SET k1 theirs')).toEqual(['OK']);
    expect(h.take(t)).toMatch(/^\(integer\) 5001\n\(integer\) 1\nERR conflict key "k" /);

    begin('KEYS k LIMIT 6000\nGET k0\nCOMMIT\nCOUNT k\n');
    h.store.rollBackIdle(Number.POSITIVE_INFINITY);
    h.run();
    const gone = 'ERR aborted the transaction was idle for too long and was rolled back; begin it again\n';
    expect(h.take(t)).toBe(`${gone.repeat(3)}(integer) 5001\n`);
    begin('KEYS k LIMIT 6000\n');
    h.store.close(t);
    h.run();
    expect(h.store.stats().transactions).toBe(0);
  });

  test('a client that disconnects or stops reading during its listing leaks nothing', () => {
    const { h, c } = started();
    fill(h, c, numbered('k', 20_000));
    const used = h.store.stats().reservedBytes;
    for (let round = 0; round < 200; round++) {
      const lister = h.open();
      h.feed(lister, 'KEYS k LIMIT 1000000\n');
      h.ingest();
      h.store.sealReads();
      h.store.evalReads();
      expect(h.store.resumeReads()).toBe(false);
      if (round % 2 === 0) h.store.pause(lister, true);
      h.store.resumeReads();
      h.store.close(lister);
      h.run();
    }
    expect(h.store.stats().reservedBytes).toBeLessThan(used + 20_000_000);
  });

  test('the JavaScript store reports which listing forms it does not support', () => {
    const h = new Harness(new JsStore(testOptions()));
    const c = h.open();
    const lacks = (what: string) =>
      `ERR unsupported this node runs with --store js, which does not have "${what}"; ask a node without that option\n`;
    expect(h.send(c, 'SET a 1\nKEYS a AFTER a\nKEYS after a LIMIT 1\nCOUNT a\nRANGE a b\nCOUNT\nKEYS a\n')).toBe(
      `OK\n${lacks('AFTER')}${lacks('after')}${lacks('COUNT prefix')}${lacks('RANGE')}(integer) 1\n["a"]\n`,
    );
  });
});
