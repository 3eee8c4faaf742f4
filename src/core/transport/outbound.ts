/**
 * The link on which this node sends to one peer. This node dials it, exchanges hellos, keeps it alive with pings, and
 * dials again whenever it is lost.
 *
 *     waiting ──timer──▶ dialling ──connected, hello sent──▶ greeting ──hello accepted──▶ up
 *        ▲                  │                                   │                         │
 *        └──────────────────┴─────── lost, refused, timed out ──┴─────────────────────────┘
 *
 * The state `refusing` takes the place of `up` when this node refuses the peer, and lasts until the peer has read the
 * reason.
 */

import type { Wait } from '../../shared/base/waits.js';
import type { Timer } from '../../shared/env/env.js';
import { parseAddress } from '../../shared/protocol/address.js';
import type { NodeId } from '../raft/types.js';
import { FrameError, FrameKind, PROTOCOL_VERSION } from './frame.js';
import { type Refusal, refuse } from './refusal.js';
import { RoundTrips } from './round-trips.js';
import type { Hello, PeerMessage } from './types.js';
import { callHandler, describe, GREETING_TIMEOUT_MS, type LinkContext, PING_TIMEOUT_REASON, Wire } from './wire.js';

const FIRST_REDIAL_MS = 50;
const MAX_REDIAL_MS = 300;
/** A warning is logged once the link has been down for this long. */
const ABSENT_MS = 10_000;

export class Outbound {
  readonly peer: NodeId;
  readonly address: string;
  /**
   * Whether the peer's machine has answered that nothing listens there. It stays set while the peer starts: until the
   * link is up, is refused permanently, or a dial fails in another way.
   */
  isStopped = false;
  readonly #context: LinkContext;
  readonly #host: string;
  readonly #port: number;
  #state: 'waiting' | 'dialling' | 'greeting' | 'up' | 'refusing' = 'waiting';
  #wire: Wire | undefined;
  /** Fires when it is time to dial again, or when the greeting has taken too long. */
  #timer: Timer | undefined;
  #failures = 0;
  #roundTrips: RoundTrips | undefined;
  /** Whether messages were queued since the last flush. */
  #hasQueuedMessages = false;
  /**
   * Timer for the warning that the peer is absent. It starts at the first failure, and is cancelled when the link is
   * up.
   */
  #absenceTimer: Timer | undefined;
  /** The reason why the last attempt failed or the link broke. */
  #lastFailure = '';
  /** The last hello that this node accepted from the peer. */
  #hello: Hello | undefined;
  /** The peer's last refusal, kept so that the same refusal is not reported twice in a row. */
  #lastRefusal: Refusal | undefined;

  constructor(context: LinkContext, peer: NodeId, address: string) {
    this.#context = context;
    this.peer = peer;
    this.address = address;
    const { host, port } = parseAddress(address);
    this.#host = host;
    this.#port = port;
  }

  get up(): boolean {
    return this.#state === 'up';
  }

  get roundTrip(): Wait | undefined {
    return this.up ? this.#roundTrips!.wait : undefined;
  }

