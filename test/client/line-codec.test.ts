import { randomBytes } from 'node:crypto';
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { encodeLine, parseReply, ServerError, type Word } from '../../src/client/line-codec.js';
import { LineSplitter } from '../../src/client/lines.js';
import { JsStore } from '../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../src/core/store/wasm-store.js';
import { quote } from '../../src/shared/base/quote.js';
import { Harness, testOptions } from '../core/store/harness.js';
import { cpuMs, minRatio } from '../support/windows.js';

/** Sends a command to a store like a node, and returns its reply. */
function ask(harness: Harness, slot: number, ...words: Word[]) {
  const reply = harness.send(slot, encodeLine(words));
  expect(reply.endsWith('\n')).toBe(true);
  return parseReply(Buffer.from(reply.slice(0, -1), 'latin1'));
}

const word = fc.oneof(fc.uint8Array({ maxLength: 40 }), fc.string({ unit: 'binary', maxLength: 40 }));

describe('arguments', () => {
  it.each([JsStore, WasmStore])('arbitrary bytes and characters round-trip through a %o', (AnyStore) => {
    const harness = new Harness(new AnyStore(testOptions()));
    const slot = harness.open();
    fc.assert(
      fc.property(word, word, (key, value) => {
        expect(ask(harness, slot, 'SET', key, value)).toEqual({ kind: 'text', text: 'OK' });
        expect(ask(harness, slot, 'GET', key)).toEqual({ kind: 'value', value: Buffer.from(value as Uint8Array) });
        expect(ask(harness, slot, 'MGET', key)).toEqual({ kind: 'list', list: [Buffer.from(value as Uint8Array)] });
      }),
      { numRuns: 500 },
    );
  });

  it('need no quotes when they are plain', () => {
    expect(encodeLine(['SET', 'user:1', 'a"b', Buffer.from('é')]).toString()).toBe('SET user:1 a"b é\n');
  });

  it('are quoted if they are empty, or have a blank, a leading quote or a control character', () => {
    const line = encodeLine(['SET', 'a b', '', '"x', 'l\nf', Buffer.from('t\t\\"')]).toString();
    expect(line).toBe('SET "a b" "" "\\"x" "l\\nf" "t\t\\\\\\""\n');
  });

  it('refuse a lone surrogate', () => {
    expect(() => encodeLine(['\ud800'])).toThrow('half of a surrogate pair');
  });
});

describe('a value of 1 MiB', () => {
  const size = 1_048_576;
  it.each([
    ['random bytes', randomBytes(size)],
    ['zeros', Buffer.alloc(size)],
    ['bytes that are no text', Buffer.alloc(size, 0xff)],
    ['newlines', Buffer.alloc(size, '\n')],
  ])('takes less than three times as long to encode and decode as with JSON: %s', (_, value) => {
    const quoted = quote(value.toString('latin1'));
    const reply = Buffer.from(quoted, 'latin1');
    const read = parseReply(reply);
    expect(read.kind === 'value' && read.value.equals(value)).toBe(true);
    const json = () => cpuMs(() => void JSON.stringify(JSON.parse(quoted)));
    const own = () =>
      cpuMs(() => {
        encodeLine(['SET', 'key', value]);
        parseReply(reply);
      });
    expect(minRatio(3, own, json)).toBeLessThan(3);
  });

  it('takes about as long to decode for random bytes as for zeros', () => {
    const quoted = (value: Buffer) => Buffer.from(quote(value.toString('latin1')), 'latin1');
    const [random, zeros] = [quoted(randomBytes(size)), quoted(Buffer.alloc(size))];
    const read = (line: Buffer) => () =>
      Math.min(...Array.from({ length: 10 }, () => cpuMs(() => void parseReply(line))));
    expect(minRatio(1.4, read(random), read(zeros))).toBeLessThan(1.4);
  });
});

