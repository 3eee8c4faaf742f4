/**
 * The CLI on a terminal: it shows a prompt, reads a command and prints the reply.
 *
 * Readline edits and completes the line. This file adds
 *
 * - a history that outlives the program, and dim hints after the cursor;
 * - messages that appear above the line that the user types;
 * - Ctrl-C, which drops the line or stops waiting for a reply;
 * - Ctrl-Z, which suspends the whole job, including npx and its shell. The shell's `fg` continues it.
 *
 * If a value is still open at the end of a line, the command continues in the next line (typed.ts), and the prompt
 * shows the open quote or bracket. The CLI sends one command at a time. Commands that the user types or pastes before
 * the reply wait in a queue.
 */
import { createInterface, type Interface } from 'node:readline';
import type { ReadStream, WriteStream } from 'node:tty';
import { asCalled, noteCluster } from '../call.js';
import { ClusterClient, type ClusterClientHandlers, type ClusterClientOptions } from './cluster-client.js';
import { complete, hint } from './completion.js';
import { History } from './history.js';
import { curlyDoubt, isNothing, Typed } from './typed.js';

interface TerminalOptions extends ClusterClientOptions {
  readonly input: ReadStream;
  readonly output: WriteStream;
  readonly historyPath: string | undefined;
  /**
   * Whether the program stops the nodes when the user leaves (`distributed up`). If so, Ctrl-C on an empty line leaves,
   * instead of showing a new prompt. Ctrl-Z does nothing, because the nodes would continue without their supervisor.
   */
  readonly wholeCluster?: boolean;
}

const prompt = '> ';
const outOfMemory = 'ERR out-of-memory ';
/** Words that users know from other programs, and the commands that they stand for. */
const habits: ReadonlyMap<string, string> = new Map([
  ['?', 'HELP'],
  ['exit', 'QUIT'],
]);
const dim = '\x1b[2m';
const plain = '\x1b[0m';
const eraseBehind = '\x1b[K';

export class Terminal {
  /** Resolves with the exit code when the user has left. */
  readonly left: Promise<number>;
  readonly #options: TerminalOptions;
  readonly #client: ClusterClient;
  readonly #history: History;
  readonly #queue: string[] = [];
  /** The command that the user is typing. */
  #typed = new Typed();
  /** Readline's own history, newest first. */
  #readlineHistory: string[] = [];
  #readline: Interface | undefined;
  /** The command that waits for its reply. */
  #command = '';
  #busy = false;
  #ending = false;
  #hinted = false;
  #leave: (code: number) => void = () => {};

  constructor(options: TerminalOptions) {
    this.#options = options;
    this.#history = new History(options.historyPath);
    this.left = new Promise((resolve) => {
      this.#leave = resolve;
    });
    const handlers: ClusterClientHandlers = {
      reply: (line) => this.#onReply(line),
      note: (text) => this.note(text),
      isAhead: () => this.#queue.some((line) => !isNothing(line)),
      drain: () => {},
      quit: () => this.close(),
      unreachable: (reason) => this.note(`${reason}; the next command tries again`),
    };
    this.#client = new ClusterClient(options, handlers);
  }

