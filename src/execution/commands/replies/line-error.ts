/**
 * Gives a failure the form of the line protocol: `ERR code text` or `UNKNOWN code text`. Programs branch on the code,
 * so it comes from the first of these that applies:
 *
 * 1. the failure itself, if it is a `CodedFailure`;
 * 2. the kernel's table of messages, which has each of them for both protocols;
 * 3. the table of released texts, for an error that arrives as text alone (foreign-errors.ts);
 * 4. a code in the text: its second word, as in `ERR too-large …`, or Redis' first word, as in `NOPERM …`.
 */

import { messageNames, messages } from '../../../shared/protocol/commands.js';
import { respText } from '../../../shared/protocol/resp.js';
import { codeOfForeignText, isRaisedInScript, unknownCodeOfForeignText } from './foreign-errors.js';
import { CodedFailure, type Failure, FailureAfterEffects, ScriptFailure } from './reply.js';

/** Maps the RESP text of a kernel error without placeholders to its line. */
const lineErrorByRespText = new Map(
  messageNames
    // The line speaks of the key's value, but in RESP this text also refuses an argument.
    .filter((name) => name !== 'notInteger' && /^(ERR|UNKNOWN) [^{\x01\x02]*$/.test(messages[name]))
    .map((name) => [respText(name).slice(1), messages[name]] as const),
);

const codeByRespCode: ReadonlyMap<string, string> = new Map([
  ['CLUSTERDOWN', 'no-leader'],
  ['TRYAGAIN', 'timeout'],
  ['OOM', 'out-of-memory'],
  ['MISCONF', 'disk-full'],
  ['NOAUTH', 'denied'],
  ['NOPERM', 'denied'],
  ['WRONGPASS', 'denied'],
  ['NOSCRIPT', 'no-script'],
  ['WRONGTYPE', 'wrong-type'],
]);

/** Errors that begin like this have the same text in both protocols. */
const sharedCodes = [
  ...['session', 'order', 'unsupported', 'too-large'].map((code) => `ERR ${code} `),
  ...['timeout', 'stopping', 'lost'].map((code) => `UNKNOWN ${code} `),
  ...['ERR no-history ', 'ERR compacted this history ', 'ERR compacted the old value ', 'ERR conflict this range '],
];

/** These codes describe the node or the session. Most make a client send the command again. */
const nodeCodes = [
  'UNKNOWN ',
  ...['no-leader', 'timeout', 'stopping', 'lost', 'disk-full', 'session', 'order', 'unsupported'].map(
    (code) => `ERR ${code} `,
  ),
];

const hasCode = (line: string, codes: readonly string[]): boolean => codes.some((code) => line.startsWith(code));
const afterFirstWord = (text: string): string => text.slice(text.indexOf(' ') + 1);

/** `failed` says little, so the text keeps a first word such as `BUSYGROUP`. */
const withCode = (code: string, text: string): string =>
  `ERR ${code} ${code === 'failed' ? withoutErr(text) : afterFirstWord(text)}`;
const withoutErr = (text: string): string => (text.startsWith('ERR ') ? afterFirstWord(text) : text);

export function failureLine(failure: Failure): string {
  const text = failure.text.replace(/[\x00-\x1f\x7f]/g, ' ');
  if (failure instanceof CodedFailure) return withCode(failure.lineCode, text);
  // This error must neither claim "no effect" (ERR) nor trigger a retry.
  if (failure instanceof FailureAfterEffects)
    return `UNKNOWN failed the script's earlier writes and messages stay: ${withoutErr(text)}`;
  const line = lineErrorByRespText.get(text) ?? lineOfText(text);
  // A script has already run, so a client must not send it again. Codes such as `wrong-type` are kept.
  return failure instanceof ScriptFailure && hasCode(line, nodeCodes) ? withCode('failed', text) : line;
}

function lineOfText(text: string): string {
  const foreignCode = codeOfForeignText(text);
  if (foreignCode !== 'failed' && hasCode(text, sharedCodes)) return text;
  if (text.startsWith('UNKNOWN ')) return `UNKNOWN ${unknownCodeOfForeignText(text)} ${afterFirstWord(text)}`;
  if (isRaisedInScript(text)) return withCode('failed', text);
  const respCode = text.slice(0, Math.max(0, text.indexOf(' ')));
  return withCode(foreignCode ?? codeByRespCode.get(respCode) ?? 'failed', text);
}
