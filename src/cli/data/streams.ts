/** Input, output and progress of the commands that move data. */
import { createReadStream } from 'node:fs';
import { CliError, cannotWrite } from '../report.js';

const fileFaults: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file or folder',
  EACCES: 'permission denied',
  EISDIR: 'it is a folder',
  ENOTDIR: 'a part of its path is not a folder',
  ENOSPC: 'the disk is full',
  EDQUOT: 'the disk quota is used up',
  EROFS: 'the file system is read-only',
};

/** Describes an error of the file system without its code and system call. */
export const whyNoFile = ({ code, message }: NodeJS.ErrnoException): string => fileFaults[code ?? ''] ?? message;

/** What messages call a file, or `-`. */
export const nameOf = (path: string): string => (path === '-' ? 'standard input' : path);

/** The bytes of a file, or of standard input for `-`. Throws CliError. */
export async function* bytesOf(path: string): AsyncGenerator<Buffer> {
  try {
    yield* path === '-' ? process.stdin : createReadStream(path, { highWaterMark: 1024 ** 2 });
  } catch (error) {
    throw new CliError(`cannot read ${nameOf(path)}: ${whyNoFile(error as Error)}`);
  }
}

/** Resolves when standard output has taken the bytes, so that a slow reader slows this program down. */
export function print(bytes: Uint8Array | string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(bytes, (error) => (error ? reject(new CliError(cannotWrite(error))) : resolve()));
  });
}

export const counted = (count: number, noun: string): string =>
  `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;

const progressMs = 200;

/** Does the work, and meanwhile shows `progress` in one line of standard error, if that is a terminal. */
export async function withProgress<T>(progress: () => string, work: () => Promise<T>): Promise<T> {
  if (!process.stderr.isTTY) return work();
  const show = (text: string): void => void process.stderr.write(`\r\x1b[K${text}`);
  show(progress());
  const timer = setInterval(() => show(progress()), progressMs);
  try {
    return await work();
  } finally {
    clearInterval(timer);
    show('');
  }
}
