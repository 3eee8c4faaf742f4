/**
 * Workload: producers and consumers of lists and sorted sets, on any node, some of them blocked.
 *
 * Clients work on a *pair* of keys of one type, and soon move on to a new pair, which keeps each history short
 * (../check/queues.ts). A *sleeper* waits without a timeout, on a connection of its own. It stays behind when the
 * others move on, so no later write makes up for a wake-up that it has missed.
 */

import type { SimClient } from '../../../src/testing/sim/client.js';
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import { BackupClient } from '../backup-client.js';
import { checkQueues, type End, type QueueAnswer, type QueueCall, type QueueOperation } from '../check/queues.js';
import { Violation } from '../check/violation.js';
import { maxClockRate } from './deadlines.js';
import { countdown, countReply, refusal, startWorker, textOf, type WorkloadContext } from './worker.js';

const clients = 3;
const maxSleepers = 3;
/** Clients move to a new pair after this many commands, or this many operations with an unknown outcome. */
const maxCommands = 40;
const maxUnknown = 3;
/** A store keeps the two ends of its queue of trash in pages. */
const permanentPages = 2;

interface Pair {
  readonly keys: readonly [string, string];
  readonly isSorted: boolean;
  readonly history: QueueOperation[];
  readonly elements: number[];
  commands: number;
}

interface Command {
  readonly line: string;
  readonly call: QueueCall;
  /** The TTL, if the command is PEXPIRE. */
  readonly ttlMs?: number;
}

interface Sleeper {
  readonly pair: Pair;
  readonly key: string;
  readonly node: SimNode;
  readonly client: SimClient;
}

/** Runs the world until the condition holds. Throws `what` if that takes too long. */
type Until = (condition: () => boolean, what: () => string) => Promise<void>;

/**
 * A page holds about nine elements, so a few dozen make a tree of three levels. One in eight needs a page of its own.
 * Half of them begin alike, which gives the inner pages of a sorted set long keys.
 */
const textFor = (element: number): string =>
  `${(element % 2 === 0 ? 'x' : `${element}.`).repeat(600).slice(0, element % 16 < 2 ? 600 : 200)}:${element}`;

/** The elements in a reply, at any depth. Keys and scores have no colon. */
function elementsIn(reply: string): number[] {
  if (reply.startsWith('[')) return (JSON.parse(reply) as string[]).flatMap(elementsIn);
  const text = textOf(reply);
  if (text === null || text?.includes(':') === false) return [];
  const element = Number(text?.split(':')[1]);
  if (text !== textFor(element)) throw new Violation('replies', `a command on a collection was answered ${reply}`);
  return [element];
}

function answerOf(reply: string): QueueAnswer {
  if (reply === 'OK') return reply;
  if (reply.startsWith('ERR WRONGTYPE')) return 'wrong type';
  if (reply === 'ERR no such key') return 'no such key';
  return reply.startsWith('(integer) ') ? Number(reply.slice(10)) : elementsIn(reply);
}

const count = ({ isSorted }: Pair, key: string): Command => ({
  line: `${isSorted ? 'ZCARD' : 'LLEN'} ${key}`,
  call: { kind: 'count', key },
});

const range = ({ isSorted }: Pair, key: string, from = 0, count = 10_000): Command => ({
  line: `${isSorted ? 'ZRANGE' : 'LRANGE'} ${key} ${from} ${from + count - 1}`,
  call: { kind: 'range', key, from, count },
});

const trim = (key: string, from: number, count: number): Command => ({
  line: `LTRIM ${key} ${from} ${from + count - 1}`,
  call: { kind: 'trim', key, from, count },
});

const del = (key: string): Command => ({ line: `DEL ${key}`, call: { kind: 'delete', key } });

const popName = ({ isSorted }: Pair, end: End): string =>
  (isSorted ? { first: 'ZPOPMIN', last: 'ZPOPMAX' } : { first: 'LPOP', last: 'RPOP' })[end];

