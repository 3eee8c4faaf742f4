/**
 * The CLI on a pipe. It reads commands from standard input, one on each line, and prints only their replies on standard
 * output. It sends commands without waiting for earlier replies, except after a line whose error ends the script: those
 * of refusals.ts, and with --bail every line.
 *
 * A subscription or MONITOR (streams.ts) begins when all earlier lines have their replies. Later lines run only if it
 * fails.
 *
 * Memory is bounded: the CLI stops reading its input while the client is full, and stops reading replies while the
 * reader of its output is slow.
 */
import { fstatSync } from 'node:fs';
import { Readable, type Writable } from 'node:stream';
import { cannotWrite, isReaderGone, printable, printNotice } from '../../apps/terminal/report.js';
import { isErrorReply } from '../../client/error-reply.js';
import { LineSplitter } from '../../client/lines.js';
import { Fifo } from '../../shared/base/fifo.js';
import { asUtf8 } from '../../shared/base/text.js';
import { adviceFor } from './advice.js';
import { ClusterClient, type ClusterClientOptions } from './cluster-client.js';
import { mustSucceed } from './refusals.js';
import { Script, type ScriptCommand } from './script.js';
import { runStream, type StreamCommand, type StreamOutput, streamCommandIn } from './streams.js';
import { argsOf, nameOf } from './typed.js';

/** The server's default limit on bytes per line. A longer line would close the connection and lose later lines. */
const maxLineBytes = 8_388_608;
/** Maximum number of hints per CLI process, so that a script with KEYS in a loop does not flood stderr. */
const maxAdvice = 10;
/** The highest LIMIT of KEYS. */
const maxListedKeys = 1_000_000;
const tooManyKeys = 'ERR too-large KEYS found 1,000,000 keys or more; read pages with LIMIT and AFTER';
const rollbackAdvice = 'it was rolled back; end it with COMMIT to keep what it wrote';

export interface PipeOptions extends ClusterClientOptions {
  /** Awaits each reply before sending the next line, and stops at the first error. */
  readonly bail?: boolean | undefined;
}

interface InputLine {
  readonly number: number;
  /** Undefined if the line exceeds `maxLineBytes`. */
  readonly command: ScriptCommand | undefined;
}

/**
 * Runs until the input ends, a QUIT is answered, no node can be reached, or the output fails. Resolves with the exit
 * code. Rejects if no node answers at the start.
 */
export async function runPiped(options: PipeOptions, input: Readable, output: Writable): Promise<number> {
  const runner = new PipeRunner(options, input, output);
  return await runner.run();
}

class PipeRunner {
  readonly #source: Readable;
  /** The source, with UTF-16 converted. */
  readonly #input: Readable;
  readonly #output: Writable;
  /** Whether the input is a file. */
  readonly #isFile: boolean;
  readonly #bail: boolean;
  /** The lines that were read but not yet sent. The input is paused while there are any. */
  readonly #unsent = new Fifo<InputLine>();
  #lastSentLineNumber = 0;
  /** Whether an error in reply to the last sent line ends the script, and whether it has got one. */
  #mustSucceed = false;
  #mustStop = false;
  /** The KEYS commands that ask for all keys. */
  readonly #wholeListings = new WeakSet<Buffer>();
  readonly #client: ClusterClient;
  readonly #done: Promise<number>;
  #finish: (code: number) => void = () => {};
  #replies: string[] = [];
  #failed = false;
  #hasInputEnded = false;
  #isFinished = false;
  #hasOutput = true;
  #adviceCount = 0;
  /** The subscription or MONITOR that runs or waits for its turn. */
  #stream: { readonly command: StreamCommand; running?: AbortController } | undefined;

