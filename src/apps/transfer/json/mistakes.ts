/** Says where and why edited JSON is refused. The messages of `JSON.parse` quote the input, which may be a secret. */
import { firstRoundedNumber } from '../../../shared/base/json-numbers.js';

/** People edit no more than this by hand. */
const maxChars = 1024 ** 2;
const tokenPattern = /"[^"\\\r\n]*(?:\\.[^"\\\r\n]*)*"?|[{}[\]:,]|[^"{}[\]:, \t\r\n]+/g;

function isValue(token: string): boolean {
  try {
    JSON.parse(token);
    return true;
  } catch {
    return false;
  }
}

/** Yields each token with the one before it, and the name of the latest field. */
function* tokensOf(json: string) {
  let previous = '';
  let previousIndex = 0;
  let where = '';
  for (const { 0: token, index } of json.slice(0, maxChars).matchAll(tokenPattern)) {
    if (index + token.length === maxChars) return;
    if (token === ':' && previous[0] === '"') where = ` at the field ${previous.slice(0, 64)}`;
    yield { token, index, previous, previousIndex, where };
    previous = token;
    previousIndex = index;
  }
}

function causeOf(token: string, previous: string): string | undefined {
  if (/^(\/[/*]|#)/.test(token)) return 'JSON has no comments; remove this one';
  if (/^[,}\]]$/.test(token) && previous === ',') return 'remove the extra comma';
  if (/^[,}\]]$/.test(token) && previous === ':') return 'the value is missing';
  if (/^[,:}\]]$/.test(token)) return undefined;
  if (/^\s/.test(token)) return 'replace the no-break space with a plain one';
  if (/^[}\]]$/.test(previous) || isValue(previous))
    return token === '{'
      ? 'a } or a comma is missing'
      : 'a comma is missing, or a quote within text lacks its backslash';
  if (token === '{' || token === '[' || isValue(token)) return undefined;
  if (!/^"/.test(token)) return 'names and text need straight double quotes; other values look like 1.5, true or null';
  if (!/.(?<!\\)(\\\\)*"$/.test(token)) return 'a string has no closing quote; write a line break as \\n';
  return 'write a backslash as \\\\, and a tab as \\t';
}

/** The first mistake, with the number of line breaks before it. Undefined if it is none of the common ones. */
export function jsonMistakeIn(json: string): { readonly text: string; readonly lines: number } | undefined {
  for (const { token, index, previous, previousIndex, where } of tokensOf(json)) {
    const cause = causeOf(token, previous);
    if (!cause) continue;
    const lines = json.slice(0, cause.includes('comma') ? previousIndex : index).split(/\r\n?|\n/).length - 1;
    return { text: `this is not valid JSON${where}: ${cause}`, lines };
  }
  return undefined;
}

/** Why JSON is refused if it has a number that would be rounded, such as a 64-bit id. `where` replaces the field. */
export function roundingRefusal(json: string, allowsRounding: boolean, where?: string): string | undefined {
  const number = firstRoundedNumber(json, allowsRounding);
  if (number === undefined) return undefined;
  const place =
    where ?? [...tokensOf(json)].find(({ token }) => token.replace('-', '') === number.replace('-', ''))?.where;
  const alternative = firstRoundedNumber(json, true) ? '' : ', or pass --rounded allow';
  return `a number${place ?? ''} has too many digits to keep exactly; import it as text${alternative}`;
}
