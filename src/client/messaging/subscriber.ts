/**
 * The subscriptions of one client, over one RESP connection.
 *
 * A node that is cut off from the others still answers PING, but gets none of their messages. So a `Channel` (core.ts)
 * polls STATUS and selects the node, and the RESP connection follows it to that node.
 *
 * Invariant: a listener gets a `gap` after anything that may have cost it a message, and only once it is subscribed
 * again. The causes are a new connection, and a change in the node's peer links or members, because messages that wait
 * for a link are lost with the node that has published them.
 */

import { Fifo } from '../../shared/base/fifo.js';
import { Failure } from '../../shared/protocol/resp-client.js';
import { type Address, formatAddress } from '../address.js';
import type { Channel, Core } from '../core/core.js';
import { DistributedError } from '../core/errors.js';
import { perClient } from '../core/per-client.js';
import type { Wire } from '../core/platform.js';
import type { Word } from '../line-codec.js';
import { encodeRequest, type Frame, FrameReader } from './resp-lines.js';

const pollMs = 1_000;
/** Delay before reconnecting, so that a node that closes every connection is not flooded. */
const retryMs = 100;
/** The client switches nodes after `maxLeaderlessPolls` without a leader, and reconnects after `maxUnansweredPolls`. */
const maxLeaderlessPolls = 3;
const maxUnansweredPolls = 5;

export interface Listener {
  readonly isPattern: boolean;
  /** The channel names or patterns: at least one, without duplicates. */
  readonly names: readonly string[];
  /** Called each time a node confirms the subscription. */
  subscribed(): void;
  gap(): void;
  message(channel: string, bytes: Buffer): void;
  fail(error: unknown): void;
}

/** A request that still expects `replies` replies. A single error reply ends it. */
interface Request {
  replies: number;
  confirmed?(): void;
  refused?(failure: Failure): void;
}

export class Subscriber {
  readonly #core: Core;
  readonly #channel: Channel;
  readonly #listeners = new Set<Listener>();
  /** The listeners by channel name (index 0) and by pattern (index 1). */
  readonly #byName = [new Map<string, Set<Listener>>(), new Map<string, Set<Listener>>()] as const;
  /** The listeners whose subscriptions are confirmed on the current connection. */
  readonly #confirmedListeners = new Set<Listener>();
  #wire: Wire | undefined;
  readonly #requests = new Fifo<Request>();
  #unansweredPolls = 0;
  /** Stops the poll loop when the last listener leaves. Undefined while the loop is not running. */
  #pollController: AbortController | undefined;
  #wake = (): void => {};

  private constructor(core: Core) {
    this.#core = core;
    // A subscription that moved would miss messages.
    this.#channel = core.channel({ staysOnSlowNode: true });
  }

  static readonly of = perClient((core) => new Subscriber(core));

  add(listener: Listener): void {
    const byName = this.#byName[listener.isPattern ? 1 : 0];
    this.#listeners.add(listener);
    for (const name of listener.names) byName.set(name, (byName.get(name) ?? new Set<Listener>()).add(listener));
    this.#subscribe(listener);
    if (this.#pollController) return;
    this.#pollController = new AbortController();
    void this.#run(this.#pollController.signal);
  }

  remove(listener: Listener): void {
    if (!this.#listeners.delete(listener)) return;
    this.#confirmedListeners.delete(listener);
    const byName = this.#byName[listener.isPattern ? 1 : 0];
    for (const name of listener.names) byName.get(name)!.delete(listener);
    const unusedNames = listener.names.filter((name) => byName.get(name)!.size === 0 && byName.delete(name));
    if (this.#listeners.size === 0) {
      this.#pollController?.abort();
      this.#pollController = undefined;
      this.#disconnect();
    } else if (unusedNames.length > 0)
      this.#send([listener.isPattern ? 'PUNSUBSCRIBE' : 'UNSUBSCRIBE', ...unusedNames], {
        replies: unusedNames.length,
      });
  }

