/**
 * Workload: a client of `connect` pushes and pops the elements of one list, in pipelines. A push or pop that resolves
 * has happened exactly once, and an element is lost only with a rejection that is not definite.
 */

import { hasCode } from '../../../../src/client/core/errors.js';
import type { Db } from '../../../../src/client/db/db.js';
import { SeededRandom } from '../../../../src/testing/sim/random.js';
import { ElementChecker } from '../../check/elements.js';
import { Violation } from '../../check/violation.js';
import type { Plan } from '../../plan.js';
import type { FinalReader, WorkloadContext } from '../worker.js';

const key = 'called-list';
/** Makes the reply of a pop too long for a session to keep. */
const padding = ' '.repeat(1_100);

export class Elements {
  readonly counts = { 'elements popped by connect': 0, 'replies too long for a session': 0 };
  readonly keys = [key];
  readonly #context: WorkloadContext;
  readonly #random: SeededRandom;
  readonly #checker = new ElementChecker();
  #pushed = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#random = new SeededRandom(`${context.stage.world.seed}/elements`);
  }

  start({ options }: Plan): void {
    // With tiny thresholds, each padded element would be a slow long request.
    const longShare = options.thresholds ? 0 : 0.3;
    this.#run(longShare).catch(this.#context.stage.fail);
  }

  async check({ ask }: FinalReader): Promise<void> {
    const [reply] = await ask(this.#context.stage.members[0]!, [`LRANGE ${key} 0 -1`]);
    if (!reply?.startsWith('[')) throw new Violation('liveness', `the final LRANGE was answered ${reply}`);
    this.#checker.remaining((JSON.parse(reply) as string[]).map(Number));
  }

  async #run(longShare: number): Promise<void> {
    const [context, random] = [this.#context, this.#random];
    const { cluster, world } = context.stage;
    const db = cluster.db();
    context.active++;
    while (!context.over) {
      const calls = Array.from({ length: random.integer(1, 3) }, () => this.#call(db, random.chance(longShare)));
      for (const report of await Promise.all(calls)) report();
      await new Promise<void>((resolve) =>
        cluster.clients.timers.after(random.between(0, 2 * context.restMs), () => {
          world.settlesNext = true;
          resolve();
        }),
      );
    }
    await db.close();
    context.active--;
  }

  /** Resolves with a function that reports the outcome, because the checker needs the order of the calls. */
  async #call(db: Db, isLong: boolean): Promise<() => void> {
    const [checker, random] = [this.#checker, this.#random];
    const options = { timeoutMs: random.chance(0.1) ? random.pick([2, 30, 500]) : 10_000 };
    const element = random.chance(0.5) && !checker.hasManyStates ? ++this.#pushed : undefined;
    try {
      if (element !== undefined) {
        const length = await db.rpush(key, [`${element}${isLong ? padding : ''}`], options);
        return () => checker.pushed(element, length);
      }
      const popped = await db.lpop(key, options);
      if (popped !== undefined) this.counts['elements popped by connect']++;
      if (popped?.endsWith(padding)) this.counts['replies too long for a session']++;
      return () => checker.popped(popped === undefined ? undefined : Number(popped));
    } catch (error) {
      if (!hasCode(error, 'unreachable', 'lost', 'disk-full', 'out-of-memory'))
        throw new Violation('replies', `a push or pop of connect was rejected with ${String(error)}`);
      if (error.definite) return () => {};
      return () => (element === undefined ? checker.mayHavePopped() : checker.mayHavePushed(element));
    }
  }
}
