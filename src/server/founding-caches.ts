/**
 * The option `caches`: a node that founds a cluster has the leader declare them, once the data version allows it. Only
 * its first start counts, so the option never undoes `distributed cache remove`, nor exposes old data to eviction.
 */

import { equalBytes } from '../log/bytes.js';
import { cacheRequest } from '../protocol/cluster.js';
import { CACHE_VERSION, SETTINGS_KEY } from '../store/config.js';
import type { Node } from './node.js';

export class FoundingCaches {
  readonly #node: Node;
  #isDue: boolean;

  constructor(node: Node) {
    this.#node = node;
    this.#isDue = node.options.caches !== undefined && node.replica.log.lastIndex() === 0;
  }

  /** To be called when entries have been applied. */
  look(): void {
    const { versions, log, store } = this.#node.replica;
    if (!this.#isDue || versions.active < CACHE_VERSION) return;
    this.#isDue = false;
    const isFounder = log.founding!.members.some(({ identity }) => equalBytes(identity, log.folder.identity));
    if (isFounder && store.system(SETTINGS_KEY) === undefined) void this.#declare();
  }

  async #declare(): Promise<void> {
    const { options, replica } = this.#node;
    for (const prefix of options.caches!) {
      const request = cacheRequest(prefix === '*' ? '' : prefix, true);
      while (!replica.isStopped && (JSON.parse(await this.#node.askLeader(request, 200)) as { again?: boolean }).again);
    }
  }
}
