/** Finds numbers in JSON text that `JSON.parse` would round, such as 64-bit ids. */

/** The significant digits of a number, in any notation. */
const digitsOf = (text: string): string => text.replace(/e.*|\D/gi, '').replace(/^0+|0+$/g, '');

const isInteger = (token: string): boolean => /^\d+(\.0*)?$/.test(token);

/**
 * The first such number, without its sign. Text does not show whether 0.10000000000000001 is a double with needless
 * digits or an exact decimal, so only the user can allow those. An integer, or a number out of range, is never allowed.
 */
export function firstRoundedNumber(json: string, allowsDecimals = false): string | undefined {
  if (!/[\d.]{16}|\de/i.test(json)) return undefined;
  for (const [token] of json.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[\d.]+(?:e[+-]?\d+)?/gi)) {
    if (token[0] === '"') continue;
    const stored = digitsOf(`${Number(token)}`);
    if (stored !== digitsOf(token) && !(allowsDecimals && stored !== '' && !isInteger(token))) return token;
  }
  return undefined;
}
