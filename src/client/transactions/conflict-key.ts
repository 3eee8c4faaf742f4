/** The key that a conflict names. Keys are compared as Latin-1 text, and only as far as an error reply quotes them. */
import type { DistributedError } from '../core/errors.js';
import { parseAnswer } from '../core/reply.js';
import type { Word } from '../line-codec.js';

export const quotedBytes = 64;

export const quotedPartOf = (key: Word): string => Buffer.from(key).toString('latin1', 0, quotedBytes);

export function conflictKeyOf({ message }: DistributedError): string {
  const [quoted = '""'] = /"(?:[^"\\]|\\.)*"/.exec(message) ?? [];
  return quotedPartOf(parseAnswer(Buffer.from(quoted)) as Buffer);
}
