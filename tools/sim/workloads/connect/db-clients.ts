/** What the workloads on `connect` share: their clients, their pauses, and the errors that they accept. */
import { hasCode } from '../../../../src/client/core/errors.js';
import type { Db, DbOptions } from '../../../../src/client/db/db.js';
import type { SimNode } from '../../../../src/testing/sim/cluster.js';
import { SeededRandom } from '../../../../src/testing/sim/random.js';
import { type Checker, Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';

/** After the last fault, a workload must have accounted for its work within this time. */
const settleMs = 20_000;
export const noTimeout = { timeoutMs: Number.POSITIVE_INFINITY };

/** Returns undefined after the errors that faults and deadlines explain. */
export function tolerate(error: unknown): undefined {
  const codes = ['unreachable', 'timeout', 'cancelled', 'lost', 'conflict', 'disk-full', 'out-of-memory'] as const;
  if (!hasCode(error, ...codes)) throw new Violation('replies', `a call of connect was rejected with ${String(error)}`);
}

export function requireDistinct(checker: Checker, what: string, items: readonly string[]): void {
  const seen = new Set<string>();
  for (const item of items)
    if (seen.size === seen.add(item).size) throw new Violation(checker, `${what} ${item.trim()} came twice`);
}

export class DbClients {
  readonly random: SeededRandom;
  readonly #context: WorkloadContext;

  constructor(context: WorkloadContext, name: string) {
    this.#context = context;
    this.random = new SeededRandom(`${context.stage.world.seed}/${name}`);
  }

  sleep(ms = this.random.between(0, 8 * this.#context.restMs)): Promise<void> {
    const { cluster, world } = this.#context.stage;
    return new Promise((resolve) =>
      cluster.clients.timers.after(ms, () => {
        world.settlesNext = true;
        resolve();
      }),
    );
  }

  /** Waits until `problem` finds none. */
  async settle(checker: Checker, problem: () => Promise<string | undefined> | string | undefined): Promise<void> {
    const { world } = this.#context.stage;
    for (const until = world.now + settleMs; ; await this.sleep(200)) {
      const text = await problem();
      if (text === undefined) return;
      if (world.now > until) throw new Violation(checker, text);
    }
  }

  /** The nodes for a new client, beginning with a random one. */
  nodes(): SimNode[] {
    const { nodes } = this.#context.stage;
    const first = this.random.pick(nodes);
    return [first, ...nodes.filter((node) => node !== first)];
  }

  /** Runs work with a client of its own. */
  async withDb<R>(work: (db: Db) => Promise<R>, options: DbOptions = {}): Promise<R> {
    const db = this.#context.stage.cluster.db({ nodes: this.nodes(), ...options });
    const result = await work(db);
    await db.close();
    return result;
  }
}
