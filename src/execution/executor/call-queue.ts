/**
 * A queue of one connection's undecided calls, which are sent together. If a call is returned unexecuted, so are all
 * later calls, and the queue enters a state that handles the first of them:
 *
 *     sending ─┬─ asks ──────▶ resolving
 *              ├─ reserved ──▶ reserved ───┐ its client has left
 *              ├─ overrun ───▶ long ───────┤ it has found nothing
 *              │            └▶ streaming   ▼
 *              └─ blocks ───────────────▶ blocked
 *
 * Every state returns to `sendingState`, with the first call either decided or ready to run again.
 *
 * Invariant: `advance` returns the replies that it knows before it waits for a stopped call.
 */

import type { Message } from '../commands/keyspace.js';
import type { Limits } from '../commands/limits.js';
import type { Encoding } from '../commands/replies/line-reply.js';
import { Failure, type Reply } from '../commands/replies/reply.js';
import type { Activity } from './activity/activity.js';
import type { Audit } from './activity/audit.js';
import { type Args, blockingKeysOf } from './calls.js';
import type { Client } from './client.js';
import { failedProgress } from './forwarder.js';
import type { InternalErrors } from './internal-errors.js';
import type { LongRequests } from './long/long-requests.js';
import type { Reservations } from './long/reservations.js';
import type { StreamedReads } from './long/streamed-read.js';
import { isStreamable } from './long/streamed-read.js';
import { type Bytes, encodeReply, replyWithoutEffects } from './replies.js';
import { type Call, type Progress, parseBlocked, partsOf } from './request.js';
import type { RoutingHost } from './routing.js';
import { route } from './routing.js';
import type { Server } from './server.js';
import { type Wait, waitOf } from './waiting/wait.js';
import { clientLeft } from './waiting/waiters.js';

export interface CallHost extends RoutingHost {
  readonly activity: Activity;
  readonly audit: Audit;
  readonly dispatcher: {
    closeAfter(client: Client, bytes: Bytes): void;
    idleDuring<T>(sleep: T | Promise<T>): Promise<T>;
    publish(messages: Iterable<Message>): Promise<void>;
  };
  readonly internalErrors: InternalErrors;
  readonly limits: Limits;
  readonly longRequests: LongRequests;
  readonly reservations: Reservations;
  readonly server: Server;
  readonly streamedReads: StreamedReads;
}

type State =
  | { readonly name: 'sending' }
  /** A script needs the answers to these server calls. */
  | { readonly name: 'resolving'; readonly serverCalls: readonly string[] }
  /** The call writes a key that a long request has reserved. */
  | { readonly name: 'reserved' }
  /** The call needs a thread. */
  | { readonly name: 'long' }
  /** The call's reply is written as fast as the client reads it. */
  | { readonly name: 'streaming' }
  /** A blocking call found nothing, and waits for an element. */
  | { readonly name: 'blocked'; readonly wait: Wait };

const sendingState: State = { name: 'sending' };

/** The error for a blocking command whose socket is paused. The node would miss a disconnect and lose the element. */
const pipelineTooLong = new Failure(
  'TRYAGAIN too many requests are pipelined behind this blocking command, so it took nothing; ' +
    'give blocking commands a connection of their own',
);

/** The replies to the calls that one step has decided, which may be none. */
export interface DecidedReplies {
  readonly replies: readonly Reply[];
  /** True if the replies are already encoded as `Bytes` for the client. */
  readonly isEncoded: boolean;
}

export const noneDecided: DecidedReplies = { replies: [], isEncoded: true };

export class CallQueue {
  readonly #executor: CallHost;
  readonly #client: Client;
  readonly #calls: Call[];
  readonly #encoding: Encoding | undefined;
  #state = sendingState;

  /** Without `encoding`, the replies to transactions are always values. */
  constructor(executor: CallHost, client: Client, calls: Call[], encoding: Encoding | undefined) {
    this.#executor = executor;
    this.#client = client;
    this.#calls = calls;
    this.#encoding = encoding;
  }

  /** Advances the state machine by one step. Resolves to undefined if it closed the connection. */
  advance(): Promise<DecidedReplies | undefined> {
    const state = this.#state;
    const call = this.#calls[0]!;
    this.#state = sendingState;
    switch (state.name) {
      case 'sending':
        return this.#calls.length === 1 && this.#executor.streamedReads.shouldStream(call, this.#client)
          ? this.#stream(call)
          : this.#send();
      case 'resolving':
        return this.#resolve(call, state.serverCalls).catch((error) => this.#fail(error));
      case 'reserved':
        return this.#awaitReservation(call).catch((error) => this.#fail(error));
      case 'long':
        return this.#runLong(call).catch((error) => this.#fail(error));
      case 'streaming':
        return this.#stream(call);
      case 'blocked':
        return this.#wait(call, state.wait);
    }
  }

