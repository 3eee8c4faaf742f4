/**
 * Workload: interactive transactions on strings and collections (encodings.ts). They also use the strings of lists.ts,
 * whose history they join, so all are checked together for strict serializability.
 *
 * A new key has no agreed type: each transaction picks one, until a commit is acknowledged. So appends that replied
 * QUEUED meet other types. Each value is appended once in the whole history, so a COMMIT that takes effect twice leaves
 * a duplicate.
 */
import type { SimClient } from '../../../src/testing/sim/client.js';
import type { Step } from '../check/serializability.js';
import { Violation } from '../check/violation.js';
import { Committer, type Decision } from './committer.js';
import { type Commands, type DataType, encodings, lookUp, readAll, readLength, type Target } from './encodings.js';
import { type Lists, parse } from './lists.js';
import { countdown, countReply, outcomeOf, startWorker, textOf, type WorkloadContext } from './worker.js';

const clients = 3;
/** The first client id, chosen above those of the other clients in the history. */
const firstId = 100;
/** The average pause between two transactions, and the longest one before a COMMIT, which makes them overlap. */
const restMs = 600;
/** Two keys are in use: a short-lived one and a long-lived one. A new key replaces each after this many values. */
const valuesPerSlot = [1, 20];
const dataTypes = ['string', 'list', 'list', 'stream', 'hash', 'zset'] as const;
const wrongType = /^ERR wrong-type /;

interface Key {
  readonly name: string;
  readonly padding: string;
  /** The key's type, known once an append to it is acknowledged. */
  type: DataType | undefined;
  values: number;
}

/** A key, and the type that one transaction assumes for it. */
interface Use {
  readonly key: Key;
  readonly type: DataType;
  readonly isTypeKnown: boolean;
}

interface Attempt {
  readonly id: number;
  readonly uses: readonly Use[];
  readonly steps: Step[];
  readonly invoked: number;
  began: number;
  /** The key and value for `COMMIT IFVALUE`. */
  readonly fence: readonly [key: string, value: string] | undefined;
}

/** Sends lines to one node, which must answer all of them. */
type Ask = (lines: readonly string[]) => Promise<(string | undefined)[]>;

export class Mixed {
  /** These count only transactions that append to a collection. */
  readonly counts = {
    'mixed commits': 0,
    'mixed conflicts': 0,
    'mixed commits with a fence': 0,
    'mixed commits refused by a fence': 0,
    'mixed commits confirmed by a retry': 0,
    'queued appends that met another type': 0,
  };
  readonly #context: WorkloadContext;
  readonly #lists: Lists;
  readonly #keys: Key[] = [];
  readonly #slots: Key[];
  readonly #committers: Committer[] = [];
  #lastValue = 0;

  constructor(context: WorkloadContext, lists: Lists) {
    this.#context = context;
    this.#lists = lists;
    this.#slots = valuesPerSlot.map(() => this.#newKey());
  }

  start(): void {
    for (let id = firstId; id < firstId + clients; id++) {
      const committer = new Committer(this.#context);
      this.#committers.push(committer);
      const burst = (client: SimClient, done: () => void): void =>
        committer.prepare(client, done, () =>
          this.#pickFence(client, (fence) => this.#transact(this.#newAttempt(id, fence), client, committer, done)),
        );
      startWorker(this.#context, burst, 'line', restMs, true);
    }
  }

  get keys(): string[] {
    return this.#keys.map(({ name }) => name);
  }

  get #now(): number {
    return this.#context.stage.world.now;
  }

  #newKey(): Key {
    const number = this.#keys.length;
    const padding = number % 3 === 2 ? 'x'.repeat(200) : '';
    this.#keys.push({ name: `mixed-${number}.`, padding, type: undefined, values: 0 });
    return this.#keys[number]!;
  }

