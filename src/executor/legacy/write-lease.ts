/**
 * The write lease, which lets a long script commit beside constant writes to its keys at data versions 6 and 7. While a
 * node holds it, the leader keeps back what other nodes send, and neither of the two seals anything but the commits of
 * long scripts.
 *
 * Invariant: the lease saves repetition, and nothing depends on it. What a script has read is checked all the same, so
 * a lease may end early, or be granted by a node that leads no more.
 *
 * Other writes wait `leaseMs` at most. The next lease begins half as long after one as that has lasted.
 */

import type { Timer } from '../../env/env.js';
import type { Replica } from '../../replica/replica.js';

export const leaseMs = 300;
/** So many times, 1 ms apart, a node looks whether earlier writes are applied. */
const maxLooks = 50;

interface Lease {
  readonly node: number;
  /** Tells the leases of one node apart. */
  readonly number: number;
  readonly grant: () => void;
}

export class WriteLease {
  readonly #replica: Replica;
  #lastNumber = 0;
  /** The leases that this node holds, as far as it knows. */
  readonly #held = new Set<number>();

  // As the leader.
  #granted: (Lease & { readonly since: number; readonly timer: Timer }) | undefined;
  #waiting: Lease[] = [];
  readonly #kept: (() => void)[] = [];
  #isResting = false;

  constructor(replica: Replica) {
    this.#replica = replica;
    replica.peers.on('lease', ([, what, number], from) => {
      if (what === 'take') return this.#take(from, Number(number)).then(() => 1);
      if (what === 'settle') return this.#settled().then(() => 1);
      this.#end(from, Number(number));
      return 1;
    });
  }

  /** Whether the writes of this node's clients wait. */
  get pausesWrites(): boolean {
    return this.#granted !== undefined || this.#held.size > 0;
  }

  /** As the leader: accepts a write of another node now, or when the lease has ended. */
  admit(from: number, accept: () => void): void {
    if (this.#granted === undefined || this.#granted.node === from) accept();
    else this.#kept.push(accept);
  }

  /** Does work under the lease, if the leader grants it. The work may outlast the lease. */
  async during<T>(work: () => Promise<T>): Promise<T> {
    const { id, consensus, peers, env } = this.#replica;
    const { leader } = consensus;
    const number = ++this.#lastNumber;
    await (leader === id ? this.#take(id, number) : peers.askOne(leader, ['lease', 'take', String(number)]));
    this.#held.add(number);
    const release = (): void => {
      if (!this.#held.delete(number)) return;
      if (leader === id) this.#end(id, number);
      else void peers.askOne(leader, ['lease', 'end', String(number)]);
      this.#replica.wake();
    };
    const timer = env.timers.after(leaseMs, () => this.#replica.guard(release));
    try {
      await this.#settled();
      if (leader !== id) await peers.askOne(leader, ['lease', 'settle']);
      return await work();
    } finally {
      timer.cancel();
      this.#replica.guard(release);
    }
  }

  /** Writes that were under way when the lease began would only be conflicts. */
  async #settled(): Promise<void> {
    for (let looks = 0; looks < maxLooks && !this.#replica.isSettled(); looks++)
      await new Promise<void>((resolve) => this.#replica.env.timers.after(1, resolve));
  }

  #take(node: number, number: number): Promise<void> {
    return new Promise<void>((grant) => {
      this.#waiting.push({ node, number, grant });
      this.#grantNext();
    });
  }

  #grantNext(): void {
    const next = this.#granted || this.#isResting ? undefined : this.#waiting.shift();
    if (!next) return;
    const { clock, timers } = this.#replica.env;
    const timer = timers.after(leaseMs, () => this.#replica.guard(() => this.#end(next.node, next.number)));
    this.#granted = { ...next, since: clock.monotonic(), timer };
    next.grant();
  }

  /** Ends a lease, or the wait for it. */
  #end(node: number, number: number): void {
    const isIt = (lease: Lease): boolean => lease.node === node && lease.number === number;
    this.#waiting.find(isIt)?.grant();
    this.#waiting = this.#waiting.filter((lease) => !isIt(lease));
    const granted = this.#granted;
    if (!granted || !isIt(granted)) return;
    const { clock, timers } = this.#replica.env;
    granted.timer.cancel();
    this.#granted = undefined;
    this.#isResting = true;
    timers.after(Math.max(1, (clock.monotonic() - granted.since) / 2), () => {
      this.#isResting = false;
      this.#grantNext();
    });
    for (const accept of this.#kept.splice(0)) accept();
    this.#replica.wake();
  }
}
