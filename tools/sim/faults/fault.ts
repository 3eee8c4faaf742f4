/** A fault begins at a planned time, and is healed when its time is over or the run ends. */
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';

export type Heal = () => void;

/**
 * Begins the fault, with random choices from `random`. Returns a function that heals it; undefined if the fault is
 * impossible now.
 */
type Inject = (stage: Stage, random: SeededRandom) => Heal | undefined;

export interface FaultKind {
  readonly name: string;
  /** The fault counts itself when it takes effect. Otherwise it counts when it begins. */
  readonly countsItself?: boolean;
  /** The fault counts at its end, and only if one of these failures has occurred meanwhile (`World.struck`). */
  readonly strikes?: readonly string[];
  /** Stale reads are most likely during this fault, so additional clients check for them (freshness.ts). */
  readonly risksStaleReads?: boolean;
  readonly inject: Inject;
}

/** Defines a fault that affects one random running node. */
export function nodeFault(
  name: string,
  inject: (stage: Stage, random: SeededRandom, node: SimNode) => Heal | undefined,
  more: Omit<FaultKind, 'name' | 'inject'> = {},
): FaultKind {
  return {
    name,
    ...more,
    inject: (stage, random) => {
      const node = stage.running(random);
      return node && inject(stage, random, node);
    },
  };
}

/** Calls `done` every `everyMs` until it returns true or `ms` have passed. Then calls `then` with the last result. */
export function pollUntil(
  stage: Stage,
  everyMs: number,
  ms: number,
  done: () => boolean,
  then: (held: boolean) => void,
): void {
  const until = stage.world.now + ms;
  const look = (): void => {
    const held = done();
    if (held || stage.world.now >= until) then(held);
    else stage.world.schedule(everyMs, undefined, 'watch', look);
  };
  look();
}
