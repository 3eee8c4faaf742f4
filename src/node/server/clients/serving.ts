/**
 * A connection in the state `serving`: feeds the store, and handles the replies, requests and events that come back.
 *
 * Invariant: replies leave in the order in which the store produces them, and none after the connection has ended.
 */

import { excerptOfPacked, monitoredSize } from '../../../core/store/excerpts.js';
import type { Packed } from '../../../core/store/packed-args.js';
import { LargeInput, type Sequenced, type Store, StoreEvent, type StoreSink } from '../../../core/store/store.js';
import type { Client } from '../../../execution/executor/client.js';
import { endOneShots, isSubscriber, keepsSubscriptions } from '../../../execution/executor/client.js';
import { assert } from '../../../shared/base/assert.js';
import { isNamed } from '../../../shared/protocol/command-sets/command-set.js';
import { finalWritesIn } from '../../../shared/protocol/final-writes.js';
import type { Denial } from '../../../shared/protocol/permissions.js';
import { maxPreLoginBytes } from '../users/logins.js';
import type { Access } from './access.js';
import type { Closing } from './closing.js';
import type { Connection } from './connection.js';
import type { ConnectionHost } from './host.js';
import type { Input } from './input.js';
import type { LargeRequestResult, LargeRequests } from './large-requests.js';
import type { Monitors } from './monitors.js';
import type { Output } from './output.js';
import { StoreEvents } from './store-events.js';
import { answerRun, dropRun, type SubmittedRun } from './submitted.js';

interface Dependencies extends ConnectionHost {
  readonly connections: {
    readonly access: Access;
    readonly bySlot: (Connection | undefined)[];
    readonly closing: Closing;
    readonly input: Input;
    readonly intake: LargeRequests;
    readonly monitors: Monitors;
    readonly output: Output;
    readonly seconds: number;
    readonly totals: { inputBytes: number };
    isGone(client: Client): boolean;
  };
}

export class Serving implements StoreSink {
  readonly #events = new StoreEvents((kind, slot, arg) => this.#handleEvent(kind, slot, arg));
  /** The runs of requests that the store has handed over. A request event's argument is an index into this list. */
  #runs: SubmittedRun[] = [];
  /** What all STATUS requests of one flush share. The state does not change meanwhile. */
  readonly #shared: { status: string | undefined } = { status: undefined };
  readonly #node: Dependencies;
  readonly #store: Store;

  constructor(node: Dependencies) {
    this.#node = node;
    this.#store = node.replica.store;
  }

  receive(connection: Connection, bytes: Uint8Array): void {
    if (!connection.takesInput) return;
    connection.lastInputAt = this.#node.connections.seconds;
    connection.inputBytes += bytes.length;
    this.#node.connections.totals.inputBytes += bytes.length;
    if (connection.permissions === 'none') {
      connection.preLoginBytes += bytes.length;
      if (connection.preLoginBytes > maxPreLoginBytes) {
        this.#node.connections.closing.end(connection);
        return;
      }
    }
    this.#node.connections.input.receive(connection, bytes);
  }

  output(slot: number, bytes: Uint8Array, start: number, end: number): void {
    const { bySlot, input, output } = this.#node.connections;
    const connection = bySlot[slot];
    if (!connection || connection.isEnded) return;
    output.copy(connection, bytes, start, end);
    input.throttle.onStoreReply(connection);
  }

  event(kind: StoreEvent, slot: number, arg: number): void {
    // A one-shot event is handled at once, because it affects later output of the same drain.
    const client = kind === StoreEvent.oneShot && this.#node.connections.bySlot[slot]?.client;
    if (client) endOneShots(client, arg);
    this.#events.add(kind, slot, arg);
  }

  request(
    slot: number,
    args: readonly string[],
    isRaw: boolean,
    sequenced?: Sequenced,
    packed?: Packed,
    inTransaction?: boolean,
  ): void {
    const connection = this.#node.connections.bySlot[slot];
    const client = connection?.client;
    if (!client) return;
    if (connection.largeQueue && args[0] === 'EXEC') {
      this.#submitLarge(connection, this.#node.connections.intake.exec(connection, args));
      return;
    }
    if (inTransaction && args.length > 2 && isNamed(args[0]!, 'commit')) this.#countFinalWrites(slot, args.slice(2));
    client.isRaw = isRaw;
    if (this.#runs.at(-1)?.client !== client)
      this.event(StoreEvent.request, slot, this.#runs.push({ client, requests: [] }) - 1);
    this.#runs.at(-1)!.requests.push({ args, sequenced, packed, inTransaction });
  }

  large(slot: number, what: LargeInput, bytes: Buffer): void {
    const connection = this.#node.connections.bySlot[slot];
    if (connection && (what === LargeInput.end || what === LargeInput.endQueued)) this.#countLarge(connection);
    const largeResult = connection && this.#node.connections.intake.take(connection, what, bytes);
    if (largeResult) this.#submitLarge(connection, largeResult);
  }

  /** Shows each final write to statistics and monitors as a command of its own. A malformed list has none. */
  #countFinalWrites(slot: number, finalArgs: readonly string[]): void {
    const writes = finalWritesIn(finalArgs) ?? [];
    for (const [name] of writes) this.#store.countFinalWrite?.(name!.toLowerCase());
    this.#node.connections.monitors.addFinalWrites(slot, writes);
  }

  /** Records a large command for statistics and monitors. A command refused for its size counts as invalid. */
  #countLarge({ slot, largeRequest }: Connection): void {
    const args = largeRequest!.refusal ? [''] : excerptOfPacked(largeRequest!.args.packed, monitoredSize);
    this.#store.countLargeRequest?.(slot, args[0]!.toLowerCase());
    this.#node.connections.monitors.addLarge(slot, args);
  }

