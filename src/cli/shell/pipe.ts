/**
 * The CLI on a pipe. It reads commands from standard input, one on each line, and prints only their replies on standard
 * output. It sends commands without waiting for earlier replies.
 *
 * Memory is bounded: the CLI stops reading its input while the client is full, and stops reading replies while the
 * reader of its output is slow.
 */
import { fstatSync, type Stats } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { LineSplitter } from '../../client/lines.js';
import { cannotWrite, isReaderGone, tell } from '../../terminal/report.js';
import { Utf8 } from '../../terminal/utf8.js';
import { ClusterClient, type ClusterClientOptions } from './cluster-client.js';
import { Script } from './script.js';

/**
 * The default limit of the server, in bytes. For a longer line the server closes the connection, and the lines after it
 * are lost.
 */
const maxLine = 8_388_608;
const newline = Buffer.from('\n');
const rolledBack = 'it was rolled back; end it with COMMIT to keep what it wrote';

/**
 * Runs until the input ends, a QUIT is answered, no node can be reached, or the output fails. Resolves with the exit
 * code. Rejects if no node answers at the start.
 */
export async function runPiped(options: ClusterClientOptions, input: Readable, output: Writable): Promise<number> {
  const piped = new Piped(options, input, output);
  return await piped.run();
}

class Piped {
  readonly #input: Readable;
  readonly #output: Writable;
  /** Whether the input is a file. */
  readonly #isFile: boolean;
  readonly #client: ClusterClient;
  readonly #done: Promise<number>;
  #finish: (code: number) => void = () => {};
  #replies: Buffer[] = [];
  #failed = false;
  #ended = false;
  #isOver = false;
  #hasOutput = true;
  /** Whether the input so far ends within a line. */
  #isInLine = false;

  constructor(options: ClusterClientOptions, input: Readable, output: Writable) {
    this.#input = input;
    this.#output = output;
    this.#isFile = statsOf(input)?.isFile() === true;
    this.#done = new Promise((resolve) => {
      this.#finish = resolve;
    });
    this.#client = new ClusterClient(options, {
      reply: (line) => this.#replied(line),
      note: tell,
      isAhead: () => this.#isAhead(),
      drain: () => this.#input.resume(),
      quit: () => this.#quit(),
      unreachable: (reason) => {
        tell(reason);
        this.#failed = true;
        this.#end();
      },
    });
  }

  async run(): Promise<number> {
    await this.#client.start();
    const text = new Utf8();
    const script = new Script(tell);
    const take = (line: Buffer, isLast = false): void => {
      for (const command of script.commands(line, isLast)) this.#client.send(command);
    };
    const lines = new LineSplitter(maxLine, {
      line: take,
      tooLong: () => {
        script.skip();
        this.#client.refuse(`ERR too-large line of more than ${maxLine} bytes; it was not sent`);
      },
    });
    this.#input.on('data', (chunk: Buffer) => {
      const bytes = text.push(chunk);
      if (bytes.length > 0) this.#isInLine = bytes.at(-1) !== newline[0];
      lines.push(bytes);
      if (this.#client.full) this.#input.pause();
    });
    this.#input.once('error', (error) => {
      tell(`cannot read the input: ${error.message}`);
      this.#failed = true;
      this.#end();
    });
    this.#output.on('error', (error) => this.#outputFailed(error));
    this.#input.once('end', () => {
      // A node ignores a last line without a newline, because a broken connection may have cut it. Here the input is
      // complete, so the CLI sends the line.
      lines.push(text.end());
      const last = lines.end();
      if (last) take(last, true);
      script.end();
      this.#ended = true;
      this.#endIfAnswered();
    });
    return await this.#done;
  }

  /** Only a program between two pipes can read a reply before it writes its next line. */
  #isAhead(): boolean {
    if (this.#isInLine || this.#input.readableLength > 0 || this.#isFile) return true;
    const output = statsOf(this.#output);
    return output !== undefined && (output.isFile() || output.isCharacterDevice());
  }

  #replied(line: Buffer): void {
    if (isFailure(line)) this.#failed = true;
    if (this.#replies.length === 0) setImmediate(() => this.#write());
    this.#replies.push(line, newline);
    // Deferred, because this may be the reply to a QUIT, which the client reports next.
    if (this.#ended && this.#client.unanswered === 0) queueMicrotask(() => this.#endIfAnswered());
  }

  /** Writes all replies of one iteration of the event loop at once. */
  #write(): void {
    const replies = Buffer.concat(this.#replies);
    this.#replies = [];
    if (replies.length === 0 || !this.#hasOutput || this.#output.write(replies)) return;
    this.#client.pause();
    this.#output.once('drain', () => this.#client.resume());
  }

  /**
   * A reader such as `head` may leave early, and the script still runs to its end. But the input from another program
   * may have no end, so the CLI stops then, as it does if the replies are lost for another reason.
   */
  #outputFailed(error: Error): void {
    if (!this.#hasOutput) return;
    this.#hasOutput = false;
    if (isReaderGone(error) && (this.#isOver || this.#ended || this.#isFile)) {
      this.#client.resume();
      return;
    }
    tell(`${cannotWrite(error)}${this.#isOver ? '' : '; the rest of the input may not have run'}`);
    this.#failed = true;
    this.#end();
  }

  #endIfAnswered(): void {
    if (this.#isOver || this.#client.unanswered > 0) return;
    if (this.#client.lacksCommit) {
      tell(`the input ended in a transaction: ${rolledBack}`);
      this.#failed = true;
    }
    this.#end();
  }

  /** QUIT in a transaction is a failure only if the input has ended. Programs rely on both exit codes. */
  #quit(): void {
    if (this.#client.lacksCommit) tell(`QUIT came in a transaction: ${rolledBack}`);
    this.#failed ||= this.#client.lacksCommit && this.#ended;
    this.#end();
  }

  #end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#client.close();
    this.#input.removeAllListeners('data');
    this.#input.destroy();
    this.#write();
    // The callback runs when all earlier output is written, but before the stream reports an error.
    const finish = () => setImmediate(() => this.#finish(this.#failed ? 1 : 0));
    if (this.#hasOutput) this.#output.write('', finish);
    else finish();
  }
}

/** What a standard stream leads to; undefined for a stream without a descriptor. */
function statsOf(stream: Readable | Writable): Stats | undefined {
  return 'fd' in stream && typeof stream.fd === 'number' ? fstatSync(stream.fd) : undefined;
}

const failures = [Buffer.from('ERR '), Buffer.from('UNKNOWN ')];

function isFailure(line: Buffer): boolean {
  return failures.some((start) => line.length >= start.length && line.subarray(0, start.length).equals(start));
}
