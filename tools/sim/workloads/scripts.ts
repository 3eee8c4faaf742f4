/**
 * Workload: scripts, EXEC and plain commands of Redis on the lists of lists.ts, whose history they join.
 *
 * Clients of RESP send them in pipelines, whose order the checker takes as a dependency. A client of the line protocol
 * sends each script several times under one sequence, on any node. Each value is appended once in the whole history, so
 * a request that takes effect twice leaves a duplicate.
 */

import { sha1 } from '../../../src/shared/env/sha1.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import type { Step, Transaction } from '../check/serializability.js';
import { Violation } from '../check/violation.js';
import type { Plan } from '../plan.js';
import { format, type Lists, parse } from './lists.js';
import { countdown, countReply, outcomeOf, startWorker, textOf, type WorkloadContext } from './worker.js';

const pipeliningClients = 2;
const maxPipeline = 5;
const maxSendings = 4;
/** A session keeps replies up to this length. The leader repeats a longer one from its log. */
const keptReplyBytes = 1_024;

/**
 * Appends a value to each list, and returns the lists before and after that. It has no spaces, so it is one argument.
 * For some values it runs long enough to need a thread.
 */
const appendScript = `
local\tlists={}
local\tfunction\tread(key)lists[#lists+1]=redis.call('GET',key)or''end
for\ti,key\tin\tipairs(KEYS)do\tread(key)redis.call('APPEND',key,','..ARGV[i])end
for\t_,key\tin\tipairs(KEYS)do\tread(key)end
if\tARGV[1]%8==0\tthen\tfor\t_=1,ARGV[1]%64==0\tand\t17\tor\t1\tdo\tstring.rep('x',5e6)end\tend
return\tlists`;
const appendDigest = sha1(appendScript);
const readScript = "return(redis.call('MGET',unpack(KEYS)))";

type Append = Step & { readonly kind: 'append' };

/** One transaction, sent at once. */
interface Request {
  /** The reply to the last line tells the outcome. */
  readonly lines: readonly string[];
  /** The steps to record if the outcome is unknown. */
  readonly possible: readonly Step[];
  /** Derives the steps from the reply that acknowledges the request. */
  readonly stepsOf: (reply: string) => readonly Step[];
  readonly counted?: 'scripts' | 'execs';
}

/** A script that is sent under one sequence until its client moves on. */
interface SequencedScript {
  readonly sequence: number;
  readonly appends: readonly Append[];
  readonly invoked: number;
  sendings: number;
  isUnknown: boolean;
  answer: { readonly reply: string; readonly at: number } | undefined;
}

/** The lists in a reply of RESP as SimClient shows it, in their order, at any depth. */
function listsOf(reply: string): number[][] {
  if (reply.startsWith('[')) return (JSON.parse(reply) as string[]).flatMap(listsOf);
  if (outcomeOf(reply) !== 'acknowledged') throw new Violation('replies', `a command of an EXEC was answered ${reply}`);
  const text = textOf(reply);
  return text === undefined ? [] : [parse(text)];
}

/** The steps of a transaction that shows each list before an append, and all of them at the end. */
function aroundAppends(appends: readonly Append[], lists: readonly (readonly number[])[]): Step[] {
  if (lists.length !== 2 * appends.length)
    throw new Violation('replies', `${appends.length} appends were answered with ${JSON.stringify(lists)}`);
  const read = ({ key }: Append, i: number): Step => ({ kind: 'read', key, list: lists[i]! });
  return [
    ...appends.flatMap((append, i) => [read(append, i), append]),
    ...appends.map((append, i) => read(append, appends.length + i)),
  ];
}

const argumentsOf = (appends: readonly Append[]): string =>
  [appends.length, ...appends.map(({ key }) => key), ...appends.map(({ value }) => value)].join(' ');

const inMulti = (request: Request): Request => ({
  ...request,
  lines: ['MULTI', ...request.lines, 'EXEC'],
  counted: 'execs',
});

export class Scripts {
  readonly counts = {
    execs: 0,
    'watch conflicts': 0,
    scripts: 0,
    'scripts sent again': 0,
    'long replies repeated': 0,
    'scripts led by the store in JavaScript': 0,
  };
  readonly #context: WorkloadContext;
  readonly #lists: Lists;
  #session: string | undefined;
  /** The connection that uses the session. */
  #sessionConnection: SimClient | undefined;
  #sequencingId = 0;
  #sequence = 1;
  #sequenced: readonly SequencedScript[] = [];

  constructor(context: WorkloadContext, lists: Lists) {
    this.#context = context;
    this.#lists = lists;
  }

