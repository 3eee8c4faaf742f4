/** State that a feature keeps for each client, so that the core need not know the feature. */
import type { Core } from './core.js';

/** Returns a function that gives a client's value. It is created at the first use, and lives as long as the client. */
export function perClient<T extends object>(create: (core: Core) => T): (core: Core) => T {
  const values = new WeakMap<Core, T>();
  return (core) => {
    if (!values.has(core)) values.set(core, create(core));
    return values.get(core)!;
  };
}
