/** Finds values that do not survive a JSON round trip. */
import { isBoxedPrimitive, isDate, isNativeError } from 'node:util/types';

/** An object's built-in type name, such as `Map`. Also works for subclasses and objects from another realm. */
export const typeNameOf = (value: object): string => Object.prototype.toString.call(value).slice(8, -1);

/** Whether an object keeps its contents outside its enumerable properties, as a Set or Headers does. */
export function isOpaque(value: object): boolean {
  if (Array.isArray(value) || isBoxedPrimitive(value) || typeNameOf(value) === 'Object') return false;
  return ArrayBuffer.isView(value) || isNativeError(value) || Object.keys(value).length === 0;
}

/** Returns the name of a type in `root` that is lost in its JSON form `text`, if there is one. */
export function lostTypeIn(root: unknown, text: string, countsDates: boolean): string | undefined {
  // Every lossy type leaves one of these patterns in the JSON, so most values need no search.
  if (!/\{(?:\}|"0":|"type":"Buffer")/.test(text) && !(countsDates && /\dZ"/.test(text))) return undefined;
  let type: string | undefined;
  // A replacer visits exactly what JSON stores, after any `toJSON`.
  function visit(this: Record<string, unknown>, name: string, value: unknown): unknown {
    if (countsDates && isDate(this[name])) type ??= 'Date';
    if (type || typeof value !== 'object' || value === null) return undefined;
    if (Buffer.isBuffer(this[name])) type = 'Buffer';
    else if (isOpaque(value)) type = typeNameOf(value);
    return type ? undefined : value;
  }
  try {
    JSON.stringify(root, visit);
  } catch {
    // Ignore errors: a replacer can overflow the stack on a value that was encoded successfully.
  }
  return type;
}
