/**
 * The CLI on a terminal: it shows a prompt, reads a command (editor.ts) and lays out the reply (reply.ts).
 *
 * - The prompt is `> `, or `[1]> ` in database 1. Its colour and a hint at the margin show transaction and node.
 *   It names a failed transaction, and without colours also an open one.
 * - Ctrl-D leaves when all commands have their replies. Whatever is dropped on the way out is reported.
 * - Ctrl-C drops the line, stops waiting for a reply, or ends a subscription, MONITOR (streams.ts) or a history verb.
 * - Input that an error has stopped (runner.ts) stays until Ctrl-C drops it. Only that key tells where a paste ends,
 *   because not every terminal marks it.
 * - Ctrl-Z suspends the whole job, including npx and its shell. The shell's `fg` continues it.
 *
 * If a value is still open at the end of a line, the command continues in the next line (typed.ts), and the prompt
 * shows the open quote or bracket. The CLI sends one command at a time. Commands that the user types or pastes before
 * the reply wait in a queue.
 */
import type { ReadStream, WriteStream } from 'node:tty';
import { noteCluster, withInvocation } from '../../apps/terminal/call.js';
import { printable, visible } from '../../apps/terminal/report.js';
import { blockMsOf } from '../../client/command-kind.js';
import { isErrorReply } from '../../client/error-reply.js';
import { minViewWidth, type View, wrap } from '../display/layout.js';
import { type Style, terminalPaint } from '../display/style.js';
import { quoted, quoteIfAmbiguous } from '../display/words.js';
import { adviceFor, rollbackAdvice } from './advice.js';
import { ClusterClient, type ClusterClientHandlers, type ClusterClientOptions } from './cluster-client.js';
import { type Completions, complete, hint } from './completion.js';
import { type EditorHandlers, LineEditor } from './editor.js';
import { commandHelp, localHelp } from './help.js';
import { History } from './history.js';
import { historyArgsIn, runHistory } from './history-verbs.js';
import { completeKey } from './keys.js';
import { resolveAlias } from './multi.js';
import { isGarbled } from './refusals.js';
import { replyLines } from './reply.js';
import { Runner } from './runner.js';
import { showsStatus, statusLines } from './status.js';
import { runStream, type StreamCommand, type StreamOutput, streamCommandIn } from './streams.js';
import { excerptOf, intendedKindOf } from './transaction.js';
import { curlyQuoteWarning, InputConverter, isBlankOrComment, nameOf } from './typed.js';

interface TerminalOptions extends ClusterClientOptions {
  readonly input: ReadStream;
  readonly output: WriteStream;
  readonly historyPath: string | undefined;
  /** Shows replies as the lines of the protocol. */
  readonly isRaw?: boolean;
  /**
   * Whether the program stops the nodes when the user leaves (`distributed up`). If so, Ctrl-C on an empty line outside
   * a transaction exits, instead of showing a new prompt. Ctrl-Z does nothing, because the nodes would continue
   * without their supervisor.
   */
  readonly wholeCluster?: boolean;
}

const outOfMemory = 'ERR out-of-memory ';
const clearScreen = '\x1b[H\x1b[2J';
/** After a blocking command has waited this long, the CLI prints that Ctrl-C ends the wait. */
const blockedNoteMs = 500;

const countOf = (commands: number): string => (commands === 1 ? '1 command' : `${commands} commands`);

