/** The files that `distributed import` reads: JSON Lines (docs/migrating.md), and the output of etcdctl. */
import { CliError } from '../report.js';
import { BadObject, type JsonFields, readObjects } from './json-objects.js';
import { type Item, reasons, type Skip, type Source } from './source.js';
import { nameOf } from './streams.js';

/** The longest key and value fit, with every byte escaped. */
const maxLineBytes = 16 * 1024 ** 2;
/** etcdctl writes one object, and a string of JavaScript holds little more than this. */
const maxEtcdBytes = 500 * 1024 ** 2;
const known = ['key', 'keyBase64', 'value', 'valueBase64', 'expires', 'ttlMs', 'type'];

export const jsonLines = (path: string): Source => readObjects(path, maxLineBytes, itemOf);

function itemOf(fields: JsonFields): Item | Skip {
  if ('header' in fields) throw new BadObject('this looks like the output of etcdctl; pass --etcd');
  const key = bytesIn(fields, 'key');
  const type = fields.type ?? 'string';
  if (typeof type !== 'string' || !/^[\w-]{1,32}$/.test(type)) throw new BadObject('"type" should be "string"');
  if (type !== 'string') return { key, skipped: reasons.type(type) };
  // A misspelt lifetime must not leave a key for good.
  const unknown = Object.keys(fields).find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new BadObject(`there is no field ${JSON.stringify(unknown.slice(0, 40))}; there are ${known.join(', ')}`);
  return { key, value: bytesIn(fields, 'value'), expiresMs: expiryIn(fields) };
}

function bytesIn(fields: JsonFields, name: 'key' | 'value'): string {
  const other = name === 'key' ? 'keyBase64' : 'valueBase64';
  const text = fields[name] ?? undefined;
  const encoded = fields[other] ?? undefined;
  if ((text === undefined) === (encoded === undefined))
    throw new BadObject(`it should have either "${name}" or "${other}"`);
  if (encoded !== undefined) return fromBase64(encoded, other);
  if (typeof text !== 'string') throw new BadObject(`"${name}" should be a string; put it in double quotes`);
  if (Buffer.byteLength(text) === text.length) return text;
  if (!text.isWellFormed()) throw new BadObject(`"${name}" has half a surrogate pair; use "${other}" for binary data`);
  return Buffer.from(text).toString('latin1');
}

function fromBase64(text: unknown, name: string): string {
  try {
    if (typeof text === 'string') return atob(text);
  } catch {
    // The error below names the field.
  }
  throw new BadObject(`"${name}" is not base64`);
}

/** A date without a zone would mean different moments on different machines. */
const isoDate = /^([+-]\d{2})?\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d)$/i;

function expiryIn(fields: JsonFields): number | undefined {
  const expires = fields.expires ?? undefined;
  const ttlMs = fields.ttlMs ?? undefined;
  if (ttlMs !== undefined) {
    if (expires !== undefined) throw new BadObject('it should have "expires" or "ttlMs", not both');
    if (typeof ttlMs === 'number' && Number.isSafeInteger(ttlMs) && ttlMs > 0) return Date.now() + ttlMs;
    throw new BadObject('"ttlMs" should be a whole number of milliseconds, from 1 on');
  }
  if (expires === undefined) return undefined;
  const ms = typeof expires === 'string' && isoDate.test(expires) ? Date.parse(expires) : Number.NaN;
  if (Number.isNaN(ms)) throw new BadObject('"expires" should be a date with a zone, such as "2030-01-31T12:00:00Z"');
  return ms;
}

const etcdCommand = 'etcdctl get --prefix "" -w json';

export async function* etcdKeys(path: string): Source {
  let isEmpty = true;
  for await (const outputs of readObjects(path, maxEtcdBytes, etcdItems)) {
    isEmpty &&= outputs.length === 0;
    yield* outputs;
  }
  // Even an etcd without keys gives a header.
  if (isEmpty) throw new CliError(`${nameOf(path)} is empty; make it with: ${etcdCommand}`);
}

/** etcdctl leaves out fields that are empty or zero: `kvs`, a `value`, a `lease`. */
function etcdItems({ header, kvs = [], more }: JsonFields): (Item | Skip)[] {
  const isObject = (value: unknown): value is JsonFields => typeof value === 'object' && value !== null;
  if (!isObject(header) || !Array.isArray(kvs) || !kvs.every(isObject))
    throw new BadObject(`this is not the output of: ${etcdCommand}`);
  if (more === true) throw new BadObject('etcd has more keys than this output; run etcdctl without --limit');
  if (kvs.length > 0 && kvs.every(({ value }) => value === undefined))
    throw new BadObject('no key has a value; run etcdctl without --keys-only');
  return kvs.map(({ key: encoded, value = '', lease = 0 }, i) => {
    const key = fromBase64(encoded, `kvs[${i}].key`);
    if (Number(lease) !== 0) return { key, skipped: reasons.lease };
    return { key, value: fromBase64(value, `kvs[${i}].value`), expiresMs: undefined };
  });
}
