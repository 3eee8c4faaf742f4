/** Parses the replies that are no errors, in either mode of REPLIES. */
import { Reader } from '../strings.js';
import { DistributedError } from './errors.js';

/**
 * A reply as JSON would give it, but each string is a Buffer. `OK` and `PONG` are true, `(nil)` is null, and
 * `(integer) n` is a number, or a bigint if a number cannot hold it.
 */
export type Answer = Buffer | number | bigint | true | null | readonly Answer[] | { readonly [name: string]: Answer };

/** Throws a DistributedError of code `protocol` for a line that is no such reply. */
export function parseAnswer(line: Buffer): Answer {
  if (line.length === 2 && line[0] === 0x4f) return true;
  const reader = new Reader(line);
  if (reader.skip('(nil)')) return null;
  if (reader.skip('PONG')) return true;
  reader.skip('(integer) ');
  const answer = read(reader);
  if (answer !== undefined && reader.isAtEnd) return answer;
  throw new DistributedError('protocol', `not a reply of Distributed: ${JSON.stringify(line.toString('utf8', 0, 60))}`);
}

function read(reader: Reader): Answer | undefined {
  if (reader.skip('[')) return readList(reader);
  if (reader.skip('{')) return readFields(reader);
  if (reader.skip('null')) return null;
  return reader.string() ?? reader.integer();
}

function readList(reader: Reader): Answer | undefined {
  const list: Answer[] = [];
  while (!reader.skip(']')) {
    const item = list.length === 0 || reader.skip(',') ? read(reader) : undefined;
    if (item === undefined) return undefined;
    list.push(item);
  }
  return list;
}

function readFields(reader: Reader): Answer | undefined {
  const fields: Record<string, Answer> = {};
  do {
    const name = reader.string();
    const value = name && reader.skip(':') ? read(reader) : undefined;
    if (name === undefined || value === undefined) return undefined;
    fields[name.toString()] = value;
  } while (reader.skip(','));
  return reader.skip('}') ? fields : undefined;
}
