/**
 * What the program prints on standard error: its log, and one line for each error.
 *
 * This directory has what the commands of the program (src/cli) share with the code that moves data
 * (src/apps/transfer): errors and their exit codes, text that is safe to print, the name by which the user called the
 * program, and signals. The client library and a node use none of it.
 */
import { formatAddress } from '../../client/address.js';
import type { Failure } from '../../client/core/greeting.js';
import type { ErrorReply } from '../../client/error-reply.js';
import { logLevels } from '../../core/config/option-table.js';
import type { LogLevel, NodeLog } from '../../core/config/options.js';
import type { LogEvent } from '../../shared/env/log-event.js';
import { defaultNodes, withInvocation } from './call.js';

/** An error that ends the program with one line on standard error. `exitCode`: 2 for wrong usage, else 1. */
export class CliError extends Error {
  readonly exitCode: 1 | 2;
  constructor(message: string, exitCode: 1 | 2 = 1) {
    super(message);
    this.exitCode = exitCode;
  }
}

let errorCode = 1;

/** Changes the exit code for errors, for commands that use exit code 1 as a result. Usage errors still exit with 2. */
export function exitOnErrorWith(code: number): void {
  errorCode = code;
}

export const exitCodeOf = (error: unknown): number =>
  error instanceof CliError && error.exitCode === 2 ? 2 : errorCode;

export const logInFirst = 'log in first: pass --user and the name of a user';

/** The text of an error reply, with a missing login replaced by advice to pass `--user`. */
export const refusal = ({ subcode, line }: ErrorReply): string => (subcode === 'no-login' ? logInFirst : line);

/** Explains why no node could be used, given one failure per address. Tells a refused login from no answer. */
export function noNodeMessage(failures: readonly Pick<Failure, 'text' | 'refusal'>[]): string {
  const isRefused = failures.some((one) => one.refusal?.code === 'denied');
  const reasons = failures.map(({ text }) => text).join('; ');
  if (failures.some((one) => one.refusal?.code === 'unsupported')) return reasons;
  return `${isRefused ? 'no node serves this user' : 'no node answers'}: ${reasons}`;
}

/** Like `noNodeMessage`, with the remedy for a missing login. */
export const reasonOf = (failures: readonly Failure[]): string =>
  noNodeMessage(
    failures.map((one) =>
      one.refusal ? { ...one, text: `${formatAddress(one.address)}: ${refusal(one.refusal)}` } : one,
    ),
  );

/**
 * Escapes terminal control characters and bidirectional controls. The escapes are valid in JSON, which needs them too:
 * `JSON.stringify` leaves DEL, C1 and bidirectional controls unescaped.
 */
export const printable = (text: string): string => text.replace(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu, escaped);

/** Like `printable`, for errors: it also escapes what looks like a space or like nothing, which may be their cause. */
export const visible = (text: string): string =>
  printable(text).replace(/[^\S ]|\p{Default_Ignorable_Code_Point}/gu, escaped);

const escaped = (char: string): string =>
  char.replace(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);

/** Collapses a text to one line, so that it cannot forge log lines, and applies `withInvocation`. */
const oneLine = (text: string): string => visible(withInvocation(text.replace(/(?<!\s)\s*\n\s*/g, ' ').trim()));

/** Begins each line that is meant for the user, in contrast to the log. */
const userPrefix = 'distributed: ';

/** The id of the node, if this process runs one with `--log-format json`. */
let jsonNode: number | undefined;

/** Switches both stdout and stderr to JSON lines, because log collectors merge the two streams. */
export function enableJsonOutput(node: number): void {
  jsonNode = node;
}

/** Formats a JSON log line. Returns undefined if the log format is text. */
function jsonLine(level: LogLevel, text: string, { event, ...fields }: LogEvent): string | undefined {
  if (jsonNode === undefined) return undefined;
  const time = new Date().toISOString();
  return printable(JSON.stringify({ time, level, node: jsonNode, event, message: oneLine(text), ...fields }));
}

/** The error when nothing listens on the default ports. Only this one gets advice on starting a cluster. */
const noCluster = noNodeMessage(defaultNodes.map((node) => ({ text: `${formatAddress(node)}: connection refused` })));
const withRemedy = (text: string): string =>
  text === noCluster ? `${text}; name a cluster with --at, or start one with distributed up` : text;

