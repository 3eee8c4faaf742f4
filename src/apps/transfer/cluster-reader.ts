/** Reads a cluster with Redis commands, and retries them on another node after a failover. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../../client/address.js';
import { Failure, type RespValue } from '../../shared/protocol/resp-client.js';
import { CliError, logInFirst, noNodeMessage } from '../terminal/report.js';
import { autoPipeline, Redis } from './redis.js';
import type { Args } from './source.js';

const timeoutMs = 30_000;
const pauseMs = 200;

const isTransient = (reply: RespValue): reply is Failure =>
  reply instanceof Failure && /^(TRYAGAIN|CLUSTERDOWN|LOADING)$/.test(reply.code);

export class ClusterReader {
  readonly #addresses: readonly Address[];
  #node: Redis | undefined;
  #database = 0;
  /** The number of failed connections, which selects the next address. */
  #failures = 0;
  #wasReached = false;

  constructor(addresses: readonly Address[]) {
    this.#addresses = addresses;
  }

  readonly askOne = autoPipeline((commands) => this.#ask(commands));

  /** Selects a database, or returns false if it does not exist. No other command may be in flight. */
  async select(database: number): Promise<boolean> {
    const reply = database === this.#database ? 'OK' : await this.askOne(['SELECT', `${database}`]);
    if (reply instanceof Failure && /out of range/.test(reply.text)) return false;
    this.expect(reply);
    this.#database = database;
    return true;
  }

  /** Returns the reply, or throws if it is an error. */
  expect(reply: RespValue): RespValue {
    if (!(reply instanceof Failure)) return reply;
    throw new CliError(`cannot read the cluster: ${reply.code === 'NOAUTH' ? logInFirst : reply.text}`);
  }

  close(): void {
    this.#node?.close();
    this.#node = undefined;
  }

  async #ask(commands: readonly Args[]): Promise<RespValue[]> {
    const reasons = new Map<string, { text: string }>();
    for (const deadline = performance.now() + timeoutMs; ; this.#failures++) {
      const address = this.#addresses[this.#failures % this.#addresses.length]!;
      try {
        this.#node ??= await Redis.openNode({ ...address, database: this.#database });
        const replies = await this.#node.ask(commands);
        this.#wasReached = true;
        const refusal = replies.find(isTransient);
        if (!refusal) return replies;
        throw new CliError(`${formatAddress(address)}: ${refusal.text}`);
      } catch (error) {
        if (!(error instanceof CliError)) throw error;
        reasons.set(formatAddress(address), { text: error.message.replace(/^cannot read /, '') });
      }
      this.close();
      const shouldGiveUp = this.#wasReached
        ? performance.now() > deadline
        : this.#failures + 1 >= this.#addresses.length;
      if (shouldGiveUp) throw new CliError(noNodeMessage([...reasons.values()]));
      if (this.#wasReached) await sleep(pauseMs);
    }
  }
}