export class Terminal {
  /** Resolves with the exit code when the user has left. */
  readonly exited: Promise<number>;
  readonly #options: TerminalOptions;
  readonly #client: ClusterClient;
  readonly #history: History;
  readonly #paint = terminalPaint();
  readonly #runner: Runner = new Runner({
    client: () => this.#client,
    runLocally: (command) => this.#runLocalCommand(command),
    takeOver: (line) => this.#takeOver(line),
    warn: (text, isQuestion) => {
      if (isQuestion) clearTimeout(this.#blockedNoteTimer);
      this.note(text);
    },
    isLeaving: () => this.#isLeaving,
    released: () => void (this.#isLeaving && this.#endWait()),
  });
  /** The command that the user is typing. */
  #converter = new InputConverter();
  #editor: LineEditor | undefined;
  #blockedNoteTimer: NodeJS.Timeout | undefined;
  /** Aborts the running subscription or MONITOR, if there is one. */
  #stream: AbortController | undefined;
  /** Aborts the running history verb, if there is one. */
  #verb: AbortController | undefined;
  /** Whether the user has pressed Ctrl-D. */
  #isLeaving = false;
  #isClosing = false;
  #resolveExit: (code: number) => void = () => {};

  constructor(options: TerminalOptions) {
    this.#options = options;
    this.#history = new History(options.historyPath);
    this.exited = new Promise((resolve) => {
      this.#resolveExit = resolve;
    });
    const handlers: ClusterClientHandlers = {
      reply: (line) => this.#onReply(line.toString()),
      note: (text) => this.#printNote(text),
      connected: () => this.#prompt(),
      drain: () => {},
      quit: () => this.#close(0),
      unreachable: (reason) => this.#printNote(`${reason}; the next command tries again`),
    };
    this.#client = new ClusterClient(options, handlers);
  }

