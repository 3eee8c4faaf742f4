/**
 * Commands of several steps. Each is a function over the commands of the kernel, which it sends as a client of this
 * node.
 */

import type { Node } from '../node/node.js';
import type { Permissions } from '../protocol/permissions.js';
import { ClusterCursors } from './listing/cursors.js';
import type { Page, Tools } from './listing/listing.js';
import { Matcher } from './listing/matcher.js';
import { LocalClient } from './local-client.js';
import { Failure, fromBoth, type Reply } from './reply.js';
import { answerScript } from './scripts/answers.js';
import { Atomic } from './scripts/atomic.js';
import { bytesIn } from './scripts/bytes.js';
import { callCommand } from './scripts/commands.js';
import { Scripts } from './scripts/scripts.js';
import { ScriptThreads } from './scripts/threads.js';
import type { View } from './scripts/view.js';

/** Words are bytes as Latin-1 text. */
export type Procedure = (words: readonly string[], tools: Tools) => Promise<Reply>;

/** More clients than this end after their use. */
const maxIdle = 16;

export class Procedures {
  readonly #host: Node;
  readonly #idle: LocalClient[] = [];
  readonly scripts: Scripts;
  readonly threads: ScriptThreads;
  readonly #atomic = new Atomic({
    use: (work) => this.use(work, 'all'),
    atLeader: (command) => this.#atLeader(command),
    time: () => this.#host.env.clock.monotonic(),
    sleep: (ms) => new Promise((wake) => this.#host.env.timers.after(ms, wake)),
  });
  readonly cursors: ClusterCursors;
  readonly matcher: Matcher;
  /** Lists keys, which only the line protocol can. */
  #lister: LocalClient | undefined;

  constructor(host: Node) {
    this.#host = host;
    this.cursors = new ClusterCursors(host);
    this.matcher = new Matcher(host.env.timers);
    this.scripts = new Scripts(host);
    this.threads = new ScriptThreads(host.env, (work) => this.use(work, 'all'));
  }

  /** `permissions`: those of the client for which it runs. */
  async run(procedure: Procedure, words: readonly string[], permissions: Permissions | 'all' | 'none'): Promise<Reply> {
    try {
      return await this.use((tools) => procedure(words, tools), permissions);
    } catch (error) {
      if (error instanceof Failure) return error;
      throw error;
    }
  }

  /** Lets work use connections that are its own until it is over. */
  async use<T>(work: (tools: Tools) => Promise<T>, permissions: Permissions | 'all' | 'none'): Promise<T> {
    let resp: LocalClient | undefined;
    let line: LocalClient | undefined;
    const client = (): LocalClient => {
      resp ??= this.#idle.pop();
      if (!resp?.isOpen) resp = this.#open('resp');
      return resp;
    };
    const { env, pubsub, store } = this.#host;
    const tools: Tools = {
      ask: (...commands) => client().ask(...commands),
      exchange: (...commands) => client().exchange(...commands),
      askLine: async (...commands) => {
        line ??= this.#open('line');
        try {
          return await line.ask(...commands);
        } catch (error) {
          // A transaction may be left open on it.
          line.end();
          line = undefined;
          throw error;
        }
      },
      watch: ({ keys, checks }) => {
        if (!store.watchAgain(client().place!.slot, checks, keys.length))
          throw new Failure('TRYAGAIN this node has no memory for more requests now; nothing was done');
      },
      inTurn: (piece, isSole) => this.#host.turns.during(piece, isSole),
      afterSoleTurn: () => this.#host.turns.afterSole(),
      keys: (...page) => this.#keys(...page),
      randomKey: () => store.randomKey(env.random.float()),
      permissions,
      cursors: this.cursors,
      matcher: this.matcher,
      random: env.random,
      now: () => env.clock.wall(),
      threads: this.threads,
      atomic: this.#atomic,
      scripts: this.scripts,
      publish: ({ kind, channel, text }) => pubsub.publish(kind, channel, text),
      answer: (words) => answerScript(this.#host, words),
    };
    try {
      const result = await work(tools);
      if (resp && this.#idle.length < maxIdle) this.#idle.push(resp);
      else resp?.end();
      return result;
    } catch (error) {
      // A WATCH may be left on its connection.
      resp?.end();
      throw error;
    } finally {
      line?.end();
    }
  }

  async #atLeader(command: readonly string[]): Promise<Reply | undefined> {
    const { id, consensus, peers } = this.#host;
    const { leader } = consensus;
    const question = ['run', ...command];
    if (leader === id || !peers.takes(leader, question)) return undefined;
    const [reply] = await peers.ask(question, leader);
    if (reply === 0) return undefined;
    if (typeof reply === 'string') return fromBoth(reply);
    return new Failure('UNKNOWN the leader has not answered; the write may have happened, or may still happen');
  }

  #open(speech: 'resp' | 'line'): LocalClient {
    const client = new LocalClient(this.#host.env.timers, speech);
    client.place = this.#host.connections.accept(client);
    return client;
  }

  async #keys(prefix: string, after: string | undefined, limit: number): Promise<Page> {
    if (!this.#lister?.isOpen) this.#lister = this.#open('line');
    const start = after === undefined ? [] : ['AFTER', after];
    try {
      const [reply] = await this.#lister.ask(['KEYS', prefix, ...start, 'LIMIT', String(limit)]);
      const keys = JSON.parse(Buffer.from(reply as string, 'latin1').toString('utf8')) as string[];
      return { keys: keys.map(bytesIn), isLast: keys.length < limit };
    } catch (error) {
      // Long keys make a long reply.
      if (limit === 1 || !(error instanceof Failure && error.text.startsWith('ERR too-large'))) throw error;
      return this.#keys(prefix, after, limit >> 1);
    }
  }
}

/** A command that reads, computes and writes, as scripts can call it too. `keys` of its words are keys. */
function onView(keys: number): Procedure {
  return async (words, tools) => {
    const run = (view: View) => ({ reply: callCommand(view, words, false), messages: [], steps: 0 });
    return (await tools.atomic.run({ keys: words.slice(1, 1 + keys), command: words, run }))!;
  };
}

export const computed: Readonly<Record<string, Procedure>> = {
  incrbyfloat: onView(1),
  rename: onView(2),
  renamenx: onView(2),
  copy: onView(2),
};
