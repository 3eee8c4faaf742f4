/**
 * The codes of errors that arrive as text alone: from a script, which may return any text, from the kernel's RESP
 * replies, or in a batch from another member.
 *
 * These are released texts, most of them Redis' own, and scripts repeat them. So an entry stays as it is when a message
 * is reworded. The node's own failures do not depend on it, because they carry their code (`CodedFailure`).
 */
import type { LineCode } from './reply.js';

const codesByPrefix: readonly (readonly [prefix: string, code: LineCode])[] = [
  ['CLUSTERDOWN this node is stopping', 'stopping'],
  ['TRYAGAIN this node is stopping', 'stopping'],
  ['ERR syntax error', 'syntax'],
  ['ERR wrong number of arg', 'syntax'],
  ['ERR unknown subcommand', 'syntax'],
  ['ERR invalid expire time', 'syntax'],
  ['ERR invalid cursor', 'syntax'],
  ['ERR decrement would overflow', 'overflow'],
  ['ERR reply of more than', 'too-large'],
  ['ERR string exceeds maximum', 'too-large'],
  ['ERR this command would read too many', 'too-large'],
  // This reports a bad argument of a geo command, not a feature that the node lacks.
  ['ERR unsupported unit ', 'failed'],
];

/** Released texts that begin with a name or a number, and so have no fixed prefix. */
const notAnInteger = /^ERR (hash )?\w+ is not an integer/;
const tooLong = /^ERR (key|value) of \d+ bytes/;

export function codeOfForeignText(text: string): LineCode | undefined {
  if (notAnInteger.test(text)) return 'not-an-integer';
  if (tooLong.test(text)) return 'too-large';
  return codesByPrefix.find(([prefix]) => text.startsWith(prefix))?.[1];
}

/** Whether the text has the suffix that Redis adds to an error that a script has raised. */
export const isRaisedInScript = (text: string): boolean => / script: [0-9a-f]{40}/.test(text);

/** Tells the two causes of an `UNKNOWN` apart. */
export const unknownCodeOfForeignText = (text: string): 'stopping' | 'timeout' =>
  text.includes('is stopping') ? 'stopping' : 'timeout';