  async #run(signal: AbortSignal): Promise<void> {
    let [leaderlessPolls, knownPeers] = [0, ''];
    try {
      while (!signal.aborted) {
        const status = (await this.#channel.poll(['STATUS'], { signal, isBackground: true })) as Record<
          string,
          unknown
        >;
        if (signal.aborted) return;
        leaderlessPolls = status.leader === null ? leaderlessPolls + 1 : 0;
        if (leaderlessPolls >= maxLeaderlessPolls && this.#channel.nodes > 1) {
          leaderlessPolls = 0;
          this.#channel.move();
          continue;
        }
        await this.#ensureConnected(this.#channel.address, signal);
        const peers = JSON.stringify([status.linkChanges, status.members]);
        if (peers !== knownPeers) for (const listener of this.#confirmedListeners) listener.gap();
        knownPeers = peers;
        await this.#pause(this.#wire ? pollMs : retryMs);
      }
    } catch (error) {
      if (!signal.aborted) this.#failAll(error);
    }
  }

  /** Makes sure that there is a live connection to this node, if one can be had. */
  async #ensureConnected(address: Address | undefined, signal: AbortSignal): Promise<void> {
    const wire = this.#wire;
    const isConnectedToAddress = wire && address && formatAddress(wire.address) === formatAddress(address);
    if (isConnectedToAddress && ++this.#unansweredPolls < maxUnansweredPolls)
      return this.#send(['PING'], { replies: 1 });
    this.#disconnect();
    const connection = address && (await this.#core.openWire(address).catch(() => undefined));
    if (signal.aborted) connection?.wire.close();
    else if (connection) this.#onConnected(connection);
  }

  #onConnected({ wire, login, clientName }: Awaited<ReturnType<Core['openWire']>>): void {
    const frames = new FrameReader((frame) => this.#receive(frame));
    this.#wire = wire;
    this.#unansweredPolls = 0;
    wire.on({
      reply: (line) => {
        this.#unansweredPolls = 0;
        frames.add(line);
      },
      closed: () => this.#disconnect(),
    });
    const refused = (failure: Failure): void => {
      if (failure.code !== 'WRONGPASS') return;
      if (!login?.onReply) this.#failAll(deniedError(failure));
      else if (login.onReply(false) !== 'OK') this.#disconnect();
    };
    if (login) this.#send(['AUTH', login.user, login.password], { replies: 1, refused });
    if (clientName) this.#send(['CLIENT', 'SETNAME', clientName], { replies: 1 });
    for (const listener of this.#listeners) this.#subscribe(listener);
  }

  #subscribe(listener: Listener): void {
    this.#send([listener.isPattern ? 'PSUBSCRIBE' : 'SUBSCRIBE', ...listener.names], {
      replies: listener.names.length,
      confirmed: () => {
        if (!this.#listeners.has(listener)) return;
        this.#confirmedListeners.add(listener);
        listener.subscribed();
      },
      refused: (failure) => {
        if (isTransient(failure)) this.#disconnect();
        else
          listener.fail(failure.code === 'ERR' ? new DistributedError('failed', failure.text) : deniedError(failure));
      },
    });
  }

  #send(args: readonly Word[], request: Request): void {
    if (!this.#wire) return;
    this.#requests.push(request);
    this.#wire.send(encodeRequest(args));
  }

  #receive(frame: Frame): void {
    const kind = Array.isArray(frame) ? String(frame[0]) : undefined;
    if (kind === 'message' || kind === 'pmessage') return void this.#deliver(frame as readonly Buffer[]);
    const request = this.#requests.first;
    if (!request) return;
    const isRefused = frame instanceof Failure;
    if (!isRefused && --request.replies > 0) return;
    this.#requests.shift();
    if (isRefused) request.refused?.(frame);
    else request.confirmed?.();
  }

  /** Delivers a frame: [`message`, channel, bytes] or [`pmessage`, pattern, channel, bytes]. */
  #deliver(frame: readonly Buffer[]): void {
    const channel = frame.at(-2)!.toString();
    for (const listener of this.#byName[frame.length === 4 ? 1 : 0].get(frame[1]!.toString()) ?? [])
      if (this.#confirmedListeners.has(listener)) listener.message(channel, frame.at(-1)!);
  }

  #disconnect(): void {
    this.#wire?.close();
    this.#wire = undefined;
    this.#requests.clear();
    this.#confirmedListeners.clear();
    this.#wake();
  }

  /** Sleeps for `ms`. A disconnection shortens the remaining sleep to `retryMs`. */
  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#backgroundTimer(ms, resolve);
      this.#wake = () => {
        timer.cancel();
        this.#wake = () => {};
        this.#backgroundTimer(retryMs, resolve);
      };
    });
  }

  #backgroundTimer(ms: number, callback: () => void) {
    const timer = this.#core.after(ms, callback);
    timer.keepAlive?.(false);
    return timer;
  }

  #failAll(error: unknown): void {
    for (const listener of this.#listeners) listener.fail(error);
  }
}

const deniedError = ({ text }: Failure): DistributedError => new DistributedError('denied', text);

/** Whether the error is temporary, as when the node is full or stopping. */
const isTransient = ({ text }: Failure): boolean => /^(TRYAGAIN|CLUSTERDOWN|LOADING|ERR (busy|max number))/.test(text);
