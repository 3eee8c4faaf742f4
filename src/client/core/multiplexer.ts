/** Opens virtual connections on shared sockets (shared-wire.ts). A node that refuses gets ordinary ones. */
import { MULTIPLEX_LINE } from '../../shared/protocol/connections/multiplex.js';
import { type Address, formatAddress } from '../address.js';
import { ConnectionError } from '../connection.js';
import type { Platform, Wire } from './platform.js';
import { SharedWire } from './shared-wire.js';

/** A node that has refused is asked again after this time, because its reason may have passed. */
const refusalMs = 10_000;

interface NodeSockets {
  shared: SharedWire[];
  /** The socket that is being opened. Connections wait for it instead of opening their own. */
  dialing: Promise<void> | undefined;
  refusesUntilMs: number;
}

export class Multiplexer {
  readonly #platform: Platform;
  readonly #nodes = new Map<string, NodeSockets>();

  constructor(platform: Platform) {
    this.#platform = platform;
  }

  readonly open: Platform['open'] = async (address, timeoutMs) => {
    const node = this.#nodeAt(formatAddress(address));
    for (;;) {
      const shared = node.shared.find(({ takesConnections }) => takesConnections);
      if (shared) return shared.open();
      if (this.#platform.now() < node.refusesUntilMs) return this.#platform.open(address, timeoutMs);
      node.dialing ??= this.#dial(node, address, timeoutMs);
      await node.dialing;
    }
  };

  #nodeAt(name: string): NodeSockets {
    const node = this.#nodes.get(name) ?? { shared: [], dialing: undefined, refusesUntilMs: Number.NEGATIVE_INFINITY };
    node.shared = node.shared.filter(({ isClosed }) => !isClosed);
    this.#nodes.set(name, node);
    return node;
  }

  async #dial(node: NodeSockets, address: Address, timeoutMs: number): Promise<void> {
    try {
      const shared = await this.#askToShare(await this.#platform.open(address, timeoutMs), timeoutMs);
      if (shared && !shared.isClosed) node.shared.unshift(shared);
      else node.refusesUntilMs = this.#platform.now() + refusalMs;
    } finally {
      node.dialing = undefined;
    }
  }

  /** After a refusal, an ordinary connection shows the reason, if it is refused too. */
  #askToShare(wire: Wire, timeoutMs: number): Promise<SharedWire | undefined> {
    return new Promise((resolve, reject) => {
      const fail = (reason: string, details = {}): void => {
        timer.cancel();
        wire.close();
        reject(new ConnectionError(wire.address, reason, details));
      };
      const timer = this.#platform.after(timeoutMs, () =>
        fail(`no answer within ${timeoutMs} ms`, { isUnresponsive: true }),
      );
      const reply = (line: Buffer): void => {
        timer.cancel();
        const isAccepted = line.toString() === 'OK';
        if (!isAccepted) wire.close();
        resolve(isAccepted ? new SharedWire(wire, this.#platform) : undefined);
      };
      wire.on({ reply, closed: fail });
      wire.send(Buffer.from(MULTIPLEX_LINE));
    });
  }
}
