/**
 * The web page's console: the CLI's shell for one browser tab. The page only sends what was typed, and shows the
 * events.
 *
 * Invariant: every command gets one reply, in order, so the oldest entry without one is the running command's.
 */

import type { ConsoleEntry, ConsoleEvent, ConsoleInput, ConsoleStart } from '../../apps/ui/api.js';
import { pageClientName } from '../../apps/ui/link.js';
import { isErrorReply } from '../../client/error-reply.js';
import { adviceFor } from './advice.js';
import { ClusterClient, type ClusterClientOptions } from './cluster-client.js';
import { mayHoldPassword } from './passwords.js';
import { replyTables } from './reply.js';
import { type Command, Runner } from './runner.js';
import { InputConverter, isBlankOrComment, nameOf } from './typed.js';

/** A command is interrupted after this long, so that a blocking command cannot hang the console. */
const maxCommandMs = 30_000;
const maxWaiting = 1_000;
const unclosedReply = 'ERR syntax a quote or bracket is not closed, so nothing was sent; close it, or quote the word';
/** Cancelled commands are refused, not dropped, because later input may be meant for a transaction that they begin. */
const stoppedReply = 'ERR cancelled the command was not sent, because of the one before it';
const tooManyReply = `ERR too-large over ${maxWaiting} commands would wait, so none was sent; pipe them to the CLI`;
const lostLoginReply =
  "ERR denied your AUTH ended with the page's connection; send it again, or QUIT to continue as the page's user";
const needsNoLogin = /^(AUTH|QUIT|ROLLBACK)$/;

type TypedCommand = Command & { readonly typed: string };

/** Splits input into commands. An open quote or bracket continues in the next line, but not in the next input. */
function* commandsIn(input: string): Generator<TypedCommand> {
  let converter = new InputConverter();
  let lines: string[] = [];
  for (const line of input.split(/\r?\n|\r/)) {
    lines.push(line);
    const text = converter.add(line);
    if (text === undefined) continue;
    if (!isBlankOrComment(text)) yield { text, typed: lines.join('\n') };
    converter = new InputConverter();
    lines = [];
  }
  if (lines.length > 0) yield { text: lines[0]!, typed: lines.join('\n'), refusal: unclosedReply };
}

export class Console {
  readonly #options: ClusterClientOptions;
  readonly #emit: (event: ConsoleEvent) => void;
  readonly #runner: Runner;
  #client: ClusterClient;
  #inputs = 0;
  #entries = 0;
  #replies = 0;
  #wasInTransaction = false;
  /** Whether the tab's last console had a typed login, so that nothing may run as the page's user before QUIT. */
  #hasLostLogin: boolean;
  /** Interrupts the running command, or ends an idle transaction. */
  #timer: NodeJS.Timeout | undefined;

  constructor(options: ClusterClientOptions, start: ConsoleStart, emit: (event: ConsoleEvent) => void) {
    this.#options = options;
    this.#emit = emit;
    this.#hasLostLogin = start.hadLogin === true;
    this.#client = this.#connect(start.database);
    this.#runner = new Runner({
      client: () => this.#client,
      takeOver: (line) => {
        this.#limitCommand();
        const isRefused = this.#hasLostLogin && !this.#client.authLine && !needsNoLogin.test(nameOf(`${line}`));
        if (isRefused) queueMicrotask(() => this.#client.refuse(lostLoginReply, line));
        return isRefused;
      },
      warn: (advice) => {
        clearTimeout(this.#timer);
        this.#show({ id: this.#replies, advice });
      },
      released: () => {
        if (this.#runner.state.command !== undefined) this.#limitCommand();
        this.#show();
      },
    });
    if (start.mayHaveTransaction) this.#client.abandonTransaction('the connection of the page was lost');
  }

  #connect(database: number | undefined): ClusterClient {
    const show = () => this.#show();
    return new ClusterClient(
      { ...this.#options, database, clientName: `${pageClientName}-console` },
      {
        reply: (line) => this.#onReply(line.toString()),
        quit: () => {
          this.#hasLostLogin = false;
          this.#client = this.#connect(this.#client.database);
          this.#runner.cancelQueued(stoppedReply);
          this.#show();
        },
        note: show,
        connected: show,
        unreachable: show,
        drain: () => {},
      },
    );
  }

  input({ text }: ConsoleInput): void {
    const runner = this.#runner;
    this.#inputs++;
    if (!runner.state.held?.isAsking || !runner.answer(text)) {
      const commands = [...commandsIn(text)];
      const fits = runner.state.queue.length + commands.length <= maxWaiting;
      for (const command of fits ? commands : commands.slice(0, 1)) {
        if (!fits) command.refusal = tooManyReply;
        runner.submit(command);
        const isSecret = mayHoldPassword(command.text);
        const line = isSecret ? `${nameOf(command.text)} ••••••` : command.typed;
        this.#show({ id: this.#entries++, line, isSecret });
      }
      runner.next();
    }
    this.#show();
  }

  #limitCommand(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#client.unblock() || this.#client.interrupt(), maxCommandMs);
  }

  #onReply(reply: string): void {
    const runner = this.#runner;
    const command = runner.state.command!;
    clearTimeout(this.#timer);
    if (runner.stopsAt(reply)) this.#runner.cancelQueued(stoppedReply);
    runner.finish();
    const advice = adviceFor(command, reply);
    const outcome = { reply, isError: isErrorReply(reply), tables: replyTables(command, reply) };
    this.#show({ id: this.#replies++, ...outcome, inTransaction: this.#wasInTransaction, ...(advice && { advice }) });
    // The node rolls an idle transaction back without telling its client.
    if (this.#client.inTransaction && Number.isFinite(this.#client.transactionIdleMs))
      this.#timer = setTimeout(() => this.#abandonIdle(), this.#client.transactionIdleMs);
    // Deferred, because the client has not finished with this reply.
    queueMicrotask(() => runner.next());
  }

  #abandonIdle(): void {
    if (this.#client.inTransaction && this.#client.unanswered === 0)
      this.#client.abandonTransaction('the connection was closed for being idle');
    this.#show();
  }

  #show(entry?: ConsoleEntry): void {
    const { hasFailedTransaction, lacksCommit, database } = this.#client;
    this.#wasInTransaction = lacksCommit;
    const transaction = hasFailedTransaction ? 'failed' : lacksCommit ? 'open' : 'none';
    const isAsking = this.#runner.state.held?.isAsking === true;
    const state = {
      transaction,
      database,
      isAsking,
      hasLogin: this.#hasLostLogin || this.#client.authLine !== undefined,
      userNote: this.#client.authLine ? undefined : this.#client.userNote,
      inputs: this.#inputs,
      isBusy: this.#replies < this.#entries,
    } as const;
    this.#emit({ type: 'console', state, ...(entry && { entry }) });
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#runner.close();
    this.#client.close();
  }
}
