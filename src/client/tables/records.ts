/** Validates a record, and turns it into the text that is stored. */
import { DistributedError } from '../core/errors.js';
import { lostTypeIn } from '../db/lost-types.js';
import type { AnyDefinition } from './definition.js';
import { type Fields, isId, isObject } from './layout.js';
import { invalid } from './problems.js';

const maxRecordBytes = 256 * 1024;

/** A record as it is stored. `fields` is parsed from `text`, so its entries are those that any process computes. */
export interface Encoded {
  readonly id: string;
  readonly text: string;
  readonly fields: Fields;
}

export async function validate(table: AnyDefinition, input: unknown): Promise<Fields> {
  const verdict = await table.schema['~standard'].validate(input);
  if (verdict.issues) throw invalid(table, verdict.issues);
  if (!isObject(verdict.value)) throw invalid(table, [{ message: 'must be a plain object' }]);
  return verdict.value;
}

export function encode(table: AnyDefinition, record: Fields): Encoded {
  const text = losslessJson(record);
  if (text === undefined) {
    const field = Object.keys(record).find((name) => losslessJson([record[name]]) === undefined);
    const issue = { path: field === undefined ? [] : [field], message: 'JSON does not preserve its value' };
    throw invalid(table, [issue], 'store only finite numbers, and a Date, BigInt, Buffer, Map or Set as text or array');
  }
  if (Buffer.byteLength(text) > maxRecordBytes) {
    const size = (name: string) => JSON.stringify(record[name])?.length ?? 0;
    const [field] = Object.keys(record).sort((a, b) => size(b) - size(a));
    const message = `a record of the table ${table.name} may have 256 KiB; store its field ${field} in a key of its own`;
    throw new DistributedError('too-large', message);
  }
  const fields = Object(JSON.parse(text)) as Fields;
  if (isId(fields.id)) return { id: fields.id, text, fields };
  throw invalid(table, [{ path: ['id'], message: 'must be well-formed text of 1 to 512 characters, without U+0000' }]);
}

function losslessJson(value: unknown): string | undefined {
  try {
    const text = JSON.stringify(value);
    return lostTypeIn(value, text, true) ? undefined : text;
  } catch {
    return undefined;
  }
}

/** Applies a patch to a stored record, and validates the result. */
export async function patched(table: AnyDefinition, id: string, stored: Fields, patch: unknown): Promise<Encoded> {
  if (!isObject(patch)) throw invalid(table, [{ message: 'is no object' }], 'give update an object with fields');
  const input = { ...stored, ...patch };
  const record = encode(table, withStripped(await validate(table, input), input, stored));
  if (record.id === id) return record;
  throw invalid(table, [{ path: ['id'], message: 'cannot change' }], 'delete the record, and insert a new one');
}

/** Puts back the stored fields that the schema has stripped, because a newer program may have added them. */
function withStripped(output: Fields, input: Fields, stored: Fields): Fields {
  const kept = Object.entries(stored).flatMap(([field, value]): [string, unknown][] => {
    if (!Object.hasOwn(output, field)) return input[field] === undefined ? [] : [[field, value]];
    const [inner, given] = [output[field], input[field]];
    return isObject(inner) && isObject(given) && isObject(value) ? [[field, withStripped(inner, given, value)]] : [];
  });
  return { ...output, ...Object.fromEntries(kept) };
}
