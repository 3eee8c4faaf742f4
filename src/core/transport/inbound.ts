/**
 * A link that a peer dialled and on which it sends to this node. This node accepts it, answers the hello, and closes
 * the link when the peer becomes unresponsive.
 */
import type { Socket, Timer } from '../../shared/env/env.js';
import type { NodeId } from '../raft/types.js';
import { FrameKind, PROTOCOL_VERSION } from './frame.js';
import { type Refusal, refuse } from './refusal.js';
import type { Hello } from './types.js';
import {
  callHandler,
  describe,
  GREETING_TIMEOUT_MS,
  type LinkContext,
  PING_TIMEOUT_REASON,
  refusalFor,
  Wire,
} from './wire.js';

interface InboundEvents {
  /** Called when this node has accepted the peer's hello. The transport then drops any older link from that peer. */
  up(link: Inbound): void;
  /** Called when the link has closed. */
  down(link: Inbound): void;
}

export class Inbound {
  /** The peer's node id, or 0 until this node has accepted the peer's hello. */
  peer: NodeId = 0;
  readonly #context: LinkContext;
  readonly #events: InboundEvents;
  readonly #wire: Wire;
  readonly #helloTimer: Timer;
  #address = '';
  /** The peer's hello, once this node has accepted it. */
  #hello: Hello | undefined;
  #isClosed = false;

  constructor(context: LinkContext, socket: Socket, events: InboundEvents) {
    this.#context = context;
    this.#events = events;
    this.#wire = new Wire(context, socket, {
      accepts: (kind) => this.#accepts(kind),
      hello: (hello) => this.#onHello(hello),
      refusal: (refusal) => this.#onRefused(refusal),
      ping: () => this.#wire.pong(),
      pong: () => {},
      message: (message) => context.handlers.message(message),
      fault: (error) => this.#onFault(error),
      gone: (why) => this.#onClosed(why),
    });
    this.#helloTimer = context.env.timers.after(GREETING_TIMEOUT_MS, () => this.drop('no hello in time'));
  }

  receive(bytes: Uint8Array): void {
    this.#wire.receive(bytes);
  }

  /** Drops the link if the peer is unresponsive. Called once per ping interval. */
  tick(): void {
    if (this.peer !== 0 && this.#wire.isUnresponsive()) this.drop(PING_TIMEOUT_REASON);
  }

  drop(why: string): void {
    this.#wire.destroy();
    this.#onClosed(why);
  }

  /** Closes the link without calling a handler again. */
  close(): void {
    this.#isClosed = true;
    this.#helloTimer.cancel();
    this.#wire.destroy();
  }

  #accepts(kind: number): boolean {
    if (this.peer === 0) return kind === FrameKind.hello;
    return kind >= FrameKind.vote
      ? kind <= FrameKind.peerResponse
      : kind === FrameKind.ping || kind === FrameKind.refusal;
  }

  /** Validates the peer's hello again, and refuses the peer if it is no longer acceptable. */
  review(): void {
    if (this.#isClosed || this.#hello === undefined) return;
    const refusal = this.#context.handlers.validateHello(this.#hello, this.#wire.encryption);
    if (refusal === undefined) return;
    const text = `refused node ${this.peer}: ${refusal.reason}`;
    this.#context.complaints.about(`node ${this.peer} at ${this.#address}`, text, refusal.isTemporary);
    this.#hello = undefined;
    this.#wire.refuse(refusal, false);
  }

  #onHello(hello: Hello): void {
    const { handlers, complaints } = this.#context;
    const peerLabel = `node ${hello.id} at ${hello.address}`;
    const refusal = this.#validateHello(hello);
    // `validateHello` can bootstrap the cluster, which may close this transport.
    if (this.#isClosed) return;
    this.#helloTimer.cancel();
    if (refusal !== undefined) {
      complaints.about(peerLabel, `refused ${peerLabel}: ${refusal.reason}`, refusal.isTemporary);
      this.#wire.refuse(refusal, true);
      return;
    }
    complaints.resolved(peerLabel);
    this.#address = hello.address;
    this.#hello = hello;
    this.peer = hello.id;
    this.#wire.peer = hello.id;
    this.#wire.sendHello(handlers.hello());
    if (!this.#isClosed) this.#events.up(this);
  }

  #validateHello(hello: Hello): Refusal | undefined {
    if (hello.protocol !== PROTOCOL_VERSION) return refuse(`it speaks version ${hello.protocol} of the peer protocol`);
    if (hello.id === this.#context.id)
      return refuse(`it has the id of the node that it dialled, ${hello.id}; ids must differ`);
    return this.#context.handlers.validateHello(hello, this.#wire.encryption);
  }

  #onRefused(refusal: Refusal): void {
    callHandler(this.#context, 'refused', () => this.#context.handlers.refused(this.peer, this.#address, refusal));
    this.drop(`it refused this node: ${refusal.reason}`);
  }

  #onFault(error: Error): void {
    const peerLabel = this.peer === 0 ? host(this.#wire.remote) : `node ${this.peer} at ${this.#address}`;
    this.#context.complaints.about(peerLabel, `closed the link from ${peerLabel}: ${describe(error)}`);
    const refusal = refusalFor(error);
    if (refusal === undefined) {
      this.drop('fault');
      return;
    }
    this.#helloTimer.cancel();
    this.#wire.refuse(refusal, true);
  }

  #onClosed(why: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#helloTimer.cancel();
    const peerLabel = this.peer === 0 ? this.#wire.remote : `node ${this.peer}`;
    this.#context.handlers.log('debug', `link from ${peerLabel} is down: ${why}`, { event: 'transport.inbound-down' });
    this.#events.down(this);
  }
}

/** The remote host without its port, which differs for each connection. */
function host(remote: string): string {
  return remote.replace(/:\d+$/, '');
}
