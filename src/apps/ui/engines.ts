/** The clients of the library that the page's server uses, one for each database. They apply a write exactly once. */
import { Connection } from '../../client/connection.js';
import { Engine } from '../../client/core/engine.js';
import { DistributedError, replyOf } from '../../client/core/errors.js';
import { realPlatform } from '../../client/core/real-platform.js';
import { type Link, pageClientName } from './link.js';
import { errorOf, unknownOutcomeError } from './problem.js';

export class Engines {
  readonly #engines = new Map<number, Engine>();

  close(): void {
    for (const engine of this.#engines.values())
      engine.end(new DistributedError('closed', 'the server of the page has stopped'));
  }

  async use<R>({ address }: Link, work: (engine: Engine) => Promise<R>): Promise<R> {
    const { database = 0 } = address;
    let engine = this.#engines.get(database);
    // A client ends for good if, for example, another cluster takes over its addresses.
    if (!engine || engine.signal.aborted) {
      engine = new Engine({
        platform: realPlatform(Connection.open),
        addresses: [address],
        database,
        clientName: pageClientName,
      });
      this.#engines.set(database, engine);
    }
    try {
      return await work(engine);
    } catch (error) {
      if (error instanceof DistributedError && !error.definite) throw unknownOutcomeError(error.message);
      const reply = replyOf(error);
      throw reply ? errorOf(reply) : error;
    }
  }
}