export class Queues {
  readonly counts = { 'elements delivered': 0, 'sleepers woken': 0, 'collections of 64 elements': 0 };
  readonly #context: WorkloadContext;
  readonly #pairs: Pair[] = [];
  /** The keys that clients have left, and that no DEL is known to have deleted since. */
  readonly #abandonedKeys = new Map<string, Pair>();
  readonly #sleepers = new Set<Sleeper>();
  #lastNumber = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    for (let n = 0; n < clients; n++) startWorker(this.#context, (client, done) => this.#burst(client, done), 'resp');
  }

  #burst(client: SimClient, done: () => void): void {
    const { random } = this.#context;
    const pair = this.#pair();
    if (this.#sleepers.size < maxSleepers && random.chance(0.2)) this.#startSleeper(pair);
    const awaited = [...this.#sleepers].map(({ key }) => key);
    const [key, old] = [...this.#abandonedKeys].find(([each]) => !awaited.includes(each)) ?? [];
    if (key && old && random.chance(0.3)) {
      this.#send(client, old, [range(old, key), del(key)], (answer) => {
        if (answer !== undefined) this.#abandonedKeys.delete(key);
        done();
      });
      return;
    }
    const commands = Array.from({ length: random.integer(1, 2) }, () => this.#command(pair));
    // Only a long list has subtrees to cut.
    const long = commands.find(({ call }) => call.kind === 'push' && call.elements.length >= 40);
    if (long && random.chance(0.5)) commands.push(trim(long.call.key, random.pick([0, 25]), random.pick([2, 20])));
    this.#send(client, pair, commands, done);
  }

  #pair(): Pair {
    const last = this.#pairs.at(-1);
    if (last && last.commands < maxCommands && last.history.filter(({ result }) => !result).length < maxUnknown)
      return last;
    for (const key of last?.keys ?? []) this.#abandonedKeys.set(key, last!);
    const keys = [`queue-${this.#pairs.length}-a`, `queue-${this.#pairs.length}-b`] as const;
    this.#pairs.push({ keys, isSorted: this.#context.random.chance(0.4), history: [], elements: [], commands: 0 });
    return this.#pairs.at(-1)!;
  }

  // Commands

  /** Most elements go to the first key, so that it grows while the second one is often empty. */
  #command(pair: Pair): Command {
    const { random } = this.#context;
    const [key, to] = random.chance(0.7) ? pair.keys : [pair.keys[1], pair.keys[0]];
    const end = random.chance(0.7) ? 'first' : 'last';
    const dice = random.float();
    if (dice < 0.3) return this.#push(pair, key, key === pair.keys[0] ? random.pick([1, 8, 40, 70]) : 1);
    if (dice < 0.45) {
      const count = random.pick([1, 5, 30, 60]);
      return { line: `${popName(pair, end)} ${key} ${count}`, call: { kind: 'pop', key, end, count } };
    }
    if (dice < 0.65) return this.#blocking(pair, to, key, random.pick([0.001, 0.05, 1]));
    if (dice < 0.72) return count(pair, key);
    if (dice < 0.79) return range(pair, key, random.integer(0, 80), 3);
    if (dice < 0.85) {
      const element = random.pick([0, ...pair.elements]);
      const line = `${pair.isSorted ? `ZREM ${key}` : `LREM ${key} 0`} ${textFor(element)}`;
      return { line, call: { kind: 'remove', key, element } };
    }
    if (dice < 0.9) return { line: `RENAME ${key} ${to}`, call: { kind: 'rename', key, to } };
    if (dice < 0.92) return { line: `COPY ${key} ${to} REPLACE`, call: { kind: 'copy', key, to } };
    if (dice < 0.96) return del(key);
    if (dice < 0.97) return { line: `SET ${key} text`, call: { kind: 'overwrite', key } };
    const ttlMs = random.pick([1, 100, 2_000]);
    return { line: `PEXPIRE ${key} ${ttlMs}`, call: { kind: 'expire', key, deadline: ++this.#lastNumber }, ttlMs };
  }

  #push(pair: Pair, key: string, length: number): Command {
    const { random } = this.#context;
    const elements = Array.from({ length }, () => 100_000 * random.integer(0, 99) + ++this.#lastNumber);
    pair.elements.push(...elements);
    if (pair.isSorted) {
      const line = `ZADD ${key} ${elements.map((element) => `${element} ${textFor(element)}`).join(' ')}`;
      return { line, call: { kind: 'add', key, elements } };
    }
    const end = random.chance(0.7) ? 'last' : 'first';
    const line = `${end === 'last' ? 'RPUSH' : 'LPUSH'} ${key} ${elements.map(textFor).join(' ')}`;
    return { line, call: { kind: 'push', key, end, elements } };
  }

  #blocking(pair: Pair, key: string, to: string, seconds: number): Command {
    const { random } = this.#context;
    if (!pair.isSorted && random.chance(0.4))
      return { line: `BLMOVE ${key} ${to} LEFT RIGHT ${seconds}`, call: { kind: 'move', key, to } };
    const end = random.chance(0.7) ? 'first' : 'last';
    return { line: `B${popName(pair, end)} ${key} ${seconds}`, call: { kind: 'pop', key, end, count: 1 } };
  }

  /** Sends a pipeline, and records its operations. `done` gets the last answer; undefined: refused or unknown. */
  #send(client: SimClient, pair: Pair, commands: readonly Command[], done: (answer?: QueueAnswer) => void): void {
    const { stage, counts } = this.#context;
    const invoked = stage.world.now;
    let follows: QueueOperation | undefined;
    let answer: QueueAnswer | undefined;
    const answered = countdown(commands.length, () => done(answer));
    pair.commands += commands.length;
    for (const { line, call, ttlMs = 0 } of commands)
      client.send(line, (reply) => {
        answer = undefined;
        const isUnknown = countReply(counts, reply) === 'unknown';
        if (refusal.test(reply ?? '')) return answered();
        if (!isUnknown) {
          answer = answerOf(reply!);
          follows = { call, invoked, result: { answer, at: stage.world.now }, follows };
          pair.history.push(follows);
          this.#count(call, answer);
        } else if (call.kind !== 'count' && call.kind !== 'range')
          pair.history.push({ call, invoked, result: undefined, follows });
        // Subtract 1 ms, because log time is rounded to whole milliseconds.
        const earliest = invoked + (ttlMs - 1) / maxClockRate;
        if (call.kind === 'expire' && answer !== 0)
          pair.history.push({ call: { ...call, kind: 'pass' }, invoked: earliest, result: undefined });
        answered();
      });
  }

  #count({ kind }: QueueCall, answer: QueueAnswer): void {
    if (kind === 'pop' && Array.isArray(answer)) this.counts['elements delivered'] += answer.length;
    if (typeof answer === 'number' && answer >= 64) this.counts['collections of 64 elements']++;
  }

  #startSleeper(pair: Pair): void {
    const context = this.#context;
    const { random, stage } = context;
    const node = random.pick(stage.nodes.filter(({ store }) => store !== 'js'));
    const client = stage.cluster.client(node, 'resp');
    const [to, key] = pair.keys;
    const sleeper = { pair, key, node, client };
    client.patienceMs = 3_600_000;
    this.#sleepers.add(sleeper);
    this.#send(client, pair, [this.#blocking(pair, key, to, 0)], (answer) => {
      if (Array.isArray(answer) && answer.length === 0)
        throw new Violation('replies', `a wait for ${key} without a time-out has timed out`);
      if (Array.isArray(answer)) this.counts['sleepers woken']++;
      this.#sleepers.delete(sleeper);
      client.close();
    });
    if (random.chance(0.3)) stage.cluster.clients.timers.after(random.between(0, 5_000), () => client.close());
  }

  // After the faults

  /**
   * Checks that all sleepers wake, that each history is right, and that deleting all keys frees all pages. `strings`:
   * the keys of other workloads that may have pages.
   */
  async finish(strings: readonly string[], until: Until): Promise<void> {
    const { cluster, members } = this.#context.stage;
    const node = members.find(({ store }) => store !== 'js');
    if (node && this.#pairs.length > 0) {
      const client = cluster.client(node, 'resp');
      // Bytes make a node reset a connection that it has lost. A machine that never returns cannot do that.
      for (const sleeper of [...this.#sleepers])
        if (members.includes(sleeper.node)) sleeper.client.send('PING', () => {});
        else sleeper.client.close();
      await this.#wakeSleepers(client, until);
      client.send(`DEL ${strings.join(' ')}`, () => {});
      await this.#deleteAll(client, until);
      client.close();
      await this.#awaitNoPages(node, until);
    }
    for (const { client } of [...this.#sleepers]) client.close();
    for (const { history } of this.#pairs) checkQueues(history);
  }

  /** Gives an element only to a sleeper whose key has none. */
  async #wakeSleepers(client: SimClient, until: Until): Promise<void> {
    let isBusy = false;
    const rest = () =>
      this.#context.stage.cluster.clients.timers.after(200, () => {
        isBusy = false;
      });
    let lastCount: QueueAnswer | undefined;
    const first = (): Sleeper | undefined => [...this.#sleepers][0];
    await until(
      () => {
        if (isBusy || !first()) return !isBusy;
        const { pair, key } = first()!;
        isBusy = true;
        this.#send(client, pair, [count(pair, key)], (answer) => {
          lastCount = answer;
          if (answer === 0) this.#send(client, pair, [this.#push(pair, key, 1)], rest);
          else if (answer === 'wrong type') this.#send(client, pair, [del(key)], rest);
          else rest();
        });
        return false;
      },
      () => `a client of node ${first()?.node.id} still waits for ${first()?.key}, which has ${lastCount} elements`,
    );
  }

  /** Deletes all keys, even those deleted before: a write with an unknown outcome may have recreated them. */
  async #deleteAll(client: SimClient, until: Until): Promise<void> {
    const left = new Map(this.#pairs.flatMap((pair) => pair.keys.map((key) => [key, pair] as const)));
    await until(
      () => {
        if (client.waiting > 0) return false;
        for (const [key, pair] of left)
          this.#send(client, pair, [range(pair, key), del(key)], (answer) => answer !== undefined && left.delete(key));
        return left.size === 0;
      },
      () => `${[...left.keys()].join(', ')} cannot be deleted`,
    );
  }

  /** Waits until all pages are freed. It takes backups, the only way for a client to see pages. */
  async #awaitNoPages(node: SimNode, until: Until): Promise<void> {
    const { cluster, world } = this.#context.stage;
    let pages: number | undefined;
    for (let pauseMs = 100; pauseMs < 20_000; pauseMs *= 3) {
      const at = world.now + pauseMs;
      const what = () => `node ${node.id} does not send a backup`;
      await until(() => world.now >= at, what);
      const backup = new BackupClient(cluster, node);
      await until(() => backup.isOver, what);
      if (backup.isComplete) ({ pages } = await backup.state());
      if (pages !== undefined && pages <= permanentPages) return;
    }
    throw new Violation('pages', `all collections are deleted, and the backup of node ${node.id} has ${pages} pages`);
  }
}
