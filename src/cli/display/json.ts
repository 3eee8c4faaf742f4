/**
 * Reads JSON token by token. `JSON.parse` alone would change what the user sees: it rounds long numbers, and moves
 * fields whose names are numbers to the front.
 */
import { printable } from '../../apps/terminal/report.js';
import { closingQuote } from '../shell/typed.js';
import type { Paint } from './style.js';

/** A number, `true`, `false` or `null`, as it was written. */
export interface Literal {
  readonly literal: string;
}
export type Json = string | Literal | Json[] | Map<string, Json>;

/** JSON nested deeper than this is shown as plain text, because its total indentation grows quadratically. */
const maxDepth = 32;
const nextToken = /["[\]{},:]|[^\s[\]{},:]+/g;
const isOpeningBracket = (token: string | undefined): boolean => token === '[' || token === '{';
const isClosingBracket = (token: string | undefined): boolean => token === ']' || token === '}';

/** Returns undefined if the text is not JSON. */
function tokensOf(text: string): string[] | undefined {
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  const tokens: string[] = [];
  nextToken.lastIndex = 0;
  for (let depth = 0, match = nextToken.exec(text); match; match = nextToken.exec(text)) {
    if (match[0] === '"') nextToken.lastIndex = closingQuote(text, match.index + 1) + 1;
    depth += Number(isOpeningBracket(match[0])) - Number(isClosingBracket(match[0]));
    if (depth > maxDepth) return undefined;
    tokens.push(text.slice(match.index, nextToken.lastIndex));
  }
  return tokens;
}

/** Returns undefined if the text is not JSON. */
export function parseJson(text: string): Json | undefined {
  const tokens = tokensOf(text)?.filter((token) => token !== ',' && token !== ':');
  if (!tokens) return undefined;
  let at = 0;
  const read = (): Json => {
    const token = tokens[at++]!;
    if (!isOpeningBracket(token)) return token.startsWith('"') ? (JSON.parse(token) as string) : { literal: token };
    const items: Json[] = [];
    while (!isClosingBracket(tokens[at])) items.push(read());
    at++;
    return token === '[' ? items : new Map(pairsOf(items) as [string, Json][]);
  };
  return read();
}

export const pairsOf = (items: readonly Json[]): Json[][] =>
  Array.from({ length: items.length >> 1 }, (_, at) => items.slice(2 * at, 2 * at + 2));

/** The printable lines of a JSON object or array, indented. Undefined for any other text. */
export function indentJson(text: string, paint: Paint): string[] | undefined {
  // A lone surrogate represents a byte that is not valid UTF-8.
  const tokens = /^\s*[[{]/.test(text) && text.isWellFormed() ? tokensOf(text) : undefined;
  if (!tokens) return undefined;
  let depth = 0;
  const newline = (): string => `\n${'  '.repeat(depth)}`;
  const parts = tokens.map((token, at) => {
    depth += Number(isOpeningBracket(token)) - Number(isClosingBracket(token));
    if (isOpeningBracket(token)) return isClosingBracket(tokens[at + 1]) ? token : token + newline();
    if (isClosingBracket(token)) return isOpeningBracket(tokens[at - 1]) ? token : newline() + token;
    if (token === ',') return `,${newline()}`;
    if (token === ':') return ': ';
    return paint(tokens[at + 1] === ':' ? 'cyan' : token.startsWith('"') ? 'green' : 'yellow', printable(token));
  });
  return parts.join('').split('\n');
}