  #pickKey(): Key {
    const { random } = this.#context;
    if (random.chance(0.2)) return { name: this.#lists.key(), padding: '', type: 'string', values: 0 };
    const slot = random.chance(0.35) ? 0 : 1;
    const { type, values } = this.#slots[slot]!;
    if (type && values >= valuesPerSlot[slot]!) this.#slots[slot] = this.#newKey();
    return this.#slots[slot]!;
  }

  /** The fence is a string of lists.ts, which other clients keep changing. */
  #pickFence(client: SimClient, then: (fence?: Attempt['fence']) => void): void {
    const key = this.#lists.key();
    if (this.#context.random.chance(0.75)) then();
    else
      client.send(`GET ${key}`, (reply) => {
        const value = textOf(reply);
        then(value ? [key, value] : undefined);
      });
  }

  #newAttempt(id: number, fence: Attempt['fence']): Attempt {
    const { random } = this.#context;
    const picked = Array.from({ length: random.integer(1, 3) }, () => this.#pickKey());
    const keys = [...new Map(picked.map((key) => [key.name, key])).values()];
    const uses = keys.map((key) => ({ key, type: key.type ?? random.pick(dataTypes), isTypeKnown: !!key.type }));
    return { id, uses, steps: [], invoked: this.#now, began: Number.POSITIVE_INFINITY, fence };
  }

  /** The commands on different keys share a pipeline. */
  #transact(attempt: Attempt, client: SimClient, committer: Committer, done: () => void): void {
    const { random, stage, counts } = this.#context;
    const abandon = (): void => {
      // The transaction may still be open on this connection.
      client.close();
      if (attempt.steps.length > 0) this.#record(attempt, 'aborted');
      done();
    };
    const commit = (): void => {
      const line = ['COMMIT', ...(attempt.fence ? ['IFVALUE', ...attempt.fence] : [])].join(' ');
      committer.commit(client, line, (decision) => this.#recordDecision(attempt, decision), done);
    };
    client.send('BEGIN', (reply) => {
      if (countReply(counts, reply) !== 'acknowledged') return abandon();
      attempt.began = this.#now;
      const ended = countdown(attempt.uses.length, () => {
        const contested = attempt.uses.find(({ key }) => key === this.#slots[0] && !key.type);
        if (client.closed) abandon();
        else if (contested && random.chance(0.3)) this.#createString(attempt.id, contested.key, commit);
        else stage.cluster.clients.timers.after(random.chance(0.5) ? random.between(0, restMs) : 0, commit);
      });
      for (const use of attempt.uses) this.#drive(client, use, this.#commands(use, attempt.steps), ended);
    });
  }

  /** Tries to create the key as a string, on another connection, while a transaction has it as some type. */
  #createString(id: number, key: Key, done: () => void): void {
    const { random, stage, counts } = this.#context;
    const rival = stage.cluster.client(random.pick(stage.nodes));
    const value = this.#nextValue(key);
    const steps: Step[] = [{ kind: 'append', key: key.name, value }];
    const request = { id, steps, invoked: this.#now, began: Number.POSITIVE_INFINITY };
    rival.send(`SET ${key.name} ${value} NX`, (reply) => {
      const isUnknown = countReply(counts, reply) === 'unknown';
      if (reply === 'OK') key.type ??= 'string';
      this.#record(request, reply === 'OK' ? 'committed' : isUnknown ? 'unknown' : 'aborted');
      rival.close();
      done();
    });
  }

  *#commands({ key, type }: Use, steps: Step[]): Commands {
    const { random } = this.#context;
    const encoding = encodings[type];
    const target: Target = {
      key: key.name,
      padding: key.padding,
      nextValue: () => this.#nextValue(key),
      record: (step) => steps.push(step),
    };
    for (let left = random.pick([1, 1, 1, 2, 3]); left > 0; left--) {
      const dice = random.float();
      if (dice < 0.6) yield* random.pick(encoding.appends)(target);
      else if (dice < 0.85) yield* readAll(encoding, target);
      else if (dice < 0.95) yield* readLength(encoding, target);
      else yield* lookUp(target);
    }
  }

  #nextValue(key: Key): number {
    key.values++;
    return this.#keys.includes(key) ? ++this.#lastValue : this.#lists.value(key.name);
  }

