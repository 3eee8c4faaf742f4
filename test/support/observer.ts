/** An observer of a node that does nothing. A test replaces the calls that it needs. */
import type { NodeObserver } from '../../src/core/config/observer.js';

const ignore = (): void => {};

export const idleObserver: NodeObserver = {
  began: ignore,
  received: ignore,
  ready: ignore,
  saved: ignore,
  persisted: ignore,
  installed: ignore,
  applied: ignore,
};