  /** Connects and shows the prompt; rejects if no node answers. */
  async start(): Promise<void> {
    await this.#client.start();
    const { input, output } = this.#options;
    const readline = createInterface({
      input,
      output,
      prompt,
      terminal: true,
      history: this.#history.lines,
      historySize: 1_000,
      removeHistoryDuplicates: true,
      // Within an open value a tab is text, because pasted JSON may be indented with tabs.
      completer: (line: string) => (this.#typed.open === undefined ? complete(line) : [['\t'], '']),
    });
    this.#readline = readline;
    readline.on('line', (line) => this.#onLine(line));
    readline.on('history', (lines) => {
      this.#readlineHistory = lines;
    });
    readline.on('SIGINT', () => this.#onInterrupt());
    readline.on('SIGTSTP', () => this.#suspend());
    process.on('SIGCONT', this.#onContinue);
    readline.on('close', () => this.#onEnd());
    // Runs before readline handles the key: erases the old hint, and draws a new one afterwards.
    input.prependListener('keypress', this.#onKey);
    readline.prompt();
  }

  /** Shows a message above the line that the user is typing. */
  note(text: string): void {
    const { output } = this.#options;
    output.write(`\r${eraseBehind}(${text})\n`);
    if (!this.#busy) this.#readline?.prompt(true);
  }

  /** Closes the connection and restores the terminal. */
  close(): void {
    if (this.#ending) return;
    this.#ending = true;
    this.#options.input.off('keypress', this.#onKey);
    process.off('SIGCONT', this.#onContinue);
    this.#client.close();
    this.#readline?.close();
    this.#options.input.pause();
    this.#leave(0);
  }

  #onLine(line: string): void {
    const isFirst = this.#typed.open === undefined;
    const command = this.#typed.add(line);
    // In the history of the arrow keys, the complete command replaces the single lines that it consists of.
    if (!isFirst && line.trim() !== '') this.#readlineHistory.shift();
    if (command === undefined) {
      this.#readline!.setPrompt(`${this.#typed.open}${prompt}`);
      if (!this.#busy) this.#readline!.prompt();
      return;
    }
    if (!isFirst) this.#readlineHistory[0] = command;
    this.#history.add(isFirst ? line : command);
    if (this.#typed.curly !== undefined) this.note(curlyDoubt(this.#typed.curly));
    this.#startCommand();
    this.#queue.push(command);
    this.#next();
  }

  #startCommand(): void {
    this.#typed = new Typed();
    this.#readline!.setPrompt(prompt);
  }

  /** Sends the next command of the queue. An empty line only shows a new prompt. */
  #next(): void {
    while (!this.#busy && !this.#ending) {
      const line = this.#queue.shift();
      if (line === undefined) {
        this.#readline?.prompt();
        return;
      }
      if (isNothing(line)) continue;
      const command = habits.get(line.trim().toLowerCase()) ?? line;
      this.#busy = true;
      this.#command = command;
      this.#client.send(Buffer.from(command));
    }
  }

  #onReply(line: Buffer): void {
    this.#options.output.write(this.#printable(line));
    this.#options.output.write('\n');
    const advice = adviceFor(this.#command, line.toString('latin1', 0, 64));
    if (advice !== undefined) this.note(advice);
    this.#busy = false;
    // Deferred, because after the reply to QUIT the terminal closes and must not show another prompt.
    queueMicrotask(() => this.#next());
  }

  #printable(reply: Buffer): string | Buffer {
    if (/^\s*help\b/i.test(this.#command)) return helpText(reply, this.#options.output.columns || 80);
    // This reply advises a command of the program, and holds no word of the user's.
    if (reply.toString('latin1', 0, outOfMemory.length) !== outOfMemory) return reply;
    noteCluster(this.#client.address === undefined ? [] : [this.#client.address]);
    return asCalled(reply.toString());
  }

  #onInterrupt(): void {
    const readline = this.#readline!;
    const isOpen = this.#typed.open !== undefined;
    this.#queue.length = 0;
    if (this.#options.wholeCluster && !this.#busy && !isOpen && readline.line === '') {
      this.#options.output.write('^C\n');
      this.close();
      return;
    }
    readline.write(null, { ctrl: true, name: 'e' });
    readline.write(null, { ctrl: true, name: 'u' });
    this.#options.output.write('^C\n');
    this.#startCommand();
    if (this.#busy) this.#client.interrupt();
    else readline.prompt();
  }

  /** Ctrl-Z. */
  #suspend(): void {
    if (this.#options.wholeCluster) {
      this.note('Ctrl-Z would leave the nodes running unattended; Ctrl-C or Ctrl-D stops all');
      return;
    }
    this.#options.input.setRawMode(false);
    this.#options.output.write('^Z\n');
    // The process stops here until the shell continues the job. Without such a shell, the system ignores the signal.
    process.kill(0, 'SIGTSTP');
    setImmediate(this.#onContinue);
  }

  /** Another program may have changed the terminal mode. Switching raw mode off and on restores it in any case. */
  readonly #onContinue = (): void => {
    if (this.#ending) return;
    this.#options.input.setRawMode(false);
    this.#options.input.setRawMode(true);
    this.#client.resume();
    if (!this.#busy) this.#readline?.prompt(true);
  };

  /** Ctrl-D. */
  #onEnd(): void {
    if (this.#ending) return;
    this.#options.output.write('\n');
    this.close();
  }

  readonly #onKey = (): void => {
    if (this.#hinted) this.#options.output.write(eraseBehind);
    this.#hinted = false;
    setImmediate(() => this.#drawHint());
  };

  #drawHint(): void {
    const { output } = this.#options;
    const readline = this.#readline;
    if (!readline || this.#busy || this.#ending || readline.cursor < readline.line.length) return;
    if (this.#typed.open !== undefined) return;
    const text = hint(readline.line);
    const column = readline.getCursorPos().cols;
    if (text === '' || column + text.length >= (output.columns || 80)) return;
    output.write(`${dim}${text}${plain}\x1b[${text.length}D`);
    this.#hinted = true;
  }
}

/** Tells what the user probably meant, if the beginning of the reply shows that the command did something else. */
function adviceFor(command: string, reply: string): string | undefined {
  if (reply === '[]' && /^\s*keys\s+\S*\*"?\s*$/i.test(command))
    return 'KEYS takes the beginning of the keys, not a pattern: KEYS user: for KEYS user:*, KEYS alone for all';
  if (!reply.startsWith('ERR syntax SET takes EX seconds ')) return undefined;
  const [, key, value = ''] = /^\s*set\s+(\S+)\s+([^\s"].*\S)/i.exec(command) ?? [];
  const hasOptions = /\s(?:ex|px|nx|xx)(?:\s|$)/i.test(value);
  return value === '' || hasOptions
    ? undefined
    : `a value with blanks needs quotes: SET ${key} ${JSON.stringify(value)}`;
}

/** Converts the reply to HELP, a JSON list of lines, into lines that fit the screen. Any other reply stays as it is. */
function helpText(reply: Buffer, columns: number): string {
  const text = reply.toString('utf8');
  return text.startsWith('[') ? (JSON.parse(text) as string[]).map((line) => broken(line, columns)).join('\n') : text;
}

/** A second column narrower than this looks worse than lines that the terminal breaks. */
const minExplanation = 24;

/** Breaks a line between words. What does not fit goes below the second column, which follows two or more blanks. */
function broken(line: string, columns: number): string {
  const indent = /^.*?\S {2,}/.exec(line)?.[0].length ?? 0;
  const width = columns - indent;
  if (width < minExplanation) return line;
  const lines = line.slice(indent).match(new RegExp(`\\S.{0,${width - 2}}(?=\\s|$)|\\S+`, 'g')) ?? [];
  return line.slice(0, indent) + lines.join(`\n${' '.repeat(indent)}`);
}
