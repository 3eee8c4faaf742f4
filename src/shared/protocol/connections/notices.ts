/**
 * Notices: lines that a node sends between replies, to a connection of the line protocol that has asked for them. No
 * reply begins like one, because a status reply is a single word.
 */
export const NOTICES_LINE = 'CLIENT NOTICES ON\n';

const prefix = 'NOTICE ';

/** The node is slower than the other members, with this delay; or no longer, with 0. */
export const slowNotice = (ms: number): string => `${prefix}slow ${ms}\n`;

export const isNotice = (line: Buffer): boolean =>
  line[0] === 0x4e && line.toString('latin1', 0, prefix.length) === prefix;

/** The delay in a `slowNotice`. Undefined for a notice of another kind. */
export function slowMsOf(notice: Buffer): number | undefined {
  const [, kind, ms] = notice.toString('latin1').split(' ');
  return kind === 'slow' ? Number(ms) : undefined;
}