/** Prints a line for the user on standard error. A node does that only when it ends. */
export function printNotice(text: string, event: LogEvent = { event: 'node.ended' }): void {
  const stack = event.stack === undefined ? '' : `\n${event.stack}`;
  process.stderr.write(`${jsonLine('error', text, event) ?? `${userPrefix}${oneLine(withRemedy(text))}${stack}`}\n`);
}

let hasPrintedCause = false;

/** Prints why a command ends. `flushOutput` then waits until a terminal has taken it, whatever the exit code. */
export function printCause(text: string): void {
  hasPrintedCause = true;
  printNotice(text);
}

/** The text in a line that `printNotice` printed; undefined for any other line. */
export function noticeIn(line: string): string | undefined {
  return line.startsWith(userPrefix) ? line.slice(userPrefix.length) : undefined;
}

/** A line of the log, without its newline: `time level text`. */
export function logLine(level: LogLevel, text: string): string {
  return `${new Date().toISOString()} ${level.padEnd(5)} ${oneLine(text)}`;
}

/** Whether `logLine` made this line from a warning. */
export const isWarning = (line: string): boolean => /^\S+ warn {2}/.test(line);

/** A log that nobody reads must not fill the memory. */
const maxUnreadLogBytes = 8 * 1024 ** 2;
export const isLogFull = (): boolean => process.stderr.writableLength > maxUnreadLogBytes;

/** Returns a function that logs to standard error, and drops lines below the level `minLevel`. */
export function logToStderr(minLevel: LogLevel): NodeLog {
  const rank = logLevels.indexOf(minLevel);
  let droppedLines = 0;
  return (level, ownText, event) => {
    if (logLevels.indexOf(level) < rank) return;
    if (isLogFull()) return void droppedLines++;
    const text = droppedLines > 0 ? `${ownText} (after ${droppedLines} lines that nobody read were dropped)` : ownText;
    droppedLines = 0;
    process.stderr.write(`${jsonLine(level, text, event) ?? logLine(level, text)}\n`);
  };
}

/** Whether an output has failed only because its reader has ended, such as `head` or a killed supervisor. */
export const isReaderGone = ({ code }: NodeJS.ErrnoException): boolean => code === 'EPIPE' || code === 'ECONNRESET';

export const cannotWrite = (error: Error): string => `cannot write the output: ${error.message}`;

let outputError: Error | undefined;
let printsResult = true;

/** Records output errors instead of crashing on them. `flushOutput` reports them at the end. */
export function watchOutputs(): void {
  process.stderr.on('error', () => {});
  process.stdout.on('error', (error) => {
    if (!isReaderGone(error) && !process.stdout.isTTY) outputError ??= error;
  });
}

/** Prints that a node is ready. A failure to write this line does not affect the server's exit code. */
export function announce(line: string, address?: string): void {
  printsResult = false;
  process.stdout.write(`${jsonLine('info', line, { event: 'node.ready', address }) ?? line}\n`);
}

async function drain(output: NodeJS.WriteStream): Promise<void> {
  if (output.writableLength > 0) await new Promise((resolve) => output.write('', resolve));
}

/** Waits until stdout is flushed. Resolves with `exitCode`, or with the error exit code if the output was lost. */
export async function flushOutput(exitCode: number): Promise<number> {
  // The cause of a failure waits for a terminal that Ctrl-S has stopped.
  const hasCause = hasPrintedCause || (printsResult && exitCode === errorCode);
  if (hasCause && process.stderr.isTTY) await drain(process.stderr);
  if (!printsResult) return exitCode;
  await drain(process.stdout);
  // A stream reports its error some ticks after the write.
  await new Promise((resolve) => setImmediate(resolve));
  if (exitCode !== 0 || outputError === undefined) return exitCode;
  printNotice(cannotWrite(outputError));
  return errorCode;
}

/** Formats a table whose first row has the headings. `isText`: the columns aligned to the left, not to the right. */
export function table(cells: readonly (readonly string[])[], isText: (heading: string) => boolean): string {
  const rows = cells.map((row) => row.map(printable));
  const [headings = []] = rows;
  const widths = headings.map((_, at) => Math.max(...rows.map((row) => row[at]?.length ?? 0)));
  const pad = (cell: string, at: number): string =>
    isText(headings[at]!) ? cell.padEnd(widths[at]!) : cell.padStart(widths[at]!);
  return rows.map((row) => `${row.map(pad).join('  ').trimEnd()}\n`).join('');
}
