/** How the kernel takes input in: cut anywhere, hostile, long, and much of it. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { cpuMs, minRatio } from '../../support/windows.js';
import { bytesOf, Harness, testOptions } from './harness.js';
import { atVersion } from './rounds.js';

const builds = ['debug', 'release'] as const;
/** Where the kernel's heap begins, in pages. */
const HEAP_BEGINS = 608;
const limits = { maxKey: 24, maxValue: 40, maxLine: 120, maxReply: 400, maxTransaction: 300, maxEntry: 400 };

function harness(build: (typeof builds)[number], options = {}): Harness {
  return atVersion(new Harness(new WasmStore({ ...testOptions(), ...options }, build)));
}

/** Every command, every error of a line, quotes and escapes, both ends of a line, a transaction. */
const script = [
  'SET a 1\r',
  'set "k\\u00e9y" "v \\"\\udcff\\" \\ud83d\\ude00" nx',
  'GET "k\\u00e9y"',
  'INCR a 41',
  'CAS a 42 "forty two"',
  '\t MGET  a\tb "c d" \r',
  'EXISTS a a b',
  'DEL a b a',
  '',
  'nonsense',
  'SET a',
  'GET "open',
  'GET "x"y',
  'GET "\\q"',
  'SET a b ZZ',
  'INCR a x',
  'KEYS a LIMIT 0',
  `GET ${'k'.repeat(25)}`,
  'BEGIN',
  'SET t 1',
  'INCR t',
  'GET t',
  'KEYS',
  'COMMIT',
  'KEYS LIMIT 5',
  'COUNT',
  'STATUS',
  'PING',
  'HELP GET',
  'ROLLBACK',
].join('\n');