  /** Advances a queue of one call that cannot stream, until that call is decided or blocks. */
  async complete(): Promise<DecidedReplies> {
    let decidedReplies = noneDecided;
    while (this.#calls.length > 0 && this.#state.name !== 'blocked') decidedReplies = (await this.advance())!;
    return decidedReplies;
  }

  async #send(): Promise<DecidedReplies> {
    const [executor, client, calls, encoding] = [this.#executor, this.#client, this.#calls, this.#encoding];
    const { tracking } = executor.server;
    if (client.isTracking) tracking.willRun(client, calls);
    const { toReply } = executor.internalErrors;
    const run = { identity: client.identity, client, encoding, tasks: calls, onWritten: tracking.onWritten(client) };
    const progress = await route(executor, client, run).catch((error) => failedProgress(run, toReply(error)));
    const { replies, messages, costs } = progress;
    if (progress.hasUndeclaredReads && client.isTracking) tracking.scriptHasRead(client, 'unknown');
    if (costs) for (let at = 0; at < replies.length; at++) executor.activity.recordCall(client, calls[at]!, costs[at]);
    for (let at = 0; at < replies.length; at++)
      executor.audit.logUnreportedFlushes(client, calls[at]!, replies[at]!, progress.index);
    if (messages.length > 0) await executor.dispatcher.publish(messages);
    calls.splice(0, replies.length);
    this.#state = this.#stateAfter(progress);
    return { replies, isEncoded: encoding !== undefined };
  }

  #stateAfter({ stop, details, replies }: Progress): State {
    const call = this.#calls[0]!;
    switch (stop) {
      case 'later':
      case 'writes':
        return sendingState;
      case 'needs-sources':
        this.#calls[0] = { ...call, needsSources: true };
        return sendingState;
      case 'asks':
        return { name: 'resolving', serverCalls: details };
      case 'reserved':
        // If there are replies to write first, resend afterwards, because the reservation may have ended by then.
        return replies.length > 0 ? sendingState : { name: 'reserved' };
      case 'overrun':
        this.#client.isStreaming = isStreamable(call, this.#client);
        return { name: this.#client.isStreaming ? 'streaming' : 'long' };
      case 'blocks':
        return { name: 'blocked', wait: waitOf(call.program as Args, parseBlocked(details), call.database) };
    }
  }

  #decide(reply: Reply, isEncoded = false): DecidedReplies {
    this.#executor.audit.logUnreportedFlushes(this.#client, this.#calls.shift()!, reply);
    return { replies: [reply], isEncoded };
  }

  #fail(error: unknown): DecidedReplies {
    return this.#decide(this.#executor.internalErrors.toReply(error));
  }

  #block(wait: Wait): DecidedReplies {
    this.#state = { name: 'blocked', wait };
    return noneDecided;
  }

  async #resolve(call: Call, serverCalls: readonly string[]): Promise<DecidedReplies> {
    this.#calls[0] = { ...call, answers: await this.#executor.server.resolveServerCalls(serverCalls, call.answers) };
    return noneDecided;
  }

  async #awaitReservation(call: Call): Promise<DecidedReplies> {
    await this.#executor.reservations.waitForEnd();
    // A client that has disconnected must not pop an element.
    const keys = this.#client.hasLeft && blockingKeysOf(call);
    return keys ? this.#block(waitOf(call.program as Args, { keys, timeoutMs: 0 }, call.database)) : noneDecided;
  }

  async #runLong(call: Call): Promise<DecidedReplies> {
    const { program, database, watched, answers, bulk } = call;
    const { longRequests, replica, server } = this.#executor;
    // Track the call's keys again, because invalidations sent after the earlier replies may have untracked them.
    if (this.#client.isTracking) server.tracking.willRun(this.#client, [call]);
    if (this.#client.isTracking && partsOf(program).some((part) => 'source' in part))
      server.tracking.scriptHasRead(this.#client, 'unknown');
    const permissions = replica.users.permissionsOf(this.#client.identity);
    const request = { program, database, watched, answers, permissions, bulk };
    const { blocked, reply } = await longRequests.run(request, this.#client, call);
    return blocked ? this.#block(blocked) : this.#decide(reply);
  }

  async #stream({ program }: Call): Promise<DecidedReplies | undefined> {
    const client = this.#client;
    client.isStreaming = client.hasOnlyRead = true;
    try {
      return (await this.#executor.streamedReads.run(client, program as Args)) ? this.#decide('', true) : undefined;
    } catch (error) {
      if (error instanceof Failure) return this.#decide(error);
      // Disconnect instead of sending an error, because part of the reply may already have been sent.
      this.#executor.internalErrors.report(error);
      this.#executor.server.connections.disconnect(client);
      return undefined;
    } finally {
      client.isStreaming = false;
    }
  }

  /** Waits on a blocked call, and reruns it alone each time that it is woken. */
  async #wait({ database, sequenced, sent }: Call, wait: Wait): Promise<DecidedReplies | undefined> {
    const [executor, client] = [this.#executor, this.#client];
    const { waiters, dispatcher } = executor;
    const waiter = waiters.add(client, wait);
    let finalReply: Reply | undefined;
    try {
      for (;;) {
        finalReply = await dispatcher.idleDuring(waiters.sleep(waiter));
        if (finalReply === undefined && executor.server.connections.hasStoppedReading(client))
          finalReply = pipelineTooLong;
        if (finalReply !== undefined) break;
        const retry = new CallQueue(executor, client, [{ program: waiter.args, database, sequenced, sent }], client);
        const { replies, isEncoded } = await retry.complete();
        if (replies.length > 0) return this.#decide(replies[0]!, isEncoded);
      }
    } finally {
      waiters.remove(waiter);
    }
    if (finalReply === clientLeft) {
      dispatcher.closeAfter(client, client.protocol === 'line' ? encodeReply(client, finalReply) : '');
      return undefined;
    }
    // Do not record a CLUSTERDOWN error in the session, so that the client can retry on another node.
    const isRefusal = finalReply instanceof Failure && finalReply.code === 'CLUSTERDOWN';
    return this.#decide(
      await replyWithoutEffects(executor, client, finalReply, isRefusal ? undefined : sequenced),
      true,
    );
  }
}