  /** Connects and shows the prompt; rejects if no node answers. */
  async start(): Promise<void> {
    await this.#client.start();
    this.#editor = new LineEditor(this.#options.input, this.#options.output, this.#history.lines, {
      line: (line) => this.#onLine(line),
      interrupt: () => this.#onInterrupt(),
      suspend: () => this.#suspend(),
      end: () => this.#onEnd(),
      hangUp: () => this.close(),
      complete: (text) => this.#complete(text),
      hints: (line) =>
        this.#runner.state.held ? ['', []] : [this.#converter.open === undefined ? hint(line) : '', this.#state.margin],
    });
    process.on('SIGCONT', this.#onContinue);
    this.#prompt();
  }

  /** Shows a message above the line that the user is typing. It stays one line, because it may hold an address. */
  note(text: string): void {
    this.#print([`(${printable(text)})`]);
  }

  /** Leaves at once: closes the connection and restores the terminal. */
  close(): void {
    this.#close(
      this.#runner.state.queue.length > 0 || this.#runner.state.held || this.#unansweredWrite !== undefined ? 1 : 0,
    );
  }

  #close(exitCode: number): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#runner.close();
    this.#editor?.endPrompt();
    for (const loss of this.#losses()) this.#printNote(loss);
    clearTimeout(this.#blockedNoteTimer);
    process.off('SIGCONT', this.#onContinue);
    this.#stream?.abort();
    this.#verb?.abort();
    this.#client.close();
    this.#editor?.close();
    this.#options.input.pause();
    this.#resolveExit(exitCode);
  }

  /** The command that waits for its reply, if it may take effect although the CLI leaves. */
  get #unansweredWrite(): Buffer | undefined {
    if (this.#runner.state.command === undefined || this.#stream || this.#runner.state.held) return undefined;
    const line = Buffer.from(this.#runner.state.command);
    const kind = intendedKindOf(resolveAlias(line)?.line ?? line);
    return kind === 'commit' || (kind === 'write' && !this.#client.lacksCommit) ? line : undefined;
  }

  /** Describes what is lost by leaving now. */
  *#losses(): Generator<string> {
    const write = this.#unansweredWrite;
    if (write) yield `this command got no reply, and may still take effect: ${excerptOf(write)}`;
    else if (this.#client.lacksCommit)
      yield 'the transaction had no COMMIT, so it was rolled back; nothing of it was written';
    if (this.#runner.state.held) yield `this command was not sent: ${excerptOf(this.#runner.state.held.line)}`;
    if (this.#runner.state.queue.length > 0) yield this.#unsentNote;
    if (this.#converter.open) yield `the last command was not sent, because its ${this.#converter.open} is not closed`;
  }

  get #hasInput(): boolean {
    return this.#runner.state.queue.length > 0 || this.#converter.open !== undefined || this.#editor?.hasInput === true;
  }

  get #unsentNote(): string {
    const first = excerptOf(Buffer.from(this.#runner.state.queue[0]!.text));
    return `dropped ${countOf(this.#runner.state.queue.length)} that had not been sent, from: ${first}`;
  }

  get #view(): View {
    return { width: Math.max(minViewWidth, this.#options.output.columns || 80), paint: this.#paint };
  }

  /** The colour of the prompt, and the hint for the margin in a long and a short form. */
  get #state(): { readonly style: Style; readonly margin: readonly string[] } {
    const { address, inTransaction, hasFailedTransaction } = this.#client;
    const node = address === undefined ? 'not connected' : printable(address);
    if (hasFailedTransaction) return { style: 'red', margin: ['transaction aborted: ROLLBACK', 'aborted'] };
    if (inTransaction) return { style: 'yellow', margin: [`transaction on ${node}`, 'transaction'] };
    return { style: address === undefined ? 'red' : 'green', margin: [node] };
  }

  /** Shows the prompt for the current state, unless a reply is pending. */
  #prompt(): void {
    const { held } = this.#runner.state;
    if (held?.isAsking && !this.#isClosing) this.#editor?.prompt(`${held.question} [y/N] `);
    if (this.#runner.state.command !== undefined || this.#isClosing) return;
    const database = this.#client.database === 0 ? '' : `[${this.#client.database}]`;
    const { inTransaction, hasFailedTransaction } = this.#client;
    const state = this.#runner.state.isStopped ? '(stopped)' : hasFailedTransaction ? '(failed)' : '';
    const text = `${state}${database}${this.#converter.open ?? ''}>`;
    const painted = this.#paint(this.#state.style, text);
    // The mark stands in for the colour. It leaves the scrollback, so that a transcript is the same either way.
    const mark = inTransaction && state === '' && painted === text ? '(tx)' : '';
    this.#editor?.prompt(`${mark}${painted} `, `${painted} `);
  }

  #print(lines: readonly string[]): void {
    if (this.#editor) this.#editor.print(lines);
    else this.#options.output.write(`${lines.join('\n')}\n`);
    this.#prompt();
  }

  /** Like `note`, but wraps the text. */
  #printNote(text: string): void {
    this.#print(wrap(`(${visible(text)})`, this.#view.width));
  }

  #onLine(line: string): void {
    if (this.#runner.state.held?.isAsking && this.#takeAnswer(line)) return;
    const { history } = this.#editor!;
    const isFirstLine = this.#converter.open === undefined;
    const command = this.#converter.add(line);
    // In the history of the arrow keys, the complete command replaces the single lines that it consists of.
    if (!isFirstLine && line.trim() !== '') history.shift();
    if (command === undefined) {
      this.#prompt();
      return;
    }
    if (!isFirstLine) history[0] = command;
    // It would only be refused again.
    if (isGarbled(command)) history.shift();
    else this.#history.add(isFirstLine ? line : command);
    const { curly } = this.#converter;
    this.#converter = new InputConverter();
    if (curly !== undefined) this.#editor!.print([`(${curlyQuoteWarning(curly)})`]);
    if (!isBlankOrComment(command)) this.#runner.submit({ text: command });
    this.#next();
  }

  /** Sends the next command of the queue. If there is none, shows the prompt or leaves. */
  #next(): void {
    this.#runner.next();
    if (!this.#isLeaving) this.#prompt();
    else if (this.#runner.state.command === undefined) this.close();
    else this.#endWait();
  }

  /** Runs a line that is not sent as it is, and returns whether this is one. */
  #takeOver(line: Buffer): boolean {
    if (blockMsOf(line) > 2 * blockedNoteMs)
      this.#blockedNoteTimer = setTimeout(() => this.#printNote('waiting; Ctrl-C ends the wait'), blockedNoteMs);
    const stream = streamCommandIn(line);
    // A verb would run outside an open transaction, so the node refuses the line instead.
    const verbArgs = this.#options.isRaw || this.#client.lacksCommit ? undefined : historyArgsIn(line);
    if (stream) void this.#runStream(stream);
    else if (verbArgs) void this.#runVerb(verbArgs);
    else if (!this.#options.isRaw && showsStatus(line.toString())) this.#client.send(Buffer.from('STATUS'));
    else return false;
    return true;
  }

  async #runVerb(args: readonly string[]): Promise<void> {
    this.#verb = new AbortController();
    await runHistory(args, this.#client, {
      signal: this.#verb.signal,
      // Not wrapped, because these texts have commands to copy.
      notice: (text) => this.note(text),
      error: (text) => this.#print([this.#paint('red', visible(text))]),
      confirm: (question) => {
        const answer = this.#runner.ask(question);
        this.#prompt();
        return answer;
      },
    });
    this.#verb = undefined;
    this.#runner.finish();
    this.#next();
  }

  /** Returns whether the line has answered the question. Otherwise it is the next input. */
  #takeAnswer(line: string): boolean {
    if (this.#converter.open !== undefined) this.#runner.release(false);
    else if (this.#runner.answer(line)) {
      if (line.trim() !== '') this.#editor!.history.shift();
      return true;
    }
    return false;
  }

  async #runStream(command: StreamCommand): Promise<void> {
    const { isRaw, output } = this.#options;
    const isMonitor = command.name === 'MONITOR';
    const startedText = isMonitor
      ? `showing the commands that ${this.#client.address ?? 'the node'} receives`
      : 'subscribed';
    const streamOutput: StreamOutput = {
      line: (text) => void ((isRaw || isMonitor) && this.#print([printable(text)])),
      message: (channel, value, line) =>
        this.#print([
          isRaw ? line : `${this.#paint('cyan', quoteIfAmbiguous(channel))}  ${this.#paint('green', quoted(value))}`,
        ]),
      started: () => this.#printNote(`${startedText}; Ctrl-C stops`),
      note: (text) => this.#printNote(text),
      unreadBytes: () => output.writableLength,
    };
    this.#stream = new AbortController();
    const error = await runStream(command, this.#client, streamOutput, this.#stream.signal);
    this.#stream = undefined;
    if (error !== undefined) return this.#client.refuse(error, Buffer.from(command.name));
    this.#runner.finish();
    this.#next();
  }

  /** Executes the commands that need no node, and returns whether this was one. */
  #runLocalCommand(command: string): boolean {
    const [name, ...words] = command.trim().toUpperCase().split(/\s+/, 3);
    if (name === 'CLEAR' && words.length === 0) {
      this.#options.output.write(clearScreen);
      return true;
    }
    const help = name === 'HELP' && !this.#options.isRaw ? localHelp(words, this.#view) : undefined;
    if (help) this.#editor!.print(help);
    return help !== undefined;
  }

  #onReply(reply: string): void {
    const command = this.#runner.state.command ?? '';
    clearTimeout(this.#blockedNoteTimer);
    this.#print(this.#linesOf(command, reply));
    const advice = adviceFor(command, reply);
    if (advice !== undefined) this.#printNote(advice);
    const { inTransaction, hasFailedTransaction } = this.#client;
    if (inTransaction && hasFailedTransaction && isErrorReply(reply)) this.#printNote(rollbackAdvice(reply));
    if (this.#runner.stopsAt(reply, this.#hasInput))
      this.#printNote('the input after this line does not run; Ctrl-C drops it');
    this.#runner.finish();
    // Deferred, because after the reply to QUIT the terminal closes and must not show another prompt.
    queueMicrotask(() => this.#next());
  }

  #linesOf(command: string, reply: string): string[] {
    if (this.#options.isRaw) return [printable(reply)];
    if (showsStatus(command)) return statusLines(command, reply, this.#view);
    if (nameOf(command) === 'HELP' && reply.startsWith('['))
      return commandHelp(JSON.parse(reply) as string[], this.#view);
    if (!reply.startsWith(outOfMemory)) return replyLines(command, reply, this.#view);
    // This reply suggests a shell command, so do not wrap it. It holds no user data, so rewriting it is safe.
    noteCluster(this.#client.address === undefined ? [] : [this.#client.address]);
    return [this.#paint('red', printable(withInvocation(reply)))];
  }

  #complete(text: string): ReturnType<EditorHandlers['complete']> {
    // Within an open value a tab is text, because pasted JSON may be indented with tabs.
    if (this.#converter.open !== undefined) return ['', { choices: [], common: '\t' }];
    const [word, found] = complete(text);
    if (found !== 'key') return [word, found];
    const { address, authLine } = this.#client;
    const noCompletions: Completions = { choices: [], common: word };
    if (address === undefined) return [word, noCompletions];
    const onLookupError = (error: Error): Completions => {
      if (this.#editor!.line.startsWith(text) && !this.#isClosing)
        this.#printNote(`no keys to complete: ${error.message}`);
      return noCompletions;
    };
    return [word, completeKey(address, authLine?.toString(), word, this.#client.database).catch(onLookupError)];
  }

  #onInterrupt(): void {
    if (this.#isLeaving) {
      this.close();
      return;
    }
    const editor = this.#editor!;
    const isIdle = this.#runner.state.command === undefined && !this.#runner.state.isStopped && !this.#hasInput;
    this.#converter = new InputConverter();
    editor.drop('^C');
    if (this.#runner.state.queue.length > 0) this.#printNote(this.#unsentNote);
    this.#runner.cancelQueued();
    if (isIdle && this.#options.wholeCluster && this.#client.lacksCommit)
      this.#printNote('a transaction is open: ROLLBACK drops it; Ctrl-D leaves and stops the nodes');
    else if (isIdle && this.#options.wholeCluster) this.close();
    else if (this.#runner.state.command === undefined) this.#prompt();
    else if (this.#runner.state.held) this.#runner.release(false);
    else if (this.#stream ?? this.#verb) (this.#stream ?? this.#verb)!.abort();
    else if (!this.#client.unblock()) this.#client.interrupt();
  }

  /** Handles Ctrl-Z. */
  #suspend(): void {
    if (this.#options.wholeCluster) {
      this.#printNote('Ctrl-Z would leave the nodes running unattended; Ctrl-C or Ctrl-D stops all');
      return;
    }
    this.#editor!.setActive(false);
    this.#editor!.leaveLine('^Z');
    // The process stops here until the shell continues the job. Without such a shell, the system ignores the signal.
    process.kill(0, 'SIGTSTP');
    setImmediate(this.#onContinue);
  }

  /** Resumes after Ctrl-Z. */
  readonly #onContinue = (): void => {
    if (this.#isClosing) return;
    this.#editor!.setActive(true);
    this.#client.resume();
    this.#prompt();
  };

  /** Handles Ctrl-D. It ends a wait that has no end of its own, but lets all other commands finish. */
  #onEnd(): void {
    if (this.#isLeaving || this.#runner.state.command === undefined || this.#runner.state.held?.isAsking) {
      this.close();
      return;
    }
    this.#isLeaving = true;
    if (!this.#endWait())
      this.#printNote(`leaving after ${countOf(this.#runner.state.queue.length + 1)}; Ctrl-D again leaves now`);
  }

  /** Ends a subscription, or the wait of a last blocking command. Returns whether it has done so at once. */
  #endWait(): boolean {
    this.#stream?.abort();
    return this.#stream !== undefined || (this.#runner.state.queue.length === 0 && this.#client.unblockWhenSent());
  }
}
