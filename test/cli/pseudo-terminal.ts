/** The built program on a pseudo-terminal, which util-linux's `script` creates, and what a user sees on it. */
import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { minKeyGapMs } from '../../src/cli/shell/paste.js';
import { hangMs, program, until } from '../support/cluster.js';
import { Screen } from './screen.js';

const quoted = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;

/** The contents of a file in /proc; empty once its process is gone. */
function proc(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, 'utf8');
  } catch {
    return '';
  }
}

/** A zombie has ended, but nothing may ever collect it in a container. */
export const isRunning = (pid: number): boolean => /\) [^ZX] /.test(proc(`${pid}/stat`));

export const childrenOf = (pid: number): number[] =>
  (proc(`${pid}/task/${pid}/children`).match(/\d+/g) ?? []).map(Number);

export class PseudoTerminal {
  readonly child: ChildProcess;
  readonly exited: Promise<number | null>;
  output = '';
  exitCode: number | null | undefined;
  readonly #columns: number | undefined;

  /**
   * Runs the program with these arguments. `inShell`: runs a shell, and types the line that `inShell` makes from the
   * program's command. `columns`: the width, at which the screen breaks lines. Without it, the program sees 100
   * columns, and the screen breaks no line.
   */
  constructor(
    args: readonly string[],
    env: Readonly<Record<string, string>> = {},
    cwd?: string,
    inShell?: (command: string) => string,
    columns?: number,
  ) {
    this.#columns = columns;
    const command = [process.execPath, program, ...args].map(quoted).join(' ');
    const run = inShell ? `PS1='$ ' exec bash --norc --noprofile -i` : `exec ${command}`;
    this.child = spawn('script', ['-qefc', `stty cols ${columns ?? 100} rows 40; ${run}`, '/dev/null'], {
      stdio: ['pipe', 'pipe', 'inherit'],
      cwd,
      env: { ...process.env, TERM: 'xterm', NO_COLOR: undefined, SHELL: '/bin/sh', ...env },
    });
    this.child.stdout!.setEncoding('utf8').on('data', (text: string) => {
      this.output += text;
    });
    this.child.stdin!.on('error', () => {});
    if (inShell) this.type(`${inShell(command)}\n`);
    this.exited = new Promise((resolve) =>
      this.child.once('close', (code) => {
        this.exitCode = code;
        resolve(code);
      }),
    );
  }

  type(text: string): void {
    this.child.stdin!.write(text);
  }

  /** Types `text`, and then presses Tab as a person does: after a pause, without which it would count as pasted. */
  async complete(text = ''): Promise<void> {
    const start = text === '' ? 0 : this.output.length;
    this.type(text);
    // The hints are drawn last, and end with a move back to the cursor.
    await until('the hints are drawn', hangMs, () => /\x1b\[\d+D$/.test(this.output.slice(start)));
    await sleep(2 * minKeyGapMs);
    this.type('\t');
  }

  /** Sends `text` in chunks of `size` bytes, as a slow connection does. */
  async trickle(text: string, size: number, gapMs = 1): Promise<void> {
    const bytes = Buffer.from(text);
    for (let at = 0; at < bytes.length; at += size) {
      this.child.stdin!.write(bytes.subarray(at, at + size));
      await sleep(gapMs);
    }
  }

  /** All but the hint at the right margin of the prompt. */
  get screen(): string {
    return this.#parts[0];
  }

  get margin(): string {
    return this.#parts[1];
  }

  get #parts(): [string, string] {
    const { text } = new Screen(this.#columns).write(this.output);
    const last = text.slice(text.lastIndexOf('\n') + 1);
    const hint =
      last.length === (this.#columns ?? 100) - 1
        ? /^(?:\(\w+\))?(?:\[\d+\])?.?>.* {2}(\S.*)$/.exec(last)?.[1]
        : undefined;
    return hint === undefined ? [text, ''] : [text.slice(0, -hint.length).trimEnd(), hint];
  }

  /** Waits until the screen ends with `text`. */
  async shows(text: string, deadlineMs = hangMs): Promise<void> {
    try {
      await until(`the screen ends with ${JSON.stringify(text)}`, deadlineMs, () => this.screen.endsWith(text));
    } catch (error) {
      throw new Error(`${(error as Error).message}; it shows:\n${this.screen}`);
    }
  }

  /** Closes the terminal, and waits for its program, which gets SIGHUP and may write files until it has ended. */
  async kill(): Promise<void> {
    if (this.exitCode !== undefined) return;
    const programs = childrenOf(this.child.pid!);
    this.child.kill('SIGKILL');
    await this.exited;
    await until('the program of the terminal has ended', hangMs, () => !programs.some(isRunning));
  }
}
