/** Protobuf's JSON, as etcd's gateway reads and writes it. */
import protobuf, { type Field, type Type } from 'protobufjs/light.js';
import { encode, type Pieces } from './messages.js';

/**
 * JSON.parse would round the id of a lease, so long integers become strings first. A string needs no end, because the
 * search would otherwise begin again at each of its escaped quotes.
 */
const withExactIntegers = (json: string): string =>
  json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"?|(?<![\d.])-?\d{16,}/gs, (token) => (token[0] === '"' ? token : `"${token}"`));

/** Line breaks are allowed, as Go allows them. */
const isBase64 = (text: string): boolean =>
  /^[\w+/\r\n-]*(=[\r\n]*){0,2}$/.test(text) && text.replace(/[=\r\n]/g, '').length % 4 !== 1;

const snakeCase = (name: string): string => name.replace(/(?<=[a-z])[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

/** The library would take a value of the wrong type for some other value. */
function fits({ type, resolvedType }: Field, value: unknown): boolean {
  if (resolvedType instanceof protobuf.Enum)
    return typeof value === 'string' ? Object.hasOwn(resolvedType.values, value) : Number.isInteger(value);
  if (type === 'int64')
    return /^-?\d{1,19}$/.test(`${value}`) && BigInt.asIntN(64, BigInt(`${value}`)) === BigInt(`${value}`);
  if (type === 'bool') return typeof value === 'boolean';
  return typeof value === 'string' && (type !== 'bytes' || isBase64(value));
}

/** Names may be in camel case. As in etcd, unknown fields are ignored. */
function checked(type: Type, json: unknown): object {
  if (typeof json !== 'object' || json === null || Array.isArray(json)) throw new Error(`${type.name} is no object`);
  const fields = Object.entries(json).flatMap(([name, value]) => {
    const fieldName = snakeCase(name);
    const field = type.fieldsArray.find((one) => one.name === fieldName);
    if (!field || value === null) return [];
    const convert = (one: unknown): unknown => {
      if (field.resolvedType instanceof protobuf.Type) return checked(field.resolvedType, one);
      if (!fits(field, one)) throw new Error(`${field.name} is no ${field.type}`);
      return field.type === 'bytes' ? Buffer.from(one as string, 'base64') : one;
    };
    if (field.repeated !== Array.isArray(value))
      throw new Error(`${field.name} must ${field.repeated ? '' : 'not '}be a list`);
    return [[field.name, field.repeated ? value.map(convert) : convert(value)]];
  });
  return Object.fromEntries(fields);
}

/** Returns the encoded message. Throws if the JSON does not fit the type. */
export const fromJson = (type: Type, json: string): Uint8Array =>
  encode(type, type.fromObject(checked(type, JSON.parse(withExactIntegers(json)))));

/** Leaves out the fields that have their default value. Numbers are strings. */
const withoutDefaults = (name: string, value: unknown): unknown =>
  value === '0' || value === '' || value === false || (name === 'type' && value === 'PUT') ? undefined : value;

export function toJson(type: Type, message: Pieces): string {
  const plain = type.toObject(type.decode(Buffer.concat(message)), { longs: String, enums: String, bytes: String });
  return JSON.stringify(plain, withoutDefaults);
}
