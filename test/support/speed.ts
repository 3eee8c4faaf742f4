/**
 * Figures of time. They depend on what else the machine does, so an ordinary run does not check them. `npm run soak`
 * does, on a machine that has nothing else to do; `npm run soak -- --speed` does nothing else.
 *
 * Only times belong here. A wrong result always fails its test, and a time that the docs promise is also asserted in
 * simulated time (test/server/failover.test.ts).
 */
import { expect } from 'vitest';

export const isSpeedHeld = process.env.HOLD_SPEED === '1';

export function expectSpeed(what: string, figure: number, limit: number): void {
  if (isSpeedHeld) expect(figure, what).toBeLessThan(limit);
}
