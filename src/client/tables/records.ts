/** Validates a record, and turns it into the text that is stored. */
import { isDeepStrictEqual } from 'node:util';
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

/** With a synchronous schema, it is done with the input when it returns, so the caller may reuse that object. */
export async function validated(table: AnyDefinition, input: unknown): Promise<Encoded> {
  const result = table.schema['~standard'].validate(input);
  const verdict = 'then' in result ? await result : result;
  if (verdict.issues) throw invalid(table, verdict.issues);
  if (!isObject(verdict.value)) throw invalid(table, [{ message: 'must be a plain object' }]);
  return encode(table, verdict.value);
}

function encode(table: AnyDefinition, record: Fields): Encoded {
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
  const record = await validated(table, input);
  if (record.id !== id)
    throw invalid(table, [{ path: ['id'], message: 'cannot change' }], 'delete the record, and insert a new one');
  const isChanged = (field: string) => !isDeepStrictEqual(record.fields[field], input[field]);
  const changed = Object.keys(stored).filter(isChanged);
  if (changed.length === 0) return record;
  await checkStable(
    table,
    record.fields,
    changed.filter((field) => !Object.hasOwn(patch, field)),
  );
  const known = await validated(table, stored).catch(() => undefined);
  return encode(table, withStripped(record.fields, input, stored, known?.fields ?? {}));
}

/** Refuses a transform that would change a field at each update, as a hash does. A clock may tick once meanwhile. */
async function checkStable(table: AnyDefinition, output: Fields, fields: readonly string[]): Promise<void> {
  let [previous, unstable] = [output, fields];
  for (let round = 0; round < 2 && unstable.length > 0; round++) {
    const next = (await validated(table, previous).catch(() => undefined))?.fields ?? previous;
    unstable = unstable.filter((field) => !isDeepStrictEqual(next[field], previous[field]));
    previous = next;
  }
  const issues = unstable.map((field) => ({ path: [field], message: 'the schema changes its own output' }));
  if (issues.length > 0) throw invalid(table, issues, 'convert the value before the write, and not in the schema');
}

/**
 * Puts back the stored fields that the schema does not know, because a newer program may have added them. `known` is
 * its output for the stored record, so a field in it was removed on purpose.
 */
function withStripped(output: Fields, input: Fields, stored: Fields, known: Fields): Fields {
  const kept = Object.entries(stored).flatMap(([field, value]): [string, unknown][] => {
    const isRemoved = input[field] === undefined || Object.hasOwn(known, field);
    if (!Object.hasOwn(output, field)) return isRemoved ? [] : [[field, value]];
    const [inner, given] = [output[field], input[field]];
    if (!isObject(inner) || !isObject(given) || !isObject(value)) return [];
    return [[field, withStripped(inner, given, value, Object(known[field]))]];
  });
  return { ...output, ...Object.fromEntries(kept) };
}
