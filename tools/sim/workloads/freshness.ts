/**
 * Workload: reads at moments when stale ones are most likely.
 *
 * Around each fault that risks them, two clients on each node send many commands a second. One increments a key of
 * its own, and the other reads the keys of all nodes. No read may return less than what was acknowledged before the
 * read was sent. Each time, the keys are new, because an unanswered write of an earlier time may still take effect.
 */

import type { SimClient } from '../../../src/testing/sim/client.js';
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import { Violation } from '../check/violation.js';
import { faultKind } from '../faults/faults.js';
import type { Plan } from '../plan.js';
import type { WorkloadContext } from './worker.js';

const everyMs = 40;
/** The largest number of commands of one client without a reply. */
const maxOpen = 3;
/** The clients begin this long before such a fault, so that it meets their writes in flight. */
const leadMs = 300;
/** The clients continue for this time after the last such fault. */
const lingerMs = 600;

export class Freshness {
  readonly #context: WorkloadContext;
  /** For each node: the last acknowledged value of its present key. */
  #acknowledged: number[] = [];
  #written: number[] = [];
  #generation = 0;
  #until = 0;
  #isActive = false;
  readonly counts = { 'fresh reads': 0 };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  /** Schedules the clients around the faults that risk stale reads. */
  start({ faults }: Plan): void {
    const { timers } = this.#context.stage.cluster.clients;
    for (const { kind, at, lasts } of faults)
      if (faultKind(kind).risksStaleReads) timers.after(Math.max(0, at - leadMs), () => this.#activate(leadMs + lasts));
  }

  #activate(ms: number): void {
    const { stage } = this.#context;
    this.#until = Math.max(this.#until, stage.world.now + ms + lingerMs);
    if (this.#isActive || this.#context.over) return;
    this.#isActive = true;
    this.#context.active++;
    this.#generation++;
    this.#acknowledged = stage.nodes.map(() => 0);
    this.#written = stage.nodes.map(() => 0);
    const clients = stage.nodes.map((node) => this.#begin(node));
    const look = (): void => {
      if (stage.world.now < this.#until && !this.#context.over) {
        stage.cluster.clients.timers.after(everyMs, look);
        return;
      }
      for (const client of clients.flat()) client.close();
      this.#isActive = false;
      this.#context.active--;
    };
    look();
  }

  #begin(node: SimNode): SimClient[] {
    const { stage } = this.#context;
    const writer = stage.cluster.client(node);
    const reader = stage.cluster.client(node);
    this.#repeat(writer, () => this.#write(node, writer));
    this.#repeat(reader, () => this.#read(node, reader));
    return [writer, reader];
  }

  #repeat(client: SimClient, act: () => void): void {
    const again = (): void => {
      if (client.closed) return;
      if (client.waiting < maxOpen) act();
      this.#context.stage.cluster.clients.timers.after(everyMs, again);
    };
    again();
  }

  #key(id: number): string {
    return `fresh-${this.#generation}-${id}`;
  }

  #write({ id }: SimNode, client: SimClient): void {
    const value = ++this.#written[id - 1]!;
    const acknowledged = this.#acknowledged;
    client.send(`SET ${this.#key(id)} ${value}`, (reply) => {
      if (reply === 'OK') acknowledged[id - 1] = Math.max(acknowledged[id - 1]!, value);
    });
  }

  #read({ id }: SimNode, client: SimClient): void {
    const { stage } = this.#context;
    const floor = [...this.#acknowledged];
    const keys = stage.nodes.map((node) => this.#key(node.id));
    const invoked = stage.world.now;
    client.send(`MGET ${keys.join(' ')}`, (reply) => {
      if (!reply?.startsWith('[')) return;
      this.counts['fresh reads']++;
      const found = (JSON.parse(reply) as (string | null)[]).map(Number);
      const at = found.findIndex((value, key) => value < floor[key]!);
      if (at >= 0)
        throw new Violation(
          'stale read',
          `node ${id}, asked at ${invoked.toFixed(1)}, read ${keys[at]} as ${found[at]}; ${floor[at]} had been acknowledged`,
        );
    });
  }
}
