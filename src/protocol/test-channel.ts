/**
 * The diagnostics channel on which a test server announces `reset()` and `advanceTime()`, so that caches drop their
 * local copies. A channel also reaches a second copy of this package, such as its CommonJS build.
 */
export const TEST_SERVER_CHANGE = 'distributed:test-server:change';
