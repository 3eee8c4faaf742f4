/** Wraps a socket between two nodes: reads and writes frames, and reports the socket's closing exactly once. */
import type { Encryption, Env, Socket, Timer } from '../../shared/env/env.js';
import { whyClosed } from '../../shared/env/reasons.js';
import type { Crc32c } from '../log/types.js';
import type { NodeId } from '../raft/types.js';
import { encodeHello, type LinkReceiver, MessageReader } from './codec.js';
import { ControlError } from './control.js';
import { FrameError, FrameKind, FrameReader, greeting, MAX_MESSAGE_BYTES, PROTOCOL_VERSION } from './frame.js';
import { SendQueue } from './queue.js';
import { encodeRefusal, type Refusal, refuse } from './refusal.js';
import type { Hello, TransportHandlers } from './types.js';

export interface TransportOptions {
  readonly id: NodeId;
  readonly env: Pick<Env, 'timers' | 'network' | 'random' | 'clock'>;
  readonly crc32c: Crc32c;
  readonly handlers: TransportHandlers;
}

/** State shared by all links of a transport. */
export interface LinkContext extends TransportOptions {
  readonly complaints: Complaints;
}

/** Timeout in ms for establishing a link, and for a refused peer to close its end. */
export const GREETING_TIMEOUT_MS = 2000;
export const PING_MS = 500;
/**
 * After this many pings without any incoming bytes, the link is dead. The unit is pings, not time, so that a stall of
 * this process counts as one ping.
 */
const MAX_UNANSWERED_PINGS = 4;
/** The reason that is logged when an unresponsive link is closed. */
export const PING_TIMEOUT_REASON = `timed out: nothing was heard for ${(MAX_UNANSWERED_PINGS * PING_MS) / 1000} s`;
/** Pings go unanswered while more than this many bytes are unsent in the socket, since the peer is not reading. */
const MAX_UNREAD_BYTES = 65_536;

const NO_CONTROL = new Uint8Array(0);

interface WireEvents extends LinkReceiver {
  /** Whether the link allows a frame of this kind in its present state. */
  accepts(kind: number): boolean;
  /** Called on invalid input, or when a handler throws. The link must then be closed. */
  fault(error: Error): void;
  /** Called when the socket closes, except after `destroy`. */
  gone(why: string, code?: string): void;
}

export class Wire {
  readonly remote: string;
  readonly queue: SendQueue;
  readonly #context: LinkContext;
  readonly #socket: Socket;
  readonly #events: WireEvents;
  readonly #messages: MessageReader;
  readonly #reader: FrameReader;
  #unansweredPings = 0;
  /** State at the last ping: whether the socket had undrained bytes, and how many bytes it had drained in total. */
  #wasUndrained = false;
  #drainedBefore = 0;
  /** Whether this end has stopped reading. */
  #closed = false;
  #destroyed = false;
  /** Limits the wait for the other end to close after a refusal. */
  #refusalTimer: Timer | undefined;