  /** Sends the commands in turn, until one fails. Closes the connection if the transaction cannot go on. */
  #drive(client: SimClient, use: Use, commands: Commands, done: () => void, next = commands.next()): void {
    if (next.done) {
      done();
      return;
    }
    const line = next.value;
    client.send(line, (reply = 'UNKNOWN') => {
      if (outcomeOf(reply) === 'acknowledged') return this.#drive(client, use, commands, done, commands.next(reply));
      if (wrongType.test(reply) && use.isTypeKnown)
        throw new Violation('replies', `${use.key.name} is a ${use.type}, and ${line} was answered ${reply}`);
      // With tiny thresholds, even a short string is too large for APPEND in a transaction.
      const isSkipped = wrongType.test(reply) || (line.startsWith('APPEND ') && reply.startsWith('ERR too-large '));
      countReply(this.#context.counts, reply);
      if (!isSkipped) client.close();
      done();
    });
  }

  #record({ id, steps, invoked, began }: Omit<Attempt, 'uses' | 'fence'>, outcome: Decision['outcome']): void {
    const returned = outcome === 'unknown' ? undefined : this.#now;
    this.#lists.history.push({ client: id, steps, invoked, began, returned, outcome });
  }

  #recordDecision(attempt: Attempt, decision: Decision): void {
    const { uses, steps, fence } = attempt;
    const written = uses.filter(({ key }) => steps.some((step) => step.kind === 'append' && step.key === key.name));
    if (decision.outcome === 'committed') {
      for (const { key, type } of written) key.type ??= type;
      // A fence that holds is a read of the committed value.
      if (fence) steps.unshift({ kind: 'read', key: fence[0], list: parse(fence[1]) });
    }
    this.#record(attempt, decision.outcome);
    if (written.some(({ type }) => type !== 'string')) this.#count(attempt, written, decision);
  }

  #count({ steps, fence }: Attempt, written: readonly Use[], { outcome, reply, isRetry }: Decision): void {
    const { counts } = this;
    if (outcome === 'committed') counts['mixed commits']++;
    if (outcome === 'committed' && fence) counts['mixed commits with a fence']++;
    if (outcome === 'committed' && isRetry) counts['mixed commits confirmed by a retry']++;
    if (reply === '(nil)') counts['mixed commits refused by a fence']++;
    if (!reply?.startsWith('ERR conflict')) return;
    counts['mixed conflicts']++;
    const isBlind = ({ key }: Use) => steps.every((step) => step.key !== key.name || step.kind === 'append');
    const metOtherType = ({ key, type }: Use) => type !== 'string' && (key.type ?? type) !== type;
    if (written.some((use) => isBlind(use) && metOtherType(use))) counts['queued appends that met another type']++;
  }

  /** Records the COMMITs that still have no reply. To be called before the history is checked. */
  end(): void {
    for (const committer of this.#committers) committer.giveUp();
  }

  /** Reads the list in each key. */
  async finalLists(ask: Ask): Promise<Map<string, number[]>> {
    const { keys } = this;
    const types = await ask(keys.map((key) => `TYPE ${key}`));
    const encodingAt = (at: number) => encodings[textOf(types[at]) as DataType] ?? encodings.list;
    const replies = await ask(keys.map((key, at) => encodingAt(at).read(key)));
    return new Map(
      keys.map((key, at) => {
        const reply = replies[at];
        if (outcomeOf(reply) === 'acknowledged') return [key, encodingAt(at).parse(reply!)];
        throw new Violation('liveness', `${key} has the type ${types[at]}, and its read was answered ${reply}`);
      }),
    );
  }
}
