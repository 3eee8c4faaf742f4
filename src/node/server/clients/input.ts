/**
 * Flow control of clients' input: when the node reads a socket, and when the store gets what was read.
 *
 * While the store holds a connection's slot, the node still reads a little from it, so that it knows when a command
 * arrived. The command's timeout counts from then.
 *
 * A connection with too much unread output (output.ts) is *clogged*: the store executes none of its commands. The node
 * keeps reading its requests into a backlog (backlog.ts), and feeds them to the store when the output has drained. It
 * also keeps reading from a blocked client, to notice a FIN that follows pipelined requests.
 *
 * Invariant: the store gets a connection's input in order, none while the connection is clogged, and only a little
 * while it holds the slot.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { Backlog, maxStallSeconds } from './backlog.js';
import type { Connection } from './connection.js';
import type { ConnectionLimiter } from './connection-limiter.js';
import type { ClientMemory } from './memory/client-memory.js';
import { Throttle } from './throttle.js';

interface Dependencies {
  readonly connections: {
    readonly limiter: ConnectionLimiter;
    readonly memory: ClientMemory;
    readonly closing: { abort(connection: Connection): void; finish(connection: Connection): void };
  };
  readonly replica: ReplicaApi;
}

/** While a connection's slot is held, the store gets at most this much of its input, rounded up to a whole chunk. */
const maxReadAheadBytes = 16_384;

const hasFullReadAhead = ({ isSlotHeld, readAheadBytes }: Connection): boolean =>
  isSlotHeld && readAheadBytes >= maxReadAheadBytes;

export class Input {
  /** Reading from clients is suspended (`isHolding`), or has ended permanently (`isStopped`). */
  isHolding = false;
  isStopped = false;
  readonly throttle: Throttle;
  readonly #replica: ReplicaApi;
  readonly #node: Dependencies;
  readonly #connectionsWithBacklog = new Set<Connection>();
  /** Connections from whose backlog the store may get the next block. */
  readonly #connectionsToReplay = new Set<Connection>();

  constructor(node: Dependencies, memory: ClientMemory) {
    this.#node = node;
    this.#replica = node.replica;
    this.throttle = new Throttle(node.replica, memory.pools.requests, (connection) => this.updateReading(connection));
  }

  receive(connection: Connection, bytes: Uint8Array): void {
    const waits =
      connection.clogged || connection.backlog || (connection.client?.isBlocked && hasFullReadAhead(connection));
    if (!waits && !this.throttle.defers(connection, bytes)) {
      this.#feed(connection, bytes);
      return;
    }
    if (bytes.length === 0) return;
    connection.backlog ??= new Backlog(this.#node.connections.memory);
    connection.backlog.push(bytes);
    this.#connectionsWithBacklog.add(connection);
    this.updateReading(connection);
  }

  #feed(connection: Connection, bytes: Uint8Array): void {
    this.#replica.store.feed(connection.slot, bytes);
    this.throttle.onFed(connection, bytes);
    if (connection.isSlotHeld) {
      connection.readAheadBytes += bytes.length;
      if (hasFullReadAhead(connection)) this.updateReading(connection);
    }
    this.#replica.wake();
  }

  /** Feeds the store one block of each backlog. The loop's next pass shows whether the store can take more. */
  replay(): void {
    if (this.#connectionsToReplay.size === 0) return;
    const connections = [...this.#connectionsToReplay];
    this.#connectionsToReplay.clear();
    for (const connection of connections) {
      const { backlog } = connection;
      if (!backlog || !this.#wantsInput(connection)) continue;
      this.#feed(connection, backlog.shift());
      if (backlog.bytes === 0) {
        this.dropBacklog(connection);
        if (backlog.hasFin) this.#node.connections.closing.finish(connection);
      }
      this.updateReading(connection);
    }
  }

  dropBacklog(connection: Connection): void {
    connection.backlog?.clear();
    connection.backlog = undefined;
    this.#connectionsWithBacklog.delete(connection);
  }

  /** Closes deadlocked connections, and resumes reading where backlog memory is free again. Call it every second. */
  tick(): void {
    // The largest backlog comes first: the space that it frees may be enough for the others.
    for (const connection of [...this.#connectionsWithBacklog].sort((a, b) => b.backlog!.bytes - a.backlog!.bytes)) {
      const backlog = connection.backlog!;
      backlog.checkStall(connection.socket);
      if (backlog.stallSeconds > maxStallSeconds && backlog.isFull) this.#endDeadlock(connection);
      else this.updateReading(connection);
    }
  }

  #endDeadlock(connection: Connection): void {
    const { limiter, memory, closing } = this.#node.connections;
    limiter.logStalled(connection.socket.remote, connection.backlog!.bytes, memory.pools.backlogs.limitBytes);
    closing.abort(connection);
  }

  /** Whether the store may get more input of this connection now. */
  #wantsInput(connection: Connection): boolean {
    const waits = connection.clogged || connection.awaitsMemory || hasFullReadAhead(connection);
    return !waits && !this.throttle.isThrottled(connection) && !this.isStopped && !this.isHolding;
  }

  /** Decides where the connection's next input comes from: the socket, the backlog, or neither. */
  updateReading(connection: Connection): void {
    const { socket, backlog, clogged, isEnded, client } = connection;
    if (isEnded) return;
    const wantsInput = this.#wantsInput(connection);
    const mayRead = !this.isStopped && !this.isHolding;
    const readsAhead = mayRead && ((clogged && !backlog?.isFull) || (client?.isBlocked && !backlog?.isFullForBlocked));
    if (readsAhead || (wantsInput && !backlog)) socket.resume();
    else socket.pause();
    if (!wantsInput || !backlog) return;
    this.#connectionsToReplay.add(connection);
    this.#replica.wake();
  }
}
