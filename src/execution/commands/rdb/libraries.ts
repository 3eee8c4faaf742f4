/** Function libraries in RDB files, and in the payload of FUNCTION DUMP. */

import { Failure } from '../replies/reply.js';
import { type Library, MAX_LIBRARY_BYTES } from '../scripts/library-records.js';
import { BadRdb, Crc64, isKnownVersion, Opcode, WRITTEN_VERSION } from './format.js';
import { Input } from './input.js';
import { littleEndian, rdbString } from './writer.js';

const footerBytes = 10;

export const libraryRecords = (libraries: readonly Library[]): string =>
  libraries.map(({ head, code }) => String.fromCharCode(Opcode.functions) + rdbString(head + code)).join('');

export function dumpLibraries(libraries: readonly Library[]): string {
  const text = libraryRecords(libraries) + littleEndian(WRITTEN_VERSION, 2);
  return text + new Crc64().add(Buffer.from(text, 'latin1')).bytes.toString('latin1');
}

/** Extracts the library sources from a payload, or undefined if too long. Throws a Failure if it is damaged. */
export function sourcesIn(text: string): string[] | undefined {
  if (text.length > MAX_LIBRARY_BYTES) return undefined;
  const payload = Buffer.from(text, 'latin1');
  const end = payload.length - footerBytes;
  const checksum = new Crc64().add(payload.subarray(0, -8)).bytes;
  if (end < 0 || !isKnownVersion(payload.readUInt16LE(end)) || !checksum.equals(payload.subarray(-8)))
    throw new Failure('ERR DUMP payload version or checksum are wrong');
  const input = new Input(MAX_LIBRARY_BYTES);
  // The input is complete, so the parsers never yield for more.
  input.push(payload.subarray(0, end));
  input.end();
  const sources: string[] = [];
  try {
    for (let bytes = 0; input.offset < end; ) {
      if (input.byte().next().value !== Opcode.functions) throw new Failure('ERR given type is not a function');
      sources.push(input.string().next().value!);
      bytes += sources.at(-1)!.length + 16;
      if (input.hasSkipped || bytes > MAX_LIBRARY_BYTES) return undefined;
    }
  } catch (error) {
    throw error instanceof BadRdb ? new Failure('ERR failed loading the given functions payload') : error;
  }
  return sources;
}
