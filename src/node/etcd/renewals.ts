/**
 * The method LeaseKeepAlive. The renewals that reach this node together share one request, if they have the same user.
 *
 * Invariant: a request is sent after all of its renewals have arrived, so each TTL counts from a later moment.
 */
import type { Client } from '../../execution/executor/client.js';
import type { Backend } from './backend.js';
import { leaseOf } from './leases.js';
import type { LeaseRequest } from './messages.js';

/** A request takes no further stream's renewals once it has this many. */
const maxShared = 500;

interface Renewed {
  readonly header: object;
  /** The seconds that are left. 0: the lease does not exist. */
  readonly seconds: ReadonlyMap<string, number>;
}

interface Batch {
  readonly leases: Set<string>;
  readonly renewed: Promise<Renewed>;
}

export class Renewals {
  readonly #backend: Backend;
  /** By user, the batches that are not sent yet. */
  readonly #open = new Map<string, Batch>();

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  /** Resolves with a response for each request. */
  async keepAlive(client: Client, requests: readonly LeaseRequest[]): Promise<object[]> {
    const { leases, renewed } = this.#batchFor(client);
    const own = requests.map(({ ID }) => leaseOf(ID));
    for (const lease of own) leases.add(lease);
    const { header, seconds } = await renewed;
    return requests.map(({ ID }, at) => ({ header, ID, TTL: seconds.get(own[at]!) }));
  }

  #batchFor(client: Client): Batch {
    const user = `${client.identity.isProved} ${client.identity.user}`;
    const open = this.#open.get(user);
    if (open && open.leases.size < maxShared) return open;
    const leases = new Set<string>();
    const renewed = new Promise<void>((resolve) => this.#backend.node.env.timers.defer(resolve)).then(() => {
      if (this.#open.get(user)?.leases === leases) this.#open.delete(user);
      return this.#renew(client, [...leases]);
    });
    this.#open.set(user, { leases, renewed });
    return { leases, renewed };
  }

  /**
   * Clients count a TTL from the reply, but the leader from its round. So a renewal that took long to commit is
   * repeated once, and what the last one took is subtracted.
   */
  async #renew(client: Client, leases: readonly string[]): Promise<Renewed> {
    const backend = this.#backend;
    const { replica } = backend.node;
    const renew = async () => {
      const startMs = replica.now();
      const executed = await backend.execute(client, ['renew', leases]);
      return { ...executed, pastSeconds: Math.floor((replica.now() - startMs) / 1_000) };
    };
    const first = await renew();
    const { result, after, pastSeconds } = first.pastSeconds > 0 ? await renew() : first;
    // 0 would say that the lease has ended.
    const left = (ttl: number): number => ttl && Math.max(1, ttl - pastSeconds);
    const seconds = new Map(leases.map((lease, at) => [lease, left(result[at] as number)]));
    return { header: backend.header(after), seconds };
  }
}