  constructor(context: LinkContext, socket: Socket, events: WireEvents) {
    this.remote = socket.remote;
    this.queue = new SendQueue(socket, context.crc32c, (pump) =>
      context.env.timers.defer(() => this.#closed || pump()),
    );
    this.#context = context;
    this.#socket = socket;
    this.#events = events;
    const messages = new MessageReader(context.crc32c, context.id, events);
    this.#messages = messages;
    const receiver = {
      accepts: (kind: number) => !this.#closed && events.accepts(kind),
      begin: messages.begin.bind(messages),
    };
    this.#reader = new FrameReader(context.crc32c, receiver, MAX_MESSAGE_BYTES);
    socket.on({
      borrows: true,
      data: (bytes) => this.receive(bytes),
      end: () => this.#onClosed(whyClosed(undefined)),
      drain: () => this.#closed || this.queue.pump(),
      close: (error?: NodeJS.ErrnoException) => this.#onClosed(whyClosed(error), error?.code),
    });
  }

  get encryption(): Encryption | undefined {
    return this.#socket.encryption;
  }

  /** The sender of all incoming messages, set once its hello is accepted. */
  set peer(id: NodeId) {
    this.#messages.from = id;
  }

  /** Handles incoming bytes. */
  receive(bytes: Uint8Array): void {
    if (this.#closed) return;
    this.#unansweredPings = 0;
    try {
      this.#reader.push(bytes);
    } catch (error) {
      if (!this.#closed) this.#events.fault(error instanceof Error ? error : new Error(String(error)));
    }
  }

  sendHello(hello: Hello): void {
    this.queue.greet(greeting());
    this.queue.control(FrameKind.hello, encodeHello(hello));
    this.queue.pump();
  }

  /**
   * Sends the refusal and stops reading. The `gone` event follows when the other end has closed. `greet`: this end has
   * not sent its greeting yet.
   */
  refuse(refusal: Refusal, greet: boolean): void {
    if (this.#closed) return;
    this.#closed = true;
    if (greet) this.queue.greet(greeting());
    this.queue.control(FrameKind.refusal, encodeRefusal(refusal));
    this.queue.pump();
    // Destroying the socket at once could reset the connection before the peer has read the reason.
    this.#socket.end();
    this.#refusalTimer = this.#context.env.timers.after(GREETING_TIMEOUT_MS, () => this.#onClosed('refused'));
  }

  ping(): void {
    this.queue.control(FrameKind.ping, NO_CONTROL);
    this.queue.pump();
  }

  pong(): void {
    if (this.#socket.queued > MAX_UNREAD_BYTES) return;
    this.queue.control(FrameKind.pong, NO_CONTROL);
    this.queue.pump();
  }

  /** Called once per ping interval. Returns true if nothing has arrived for too many intervals. */
  isUnresponsive(): boolean {
    const { drained, undrained } = this.queue;
    // Count a draining send backlog as a sign of life: the peer is reading, but the pings may be stuck behind the
    // backlog.
    if (this.#wasUndrained && drained > this.#drainedBefore) this.#unansweredPings = 0;
    else this.#unansweredPings++;
    this.#wasUndrained = undrained > 0;
    this.#drainedBefore = drained;
    return this.#unansweredPings > MAX_UNANSWERED_PINGS;
  }

  destroy(): void {
    this.#closed = true;
    this.#destroyed = true;
    this.#refusalTimer?.cancel();
    this.#socket.destroy();
  }

  #onClosed(why: string, code?: string): void {
    if (this.#destroyed) return;
    this.destroy();
    this.#events.gone(why, code);
  }
}

/** The refusal to send after a protocol version mismatch. Undefined for all other faults. */
export function refusalFor(error: Error): Refusal | undefined {
  if (!(error instanceof FrameError) || error.code !== 'version') return undefined;
  return refuse(
    `this node speaks version ${PROTOCOL_VERSION} of the peer protocol; run the same version on all members`,
  );
}

/** Describes a fault for the log. If a handler threw, this includes the stack. */
export function describe(error: Error): string {
  if (error instanceof FrameError || error instanceof ControlError) return error.message;
  return `a handler failed: ${error.stack ?? error.message}`;
}

/**
 * Logs complaints about a node or an address. The first complaint is a warning; a repetition, or a temporary refusal,
 * goes to the debug level.
 */
export class Complaints {
  static readonly MAX_KEYS = 256;
  readonly #log: TransportHandlers['log'];
  readonly #lastTextByKey = new Map<string, string>();

  constructor(log: TransportHandlers['log']) {
    this.#log = log;
  }

  about(key: string, text: string, isTemporary = false): void {
    const isRepeated = this.#lastTextByKey.get(key) === text;
    if (!isRepeated && this.#lastTextByKey.size >= Complaints.MAX_KEYS) this.#lastTextByKey.clear();
    this.#lastTextByKey.set(key, text);
    this.#log(isRepeated || isTemporary ? 'debug' : 'warn', text, { event: 'transport.complaint', about: key });
  }

  /** Marks the problem as solved, so that the next complaint is a warning again. */
  resolved(key: string): void {
    this.#lastTextByKey.delete(key);
  }
}

/** Calls a handler of the node. If it throws, logs the error and returns undefined. */
export function callHandler<T>(context: LinkContext, name: string, call: () => T): T | undefined {
  try {
    return call();
  } catch (error) {
    const errorText = error instanceof Error ? (error.stack ?? error.message) : String(error);
    context.handlers.log('warn', `the handler ${name} failed: ${errorText}`, {
      event: 'transport.handler-failed',
      handler: name,
    });
    return undefined;
  }
}
