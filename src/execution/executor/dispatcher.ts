/**
 * The front hands the dispatcher a *run*: consecutive requests of one connection, which
 * it holds until they are answered. Each request goes one of these ways:
 *
 *     reading.ts     a read-only request runs on this node, behind the read barrier
 *     forwarder.ts   a write goes in a batch to the leader (round-scheduler.ts), and runs in a round (round.ts)
 *     long/          a request that takes too long or has too many arguments runs on a worker thread
 *     transactions/  a request between BEGIN and COMMIT runs in its interactive transaction
 *
 * The dispatcher splits a run into groups of requests that can share a batch (group.ts), and writes their replies.
 * call-queue.ts takes the calls of a group to their outcomes, and routing.ts chooses between the first two ways.
 *
 * Invariants: a request begins only when those before it are decided, or in the same batch. Its pub/sub messages are
 * published once, after it has taken effect and before its reply.
 */

import { PackedArgs, takeInSlices } from '../../core/store/packed-args.js';
import type { Message } from '../commands/keyspace.js';
import { Failure, Ready, type Reply } from '../commands/replies/reply.js';
import { commandNamed, mayBlock } from '../commands/table/lookup.js';
import { CallQueue } from './call-queue.js';
import { callOf, flushRefusal, noScript } from './calls.js';
import { type Client, firstArgs, type Submitted } from './client.js';
import { isShutdownRefusal } from './errors.js';
import { execOf, isTransaction, queueingReplies } from './exec.js';
import type { GroupHost } from './group.js';
import { type Group, groupFrom } from './group.js';
import { asKernelReply } from './line-forms.js';
import type { ClusterCursors } from './listing/cluster-cursors.js';
import { listings } from './listing/listing.js';
import type { Matcher } from './listing/matcher.js';
import { publishInOrder } from './messages.js';
import { pause } from './pause.js';
import { type Bytes, encodeReply, execReply, replyWithoutEffects } from './replies.js';
import type { Call } from './request.js';
import { answerInTransaction } from './transactions/transactions.js';
import type { LockWaiters } from './waiting/lock-waiters.js';
import { blockingAcquisition } from './waiting/lock-waiters.js';

interface Dependencies extends GroupHost {
  readonly cursors: ClusterCursors;
  readonly lockWaiters: LockWaiters;
  readonly matcher: Matcher;
}

/** A run pauses while its client does not read, and checks again at this interval. */
const backpressurePollMs = 5;
/** The size at which the replies of adjacent SCANs are sent. */
const maxHeldBytes = 64 * 1024;

const isScan = ({ args }: Submitted): boolean => commandNamed(args[0]!)?.name === 'scan';

/**
 * Whether to close the connection instead of sending a shutdown error to a blocked command. Redis does the same, so job
 * workers reconnect after a close but exit on an error. The command has not popped anything.
 */
function closesInsteadOfReply({ args, packed }: Submitted, reply: Bytes): boolean {
  if (typeof reply !== 'string' || !isShutdownRefusal(reply)) return false;
  return mayBlock(packed ? new PackedArgs(packed.blocks).take(Math.min(packed.count, firstArgs)) : args);
}

