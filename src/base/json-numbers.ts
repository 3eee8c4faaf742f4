/** Finds numbers in JSON text that `JSON.parse` would round, such as 64-bit ids. */

/** The significant digits of a number, in any notation. */
const digitsOf = (text: string): string => text.replace(/e.*|\D/gi, '').replace(/^0+|0+$/g, '');

/** The first such number, without its sign. */
export function firstRoundedNumber(json: string): string | undefined {
  if (!/[\d.]{16}|\de/i.test(json)) return undefined;
  for (const [token] of json.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[\d.]+(?:e[+-]?\d+)?/gi))
    if (token[0] !== '"' && digitsOf(token) !== digitsOf(`${Number(token)}`)) return token;
  return undefined;
}