  dial(): void {
    this.#state = 'dialling';
    this.#timer = this.#context.env.timers.after(GREETING_TIMEOUT_MS, () =>
      this.#onLost(`timed out: no answer within ${GREETING_TIMEOUT_MS / 1000} s`),
    );
    const socket = this.#context.env.network.dial(this.#host, this.#port, () => this.#onConnected());
    this.#wire = new Wire(this.#context, socket, {
      accepts: (kind) => this.#accepts(kind),
      hello: (hello) => this.#onHello(hello),
      refusal: (refusal) => this.#onRefused(refusal),
      ping: () => {},
      pong: () => this.#roundTrips!.onPong(),
      message: () => {},
      fault: (error) => this.#onFault(error),
      gone: (why, code) => this.#onLost(why, code),
    });
  }

  send(message: PeerMessage): void {
    if (this.#state !== 'up') return;
    this.#wire!.queue.push(message);
    this.#hasQueuedMessages = true;
  }

  flush(): void {
    if (!this.#hasQueuedMessages) return;
    this.#hasQueuedMessages = false;
    this.#wire?.queue.pump();
  }

  /** Pings the peer, or drops the link if the peer is unresponsive. Called once per ping interval. */
  tick(): void {
    if (this.#state !== 'up') return;
    // The link has survived a ping interval, so reset the redial backoff.
    this.#failures = 0;
    this.#lastRefusal = undefined;
    if (this.#wire!.isUnresponsive()) this.#onLost(PING_TIMEOUT_REASON);
    else {
      const { drained, undrained } = this.#wire!.queue;
      this.#roundTrips!.onPing(drained + undrained);
      this.#wire!.ping();
    }
  }

  /** Closes the link without calling a handler again. */
  close(): void {
    this.#timer?.cancel();
    this.#absenceTimer?.cancel();
    this.#wire?.destroy();
    this.#wire = undefined;
    this.#state = 'waiting';
  }

  #onConnected(): void {
    if (this.#state !== 'dialling') return;
    this.#state = 'greeting';
    const hello = callHandler(this.#context, 'hello', () => this.#context.handlers.hello());
    if (hello === undefined) this.#onLost('this node has no hello');
    else this.#wire?.sendHello(hello);
  }

  #accepts(kind: number): boolean {
    if (kind === FrameKind.refusal) return this.#state === 'greeting' || this.#state === 'up';
    return kind === (this.#state === 'up' ? FrameKind.pong : this.#state === 'greeting' ? FrameKind.hello : -1);
  }

  /** Validates the peer's hello again, and refuses the peer if it is no longer acceptable. */
  review(): void {
    if (this.#state !== 'up') return;
    const refusal = this.#validateHello(this.#hello!);
    if (refusal === undefined) return;
    this.#refuse(refusal);
    this.#reportLost(`this node refused it: ${refusal.reason}`);
  }

  #reportLost(why: string): void {
    callHandler(this.#context, 'lost', () => this.#context.handlers.lost(this.#hello!, why));
  }

  #refuse(refusal: Refusal): void {
    this.isStopped &&= refusal.isTemporary;
    const peerLabel = `node ${this.peer} at ${this.address}`;
    this.#context.complaints.about(peerLabel, `refused ${peerLabel}: ${refusal.reason}`, refusal.isTemporary);
    this.#state = 'refusing';
    this.#hasQueuedMessages = false;
    this.#wire!.refuse(refusal, false);
  }

  #onHello(hello: Hello): void {
    const refusal = this.#validateHello(hello);
    if (this.#state !== 'greeting') return;
    this.#timer?.cancel();
    if (refusal !== undefined) {
      this.#refuse(refusal);
      return;
    }
    // A new process may run on another machine.
    if (!this.#roundTrips || hello.nonce !== this.#hello?.nonce)
      this.#roundTrips = new RoundTrips(this.#context.env.clock);
    this.#hello = hello;
    this.#state = 'up';
    this.isStopped = false;
    this.#absenceTimer?.cancel();
    this.#absenceTimer = undefined;
    this.#context.complaints.resolved(`node ${this.peer} at ${this.address}`);
    this.#context.handlers.log('debug', `link to node ${this.peer} at ${this.address} is up`, {
      event: 'transport.outbound-up',
      peer: this.peer,
      address: this.address,
    });
    callHandler(this.#context, 'linked', () => this.#context.handlers.linked(hello));
  }

  #validateHello(hello: Hello): Refusal | undefined {
    if (hello.protocol !== PROTOCOL_VERSION) return refuse(`it speaks version ${hello.protocol} of the peer protocol`);
    if (hello.id !== this.peer)
      return refuse(`it is node ${hello.id}, not node ${this.peer}; check the addresses of the peers`);
    return this.#context.handlers.validateHello(hello, this.#wire?.encryption);
  }

  #onRefused(refusal: Refusal): void {
    const { reason } = refusal;
    const isRepeated = this.#lastRefusal?.reason === reason && this.#lastRefusal.isTemporary === refusal.isTemporary;
    this.#lastRefusal = refusal;
    this.isStopped &&= refusal.isTemporary;
    if (!isRepeated)
      callHandler(this.#context, 'refused', () => this.#context.handlers.refused(this.peer, this.address, refusal));
    this.#onLost(`it refused this node: ${reason}`);
  }

  #onFault(error: Error): void {
    // Treat a protocol version mismatch in the greeting as a refusal, without waiting for the peer's refusal frame.
    if (error instanceof FrameError && error.code === 'version') {
      this.#onRefused(refuse(error.message));
      return;
    }
    const peerLabel = `node ${this.peer} at ${this.address}`;
    const why = describe(error);
    this.#context.complaints.about(peerLabel, `closed the link to ${peerLabel}: ${why}`);
    this.#onLost(`this node closed it: ${why}`);
  }

  #onLost(why: string, code?: string): void {
    if (this.#state === 'waiting') return;
    if (this.#state === 'dialling') this.isStopped = code === 'ECONNREFUSED';
    const wasUp = this.#state === 'up';
    this.#state = 'waiting';
    this.#lastFailure = why;
    this.#roundTrips?.onLost();
    this.#absenceTimer ??= this.#context.env.timers.after(ABSENT_MS, () => this.#reportAbsent());
    this.#timer?.cancel();
    this.#timer = this.#context.env.timers.after(this.#nextBackoffMs(), () => this.dial());
    this.#wire?.destroy();
    this.#wire = undefined;
    this.#hasQueuedMessages = false;
    this.#context.handlers.log('debug', `link to node ${this.peer} at ${this.address} is down: ${why}`, {
      event: 'transport.outbound-down',
      peer: this.peer,
      address: this.address,
    });
    if (wasUp) this.#reportLost(why);
  }

  #reportAbsent(): void {
    const { handlers } = this.#context;
    handlers.log(
      'warn',
      `no link to node ${this.peer} at ${this.address} for ${ABSENT_MS / 1000} s: ${this.#lastFailure}`,
      { event: 'link.absent', peer: this.peer, address: this.address },
    );
  }

  /**
   * The redial delay: 50 ms, doubling up to 300 ms. After the first attempt it is randomized to 50 to 100 % of that
   * value, so that nodes do not redial at the same time.
   */
  #nextBackoffMs(): number {
    const backoffMs = Math.min(FIRST_REDIAL_MS * 2 ** Math.min(this.#failures, 8), MAX_REDIAL_MS);
    this.#failures++;
    return this.#failures === 1 ? backoffMs : backoffMs * (0.5 + 0.5 * this.#context.env.random.float());
  }
}