  constructor(options: PipeOptions, input: Readable, output: Writable) {
    this.#source = input;
    this.#input = Readable.from(asUtf8(input), { objectMode: false });
    this.#output = output;
    this.#isFile = 'fd' in input && typeof input.fd === 'number' && fstatSync(input.fd).isFile();
    this.#bail = options.bail === true;
    this.#done = new Promise((resolve) => {
      this.#finish = resolve;
    });
    this.#client = new ClusterClient(options, {
      reply: (line, sent) => this.#onReply(line.toString(), sent),
      note: printNotice,
      drain: () => this.#readMore(),
      quit: () => this.#quit(),
      unreachable: (reason) => {
        printNotice(reason);
        this.#failed = true;
        this.#end();
      },
    });
  }

  async run(): Promise<number> {
    await this.#client.start();
    const script = new Script(printNotice);
    const take = (line: Buffer, isLast = false): void => {
      for (const command of script.commands(line, isLast)) this.#enqueue({ number: script.lineNumber, command });
    };
    const lines = new LineSplitter(maxLineBytes, {
      line: take,
      tooLong: () => {
        script.skip();
        this.#enqueue({ number: script.lineNumber, command: undefined });
      },
    });
    this.#input.on('data', (chunk: Buffer) => {
      lines.push(chunk);
      if (this.#client.full || this.#mustWait) this.#input.pause();
    });
    this.#input.once('error', ({ message }) => {
      if (this.#isFinished) return;
      printNotice(`cannot read the input: ${message}`);
      this.#failed = true;
      this.#end();
    });
    this.#output.on('error', (error) => this.#outputFailed(error));
    this.#input.once('end', () => {
      // A node ignores a last line without a newline, because a broken connection may have cut it. Here the input is
      // complete, so the CLI sends the line.
      if (this.#isFinished) return;
      const last = lines.end();
      if (last) take(last, true);
      script.end();
      this.#hasInputEnded = true;
      this.#continueIfAnswered();
    });
    return await this.#done;
  }

  /** Whether an earlier line keeps the next one from being sent. */
  get #mustWait(): boolean {
    return this.#stream !== undefined || this.#mustStop || (this.#mustSucceed && this.#client.unanswered > 0);
  }

  #enqueue(line: InputLine): void {
    this.#unsent.push(line);
    this.#sendUnsent();
  }

  #sendUnsent(): void {
    while (this.#unsent.length > 0 && !this.#mustWait) this.#send(this.#unsent.shift()!);
  }

  #send({ number, command }: InputLine): void {
    this.#lastSentLineNumber = number;
    this.#mustSucceed = this.#bail || (!!command && (command.refusal !== undefined || mustSucceed(command.line)));
    if (!command || command.line.length > maxLineBytes)
      return void this.#client.refuse(`ERR too-large line of more than ${maxLineBytes} bytes; it was not sent`);
    const { line, refusal } = command;
    if (refusal !== undefined) return void this.#client.refuse(refusal, line);
    const streamCommand = streamCommandIn(line);
    if (!streamCommand) return void this.#client.send(this.#listingAllKeys(line));
    this.#stream = { command: streamCommand };
    this.#continueIfAnswered();
  }

  /** Gives a KEYS without a LIMIT the highest one, because its reply would not show that keys are missing. */
  #listingAllKeys(line: Buffer): Buffer {
    const args = nameOf(line.toString('latin1', 0, 64)) === 'KEYS' ? argsOf(line) : undefined;
    // The two options come last, each with one argument.
    if (!args || [args.at(-2), args.at(-4)].some((arg) => /^limit$/i.test(`${arg}`))) return line;
    const listing = Buffer.from(line.toString('latin1').replace(/\r?$/, ` LIMIT ${maxListedKeys}`), 'latin1');
    this.#wholeListings.add(listing);
    return listing;
  }

  #readMore(): void {
    if (!this.#client.full && !this.#mustWait) this.#input.resume();
  }

  async #runStream(): Promise<void> {
    const stream = this.#stream!;
    const print = (line: string): void => this.#print(line);
    const output: StreamOutput = {
      line: print,
      message: (_channel, _value, line) => print(line),
      started: () => {
        if (this.#unsent.length > 0)
          printNotice(`${stream.command.name} runs until Ctrl-C, so the lines after it do not run`);
      },
      note: printNotice,
      unreadBytes: () => this.#output.writableLength,
    };
    stream.running = new AbortController();
    const error = await runStream(stream.command, this.#client, output, stream.running.signal);
    if (error === undefined || this.#isFinished) return;
    this.#stream = undefined;
    this.#client.refuse(error, Buffer.from(stream.command.name));
    this.#sendUnsent();
    this.#readMore();
  }

  #onReply(line: string, sent: Buffer): void {
    const isCutShort = this.#wholeListings.has(sent) && line[0] === '[' && JSON.parse(line).length === maxListedKeys;
    const reply = isCutShort ? tooManyKeys : line;
    if (isErrorReply(reply)) {
      this.#failed = true;
      this.#mustStop ||= this.#mustSucceed && this.#client.unanswered === 0;
    }
    this.#print(reply);
    const needsAdvice = reply === '[]' || /^ERR syntax (unknown command|HISTORY |usage: REVERT )/.test(reply);
    const advice = needsAdvice && this.#adviceCount < maxAdvice && adviceFor(sent.toString(), reply);
    if (advice) {
      this.#adviceCount++;
      printNotice(printable(advice));
    }
    // Deferred, because this may be the reply to a QUIT, which the client reports next.
    if ((this.#hasInputEnded || this.#stream || this.#mustSucceed) && this.#client.unanswered === 0)
      queueMicrotask(() => this.#continueIfAnswered());
  }

  #print(line: string): void {
    if (this.#replies.length === 0) setImmediate(() => this.#write());
    this.#replies.push(`${printable(line)}\n`);
  }

  /** Writes all replies of one iteration of the event loop at once. */
  #write(): void {
    const replies = Buffer.from(this.#replies.join(''));
    this.#replies = [];
    if (replies.length === 0 || !this.#hasOutput || this.#output.write(replies)) return;
    // Subscriptions and MONITOR limit their own output.
    if (this.#stream?.running) return;
    this.#client.pause();
    this.#output.once('drain', () => this.#client.resume());
  }

  /**
   * Handles an output error. If only the reader (such as `head`) has exited, a finite script still runs to its end. The
   * CLI stops on any other error, or if the input is an open pipe, which may never end.
   */
  #outputFailed(error: Error): void {
    if (!this.#hasOutput) return;
    this.#hasOutput = false;
    if (isReaderGone(error) && this.#stream?.running) return void this.#end();
    if (isReaderGone(error) && (this.#isFinished || this.#hasInputEnded || this.#isFile)) {
      this.#client.resume();
      return;
    }
    printNotice(`${cannotWrite(error)}${this.#isFinished ? '' : '; the rest of the input may not have run'}`);
    this.#failed = true;
    this.#end();
  }

  /** Once all sent lines have replies, starts the pending subscription or MONITOR, sends more lines, or finishes. */
  #continueIfAnswered(): void {
    if (this.#isFinished || this.#client.unanswered > 0 || this.#stream?.running) return;
    if (this.#stream) return void (this.#hasOutput ? this.#runStream() : this.#end());
    if (this.#mustStop) return void this.#stopAtError();
    if (this.#unsent.length > 0 || !this.#hasInputEnded) {
      this.#sendUnsent();
      return void this.#readMore();
    }
    if (this.#client.lacksCommit) {
      printNotice(`the input ended in a transaction: ${rollbackAdvice}`);
      this.#failed = true;
    }
    this.#end();
  }

  /** Sends no ROLLBACK, because closing the connection has the same effect and cannot fail. */
  #stopAtError(): void {
    const rollbackNote = this.#client.lacksCommit ? '; the transaction was rolled back' : '';
    const cause = this.#bail ? '' : ', as at any line that is no command or is a refused SELECT';
    this.#end();
    printNotice(`stopped at the error in line ${this.#lastSentLineNumber}${cause}${rollbackNote}`);
  }

  #quit(): void {
    if (this.#client.lacksCommit) {
      printNotice(`QUIT came in a transaction: ${rollbackAdvice}`);
      this.#failed = true;
    }
    this.#end();
  }

  #end(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#stream?.running?.abort();
    this.#client.close();
    this.#input.removeAllListeners('data');
    this.#input.destroy();
    this.#source.destroy();
    this.#write();
    // Wait one more iteration, because the write callback runs before the stream emits a write error.
    const finish = () => setImmediate(() => this.#finish(this.#failed ? 1 : 0));
    if (this.#hasOutput) this.#output.write('', finish);
    else finish();
  }
}
