/**
 * Workload: on each node, a few connections lose conflicts until they must queue at a gate. After a pause, in which a
 * fault may begin, they start transactions close together, so that one ends while the next waits or arrives.
 *
 * Meanwhile a client of each node counts up a key. No transaction may read less than was acknowledged before its BEGIN
 * was sent, with or without a read barrier.
 */
import type { SimClient } from '../../../src/testing/sim/client.js';
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import { Violation } from '../check/violation.js';
import { countdown, textOf, type WorkloadContext } from './worker.js';

const counter = 'gate-counter';
const rivals = 3;
/** `LOSSES_TO_QUEUE` of the kernel. */
const losses = 3;

export class Gates {
  readonly counts = { 'reads after a gate': 0 };
  readonly #context: WorkloadContext;
  #acknowledged = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    for (const node of this.#context.stage.nodes) {
      this.#repeat(node, 1, ([client], done) => this.#count(client!, 10, done));
      this.#repeat(node, 1 + rivals, ([winner, ...losers], done) =>
        this.#lose(`gate/${node.id}`, winner!, losers, losses, done),
      );
    }
  }

  /** Runs rounds, each on new connections. */
  #repeat(node: SimNode, connections: number, round: (clients: SimClient[], done: () => void) => void): void {
    if (this.#context.over) return;
    const clients = Array.from({ length: connections }, () => this.#context.stage.cluster.client(node));
    this.#context.active++;
    round(clients, () => {
      for (const client of clients) client.close();
      this.#context.active--;
      this.#within(this.#context.restMs, () => this.#repeat(node, connections, round));
    });
  }

  #within(ms: number, act: () => void): void {
    this.#context.stage.cluster.clients.timers.after(this.#context.random.between(0, ms), act);
  }

  #count(client: SimClient, times: number, done: () => void): void {
    this.#send(client, [`INCR ${counter}`], ([reply]) => {
      if (!reply?.startsWith('(integer) ')) return done();
      this.#acknowledged = Math.max(this.#acknowledged, Number(reply.slice('(integer) '.length)));
      if (times === 1 || this.#context.over) done();
      else this.#within(this.#context.restMs / 2, () => this.#count(client, times - 1, done));
    });
  }

  #lose(key: string, winner: SimClient, losers: readonly SimClient[], times: number, done: () => void): void {
    const sendToAll = (lines: readonly string[], then: () => void): void => {
      const answered = countdown(losers.length, then);
      for (const client of losers) this.#send(client, lines, answered);
    };
    if (times > 0 && !this.#context.over)
      sendToAll(['BEGIN', `GET ${key}`, `SET ${key} lost`], () =>
        this.#send(winner, [`SET ${key} won`], () =>
          sendToAll(['COMMIT'], () => this.#lose(key, winner, losers, times - 1, done)),
        ),
      );
    else {
      const ended = countdown(losers.length, done);
      this.#within(1_500, () => {
        for (const client of losers) this.#within(80, () => this.#read(key, client, ended));
      });
    }
  }

  #read(key: string, client: SimClient, done: () => void): void {
    const floor = this.#acknowledged;
    const end = this.#context.random.pick([[`SET ${key} won`, 'COMMIT'], ['COMMIT'], ['ROLLBACK']]);
    this.#send(client, ['BEGIN', `GET ${counter}`], ([, reply]) => {
      const count = textOf(reply);
      if (count !== undefined) this.counts['reads after a gate']++;
      if (count !== undefined && Number(count) < floor)
        throw new Violation('stale read', `a transaction read ${counter} as ${count}; ${floor} had been acknowledged`);
      this.#send(client, end, done);
    });
  }

  #send(client: SimClient, lines: readonly string[], answered: (replies: (string | undefined)[]) => void): void {
    const replies: (string | undefined)[] = [];
    if (client.closed) answered(replies);
    else
      for (const line of lines) client.send(line, (reply) => replies.push(reply) === lines.length && answered(replies));
  }
}
