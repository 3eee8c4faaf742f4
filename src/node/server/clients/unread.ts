/** The output that one client has not read: its allocations, and the client's progress. */

import { mediumBytes } from '../../../execution/commands/replies/chunks.js';
import { type Client, typeOf } from '../../../execution/executor/client.js';
import type { Socket } from '../../../shared/env/env.js';
import type { ClientMemory } from './memory/client-memory.js';
import { Allocation, type Holder } from './memory/pool.js';
import type { PacedSocket } from './paced-socket.js';

/** The memory overhead of each write that is queued in a socket. */
const writeOverheadBytes = 256;

/** The connection fields from which the client's progress is measured. */
interface Traffic {
  readonly socket: Socket;
  readonly paced: PacedSocket | undefined;
  readonly client: Client | undefined;
  readonly inputBytes: number;
  readonly outputBytes: number;
}

export class UnreadOutput implements Holder {
  readonly short: Allocation;
  readonly messages: Allocation;
  /** The allocation for long replies that did not fit in their own pool. */
  readonly overflow: Allocation;
  readonly evict: () => void;
  readonly #mediumAllocation: Allocation;
  readonly #longAllocation: Allocation;
  readonly #connection: Traffic;
  /** The socket's queued bytes when last measured, and the estimated number of queued writes. */
  #lastUnsentBytes = 0;
  #queuedWriteCount = 0;
  /**
   * The bytes sent so far from unfinished long writes. A socket counts a write as fully queued until it is complete.
   */
  #partlySentBytes = 0;
  #lastInFlightBytes = 0;

  constructor(connection: Traffic, { pools }: ClientMemory, evict: () => void) {
    this.#connection = connection;
    this.short = new Allocation(pools.replies, this);
    this.#mediumAllocation = new Allocation(pools.medium_replies, this);
    this.#longAllocation = new Allocation(pools.long_replies, this);
    this.messages = new Allocation(pools.long_messages, this);
    this.overflow = new Allocation(pools.replies, this);
    this.evict = evict;
  }

  get bytes(): number {
    return this.#lastUnsentBytes + this.#replyBytes + this.messages.bytes;
  }

  get #replyBytes(): number {
    return this.#mediumAllocation.bytes + this.#longAllocation.bytes + this.overflow.bytes;
  }

  allocationOfReply(bytes: number): Allocation {
    return bytes > mediumBytes ? this.#longAllocation : this.#mediumAllocation;
  }

  count(): void {
    const { queued } = this.#connection.socket;
    if (queued > this.#lastUnsentBytes) this.#queuedWriteCount++;
    else if (queued < this.#lastUnsentBytes)
      this.#queuedWriteCount = Math.ceil((this.#queuedWriteCount * queued) / this.#lastUnsentBytes);
    this.#lastUnsentBytes = queued;
    this.short.resize(queued + this.#queuedWriteCount * writeOverheadBytes);
  }

  isAwaited(): boolean {
    const { paced, socket } = this.#connection;
    if (socket.isOutputHeld) return false;
    return paced ? paced.isBlocked : socket.queued > 0;
  }

  /** The client's total progress in bytes. Input counts too, as some clients write a whole pipeline before reading. */
  transferredBytes(): number {
    const { socket, paced, inputBytes, outputBytes } = this.#connection;
    const inFlight = socket.inFlight ?? 0;
    this.#partlySentBytes += Math.max(this.#lastInFlightBytes - inFlight, 0);
    this.#lastInFlightBytes = inFlight;
    this.count();
    return inputBytes + outputBytes - this.bytes + (paced?.startedBytes ?? 0) + this.#partlySentBytes;
  }

  isSubscriber(): boolean {
    const { client } = this.#connection;
    return (client!.isMonitor || typeOf(client!) === 'pubsub') && this.#replyBytes === 0;
  }

  hasOnlyRead(): boolean {
    return this.#connection.client!.hasOnlyRead && this.#replyBytes > 0;
  }
}
