/** How the commands of history print changes and name keys. */
import type { StoredChange, StoredDifference, StoredValue } from '../../client/history/pages.js';
import { quoted, quoteIfAmbiguous, textOf } from '../display/words.js';
import { jsonLine, paint } from '../verbs/output.js';

type Transition = StoredChange | StoredDifference;

export const scopeText = (prefix: string, db: number | undefined): string =>
  (prefix === '' ? 'all keys' : quoted(prefix)) + (db ? ` in database ${db}` : '');

/** Parentheses mark what is no value, so a value that begins with one is quoted. */
export function valueText(value: NonNullable<StoredValue>): string {
  if (!Buffer.isBuffer(value) && `${value}` === 'erased') return paint('dim', '(erased)');
  if (!Buffer.isBuffer(value)) return paint('dim', `(${quoteIfAmbiguous(`${value}`)}, not kept)`);
  const text = textOf(value);
  return text.startsWith('(') ? quoted(text) : quoteIfAmbiguous(text);
}

export const stampCells = ({ revision, date, author }: Transition): string[] => [
  paint('dim', `${revision}`),
  new Date(date).toISOString(),
  author === null ? '-' : quoteIfAmbiguous(textOf(author)),
];

const valueFields = (name: string, value: StoredValue) =>
  value === null || Buffer.isBuffer(value) ? { [name]: value } : { [`${name}Type`]: value[0] };

export const transitionJson = ({ value, previous, ...fields }: Transition): string =>
  jsonLine({ ...fields, ...valueFields('value', value), ...valueFields('previous', previous) });