  start({ clients }: Plan): void {
    // The clients of `Lists` have the lower ids in the history.
    const firstId = clients + 1;
    const context = this.#context;
    this.#sequencingId = firstId;
    startWorker(context, (client, done) => this.#sendSequenced(client, done), 'line', 2 * context.restMs, true);
    // Only the few runs with both stores can have scripts under a leader with the twin, so those runs send more.
    const hasBothStores = new Set(context.stage.nodes.map(({ store }) => store)).size > 1;
    const lastId = firstId + (hasBothStores ? 2 : 1) * pipeliningClients;
    for (let id = firstId + 1; id <= lastId; id++) {
      const burst = (client: SimClient, done: () => void): void => {
        if (context.random.chance(0.3)) this.#runWatchedTransaction(id, client, done);
        else this.#send(id, client, this.#pipeline(), done);
      };
      startWorker(context, burst, 'resp', (hasBothStores ? 0.5 : 1.5) * context.restMs);
    }
  }

  get #now(): number {
    return this.#context.stage.world.now;
  }

  #keys(): string[] {
    return [...new Set([this.#lists.key(), this.#lists.key(), this.#lists.key()])];
  }

  #append(key: string): Append {
    return { kind: 'append', key, value: this.#lists.value(key) };
  }

  #count(what: 'scripts' | 'execs'): void {
    this.counts[what]++;
    const { leaders } = this.#context.stage;
    if (what === 'scripts' && [...leaders].some(({ store, host }) => store === 'js' && host.up))
      this.counts['scripts led by the store in JavaScript']++;
  }

  // Pipelines

  #pipeline(): Request[] {
    const { random } = this.#context;
    return Array.from({ length: random.integer(1, maxPipeline) }, () => {
      const dice = random.float();
      if (dice < 0.35) return this.#script(random.chance(0.3) ? `EVALSHA ${appendDigest}` : undefined);
      if (dice < 0.45) return inMulti(this.#script());
      if (dice < 0.6) return inMulti(this.#commands());
      if (dice < 0.8) return this.#plainAppend();
      return this.#read(dice < 0.9);
    });
  }

  #script(call = `EVAL ${appendScript}`): Request {
    const appends = this.#keys().map((key) => this.#append(key));
    const stepsOf = (reply: string) => aroundAppends(appends, listsOf(reply));
    return { lines: [`${call} ${argumentsOf(appends)}`], possible: appends, stepsOf, counted: 'scripts' };
  }

  /** What the script does, as commands for an EXEC. */
  #commands(): Request {
    const appends = this.#keys().map((key) => this.#append(key));
    const lines = [
      ...appends.flatMap(({ key, value }) => [`GET ${key}`, `APPEND ${key} ,${value}`]),
      ...appends.map(({ key }) => `GET ${key}`),
    ];
    return { lines, possible: appends, stepsOf: (reply) => aroundAppends(appends, listsOf(reply)) };
  }

