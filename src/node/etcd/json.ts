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

/** Numbers of 64 bits are strings. The library's own conversion would compute Base64 in JavaScript. */
function plainValue({ type, resolvedType }: Field, value: unknown): unknown {
  if (resolvedType instanceof protobuf.Type) return plainMessage(resolvedType, value as Record<string, unknown>);
  if (resolvedType) return value === 0 ? undefined : resolvedType.valuesById[value as number];
  if (type === 'bytes') return (value as Buffer).toString('base64');
  return type.endsWith('int64') ? `${value}` : value;
}

/** Leaves out the fields that have their default value. */
function plainMessage(type: Type, message: Record<string, unknown>): object {
  const plain: Record<string, unknown> = {};
  for (const field of type.fieldsArray) {
    if (!Object.hasOwn(message, field.name)) continue;
    const value = message[field.name];
    const converted = Array.isArray(value) ? value.map((one) => plainValue(field, one)) : plainValue(field, value);
    const isZero = field.type.endsWith('int64') && converted === '0';
    if (converted && !isZero && !(Array.isArray(value) && value.length === 0)) plain[field.name] = converted;
  }
  return plain;
}

export const toJson = (type: Type, message: Pieces): string =>
  JSON.stringify(plainMessage(type, type.decode(Buffer.concat(message)) as unknown as Record<string, unknown>));
