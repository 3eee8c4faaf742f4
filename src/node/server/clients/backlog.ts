/**
 * Requests that the node has read from clients whose replies wait unread. A blocking client writes its whole pipeline
 * before it reads the first reply, so a node that stopped reading too would deadlock with it.
 *
 * A backlog stays outside the store, whose memory belongs to the data. It may grow while it is smaller than the part of
 * the budget that replies and backlogs leave free. So one client takes at most half, and leaves space for the next
 * (dynamic thresholds, as in the shared buffers of switches). Replies never wait for that space.
 */
import type { Socket } from '../../../shared/env/env.js';
import type { ClientMemory } from './memory/client-memory.js';
import { Allocation, type Pool } from './memory/pool.js';

/** Chunks are joined into blocks, so that very short ones cost no more memory than the budget counts. */
export const blockBytes = 65_536;
/** The node closes a connection whose backlog is full, and whose client has read nothing for this long. */
export const maxStallSeconds = 30;

export class Backlog {
  /** The client has sent FIN after these requests. */
  hasFin = false;
  /** Seconds in which the client read nothing. Counted in `checkStall` calls, so a pause of the node does not count. */
  stallSeconds = 0;
  readonly blockBytes: number;
  readonly #allocation: Allocation;
  readonly #replyPool: Pool;
  #blocks: Buffer[] = [];
  /** The number of bytes used in the last block. */
  #lastBlockBytes: number;
  #lastUnsentBytes = 0;
  #lastInFlightBytes: number | undefined;

  constructor({ pools }: ClientMemory, bytesPerBlock = blockBytes) {
    this.blockBytes = bytesPerBlock;
    this.#lastBlockBytes = bytesPerBlock;
    this.#allocation = new Allocation(pools.backlogs);
    this.#replyPool = pools.replies;
  }

  get bytes(): number {
    return this.#blocks.length * this.blockBytes;
  }

  /** Whether the node has to stop reading. */
  get isFull(): boolean {
    const { limitBytes, bytes } = this.#allocation.pool;
    return !this.hasFin && this.bytes >= limitBytes - bytes - this.#replyPool.bytes;
  }

  /**
   * Whether to stop reading from a blocked client. Such a client may wait forever, so once its backlog exceeds 1 MiB,
   * it must leave half of the pool free.
   */
  get isFullForBlocked(): boolean {
    const { limitBytes, bytes } = this.#allocation.pool;
    return !this.hasFin && (this.bytes < 1024 ** 2 ? bytes >= limitBytes : bytes >= limitBytes / 2);
  }

  /** Appends a copy of a chunk to the backlog. */
  push(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length; ) {
      if (this.#lastBlockBytes === this.blockBytes) {
        this.#blocks.push(Buffer.allocUnsafeSlow(this.blockBytes));
        this.#allocation.resize(this.bytes);
        this.#lastBlockBytes = 0;
      }
      const piece = chunk.subarray(at, at + this.blockBytes - this.#lastBlockBytes);
      this.#blocks.at(-1)!.set(piece, this.#lastBlockBytes);
      this.#lastBlockBytes += piece.length;
      at += piece.length;
    }
  }

  /** Removes and returns the oldest block. The owner discards a backlog once it is empty. */
  shift(): Uint8Array {
    const block = this.#blocks.shift()!;
    this.#allocation.resize(this.bytes);
    return this.#blocks.length > 0 ? block : block.subarray(0, this.#lastBlockBytes);
  }

  clear(): void {
    this.#allocation.release();
    this.#blocks = [];
  }

  /** Notes whether the client has read any output. To be called every second. */
  checkStall({ queued, inFlight }: Socket): void {
    const isStalled = queued > 0 && queued >= this.#lastUnsentBytes && inFlight === this.#lastInFlightBytes;
    this.stallSeconds = isStalled ? this.stallSeconds + 1 : 0;
    this.#lastUnsentBytes = queued;
    this.#lastInFlightBytes = inFlight;
  }
}
