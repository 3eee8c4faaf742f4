/** The range of the keys with a prefix. */

/** The first key after all that have the prefix, or '' if there is none. Both are bytes as Latin-1 text. */
export function endOf(prefix: string): string {
  let last = prefix.length - 1;
  while (prefix[last] === '\xff') last--;
  return last < 0 ? '' : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}

/** `endOf` for a buffer. */
export const prefixEnd = (prefix: Buffer): Buffer => Buffer.from(endOf(prefix.toString('latin1')), 'latin1');
