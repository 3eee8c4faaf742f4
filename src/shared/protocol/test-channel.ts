/**
 * The diagnostics channel on which a test server announces `reset()` and `advanceTime()`, so that caches drop their
 * local copies, and workers look for due jobs. A channel also reaches a second copy of this package, such as its
 * CommonJS build.
 */
export const TEST_SERVER_CHANGE = 'distributed:test-server:change';

/** An older copy of this package sends neither field. */
export interface TestServerChange {
  readonly addresses?: readonly string[];
  readonly advancedMs?: number;
}
