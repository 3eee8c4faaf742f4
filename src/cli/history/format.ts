/** How the commands of history print changes and name keys. */
import { CliError } from '../../apps/terminal/report.js';
import { hasCode } from '../../client/core/errors.js';
import type { Resolved, StoredChange, StoredDifference, StoredValue } from '../../client/history/pages.js';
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

const ttlText = (ms: number | null | undefined): string =>
  typeof ms === 'number' ? `\t${paint('dim', ms === 0 ? '(TTL ended)' : `(TTL ${Math.ceil(ms / 1_000)}s)`)}` : '';

/** A key of a diff, or of a plan, which goes from the present value back to the previous one. */
export function entryText(word: string, entry: StoredDifference, isPlan: boolean, note?: string | null): string {
  const key = paint('cyan', quoteIfAmbiguous(textOf(entry.key)));
  const lines = [[paint('bold', word), key, ...stampCells(entry), ...(note ? [note] : [])].join('\t')];
  const sides = [
    entry.previous && valueText(entry.previous) + (isPlan ? ttlText(entry.previousTtlMs) : ''),
    entry.value && valueText(entry.value) + (isPlan ? ttlText(entry.ttlMs) : ''),
  ];
  const [from, to] = isPlan ? sides.reverse() : sides;
  if (from !== null && word !== 'skip') lines.push(`${paint('red', '-')} ${from}`);
  if (to !== null && word !== 'skip' && word !== 'delete') lines.push(`${paint('green', '+')} ${to}`);
  return `${lines.join('\n')}\n`;
}

export const momentText = ({ revision, date }: Resolved): string =>
  `revision ${revision} (${date === null ? 'date unknown' : new Date(date).toISOString()})`;

/** Only the cluster knows that a date lies in the future, which is a usage error all the same. */
export function refuseFuture(error: unknown): never {
  throw hasCode(error, 'invalid') ? new CliError(error.message, 2) : error;
}

const valueFields = (name: string, value: StoredValue) =>
  value === null || Buffer.isBuffer(value) ? { [name]: value } : { [`${name}Type`]: value[0] };

export const transitionJson = ({ value, previous, ...fields }: Transition): string =>
  jsonLine({ ...fields, ...valueFields('value', value), ...valueFields('previous', previous) });
