/** Finds numbers in JSON text that `JSON.parse` would round, such as 64-bit ids. */

/** The significant digits of a number, in any notation. */
const digitsOf = (text: string): string => text.replace(/e.*|\D/gi, '').replace(/^0+|0+$/g, '');

/** Other languages print a double with more digits than it needs, as in 0.10000000000000001, rounded or cut off. */
function isPreserved(token: string): boolean {
  const value = Number(token);
  const digits = digitsOf(token);
  if (digits === digitsOf(`${value}`)) return true;
  // JSON would store other digits of such an integer, even if it is a double.
  if (/^\d+(\.0*)?$/.test(token) || digits === '' || digits.length > 100) return false;
  const exact = digitsOf(value.toPrecision(100));
  return digits === digitsOf(value.toPrecision(digits.length)) || exact.startsWith(digits) || isNear(digits, exact);
}

/** SQLite prints 20 digits, of which the last two can be wrong: 10.25 is 10.249999999999999999. */
function isNear(digits: string, exact: string): boolean {
  if (digits.length < 18 || digits.length > 20) return false;
  const printed = BigInt(digits.padEnd(20, '0'));
  // 9.99… has one digit less before its point than 10.
  const length = digits[0] === '9' && exact[0] === '1' ? 21 : 20;
  return Math.abs(Number(printed - BigInt(exact.padEnd(length, '0').slice(0, length)))) < 1e-18 * Number(printed);
}

/** The first such number, without its sign. */
export function firstRoundedNumber(json: string): string | undefined {
  if (!/[\d.]{16}|\de/i.test(json)) return undefined;
  for (const [token] of json.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[\d.]+(?:e[+-]?\d+)?/gi))
    if (token[0] !== '"' && !isPreserved(token)) return token;
  return undefined;
}