/** Whether an encoded reply to ACQUIRE is nil or a token, rather than a grant or an error. */
const isQueuedReply = (reply: Bytes): boolean => typeof reply === 'string' && /^[$_:(]/.test(reply);

export class Dispatcher {
  readonly #executor: Dependencies;
  /** The number of runs in progress, excluding those of blocked clients. */
  #activeRuns = 0;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  get isIdle(): boolean {
    return this.#activeRuns === 0;
  }

  /** Executes a run and resolves with its last replies. Earlier replies are sent as soon as they are ready. */
  async execute(client: Client, requests: readonly Submitted[]): Promise<string> {
    let text = '';
    this.#activeRuns++;
    try {
      if (requests[0]!.inTransaction) return await this.#executeInTransaction(client, requests);
      let group: Group | undefined;
      let barrier: Promise<void> | undefined;
      const passBarrier = () => (barrier ??= this.#executor.reading.behindBarrier(() => {}, false));
      for (let at = 0; at < requests.length; ) {
        if (!group || group.isDone) group = groupFrom(this.#executor, client, requests, at);
        const replies = group ? await group.advance() : [await this.#executeAlone(client, requests[at]!, passBarrier)];
        if (replies === undefined) break;
        for (const encodedReply of replies) {
          const request = requests[at++]!;
          const reply = inClientProtocol(client, request, encodedReply);
          if (closesInsteadOfReply(request, reply)) return this.closeAfter(client, text);
          text = this.#addReply(client, request, text + queueingReplies(request), reply);
        }
        if (at === requests.length) break;
        // Adjacent SCANs share a barrier and a write. All had arrived before the barrier, and all read on this node.
        if (group || !isScan(requests[at - 1]!) || !isScan(requests[at]!)) barrier = undefined;
        else if (text.length < maxHeldBytes) continue;
        await this.#writeAhead(client, text);
        text = '';
      }
      return text;
    } finally {
      this.#activeRuns--;
    }
  }

  /** Executes one call that cannot block, for a client without a connection. Its reply is a value. */
  async executeCall(client: Client, call: Call): Promise<Reply> {
    this.#activeRuns++;
    try {
      return (await new CallQueue(this.#executor, client, [call], undefined).complete()).replies[0]!;
    } finally {
      this.#activeRuns--;
    }
  }

  /**
   * Appends a reply to `unsentText`, and returns the text still to send. A long reply is sent at once, after
   * `unsentText`.
   */
  #addReply(client: Client, { args }: Submitted, unsentText: string, reply: Bytes): string {
    if (typeof reply !== 'string') {
      for (const bytes of [unsentText, reply]) this.#executor.server.connections.writeAhead(client, bytes);
      return '';
    }
    const { meters, store } = this.#executor.replica;
    meters.recordReply(reply);
    store.failedCalls?.addReply(args[0] === 'MULTI' ? 'exec' : args[0]!, reply);
    return unsentText + reply;
  }

  async #executeInTransaction(client: Client, requests: readonly Submitted[]): Promise<string> {
    const { replica, server, internalErrors } = this.#executor;
    for (let at = 0; ; ) {
      const lines = await answerInTransaction(this.#executor, client, requests.slice(at)).catch((error) => [
        encodeReply(client, internalErrors.toReply(error)) as string,
      ]);
      for (const line of lines) {
        replica.meters.recordReply(line);
        const [name] = requests[at++]!.args;
        const error = /^(?:ERR|UNKNOWN) (.*)/.exec(line)?.[1];
        if (error) server.connections.failTransaction(client, `${name!.toUpperCase()}: ${error}`);
      }
      if (at === requests.length) return lines.join('');
      await this.#writeAhead(client, lines.join(''));
    }
  }

  /** Awaits `sleep` without counting the run as active, so that a stopping node does not wait for blocked clients. */
  async idleDuring<T>(sleep: T | Promise<T>): Promise<T> {
    this.#activeRuns--;
    try {
      return await sleep;
    } finally {
      this.#activeRuns++;
    }
  }

  /** Sends the last bytes and closes the connection, whose later requests are dropped. Returns an empty reply. */
  closeAfter(client: Client, bytes: Bytes): '' {
    const { connections } = this.#executor.server;
    connections.writeAhead(client, bytes);
    connections.disconnect(client);
    return '';
  }

  async #writeAhead(client: Client, text: string): Promise<void> {
    const { env } = this.#executor.replica;
    const { connections } = this.#executor.server;
    for (let bytes = text; !connections.writeAhead(client, bytes); bytes = '')
      await new Promise<void>((resolve) => env.timers.after(backpressurePollMs, resolve));
  }

  /** Executes a request that cannot join a group: an EXEC, a listing, a waiting ACQUIRE, or an invalid script. */
  async #executeAlone(client: Client, request: Submitted, passBarrier: () => Promise<void>): Promise<Bytes> {
    const executor = this.#executor;
    const { args, packed, sequenced } = request;
    const { name } = commandNamed(args[0]!)!;
    try {
      if (isTransaction(name)) return await this.#exec(client, request);
      if (Object.hasOwn(listings, name)) {
        const allArgs = packed ? await takeInSlices(new PackedArgs(packed.blocks), this.#pause) : args;
        const recordDuration = (micros: number) =>
          executor.activity.recordCall(client, { program: allArgs }, { micros, hits: 0, misses: 0 });
        const permissions = executor.replica.users.permissionsOf(client.identity);
        await passBarrier();
        const reply = await listings[name]!(allArgs, executor, permissions, recordDuration, client.database);
        if (reply !== undefined) return encodeReply(client, reply);
      }
      if (callOf(request, executor.scripts, client.database) === noScript) await executor.scripts.catchUp();
      const call = flushRefusal(client, args) ?? callOf(request, executor.scripts, client.database);
      if (call instanceof Failure) return await replyWithoutEffects(executor, client, call, sequenced);
      const { replies, isEncoded } = await new CallQueue(executor, client, [call], client).complete();
      const reply = isEncoded ? (replies[0] as Bytes) : encodeReply(client, replies[0]!);
      const acquisition = name === 'acquire' && isQueuedReply(reply) && blockingAcquisition(args);
      const grant = acquisition && (await executor.lockWaiters.wait(client, acquisition));
      return grant ? encodeReply(client, grant) : reply;
    } catch (error) {
      return encodeReply(client, executor.internalErrors.toReply(error));
    }
  }

  readonly #pause = (): Promise<void> => pause(this.#executor.replica);

  /** Runs all key commands of an EXEC as one call. The node then runs the other commands, keeping the reply order. */
  async #exec(client: Client, request: Submitted): Promise<Bytes> {
    const { scripts } = this.#executor;
    let exec = await execOf(request, client, this.#executor, this.#pause);
    if (exec.places.includes(noScript)) {
      await scripts.catchUp();
      exec = await execOf(request, client, this.#executor, this.#pause);
    }
    const { call, places } = exec;
    const decidedReplies = call && (await new CallQueue(this.#executor, client, [call], undefined).complete());
    const reply = decidedReplies ? decidedReplies.replies[0]! : [];
    const mayHaveRun = reply instanceof Failure ? reply.code === 'UNKNOWN' : !(reply instanceof Ready);
    if (mayHaveRun) Object.assign(client, exec.selection);
    return execReply(this.#executor, client, places, reply);
  }

  /** Publishes the messages of scripts in order. */
  publish(messages: Iterable<Message>): Promise<void> {
    const { pubsub } = this.#executor.server;
    return publishInOrder(this.#executor, messages, ({ kind, channel, text }) => pubsub.publish(kind, channel, text));
  }
}

function inClientProtocol(client: Client, request: Submitted, reply: Bytes): Bytes {
  return typeof reply === 'string' && client.protocol === 'line' ? asKernelReply(request, reply) : reply;
}
