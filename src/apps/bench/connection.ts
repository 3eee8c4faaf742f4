/**
 * One connection of the load generator: it sends a round (a group of pipelined requests), waits for the replies, and
 * sends the next.
 */

import type { Socket } from 'node:net';
import { type Address, formatAddress } from '../../client/address.js';
import { encodeLine } from '../../client/line-codec.js';
import { dial } from '../../client/tls.js';
import type { LoadStats, Round } from './load-stats.js';
import type { OpenLoop, Sender } from './open-loop.js';
import type { LoadCodec } from './protocols/codec.js';
import { createCodec, type LoadProtocol } from './protocols/protocol.js';

export class Connection implements Sender {
  readonly #stats: LoadStats;
  readonly #protocol: LoadProtocol;
  #socket: Socket | undefined;
  #codec: LoadCodec | undefined;
  #nextRound: () => Round | undefined = () => undefined;
  /** Called when all replies of a round have arrived. */
  #afterRound: () => void = () => {};
  #onDone: () => void = () => {};
  #round: Round | undefined;
  #pendingReplies = 0;
  #sentAt = 0;
  #closed = false;

  constructor(stats: LoadStats, protocol: LoadProtocol = 'line') {
    this.#stats = stats;
    this.#protocol = protocol;
  }

  open(target: Address, buffer: Buffer): Promise<void> {
    return new Promise((resolve, reject) => {
      const { socket, opens } = dial(target, {
        noDelay: true,
        onread: {
          buffer,
          callback: (length) => {
            this.#receive(buffer, length);
            return true;
          },
        },
      });
      this.#socket = socket;
      socket.once(opens, () => {
        this.#codec = createCodec(this.#protocol, {
          write: (bytes) => socket.write(bytes),
          error: (text) => this.#stats.error(text),
        });
        resolve(this.#logIn(target));
      });
      socket.on('error', (error) => {
        reject(new Error(`${formatAddress(target)}: ${error.message}`));
      });
      socket.on('close', () => this.#onClose());
    });
  }

  /** Logs in if the address has a user. The AUTH is not counted as a request. */
  async #logIn({ user, password }: Address): Promise<void> {
    if (user === undefined || password === undefined) return;
    const rounds = [{ bytes: encodeLine(['AUTH', user, password]), count: 1, gets: 0 }];
    await this.run(() => rounds.pop());
    this.#stats.sets--;
    const [refusal] = this.#stats.firstErrors;
    if (refusal) throw new Error(refusal);
  }

  /**
   * Sends one round at a time until `next` returns undefined. Resolves when all replies have arrived or the connection
   * has ended.
   */
  run(next: () => Round | undefined): Promise<void> {
    this.#nextRound = next;
    this.#afterRound = () => this.#send(performance.now());
    return new Promise((resolve) => {
      this.#onDone = resolve;
      if (this.#closed) resolve();
      else this.#afterRound();
    });
  }

  /** Sends a round whenever the loop has a request that is due. */
  follow(loop: OpenLoop, next: () => Round): void {
    this.#nextRound = next;
    this.#afterRound = () => loop.free(this, performance.now());
    this.#afterRound();
  }

  sendDue(dueAtMs: number): void {
    if (this.#closed) this.#stats.error('the connection ended before the request');
    else this.#send(dueAtMs);
  }

  /** Start time of the unanswered requests; undefined if there are none. */
  get waitingSince(): number | undefined {
    return this.#pendingReplies > 0 && !this.#closed ? this.#sentAt : undefined;
  }

  close(): void {
    this.#closed = true;
    this.#socket?.destroy();
  }

  #send(startedAtMs: number): void {
    const round = this.#nextRound();
    this.#round = round;
    if (!round) {
      this.#onDone();
      return;
    }
    this.#pendingReplies = round.count;
    this.#sentAt = startedAtMs;
    this.#codec!.send(round.bytes);
  }

  #receive(bytes: Buffer, length: number): void {
    const codec = this.#codec!;
    const successCount = codec.receive(bytes, length);
    if (successCount > 0) this.#stats.recordReplies(successCount, this.#sentAt);
    if (successCount + codec.failed === 0) return;
    this.#pendingReplies -= successCount + codec.failed;
    if (this.#pendingReplies > 0) return;
    this.#stats.recordRound(this.#round!);
    this.#afterRound();
  }

  #onClose(): void {
    if (this.#closed) return;
    this.#closed = true;
    if (this.#round) {
      for (let i = 0; i < this.#pendingReplies; i++) this.#stats.error('the connection ended before the reply');
    }
    this.#onDone();
  }
}
