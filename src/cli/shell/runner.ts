/**
 * Runs typed commands one at a time, for the prompt (terminal.ts) and for the web page's console.
 *
 * Invariants:
 * - A command that must not be sent still goes to the client, as a refusal. So its transaction cannot commit.
 * - After a line that is no command, or a refused SELECT, input that came ahead of the error does not run.
 * - A write to a table's key needs consent (bypass.ts). A line that came before the question never answers it.
 */
import { isErrorReply } from '../../client/error-reply.js';
import { declinedReply, findBypass } from './bypass.js';
import type { ClusterClient } from './cluster-client.js';
import { mustSucceed, typedRefusal } from './refusals.js';

export interface Command {
  /** A line of the protocol. */
  readonly text: string;
  /** The reply, if the command must not be sent. */
  refusal?: string | undefined;
}

interface RunnerHost {
  client(): ClusterClient;
  /** Runs a command that needs no node, and returns whether this was one. */
  runLocally?(text: string): boolean;
  /** Called when a command begins. Returns true if the host runs it, and then calls `finish`. */
  takeOver?(line: Buffer): boolean;
  /** Shows why the command may bypass a table. With `isQuestion`, the runner waits for `release`. */
  warn(text: string, isQuestion: boolean): void;
  /** Whether the user is leaving, and so can answer no question. */
  isLeaving?(): boolean;
  /** Called after `release`. */
  released?(): void;
}

/** Words that users know from other programs, and the commands that they stand for. */
const aliases: ReadonlyMap<string, string> = new Map([
  ['?', 'HELP'],
  ['exit', 'QUIT'],
]);

interface RunnerState {
  /** The commands that were typed or pasted ahead. */
  readonly queue: Command[];
  /** The command that waits for its reply. */
  command: string | undefined;
  /** Set while that command waits for consent, as when it may bypass a table. `decide` gets the answer. */
  held:
    | { readonly line: Buffer; readonly question: string; isAsking: boolean; decide(agrees: boolean): void }
    | undefined;
  /** Whether an error has stopped the input that came ahead of it. */
  isStopped: boolean;
}

interface RunnerView extends Readonly<Omit<RunnerState, 'queue' | 'held'>> {
  readonly queue: readonly Readonly<Command>[];
  readonly held: Readonly<RunnerState['held']>;
}

export class Runner {
  readonly #state: RunnerState = { queue: [], command: undefined, held: undefined, isStopped: false };
  readonly #host: RunnerHost;
  #mustSucceed = false;
  #isClosed = false;

  constructor(host: RunnerHost) {
    this.#host = host;
  }

  get state(): RunnerView {
    return this.#state;
  }

  /** Adds a command to the queue, from which `next` takes it. */
  submit(command: Command): void {
    this.#state.queue.push(command);
  }

  /** Drops the queued commands, or lets each of them fail with `refusal`. Input that an error has stopped goes on. */
  cancelQueued(refusal?: string): void {
    const { queue } = this.#state;
    if (refusal === undefined) queue.length = 0;
    else for (const command of queue) command.refusal = refusal;
    this.#state.isStopped = false;
  }

  /** Begins the next command of the queue, unless one is running. */
  next(): void {
    while (
      this.#state.command === undefined &&
      !this.#isClosed &&
      !this.#state.isStopped &&
      this.#state.queue.length > 0
    ) {
      const queued = this.#state.queue.shift()!;
      const text = aliases.get(queued.text.trim().toLowerCase()) ?? queued.text;
      if (this.#host.runLocally?.(text)) continue;
      const line = Buffer.from(text);
      const refusal = queued.refusal ?? typedRefusal(text);
      this.#state.command = text;
      this.#mustSucceed = refusal !== undefined || mustSucceed(line);
      // Deferred, so that the reply sees the rest of a paste that arrived with this line.
      if (refusal !== undefined) queueMicrotask(() => this.#host.client().refuse(refusal, line));
      else if (!this.#host.takeOver?.(line)) void this.#sendOrAsk(text, line);
    }
  }

  /** Decides whether the present command's reply stops the input. `hasInput`: the user has typed beyond it. */
  stopsAt(reply: string, hasInput = this.#state.queue.length > 0): boolean {
    this.#state.isStopped = this.#mustSucceed && isErrorReply(reply) && hasInput;
    return this.#state.isStopped;
  }

  finish(): void {
    this.#state.command = undefined;
  }

  async #sendOrAsk(text: string, line: Buffer): Promise<void> {
    const lookup = findBypass(text, this.#host.client());
    if (!lookup) return this.#host.client().send(line);
    const decide = (sends: boolean) =>
      sends ? this.#host.client().send(line) : this.#host.client().refuse(declinedReply, line);
    const held = { line, question: 'Bypass the table?', isAsking: false, decide };
    this.#state.held = held;
    const bypass = await lookup;
    if (this.#state.held !== held || this.#isClosed) return;
    held.isAsking = bypass?.needsConsent === true && !this.#host.isLeaving?.();
    if (bypass) this.#host.warn(bypass.warning, held.isAsking);
    if (!held.isAsking) this.release(!bypass?.needsConsent);
  }

  /** Asks a question for a command that the host has taken over. */
  ask(question: string): Promise<boolean> {
    return new Promise((decide) => {
      if (this.#host.isLeaving?.()) decide(false);
      else this.#state.held = { line: Buffer.from(this.#state.command!), question, isAsking: true, decide };
    });
  }

  /** Answers the question. Returns false if the line is not an answer, as in a slow paste; it then counts as "no". */
  answer(line: string): boolean {
    const answer = line.trim().toLowerCase();
    const isAnswer = /^(y|yes|n|no|)$/.test(answer);
    this.release(isAnswer && answer.startsWith('y'));
    return isAnswer;
  }

  release(agrees: boolean): void {
    const { decide } = this.#state.held!;
    this.#state.held = undefined;
    decide(agrees);
    this.#host.released?.();
  }

  close(): void {
    this.#isClosed = true;
  }
}
