import type { Clock } from '../../src/shared/env/env.js';

/** With this clock only steps end a run, however busy the machine is. */
export const stillClock: Clock = {
  boot: () => undefined,
  monotonic: () => 0,
  elapsed: () => 0,
  wall: () => 0,
  cpu: () => 0,
};
