/** Values in each encoding of RDB, spelt out by the format's rules. Those of today's servers also come from them. */

import { rdbKeys } from '../../../../src/apps/transfer/rdb.js';
import { Crc64 } from '../../../../src/execution/commands/rdb/format.js';
import { littleEndian, rdbString } from '../../../../src/execution/commands/rdb/writer.js';

const sealed = (text: string): string => text + new Crc64().add(Buffer.from(text, 'latin1')).bytes.toString('latin1');
export const payloadOf = (body: string, version = 10): string => sealed(body + littleEndian(version, 2));
export const recordOf = (body: string): string => `${body.slice(0, 1)}\x01k${body.slice(1)}`;
export const fileOf = (records: string, version = 10): string =>
  sealed(`${version === 80 ? 'VALKEY080' : `REDIS${String(version).padStart(4, '0')}`}${records}\xff`);

export async function readFile(text: string, pieceBytes = text.length, hasOneTarget = false) {
  async function* pieces() {
    for (let at = 0; at < text.length; at += pieceBytes) yield Buffer.from(text.slice(at, at + pieceBytes), 'latin1');
  }
  const found = [];
  for await (const piece of rdbKeys('file', pieces(), { hasOneTarget })) found.push(...piece);
  return found;
}

function listpack(...elements: string[]): string {
  const body = elements.map((one) => one + String.fromCharCode(one.length)).join('');
  return rdbString(`${littleEndian(body.length + 7, 4)}${littleEndian(elements.length, 2)}${body}\xff`);
}

function ziplist(...elements: string[]): string {
  const body = elements.map((one, i) => String.fromCharCode(i && elements[i - 1]!.length + 1) + one).join('');
  const sizes = littleEndian(body.length + 11, 4) + littleEndian(body.length + 9 - elements.at(-1)!.length, 4);
  return rdbString(`${sizes}${littleEndian(elements.length, 2)}${body}\xff`);
}

const u32 = (n: number): string => `\x80${[...littleEndian(n, 4)].reverse().join('')}`;
/** LZF for 1 + 264 × `repeats` bytes. */
export const compressed = (repeats: number, length = 1 + 264 * repeats): string =>
  `\xc3${u32(2 + 3 * repeats)}${u32(length)}\0a${'\xe0\xff\0'.repeat(repeats)}`;

const far = littleEndian(2 ** 47);
const id = `${'\0'.repeat(7)}\x01`.repeat(2);
const entries = `\x01\x10${id}${listpack(...'\x01 \0 \x01 \x81a \0 \x02 \0 \0 \x81b \x04'.split(' '))}\x01\x01\x01`;
const pending = `\x01${id}${far}\x03\x01\x01c${far}`;
const stream = `${entries}\x01\x01\0\0\x01\x01\x01g\x01\x01\x01${pending}`;
const producers = '\x09\x09\x01\x01p\x01\x01i\x01\x01\x01\0';
const streamRows = '1-1,a,b 1-1,1,0-0 g,1-1,1 g,c g,c,1-1,0,3';

/** An encoding with its value, what it holds, and the version if it is newer than Redis 7.0. */
export const samples: readonly (readonly [body: string, rows: string, version?: number])[] = [
  ['\0\xc1\0\x80', '-32768'],
  [`\0${compressed(1)}`, 'a'.repeat(265)],
  ['\x01\x02\x01a\xc0\xff', 'a -1'],
  ['\x02\x02\x40\x01a\x81\0\0\0\0\0\0\0\x01b', 'a b'],
  ['\x03\x03\x01a\x031.5\x01b\xfe\x01c\xff', 'a,1.5 b,inf c,-inf'],
  ['\x04\x02\x01b\x01x\x01a\0', 'b,x a,'],
  ['\x05\x01\x01a\0\0\0\0\0\0\xf8\x3f', 'a,1.5'],
  [`\x09${rdbString('\x01\x01a\x01\x02b..\xff')}`, 'a,b'],
  [
    `\x0a${ziplist('\x01a', '\xfd', '\xfe\xff', '\xc0\0\x01', '\xf0\0\0\x80', `\xe0${far}`)}`,
    `a 12 -1 256 -8388608 ${2 ** 47}`,
  ],
  [`\x0b${rdbString('\x02\0\0\0\x02\0\0\0\xff\xff\x07\0')}`, '-1 7'],
  [`\x0c${ziplist('\x01a', '\x030.5')}`, 'a,0.5'],
  [`\x0d${ziplist('\x40\x01a', '\x80\0\0\0\x01b')}`, 'a,b'],
  [`\x0e\x02${ziplist('\x01a')}${ziplist('\xd0\x01\0\0\0')}`, 'a 1'],
  [`\x0f${entries}\x01\x01g\x01\x01${pending}\x01${id}`, streamRows],
  [`\x10${listpack('\x81a', '\xdf\xff')}`, 'a,-1'],
  [`\x11${listpack('\xe0\x01a', '\xf1\0\x80')}`, 'a,-32768'],
  [`\x12\x02\x01\x01a\x02${listpack('\xf0\x01\0\0\0b')}`, 'a b'],
  [`\x13${stream}\x01${id}`, streamRows],
  [`\x14${listpack('\x81a', '\x07')}`, 'a 7', 11],
  [`\x15${stream}${far}\x01${id}`, streamRows, 11],
  [`\x16\x02\x01a\x01b${far}\x01c\x01d${littleEndian(1)}`, `a,b,${2 ** 47}`, 80],
  [`\x18${littleEndian(1)}\x02\0\x01a\x01b\x01\x01c\x01d`, 'a,b', 12],
  [`\x19${far}${listpack('\x81a', '\x81b', `\xf4${far}`)}`, `a,b,${2 ** 47}`, 12],
  [`\x1a${stream}${far}\x01${id}${producers}`, streamRows, 13],
  [`\x1b${stream}${far}\0\x01${id}${producers}`, streamRows.replace('g,c,', 'g, g,,'), 14],
  [`\x1c\x02\x01\0\0\x03\x01x\x01\x01${far}`, 'of type array, which Distributed does not have', 14],
  [`\x07\x81${atob('ReJSON+RLAA')}\x02\x01\x04${far}\x05\x01x\0`, 'of type ReJSON-RL, which Distributed does not have'],
];
