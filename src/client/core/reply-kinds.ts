/** Classifies replies, so that a pipeline knows whether to send a call again. */
import { type ErrorReply, isErrorReply } from '../error-reply.js';

/** Whether the command ran, so a retry is useless: a script failed after a write, or the reply was too long. */
export const hasRun = ({ definite, code, subcode }: ErrorReply): boolean =>
  !definite && (subcode === 'not-kept' || code === 'failed' || code === 'too-large');

/** Whether a retry, later or on another node, may succeed. */
export const isTransient = (reply: ErrorReply): boolean =>
  reply.definite
    ? reply.subcode === 'closing' || ['no-leader', 'timeout', 'stopping', 'lost'].includes(reply.code)
    : !hasRun(reply);

/** Whether a reply is ERR or UNKNOWN. Checks the first byte first, to avoid decoding successful replies twice. */
export const isError = (line: Buffer): boolean =>
  (line[0] === 0x45 || line[0] === 0x55) && isErrorReply(line.toString());
