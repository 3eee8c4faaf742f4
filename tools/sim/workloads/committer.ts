/**
 * Sends the COMMITs of one client of mixed.ts, and finds out their outcomes. Most have a sequence. Such a COMMIT is
 * sent again, on any node, until it has a definite reply, and sometimes once more: the outcome must never change.
 */
import type { SimClient } from '../../../src/testing/sim/client.js';
import type { Transaction } from '../check/serializability.js';
import { Violation } from '../check/violation.js';
import { countReply, outcomeOf, retryableReply, type WorkloadContext } from './worker.js';

/** The probabilities that a COMMIT has a sequence, that its reply is lost, and that it is repeated after its reply. */
const [sequenceChance, lossChance, resendChance] = [0.75, 0.15, 0.15];

export interface Decision {
  readonly outcome: Transaction['outcome'];
  readonly reply: string | undefined;
  /** Whether the first attempt left the outcome unknown. */
  readonly isRetry: boolean;
}

interface SequencedCommit {
  readonly line: string;
  readonly decided: (decision: Decision) => void;
  sendings: number;
  /** The first definite reply. */
  reply: string | undefined;
}

function decisionOf(reply: string | undefined, isRetry: boolean): Decision {
  const outcome = outcomeOf(reply);
  if (outcome === 'acknowledged' && reply !== 'OK' && reply !== '(nil)')
    throw new Violation('replies', `a COMMIT was answered ${reply}`);
  return { outcome: reply === 'OK' ? 'committed' : outcome === 'unknown' ? outcome : 'aborted', reply, isRetry };
}

export class Committer {
  readonly #context: WorkloadContext;
  #session: string | undefined;
  /** The connection that uses the session. */
  #sessionConnection: SimClient | undefined;
  #sequence = 0;
  /** The COMMIT that is to be sent again. */
  #pending: SequencedCommit | undefined;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  /** Calls `ready` if a transaction may begin on this connection, and otherwise `done`. */
  prepare(client: SimClient, done: () => void, ready: () => void): void {
    const proceed = (): void => (this.#pending ? this.#sendSequenced(client, this.#pending, done) : ready());
    if (this.#sessionConnection === client) {
      proceed();
      return;
    }
    client.send(this.#session === undefined ? 'SESSION' : `SESSION ${this.#session}`, (reply) => {
      if (outcomeOf(reply) !== 'acknowledged') return done();
      this.#session ??= /\d+/.exec(reply!)![0];
      this.#sessionConnection = client;
      proceed();
    });
  }

  /** Calls `decided` once, possibly in a later burst. */
  commit(client: SimClient, line: string, decided: SequencedCommit['decided'], done: () => void): void {
    const { random, stage, counts } = this.#context;
    if (random.chance(sequenceChance)) {
      const sequence = ++this.#sequence;
      this.#pending = { line: `SEQ ${sequence} FROM ${sequence} ${line}`, decided, sendings: 0, reply: undefined };
      this.#sendSequenced(client, this.#pending, done);
      if (random.chance(lossChance)) stage.cluster.clients.timers.after(random.between(0, 5), () => client.close());
      return;
    }
    client.send(line, (reply) => {
      countReply(counts, reply);
      decided(decisionOf(reply, false));
      done();
    });
  }

  #sendSequenced(client: SimClient, commit: SequencedCommit, done: () => void): void {
    const { random, counts } = this.#context;
    const isRetry = commit.sendings++ > 0;
    client.send(commit.line, (reply = 'UNKNOWN') => {
      // The refusal of a repeated COMMIT says nothing about the earlier attempts.
      const isDefinite = countReply(counts, reply) !== 'unknown' && !(isRetry && retryableReply.test(reply));
      if (isDefinite) this.#recordReply(commit, reply, isRetry);
      if (commit.reply !== undefined && !random.chance(resendChance)) this.#pending = undefined;
      // Another node has to know the outcome too.
      else if (random.chance(0.5)) client.close();
      done();
    });
  }

  #recordReply(commit: SequencedCommit, reply: string, isRetry: boolean): void {
    const first = commit.reply;
    commit.reply ??= reply;
    if (first === undefined) commit.decided(decisionOf(reply, isRetry));
    // A COMMIT that was refused before the log has left its sequence without an answer.
    else if (reply !== first && !(first.startsWith('ERR ') && reply.startsWith('ERR aborted ')))
      throw new Violation('exactly once', `${commit.line} was answered ${first}, and when it was sent again ${reply}`);
  }

  /** Reports a COMMIT without a definite reply as unknown. */
  giveUp(): void {
    if (this.#pending && this.#pending.reply === undefined) this.#pending.decided(decisionOf(undefined, true));
    this.#pending = undefined;
  }
}