  #submitLarge({ slot, client }: Connection, large: LargeRequestResult): void {
    this.event(StoreEvent.request, slot, this.#runs.push({ client: client!, requests: [], large }) - 1);
  }

  refused(slot: number, denial: Denial, isQueued: boolean): void {
    const client = this.#node.connections.bySlot[slot]?.client;
    if (client) this.#node.denials.add(client, denial, isQueued ? 'multi' : 'toplevel');
  }

  tracked(slot: number, keys: readonly string[]): void {
    const client = this.#node.connections.bySlot[slot]?.client;
    if (client?.isTracking) this.#node.tracking.hasRead(client, keys);
  }

  /** Writes the store's replies, then handles its events in order. */
  flush(): void {
    this.#node.connections.monitors.collect();
    this.#store.drain(this);
    this.#node.connections.monitors.send();
    this.#events.handleAll();
    this.#shared.status = undefined;
    if (this.#runs.length > 0) this.#runs = [];
    this.#node.tracking.flushed();
    this.#node.connections.output.gateWrites();
    this.#node.connections.input.throttle.admit();
    this.#node.connections.input.replay();
  }

  #handleEvent(kind: StoreEvent, slot: number, arg: number): void {
    if (kind === StoreEvent.applied) this.#node.replica.outbox.decided(arg);
    else if (kind === StoreEvent.round) this.#node.executor.forwarder.applied(arg);
    else if (kind === StoreEvent.gap) {
      this.#node.replica.outbox.fillGap();
      this.#node.replica.wake();
    } else {
      const connection = this.#node.connections.bySlot[slot];
      if (connection && !connection.isEnded) this.#handleConnectionEvent(connection, kind, arg);
      else if (kind === StoreEvent.request) dropRun(this.#runs[arg]!);
    }
  }

  #handleConnectionEvent(connection: Connection, kind: StoreEvent, arg: number): void {
    switch (kind) {
      case StoreEvent.control:
        this.#control(connection, arg);
        break;
      case StoreEvent.request:
        this.#answer(connection, this.#runs[arg]!);
        break;
      case StoreEvent.close:
        this.#node.connections.closing.end(connection);
        break;
      case StoreEvent.hold:
        connection.isSlotHeld = true;
        connection.readAheadBytes = 0;
        break;
      case StoreEvent.unhold:
        connection.isSlotHeld = false;
        this.#node.connections.input.updateReading(connection);
        break;
    }
  }

  #control(connection: Connection, code: number): void {
    const { reply, quit } = this.#node.controlReply(code, connection.client!, this.#shared);
    const bytes = Buffer.from(`${reply}\n`, 'utf8');
    this.#node.connections.output.copy(connection, bytes, 0, bytes.length);
    if (quit) this.#node.connections.closing.end(connection);
    else this.#store.release(connection.slot);
  }

  #answer(connection: Connection, run: SubmittedRun): void {
    this.#node.connections.input.throttle.onSubmitted(connection);
    const reply = answerRun(this.#node, run);
    if (typeof reply === 'string') this.#reply(connection, run.client, reply);
    else void this.#replyLater(connection, run.client, reply);
    this.#node.connections.closing.endKilled();
  }

  async #replyLater(connection: Connection, client: Client, pendingReply: Promise<string>): Promise<void> {
    const reply = await pendingReply.catch((error: Error) => error);
    this.#node.replica.guardWith((target) => {
      if (typeof reply !== 'string') throw reply;
      if (target.slot >= 0 && !target.isEnded) this.#reply(target, client, reply);
      this.#node.connections.closing.endKilled();
      this.#node.replica.wake();
    }, connection);
  }

  #reply(connection: Connection, client: Client, reply: string): void {
    if (client.protocol === 'resp')
      this.#store.setProtocol(connection.slot, client.version, isSubscriber(client), client.isTracking);
    this.#store.setDatabase?.(connection.slot, client.database, client.wasSelectRefused);
    if (client.abortsExec) this.#store.markExecAborted(connection.slot);
    client.abortsExec = false;
    if (client.newOneShots !== 0) this.#store.armOneShots?.(connection.slot, client.newOneShots);
    client.newOneShots = 0;
    this.#node.connections.access.authorize(connection);
    if (connection.isEnded) return;
    if (connection.hasNewPermissions && !keepsSubscriptions(client, connection.permissions)) {
      this.#node.connections.closing.end(connection);
      return;
    }
    assert(connection.client === client, "serving: a reply goes to another client's connection");
    connection.hasNewPermissions = false;
    this.#node.connections.input.throttle.onExecutorReply(connection);
    this.#node.connections.output.reply(connection, reply);
    if (client.isTracking) this.#node.tracking.replied(client, true);
    this.#store.release(connection.slot);
  }
}
