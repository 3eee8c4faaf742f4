/**
 * etcd's alarm NOSPACE. Unlike in etcd, it is not stored and blocks nothing: it is raised while puts are refused, and
 * ends once there is space. A large put is refused while small ones still fit, so the sizes alone do not show that. The
 * node that has refused one therefore tells the others.
 */
import { Refusals } from '../../core/replica/health/shortages.js';
import { ceilingOf, excessIn, Quarters, quarterOf } from '../../core/store/reserve.js';
import type { Node } from '../server/node.js';

/** With less space, hardly a put fits beside the records of its history. */
const minFreeBytes = 1_024;
const noticeIntervalMs = 1_000;

export class Alarms {
  readonly #node: Node;
  readonly #refusals = new Refusals();
  #count = 0;
  #toldAt = Number.NEGATIVE_INFINITY;

  constructor(node: Node) {
    this.#node = node;
    node.replica.peers.on('etcd-refused', () => {
      this.#note();
      return null;
    });
  }

  /** To be called when a request of this node was refused for memory. */
  onRefusal(): void {
    const { replica } = this.#node;
    this.#note();
    if (replica.now() < this.#toldAt + noticeIntervalMs) return;
    this.#toldAt = replica.now();
    void replica.peers.ask(['etcd-refused']);
  }

  #note(): void {
    this.#count++;
    this.lacksMemory();
  }

  /** To be called every second too, so that a refusal is compared with recent sizes. */
  lacksMemory(): boolean {
    const { replica, executor, firmSizes } = this.#node;
    if (replica.store.loading) return false;
    const { logicalBytes, limitBytes, residentBytes, residentLimitBytes } = firmSizes;
    const quarters = executor.limits.hasRetention ? Quarters.etcd : Quarters.none;
    const freeBytes = Math.min(
      ceilingOf(limitBytes, excessIn(replica.store), quarters) - logicalBytes,
      ceilingOf(residentLimitBytes, 0, quarters) - residentBytes,
    );
    const isRefusing = this.#refusals.areOngoing(this.#count, freeBytes, quarterOf(limitBytes) / 4, replica.now());
    return isRefusing || freeBytes < minFreeBytes;
  }

  get list(): { memberID: number; alarm: 'NOSPACE' }[] {
    const { id, shortages } = this.#node.replica;
    return this.lacksMemory() || shortages.measure().disk.majorityFull ? [{ memberID: id, alarm: 'NOSPACE' }] : [];
  }
}
