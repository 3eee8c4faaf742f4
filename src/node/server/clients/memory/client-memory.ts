/**
 * The ledger of all memory that grows with clients' traffic. Its rule: a request waits for memory before it executes,
 * and a client loses a reply only by reading too slowly while others wait (pool.ts).
 *
 * A request passes the pools in this order, and never waits for an earlier one, so waits cannot form a cycle:
 *
 *     http_bodies         bodies of HTTP requests                          src/node/rest/body.ts
 *     large_http_bodies   those above 1 MiB, or of unknown length          src/node/rest/body.ts
 *     backlogs            requests behind unread replies                   ../backlog.ts
 *     requests            long requests and transactions in the store      ../throttle.ts
 *     large_requests      those that are too large for the store           ../large-requests.ts
 *     messages            published messages, until they are written       ../message-queue.ts
 *     long_messages       messages that are sent in pieces                 ../output.ts
 *     long_replies        replies above `mediumBytes`                      ../output.ts
 *     medium_replies      shorter replies of the executor, from 128 KiB    ../output.ts
 *     replies             all other unread output                          ../output.ts, src/node/rest/watch.ts
 *     etcd_streams        unread events of etcd's watches                  src/node/etcd/call.ts
 *
 * With one pool for each direction, a single slow transfer of 60 MiB would hold up every listing, watch and 20 kB
 * value. The store's heap, the log's cache and the peers' windows are not here: replication never waits for clients.
 */

import type { ReplicaApi } from '../../../../core/replica/api.js';
import { clientPoolBytes } from '../../../../core/replica/health/memory.js';
import { mediumBytes } from '../../../../execution/commands/replies/chunks.js';
import type { Timer } from '../../../../shared/env/env.js';
import { FullWindows } from './full-windows.js';
import { Pool, tickMs } from './pool.js';

type PoolName = keyof ReturnType<typeof clientPoolBytes>;

export class ClientMemory {
  readonly pools: Readonly<Record<PoolName, Pool>>;
  readonly fullWindows = new FullWindows();
  readonly #replica: ReplicaApi;
  #timer: Timer | undefined;

  constructor(replica: ReplicaApi) {
    this.#replica = replica;
    const defer = (action: () => void): void => replica.env.timers.defer(() => replica.guard(action));
    const limits = Object.entries(clientPoolBytes(replica.options));
    const pools = limits.map(([name, bytes]) => [name, new Pool(bytes, defer, this.#scheduleTick)]);
    this.pools = Object.fromEntries(pools);
  }

  poolOfReply(bytes: number): Pool {
    return bytes > mediumBytes ? this.pools.long_replies : this.pools.medium_replies;
  }

  /** Returns the given statistic for each pool, keyed by pool name. */
  report(statistic: 'bytes' | 'limitBytes' | 'waiters'): Record<string, number> {
    return Object.fromEntries(Object.entries(this.pools).map(([name, pool]) => [name, pool[statistic]]));
  }

  readonly #scheduleTick = (): void => {
    this.#timer ??= this.#replica.env.timers.after(tickMs, () => this.#replica.guard(this.#tick));
  };

  readonly #tick = (): void => {
    this.#timer = undefined;
    for (const pool of Object.values(this.pools)) if (pool.tick()) this.#scheduleTick();
  };

  stop(): void {
    this.#timer?.cancel();
  }
}