describe.each(builds)('input to the %s kernel', (build) => {
  const whole = `${script}\n`;
  const expected = (() => {
    const h = harness(build, { limits });
    return h.send(h.open(), whole);
  })();

  test('gets exactly one reply per line', () => {
    expect(expected.match(/\n/g)?.length).toBe(whole.match(/\n/g)?.length);
  });

  test('gives the same replies if it arrives byte by byte', () => {
    const h = harness(build, { limits });
    const c = h.open();
    let replies = '';
    for (const byte of bytesOf(whole)) replies += h.send(c, Uint8Array.of(byte));
    expect(replies).toBe(expected);
  });

  test('gives the same replies wherever it is split, whether or not the first part is parsed on its own', () => {
    for (let at = 1; at < whole.length; at++) {
      const h = harness(build, { limits });
      const c = h.open();
      h.feed(c, whole.slice(0, at));
      if (at % 2 === 0) h.ingest();
      expect(h.send(c, whole.slice(at)), `split at ${at}`).toBe(expected);
      h.store.close(c);
    }
  });

  test('chunks from many connections may be interleaved in any order', () => {
    const h = harness(build, { limits: { ...limits, maxEntry: 1_000_000 } });
    const line = (c: number, i: number) => `SET k${c} ${i}\nGET k${c}\n`;
    const clients = Array.from({ length: 40 }, () => h.open());
    for (let i = 0; i < 30; i++) {
      for (const c of clients) {
        const text = line(c, i);
        const at = (i * 7 + c) % text.length;
        h.feed(c, text.slice(0, at));
        h.feed(c, text.slice(at));
      }
      if (i % 3 === 0) h.ingest();
    }
    h.run();
    const replies = Array.from({ length: 30 }, (_, i) => `OK\n"${i}"\n`).join('');
    for (const c of clients) expect(h.take(c)).toBe(replies);
  });

  test('arbitrary bytes never crash the kernel, and each line gets one reply', () => {
    const word = fc.oneof(
      fc.constantFrom(
        'SET',
        'GET',
        'DEL',
        'MGET',
        'INCR',
        'CAS',
        'KEYS',
        'LIMIT',
        'BEGIN',
        'COMMIT',
        'NX',
        '"',
        '"\\u',
        '\\',
        '"\\ud8',
      ),
      fc.constantFrom('a', 'b', '-1', '9223372036854775807', '"\\udc80"', '""', 'x'.repeat(30)),
      fc.uint8Array({ maxLength: 12 }).map((bytes) => Buffer.from(bytes).toString('latin1')),
    );
    const line = fc.array(word, { maxLength: 6 }).map((words) => words.join(' ').replaceAll('\n', ''));
    const lines = fc.array(line, { minLength: 1, maxLength: 25 });
    const cuts = fc.array(fc.nat(400), { maxLength: 6 });
    fc.assert(
      fc.property(lines, cuts, (all, places) => {
        const h = harness(build, { limits: { ...limits, maxLine: 8192 } });
        const c = h.open();
        const text = `${all.join('\n')}\n`;
        const ends = [...new Set([0, ...places.filter((at) => at < text.length), text.length])].sort((a, b) => a - b);
        ends.slice(1).forEach((end, i) => {
          h.feed(c, text.slice(ends[i]!, end));
          if (end % 3 === 0) h.ingest();
        });
        h.run();
        expect(h.take(c).match(/\n/g)?.length).toBe(all.length);
        h.store.close(c);
        h.run();
        expect(h.store.stats().transactions).toBe(0);
      }),
      { numRuns: 150 },
    );
  });

  test('a long line that arrives in small chunks is parsed in linear time', () => {
    const h = harness(build);
    const c = h.open();
    /** Processor time of a line of this many bytes, fed 64 at a time. */
    const cost = (bytes: number): number => {
      const line = bytesOf(`SET long ${'x'.repeat(bytes)}\n`);
      const ms = cpuMs(() => {
        for (let at = 0; at < line.length; at += 64) {
          h.store.feed(c, line.subarray(at, at + 64));
          h.store.ingest(1);
        }
      });
      h.run();
      expect(h.take(c)).toBe('OK\n');
      return ms;
    };
    // Work that grew with the square would cost 256 times as much.
    const limit = 16 * 4;
    const long = () => cost(960_000);
    expect(minRatio(limit, long, () => cost(60_000))).toBeLessThan(limit);
  });

  test('is parsed at once if it overflows the staging region', () => {
    const h = harness(build);
    const c = h.open();
    const lines = `SET a ${'v'.repeat(1_000)}\n`.repeat(9_000);
    h.feed(c, lines);
    expect(h.store.openCommands).toBeGreaterThan(0);
    h.run();
    expect(h.take(c)).toBe('OK\n'.repeat(9_000));
  });

  test('a DEL too large for any entry is refused, and leaves the open entry unchanged', () => {
    const h = harness(build);
    const [c, o] = [h.open(), h.open()];
    h.feed(o, 'SET a 1\n');
    h.ingest();
    const before = [h.store.openCommands, h.store.openBytes];
    h.feed(c, `DEL${' a'.repeat(3_000_000)}\n`);
    h.ingest();
    expect([h.store.openCommands, h.store.openBytes]).toEqual(before);
    expect(h.take(c)).toMatch(/^ERR too-large /);
    expect(h.send(c, 'EXISTS a\n')).toBe('(integer) 1\n');
  });

  test('escaped arguments decode to the same bytes when a held command is parsed again', () => {
    const h = harness(build);
    const c = h.open();
    // The SET waits for the GET, and the next GET for the SET.
    h.feed(c, 'GET b\nSET "\\u0061" "x\\n\\"y" "\\u0050X" 60000\nGET "\\u0061"\nMGET a "\\u0061"\n');
    h.ingest();
    expect(h.store.openCommands).toBe(0);
    h.run();
    expect(h.take(c)).toBe('(nil)\nOK\n"x\\n\\"y"\n["x\\n\\"y","x\\n\\"y"]\n');
  });

  test('a command with millions of arguments frees its memory afterwards, or is refused if memory is short', () => {
    const line = `MGET${' a'.repeat(3_000_000)}\n`;
    const large = harness(build);
    const c = large.open();
    large.send(c, 'MGET "\\u0061"\n');
    const before = large.store.stats().usedBytes;
    expect(large.send(c, line)).toMatch(/^ERR too-large reply /);
    expect(large.store.stats().usedBytes).toBeLessThan(before + 100_000);
    const small = new Harness(new WasmStore(testOptions(), build, HEAP_BEGINS + 600));
    const o = small.open();
    expect(small.send(o, line)).toMatch(/^ERR out-of-memory this node has no memory for more requests now; .*\n$/);
    expect(small.send(o, 'SET a 1\nMGET a b\n')).toBe('OK\n["1",null]\n');
  });

  test('a refused command leaves the open entry unchanged', () => {
    const h = harness(build, { limits });
    const [c, o] = [h.open(), h.open()];
    h.feed(o, 'SET a 1\n');
    h.ingest();
    const before = [h.store.openCommands, h.store.openBytes];
    const long = 'x'.repeat(41);
    const bad = [`CAS a ${long} b`, `CAS a b ${long}`, `DEL a ${long}`, `SET a b NO`, `INCR a 1.5`, 'CAS a b'];
    h.feed(c, bad.map((line) => `${line}\n`).join(''));
    h.ingest();
    expect([h.store.openCommands, h.store.openBytes]).toEqual(before);
    expect(h.take(c).match(/ERR/g)?.length).toBe(bad.length);
    h.run();
    expect(h.take(o)).toBe('OK\n');
  });
});