describe('replies', () => {
  it.each([
    ['OK', { kind: 'text', text: 'OK' }],
    ['(nil)', { kind: 'nil' }],
    ['(integer) -9223372036854775808', { kind: 'integer', integer: -9223372036854775808n }],
    ['"a\\u0001\\udcff"', { kind: 'value', value: Buffer.from([0x61, 1, 0xff]) }],
    // A pair of surrogates is one character, although its second half alone would stand for a byte.
    ['"\\ud83d\\udc80\\udc80"', { kind: 'value', value: Buffer.from([0xf0, 0x9f, 0x92, 0x80, 0x80]) }],
    ['"\\"\\\\\\/\\b\\f\\n\\r\\t"', { kind: 'value', value: Buffer.from('"\\/\b\f\n\r\t') }],
    ['"\\u00e9\\u20AC\\ud800"', { kind: 'value', value: Buffer.from('é€\ufffd') }],
    // Escapes that a server does not use, among those that it uses for bytes.
    [
      '"\\udcff\\u0001\\u00e9\\uDCFF\\udc41\\u0001a"',
      { kind: 'value', value: Buffer.from('ff01c3a9ffefbfbd0161', 'hex') },
    ],
    ['[]', { kind: 'list', list: [] }],
    ['["a",null]', { kind: 'list', list: [Buffer.from('a'), null] }],
    ['{"id":1}', { kind: 'json', json: { id: 1 } }],
    ['[{"id":1}]', { kind: 'json', json: [{ id: 1 }] }],
  ])('%s', (line, reply) => {
    expect(parseReply(Buffer.from(line))).toEqual(reply);
  });

  it('an error reply has a code, and says whether the failure is definite', () => {
    for (const [line, code, definite] of [
      ['ERR conflict key "a" has changed', 'conflict', true],
      ['UNKNOWN timeout no majority', 'timeout', false],
    ] as const) {
      const error = (() => {
        try {
          return parseReply(Buffer.from(line));
        } catch (thrown) {
          return thrown;
        }
      })();
      expect(error).toBeInstanceOf(ServerError);
      expect(error).toMatchObject({ code, definite });
    }
  });

  it('a malformed reply is rejected', () => {
    for (const line of [
      'HTTP/1.1 400 Bad Request',
      '"a',
      '"a"b',
      '"\\x"',
      '"\\u12"',
      '"\\udcff\\udc8',
      '"\\udcff\\udcfg\\udcff"',
      '"\\udcff\\x0000\\udcff"',
      '"\\',
      '["a"',
      '["a",]',
      '["a"]]',
      '',
    ])
      expect(() => parseReply(Buffer.from(line)), line).toThrow('not a reply of the line protocol');
  });
});

describe('lines', () => {
  it('are the same wherever the stream is split', () => {
    const lines = fc.array(fc.string({ unit: 'grapheme-ascii', maxLength: 12 }), { maxLength: 12 });
    fc.assert(
      fc.property(lines, fc.array(fc.nat(30)), fc.nat(12), (texts, cuts, limit) => {
        const stream = Buffer.from(texts.map((text) => `${text}\n`).join(''));
        const seen: string[] = [];
        const splitter = new LineSplitter(limit, {
          line: (bytes) => seen.push(bytes.toString()),
          tooLong: () => seen.push('too long'),
        });
        let at = 0;
        for (const cut of [...cuts, stream.length]) {
          splitter.push(stream.subarray(at, at + cut));
          at = Math.min(stream.length, at + cut);
        }
        splitter.push(stream.subarray(at));
        expect(splitter.end()).toBeUndefined();
        expect(seen).toEqual(texts.map((text) => (text.length > limit ? 'too long' : text)));
      }),
    );
  });

  it('an oversized line is discarded without being buffered', () => {
    let dropped = 0;
    const splitter = new LineSplitter(10, { line: () => expect.fail(), tooLong: () => dropped++ });
    for (let i = 0; i < 1_000; i++) splitter.push(Buffer.alloc(1_000, 'x'));
    expect(splitter.end()).toBeUndefined();
    expect(dropped).toBe(1);
  });
});
