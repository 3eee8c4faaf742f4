import type { Store } from '../../../core/store/store.js';
import type { Client } from '../../../execution/executor/client.js';
import type { Connection } from './connection.js';
import type { ConnectionHost } from './host.js';
import type { Input } from './input.js';
import type { LargeRequests } from './large-requests.js';
import type { Monitors } from './monitors.js';
import type { Output } from './output.js';

interface Dependencies extends ConnectionHost {
  readonly connections: {
    readonly byClient: Map<Client, Connection>;
    readonly bySlot: (Connection | undefined)[];
    readonly input: Input;
    readonly intake: LargeRequests;
    readonly monitors: Monitors;
    readonly output: Output;
    readonly opening: { begin(connection: Connection, head: Uint8Array, protocol: 'line'): void };
  };
}

/** A connection over the connection limit gets this long to send its first bytes, and to close. */
export const overLimitGraceMs = 1_000;
/** How long a client may take to close after the node has sent FIN. */
const lingerMs = 10_000;

export class Closing {
  /** Clients whose connections close after the current reply. */
  readonly killed = new Set<Client>();
  readonly #node: Dependencies;
  readonly #store: Store;

  constructor(node: Dependencies) {
    this.#node = node;
    this.#store = node.replica.store;
  }

  refuse(connection: Connection, reply: string): void {
    connection.socket.writeLatin1(`${reply}\n`);
    this.sendFin(connection);
  }

  sendFin(connection: Connection): void {
    this.#node.connections.output.messages.flush(connection);
    connection.state = 'ended';
    connection.lingerTimer?.cancel();
    this.#node.connections.input.dropBacklog(connection);
    connection.socket.resume();
    connection.socket.end();
    connection.lingerTimer = this.#node.env.timers.after(connection.isOverLimit ? overLimitGraceMs : lingerMs, () =>
      connection.socket.destroy(),
    );
  }

  /** Handles the client's FIN. */
  finish(connection: Connection): void {
    if (!connection.takesInput) return;
    this.#markDisconnected(connection);
    if (connection.backlog) {
      connection.backlog.hasFin = true;
      return;
    }
    // Pass an incomplete first line to the store anyway, so that the client gets an error for it.
    if (connection.slot < 0 && connection.head)
      this.#node.connections.opening.begin(connection, connection.head, 'line');
    if (connection.slot < 0) {
      if (!connection.isEnded) this.sendFin(connection);
      return;
    }
    this.#store.finish(connection.slot);
    this.#node.replica.wake();
  }

  #markDisconnected({ client }: Connection): void {
    if (!client) return;
    client.hasLeft = true;
    this.#node.executor.waiters.onClientLeft(client);
  }

  #forget(connection: Connection): void {
    const { client } = connection;
    this.#markDisconnected(connection);
    this.#node.connections.intake.discard(connection);
    if (client) this.#node.connections.monitors.detach(client);
    if (client && this.#node.connections.byClient.delete(client)) this.#node.forget(client);
  }

  onClosed(connection: Connection): void {
    connection.state = 'ended';
    this.#forget(connection);
    this.#node.connections.output.drop(connection);
    this.#node.connections.input.dropBacklog(connection);
    if (connection.slot < 0) return;
    this.#freeSlot(connection);
    this.#node.replica.wake();
  }

  /** Closes the connection of a client that does not read. Its unread output is lost. */
  abort(connection: Connection): void {
    connection.state = 'ended';
    this.#markDisconnected(connection);
    connection.socket.destroy();
    this.#node.connections.output.drop(connection);
    this.#node.connections.input.dropBacklog(connection);
  }

  endKilled(): void {
    for (const killedClient of this.killed) {
      const connection = this.#node.connections.byClient.get(killedClient);
      if (connection && !connection.isEnded) this.end(connection);
    }
    this.killed.clear();
  }

  /**
   * Closes a connection as if its client had sent FIN. Each command is either answered or not run, so the client may
   * send the unanswered ones again. The client gets no more pub/sub messages, and is disconnected if it does not read
   * its replies.
   */
  closeWhenAnswered(client: Client): void {
    const connection = this.#node.connections.byClient.get(client);
    if (!connection?.takesInput) return;
    void this.#node.pubsub.forget(client);
    this.#node.connections.input.dropBacklog(connection);
    this.finish(connection);
    if (!connection.isEnded) connection.state = 'closing';
    const scheduleClogCheck = (): void => {
      connection.lingerTimer = this.#node.env.timers.after(lingerMs, () =>
        connection.clogged ? this.abort(connection) : scheduleClogCheck(),
      );
    };
    scheduleClogCheck();
  }

  /** Accepts no more input, sends what was written, and then FIN. */
  end(connection: Connection): void {
    this.#node.connections.output.messages.flush(connection);
    this.#forget(connection);
    this.#freeSlot(connection);
    this.sendFin(connection);
  }

  #freeSlot(connection: Connection): void {
    if (connection.slot < 0) return;
    this.#node.connections.monitors.collect();
    this.#node.connections.bySlot[connection.slot] = undefined;
    this.#store.close(connection.slot);
    connection.slot = -1;
  }
}
