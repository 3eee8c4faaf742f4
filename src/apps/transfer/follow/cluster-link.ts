/** A RESP connection to some node of the cluster. RESP carries values of any size, which the line protocol does not. */

import type { Address } from '../../../client/address.js';
import { Connection, ConnectionError } from '../../../client/connection.js';
import { isFound, type Outcome } from '../../../client/core/discovery.js';
import { Members } from '../../../client/core/members.js';
import { realPlatform } from '../../../client/core/real-platform.js';
import { statusOf } from '../../../client/reply-timeout.js';
import { Failure, type RespValue } from '../../../shared/protocol/resp-client.js';
import type { Status } from '../../../shared/protocol/status.js';
import { CliError, reasonOf } from '../../terminal/report.js';
import { Redis } from '../redis.js';
import type { Args } from '../source.js';
import { FatalError, pauseAfter } from './errors.js';

const statusTimeoutMs = 5_000;

const isTransient = (reply: RespValue): reply is Failure =>
  reply instanceof Failure && /^(TRYAGAIN|CLUSTERDOWN|UNKNOWN)$/.test(reply.code);

export class ClusterLink {
  readonly members: Members;
  #node: Redis | undefined;

  constructor(addresses: readonly Address[]) {
    this.members = new Members({ platform: realPlatform(Connection.open), addresses, staysWithCluster: true });
  }

  /** Sends the commands until a node has answered all of them, so they must be safe to repeat. One call at a time. */
  async ask(commands: readonly Args[]): Promise<RespValue[]> {
    for (;;) {
      try {
        this.#node ??= await Redis.openNode(await this.#find());
        const replies = await this.#node.ask(commands);
        const transientError = replies.find(isTransient);
        if (!transientError) return replies;
        throw new CliError(`the cluster does not serve: ${transientError.text}`);
      } catch (error) {
        this.#node?.close();
        this.#node = undefined;
        await pauseAfter(error);
      }
    }
  }

  /** Fetches STATUS over the line protocol, the only source of the cache list and the cluster id. */
  async status(): Promise<Status> {
    for (;;)
      try {
        return await statusOf(await this.#find(), statusTimeoutMs);
      } catch (error) {
        await pauseAfter(error instanceof ConnectionError ? new CliError(error.message) : error);
      }
  }

  async #find(): Promise<Address> {
    const { members } = this;
    const outcome = await new Promise<Outcome>((resolve) => members.search(members.addresses, false, resolve));
    if (isFound(outcome)) {
      outcome.wire.close();
      // Put this node last for the next search, which happens only if this node fails.
      members.tryLast(outcome.wire.address);
      return { ...outcome.wire.address, database: 0 };
    }
    const mayRecover = members.wasReached
      ? !members.permanentError(outcome)
      : outcome.some(({ isUnready }) => isUnready);
    throw new (mayRecover ? CliError : FatalError)(reasonOf(outcome));
  }
}
