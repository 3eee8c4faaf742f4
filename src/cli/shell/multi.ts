/**
 * MULTI, EXEC and DISCARD, which the line protocol lacks. The CLI sends them as BEGIN, COMMIT and ROLLBACK, because the
 * commands between them would otherwise run on their own, even before a DISCARD.
 */

export const aliases: ReadonlyMap<string, string> = new Map([
  ['MULTI', 'BEGIN'],
  ['EXEC', 'COMMIT'],
  ['DISCARD', 'ROLLBACK'],
]);

export const multiNote =
  'MULTI is sent as BEGIN: each command replies immediately, and EXEC replies OK, or ERR conflict if data that the ' +
  'transaction has read has changed';

export const execAborted = 'ERR aborted EXEC rolled the transaction back, because one of its commands got an error';

/** Matches an alias at the start of a line. `MULTI;` matches too, so that it is refused as a mistyped BEGIN. */
const aliasAtStart = /^[ \t]*("?)(multi|exec|discard)\1(?=[ \t\r;]|$)/i;
const maxStartBytes = 256;

/** The line to send for one that begins with an alias; undefined for other lines. */
export function resolveAlias(line: Buffer): { readonly alias: string; readonly line: Buffer } | undefined {
  const found = aliasAtStart.exec(line.toString('latin1', 0, maxStartBytes));
  if (!found) return undefined;
  const alias = found[2]!.toUpperCase();
  return { alias, line: Buffer.concat([Buffer.from(aliases.get(alias)!), line.subarray(found[0].length)]) };
}