  #plainAppend(): Request {
    const append = this.#append(this.#lists.key());
    return { lines: [`APPEND ${append.key} ,${append.value}`], possible: [append], stepsOf: () => [append] };
  }

  #read(byScript: boolean): Request {
    const keys = this.#keys();
    const call = byScript ? `${this.#context.random.pick(['EVAL', 'EVAL_RO'])} ${readScript} ${keys.length}` : 'MGET';
    const stepsOf = (reply: string) => listsOf(reply).map((list, i): Step => ({ kind: 'read', key: keys[i]!, list }));
    return { lines: [`${call} ${keys.join(' ')}`], possible: [], stepsOf };
  }

  /** Sends requests without waiting for replies, some of them a moment later, and records each by its reply. */
  #send(id: number, client: SimClient, requests: readonly Request[], done: () => void): void {
    const { random, stage, counts } = this.#context;
    const answered = countdown(requests.length, done);
    let follows: Transaction | undefined;
    const sendFrom = (position: number): void => {
      const request = requests[position];
      if (request === undefined) return;
      const common = { client: id, invoked: this.#now, began: Number.POSITIVE_INFINITY };
      for (const line of request.lines.slice(0, -1)) client.send(line, () => {});
      client.send(request.lines.at(-1)!, (reply) => {
        const outcome = countReply(counts, reply);
        const { history } = this.#lists;
        if (reply === '(nil)') this.counts['watch conflicts']++;
        if (outcome === 'unknown')
          history.push({ ...common, steps: request.possible, returned: undefined, outcome, follows });
        else if (outcome === 'refused' || reply === '(nil)') {
          const steps = request.possible.filter(({ kind }) => kind === 'append');
          history.push({ ...common, steps, returned: this.#now, outcome: 'aborted' });
        } else {
          follows = { ...common, steps: request.stepsOf(reply!), returned: this.#now, outcome: 'committed', follows };
          history.push(follows);
          if (request.counted) this.#count(request.counted);
        }
        answered();
      });
      if (random.chance(0.3)) stage.cluster.clients.timers.after(random.between(0, 5), () => sendFrom(position + 1));
      else sendFrom(position + 1);
    };
    sendFrom(0);
  }

  /** Reads two lists after WATCH. EXEC takes effect only if both are still the same then. */
  #runWatchedTransaction(id: number, client: SimClient, done: () => void): void {
    const [from, to] = [this.#lists.key(), this.#lists.key()];
    let first: string | null | undefined;
    client.send(`WATCH ${from} ${to}`, () => {});
    client.send(`GET ${from}`, (reply) => {
      first = textOf(reply);
    });
    client.send(`GET ${to}`, (reply) => {
      const second = textOf(reply);
      if (first === undefined || second === undefined) {
        countReply(this.#context.counts, reply);
        client.close();
        done();
        return;
      }
      const append = this.#append(to);
      const list = parse(second);
      const steps: Step[] = [{ kind: 'read', key: from, list: parse(first) }, { kind: 'read', key: to, list }, append];
      // The kernel checks the watched keys for SET, and the executor for a script.
      const set = this.#context.random.pick(['SET', "EVAL return(redis.call('SET',KEYS[1],ARGV[1])) 1"]);
      const lines = [`${set} ${to} ${format([...list, append.value])}`];
      this.#send(id, client, [inMulti({ lines, possible: steps, stepsOf: () => steps })], done);
    });
  }

  // Scripts with a sequence

  /** Takes one step on a connection: joins the session, or sends the current scripts, also those with a reply. */
  #sendSequenced(client: SimClient, done: () => void): void {
    if (this.#sessionConnection !== client) {
      this.#join(client, done);
      return;
    }
    const { random } = this.#context;
    if (this.#sequenced.length === 0)
      this.#sequenced = Array.from({ length: random.integer(1, 2) }, (_, at) => ({
        sequence: this.#sequence + at,
        appends: this.#keys().map((key) => this.#append(key)),
        invoked: this.#now,
        sendings: 0,
        isUnknown: false,
        answer: undefined,
      }));
    const scripts = this.#sequenced;
    const answered = countdown(scripts.length, () => {
      const isOver = scripts.every(({ answer }) => answer) ? random.chance(0.7) : scripts[0]!.sendings >= maxSendings;
      if (isOver) this.endSequenced();
      // Another node has to know the reply too.
      else if (random.chance(0.5)) client.close();
      done();
    });
    for (const script of scripts) {
      if (script.sendings++ > 0) this.counts['scripts sent again']++;
      const call = `EVAL ${JSON.stringify(appendScript)} ${argumentsOf(script.appends)}`;
      client.send(`SEQ ${script.sequence} FROM ${this.#sequence} ${call}`, (reply) => {
        this.#noteReply(script, reply);
        answered();
      });
    }
  }

  #join(client: SimClient, done: () => void): void {
    client.send(this.#session === undefined ? 'SESSION' : `SESSION ${this.#session}`, (reply) => {
      this.#session ??= /^\(integer\) (\d+)$/.exec(reply ?? '')?.[1];
      if (outcomeOf(reply) === 'acknowledged') this.#sessionConnection = client;
      done();
    });
  }

  #noteReply(script: SequencedScript, reply: string | undefined): void {
    const outcome = countReply(this.#context.counts, reply);
    if (outcome === 'unknown') script.isUnknown = true;
    if (outcome !== 'acknowledged') return;
    const first = script.answer?.reply;
    if (first === undefined) this.#count('scripts');
    else if (first !== reply)
      throw new Violation('exactly once', `a script was answered ${first}, and when it was sent again ${reply}`);
    else if (first.length > keptReplyBytes) this.counts['long replies repeated']++;
    script.answer ??= { reply: reply!, at: this.#now };
  }

  /** Records the current scripts, which are not sent again. Also to be called before the history is checked. */
  endSequenced(): void {
    const client = this.#sequencingId;
    for (const { appends, invoked, isUnknown, answer } of this.#sequenced) {
      const steps = answer ? aroundAppends(appends, (JSON.parse(answer.reply) as string[]).map(parse)) : appends;
      const outcome = answer ? 'committed' : isUnknown ? 'unknown' : 'aborted';
      const returned = outcome === 'unknown' ? undefined : (answer?.at ?? this.#now);
      this.#lists.history.push({ client, steps, invoked, began: Number.POSITIVE_INFINITY, returned, outcome });
    }
    this.#sequence += this.#sequenced.length;
    this.#sequenced = [];
  }
}
