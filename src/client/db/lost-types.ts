/** Finds values that do not survive a JSON round trip. */
import { isBoxedPrimitive, isDate, isNativeError } from 'node:util/types';

/** An object's built-in type name, such as `Map`. Also works for subclasses and objects from another realm. */
export const typeNameOf = (value: object): string => Object.prototype.toString.call(value).slice(8, -1);

/** Whether an object keeps its contents outside its enumerable properties, as a Set or Headers does. */
export function isOpaque(value: object): boolean {
  if (Array.isArray(value) || isBoxedPrimitive(value) || typeNameOf(value) === 'Object') return false;
  return ArrayBuffer.isView(value) || isNativeError(value) || Object.keys(value).length === 0;
}

/** Returns the name of a type or number in `root` that is lost in its JSON form `text`, if there is one. */
export function lostTypeIn(root: unknown, text: string, countsDates: boolean): string | undefined {
  // Every lossy value leaves one of these patterns in the JSON, so most values need no search.
  if (!/\{(?:\}|"0":|"type":"Buffer")|null/.test(text) && !(countsDates && /\dZ"/.test(text))) return undefined;
  try {
    return search(root, '', countsDates);
  } catch {
    // The search can overflow the stack on a value that was encoded successfully.
    return undefined;
  }
}

/** Visits what JSON stores, after any `toJSON`. */
function search(given: unknown, name: string, countsDates: boolean): string | undefined {
  if (typeof given !== 'object' || given === null) return lostNumberOf(given);
  if (isDate(given) && (countsDates || Number.isNaN(given.getTime()))) return countsDates ? 'Date' : 'invalid Date';
  if (Buffer.isBuffer(given)) return 'Buffer';
  const value: unknown = 'toJSON' in given && typeof given.toJSON === 'function' ? given.toJSON(name) : given;
  if (typeof value !== 'object' || value === null) return lostNumberOf(value);
  if (isOpaque(value)) return typeNameOf(value);
  for (const key of Object.keys(value)) {
    const type = search((value as Record<string, unknown>)[key], key, countsDates);
    if (type) return type;
  }
  return undefined;
}

/** JSON stores NaN and the infinities as null. */
const lostNumberOf = (value: unknown): string | undefined =>
  typeof value === 'number' && !Number.isFinite(value) ? String(value) : undefined;
