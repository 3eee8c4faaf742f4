/** The running handlers of a client, such as the loops of `consume`. `close` keeps its locks until they have ended. */
import { perClient } from '../core/per-client.js';

export class Handlers {
  readonly #running = new Set<object>();
  readonly #onIdle: (() => void)[] = [];

  static readonly of = perClient(() => new Handlers());

  add(handler: object): void {
    this.#running.add(handler);
  }

  /** Call this while the handler still delays `close`, so that the callbacks can write. */
  delete(handler: object): void {
    this.#running.delete(handler);
    if (this.#running.size === 0) for (const callback of this.#onIdle.splice(0)) callback();
  }

  /** Calls back as soon as no handler runs, which may be at once. */
  whenIdle(callback: () => void): void {
    if (this.#running.size === 0) callback();
    else this.#onIdle.push(callback);
  }
}
