/** Input, output, progress and interruption of the commands that move data. */
import { createReadStream } from 'node:fs';
import { constants } from 'node:os';
import { pipeline } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { CliError, cannotWrite, printNotice } from '../terminal/report.js';
import { onSignals } from '../terminal/signals.js';

const fileFaults: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file or directory',
  EACCES: 'permission denied',
  EISDIR: 'it is a directory',
  ENOTDIR: 'a part of its path is not a directory',
  ENOSPC: 'the disk is full',
  EDQUOT: 'the disk quota is used up',
  EROFS: 'the file system is read-only',
};

/** Describes an error of the file system without its code and system call. */
export const describeFileError = ({ code, message }: NodeJS.ErrnoException): string =>
  fileFaults[code ?? ''] ?? message;

/** The name of an input in messages: its path, or "standard input" for `-`. */
export const nameOf = (path: string): string => (path === '-' ? 'standard input' : path);

/** The bytes of a file, or of standard input for `-`. Throws CliError. */
export async function* bytesOf(path: string): AsyncGenerator<Buffer> {
  try {
    yield* path === '-' ? process.stdin : createReadStream(path, { highWaterMark: 1024 ** 2 });
  } catch (error) {
    throw new CliError(`cannot read ${nameOf(path)}: ${describeFileError(error as Error)}`);
  }
}

export interface Content {
  /** The first 6 bytes (fewer for a shorter file), as Latin-1 text. */
  readonly start: string;
  /** The entire content, including `start`. */
  readonly bytes: AsyncGenerator<Buffer>;
}

/** The content of a file, unpacked if it is gzipped. */
export async function contentOf(path: string): Promise<Content> {
  const content = await peek(bytesOf(path));
  return content.start.startsWith('\x1f\x8b') ? peek(gunzip(content.bytes, path)) : content;
}

async function peek(rest: AsyncGenerator<Buffer>): Promise<Content> {
  let first = Buffer.alloc(0);
  while (first.length < 6) {
    const next = await rest.next();
    if (next.done) break;
    first = Buffer.concat([first, next.value]);
  }
  async function* allBytes(): AsyncGenerator<Buffer> {
    yield first;
    yield* rest;
  }
  return { start: first.toString('latin1', 0, 6), bytes: allBytes() };
}

export class BadGzip extends CliError {
  readonly reason: string;

  constructor(path: string, { message }: Error) {
    const reason = `its gzip data is cut short or damaged (${message}); copy it again`;
    super(`${nameOf(path)}: ${reason}`);
    this.reason = reason;
  }
}

async function* gunzip(bytes: AsyncIterable<Buffer>, path: string): AsyncGenerator<Buffer> {
  try {
    // An error of either stream ends the iteration.
    yield* pipeline(bytes, createGunzip({ chunkSize: 256 * 1024 }), () => {});
  } catch (error) {
    throw error instanceof CliError ? error : new BadGzip(path, error as Error);
  }
}

/** Resolves when standard output has taken the bytes, so that a slow reader slows this program down. */
export function print(bytes: Uint8Array | string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(bytes, (error) => (error ? reject(new CliError(cannotWrite(error))) : resolve()));
  });
}

export const pluralize = (count: number, noun: string): string =>
  `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;

const progressMs = 200;
const show = (text: string): void => void process.stderr.write(`\r\x1b[K${text}`);

/** Does the work, and meanwhile shows `progress` in one line of standard error, if that is a terminal. */
export async function withProgress<T>(progress: () => string, work: () => Promise<T>): Promise<T> {
  if (!process.stderr.isTTY) return work();
  show(progress());
  const timer = setInterval(() => process.stderr.writableLength === 0 && show(progress()), progressMs);
  try {
    return await work();
  } finally {
    clearInterval(timer);
    show('');
  }
}

/** How long an interrupted command may take to clean up. */
const graceMs = 10_000;

/**
 * Does the work, unless a signal asks the program to stop. Then it waits for `settle`, prints `message`, and ends by
 * that signal, so that a loop in a shell ends too. A second signal ends the wait.
 */
export async function interruptible(
  work: () => Promise<void>,
  message: () => string,
  settle = async (): Promise<void> => {},
): Promise<void> {
  let pendingExit: Promise<never> | undefined;
  const end = (signal: NodeJS.Signals): never => {
    stopListening();
    if (process.stderr.isTTY) show('');
    printNotice(message());
    process.kill(process.pid, signal);
    // Exit explicitly in case the signal had no effect, as happens for PID 1 in a container.
    process.exit(128 + constants.signals[signal]);
  };
  const stopListening = onSignals((signal) => {
    setTimeout(end, graceMs, signal);
    pendingExit = Promise.allSettled([settle()]).then(() => end(signal));
  }, end);
  try {
    await work();
  } finally {
    await pendingExit;
    stopListening();
  }
}
