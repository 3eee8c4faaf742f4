/**
 * Keeps the commands that the user typed into the CLI in a file: one on each line, oldest first. Commands contain data,
 * so only the owner may read the file. The CLI appends each command at once. So several CLIs can share the file, and a
 * killed CLI loses no history. If the file cannot be read or written, the CLI works without a history.
 */
import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join } from 'node:path';
import { mayHoldPassword } from './passwords.js';

/** History lines to keep. The file is trimmed to this count once it has more than twice as many. */
const maxLines = 1_000;
/** Lines with more characters than this are assumed to be data, and are left out of the history. */
const maxChars = 4_096;

/**
 * The path of the history file: DISTRIBUTED_HISTORY, or a file in the user's state directory (XDG). Undefined if
 * DISTRIBUTED_HISTORY is empty: the CLI then keeps no history.
 */
export function historyPath(env: Readonly<Record<string, string | undefined>> = process.env): string | undefined {
  if (env.DISTRIBUTED_HISTORY !== undefined) return env.DISTRIBUTED_HISTORY || undefined;
  const { XDG_STATE_HOME: state } = env;
  // The XDG specification says to ignore relative paths.
  return join(state && isAbsolute(state) ? state : join(homedir(), '.local', 'state'), 'distributed', 'history');
}

export class History {
  /** Newest first, as readline expects. */
  readonly lines: string[] = [];
  readonly #path: string | undefined;
  #lastLine: string | undefined;

  constructor(path: string | undefined) {
    // A link to the null device is a common way to keep no history, and that device's mode must stay as it is.
    if (path === undefined || ignoringErrors(() => statSync(path).isFile()) === false) return;
    this.#path = path;
    const savedLines = ignoringErrors(() => readFileSync(path, 'utf8').split('\n').filter(Boolean)) ?? [];
    if (savedLines.length > 2 * maxLines)
      ignoringErrors(() => replace(realpathSync(path), savedLines.slice(-maxLines)));
    this.lines = savedLines.slice(-maxLines).reverse();
    this.#lastLine = this.lines[0];
  }

  /** Adds a line, unless it is blank, too long or equal to the last one, or may hold a password. */
  add(line: string): void {
    const path = this.#path;
    if (path === undefined || !worthKeeping(line) || line === this.#lastLine) return;
    this.#lastLine = line;
    ignoringErrors(() => {
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      appendFileSync(path, `${line}\n`, { mode: 0o600 });
      chmodSync(path, 0o600);
    });
  }
}

const worthKeeping = (line: string): boolean => line.trim() !== '' && line.length <= maxChars && !mayHoldPassword(line);

function replace(path: string, lines: readonly string[]): void {
  const temporaryPath = `${path}.${process.pid}`;
  try {
    writeFileSync(temporaryPath, lines.map((line) => `${line}\n`).join(''), { mode: 0o600 });
    renameSync(temporaryPath, path);
  } finally {
    rmSync(temporaryPath, { force: true });
  }
}

function ignoringErrors<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
