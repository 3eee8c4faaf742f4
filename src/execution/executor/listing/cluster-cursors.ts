/** Looks up a SCAN cursor on whichever node created it. */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { ArgsOf } from '../../../core/replica/peers/table.js';
import { Cursors } from '../../commands/listing/cursors.js';

/** Stores this node's SCAN cursors, and looks up unknown cursors on the other nodes. */
export class ClusterCursors extends Cursors {
  readonly #replica: ReplicaApi;

  constructor(replica: ReplicaApi) {
    super();
    this.#replica = replica;
    replica.peers.on('cursor', (args) => this.#answer(args));
  }

  /** Returns the key after which a cursor resumes, asking the other nodes if necessary. */
  async find(scope: string, cursor: string): Promise<string | undefined> {
    const { id, roster, links, consensus } = this.#replica;
    const localKey = this.get(scope, cursor);
    if (localKey !== undefined) return localKey;
    const peerIds = roster.peers.map((peer) => peer.id).filter((peer) => peer !== id);
    // If a link is down, ask the leader to relay the lookup (one hop only), because it may still reach that peer.
    const needsRelay = peerIds.some((peer) => !links.isUp(peer));
    const answers = peerIds.map(async (peer) => {
      const reach = needsRelay && peer === consensus.leader ? 'relay' : 'own';
      const key = await this.#replica.peers.askOne(peer, ['cursor', reach, scope, cursor]);
      return typeof key === 'string' ? key : Promise.reject(key);
    });
    // Use the first successful answer, so that a frozen node delays only the scans whose cursors it holds.
    return Promise.any(answers).catch(() => undefined);
  }

  /** Answers another member with the key of a cursor, or 0. */
  async #answer([reach, scope, cursor]: ArgsOf<'cursor'>): Promise<string | 0> {
    const { id, consensus } = this.#replica;
    const shouldRelay = reach === 'relay' && consensus.leader === id;
    return (shouldRelay ? await this.find(scope, cursor) : this.get(scope, cursor)) ?? 0;
  }
}
