/**
 * Workload: clients that send each write and COMMIT with a sequence, and repeat it on any node until they get a
 * definite reply. Checked for exactly-once execution.
 */

import type { SimClient } from '../../../src/testing/sim/client.js';
import { RetryChecker } from '../check/retries.js';
import { Violation } from '../check/violation.js';
import { countReply, retryableReply, startWorker, type WorkloadContext } from './worker.js';

const retriers = 2;
/** The probability that an answered command is sent again. */
const resendChance = 0.2;

interface Command {
  readonly kind: 'INCR' | 'COMMIT';
  readonly key: string;
  readonly sequence: number;
  answered: boolean;
}
/** The largest number of INCRs at once. Each has a key of its own. */
const maxAtOnce = 4;

interface Outcomes {
  'sequences answered': number;
  'sequences sent again': number;
  'COMMITs fenced': number;
}

class Retrier {
  readonly #context: WorkloadContext;
  readonly #checker: RetryChecker;
  readonly #name: string;
  readonly #outcomes: Outcomes;
  #session: string | undefined;
  /** The connection that uses the session. */
  #sessionConnection: SimClient | undefined;
  #sequence = 1;
  /** The commands that are sent together until all have a definite reply. */
  #commands: readonly Command[] = [];

  constructor(context: WorkloadContext, checker: RetryChecker, name: string, outcomes: Outcomes) {
    this.#context = context;
    this.#checker = checker;
    this.#name = name;
    this.#outcomes = outcomes;
  }

  /** Takes one step on a connection. */
  burst(client: SimClient, done: () => void): void {
    if (this.#sessionConnection !== client) this.#connect(client, done);
    else if (this.#commands.length > 0) this.#send(client, done);
    else this.#begin(client, done);
  }

  #connect(client: SimClient, done: () => void): void {
    client.send(this.#session === undefined ? 'SESSION' : `SESSION ${this.#session}`, (reply) => {
      const registered = /^\(integer\) (\d+)$/.exec(reply ?? '')?.[1];
      this.#session ??= registered;
      if (registered !== undefined || reply === 'OK') this.#sessionConnection = client;
      else if (reply !== undefined && !retryableReply.test(reply))
        throw new Violation('exactly once', `SESSION ${this.#session} was answered ${reply}`);
      done();
    });
  }

  #begin(client: SimClient, done: () => void): void {
    const { random } = this.#context;
    const kind = random.chance(0.3) ? 'COMMIT' : 'INCR';
    const count = kind === 'INCR' && random.chance(0.5) ? random.integer(2, maxAtOnce) : 1;
    const commands = Array.from({ length: count }, (_, at): Command => {
      const key = `${this.#name}-${kind.toLowerCase()}${at === 0 ? '' : `-${at}`}`;
      return { kind, key, sequence: this.#sequence + at, answered: false };
    });
    for (const { key } of commands) this.#checker.begun(key);
    if (kind === 'INCR') {
      this.#commands = commands;
      this.#send(client, done);
      return;
    }
    const command = commands[0]!;
    const inTransaction = (line: string, good: RegExp, then: () => void): void => {
      client.send(line, (reply) => {
        if (good.test(reply ?? '')) {
          then();
          return;
        }
        // Closing the connection ends the transaction. Its COMMIT was never sent, so the sequence is unused.
        this.#checker.dropped(command.key);
        this.#sessionConnection = undefined;
        client.close();
        done();
      });
    };
    inTransaction('BEGIN', /^OK$/, () =>
      inTransaction(`INCR ${command.key}`, /^\(integer\) /, () => {
        this.#commands = commands;
        this.#send(client, done);
      }),
    );
  }

  /** Sends all commands, also those with a reply: they must get the same one again. */
  #send(client: SimClient, done: () => void): void {
    const commands = this.#commands;
    let waiting = commands.length;
    for (const command of commands) {
      const line = command.kind === 'COMMIT' ? 'COMMIT' : `INCR ${command.key}`;
      client.send(`SEQ ${command.sequence} FROM ${this.#sequence} ${line}`, (reply) => {
        countReply(this.#context.counts, reply);
        if (reply === undefined || retryableReply.test(reply)) this.#outcomes['sequences sent again']++;
        else {
          command.answered = true;
          if (this.#checker.answered(`${this.#name}: SEQ ${command.sequence} ${line}`, reply))
            this.#recordOutcome(command, reply);
        }
        if (--waiting > 0) return;
        if (commands.every(({ answered }) => answered) && !this.#context.random.chance(resendChance)) {
          this.#sequence += commands.length;
          this.#commands = [];
        }
        done();
      });
    }
  }

  #recordOutcome({ kind, key }: Command, reply: string): void {
    this.#outcomes['sequences answered']++;
    if (kind === 'INCR') {
      const value = /^\(integer\) (\d+)$/.exec(reply)?.[1];
      if (value === undefined) throw new Violation('replies', `INCR ${key} was answered ${reply}`);
      this.#checker.decided(key, true, Number(value));
    } else if (reply === 'OK' || reply.startsWith('ERR aborted ')) {
      this.#checker.decided(key, reply === 'OK');
      if (reply !== 'OK') this.#outcomes['COMMITs fenced']++;
    } else throw new Violation('replies', `the COMMIT that counts ${key} was answered ${reply}`);
  }
}

export class Retries {
  readonly #context: WorkloadContext;
  readonly #checker = new RetryChecker();
  readonly counts: Outcomes = { 'sequences answered': 0, 'sequences sent again': 0, 'COMMITs fenced': 0 };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    for (let id = 0; id < retriers; id++) {
      const retrier = new Retrier(this.#context, this.#checker, `retried-${id}`, this.counts);
      startWorker(this.#context, (client, done) => retrier.burst(client, done));
    }
  }

  get finalKeys(): string[] {
    return this.#checker.keys;
  }

  final(key: string, value: string | null): void {
    this.#checker.final(key, Number(value ?? 0));
  }
}
