/**
 * Large input: requests and queues of MULTI that the kernel passes on as they arrive (assembly/front/resp/large.ts).
 * They are gathered outside the store, whose memory belongs to the data, and count until they are answered.
 *
 * A connection reserves memory for each argument when its length is known, and is not read until it has that memory
 * (memory/pool.ts). If its client stalls while others wait, the input is dropped, and the request gets an error.
 *
 * Invariant: refused input holds no memory, and its connection stays usable.
 */

import { ArgBlocks, maxArgs, PackedArgs } from '../../../core/store/packed-args.js';
import { defaultLimits, LargeInput } from '../../../core/store/store.js';
import { hasFunction } from '../../../execution/commands/commands.js';
import { type Limits, requestBytesOf, requestTooLarge, valueTooLarge } from '../../../execution/commands/limits.js';
import { CodedFailure, Failure, Status } from '../../../execution/commands/replies/reply.js';
import { commandNamed, fitsArity, wrongArgCount } from '../../../execution/commands/table/lookup.js';
import { firstArgs, isSubscriber, type Submitted } from '../../../execution/executor/client.js';
import { failure } from '../../../execution/executor/errors.js';
import { listings } from '../../../execution/executor/listing/listing.js';
import type { Server } from '../../../execution/executor/server.js';
import { argsOf, denialOfResp, Refusal } from '../../../shared/protocol/permissions.js';
import { redisCommands } from '../../../shared/protocol/redis-commands.js';
import { isExecutable, type RedisCommand } from '../../../shared/protocol/redis-row.js';
import type { Connection } from './connection.js';
import { LargeInputBuffer } from './gathered.js';
import type { Input } from './input.js';
import { Allocation, type Pool } from './memory/pool.js';

interface Dependencies {
  readonly limits: Limits;
  readonly server: Server;
}

const { maxKey, maxValue, maxLine, maxTransaction } = defaultLimits;
/** The memory overhead of one argument on the thread that runs the request. */
const argOverheadBytes = 64;
/** The bytes reserved in advance for arguments whose length is not known yet: the size of one socket read. */
const reserveAheadBytes = 65_536;

const tooSlowFailure = new Failure('TRYAGAIN this large request came too slowly while others waited; nothing was done');
const queuedReply = new Status('QUEUED');

/** The result of a complete large request or EXEC: a reply, or a request that holds memory until `release`. */
export type LargeRequestResult = Failure | Status | { readonly request: Submitted; readonly release: () => void };

export class LargeRequests {
  readonly #executor: Dependencies;
  readonly #input: Input;
  readonly #pool: Pool;
  /** The memory allocation of each connection whose large request or queue is still arriving. */
  readonly #allocations = new Map<Connection, Allocation>();

  constructor(executor: Dependencies, input: Input, pool: Pool) {
    this.#executor = executor;
    this.#input = input;
    this.#pool = pool;
  }

  #begin(connection: Connection, privateBytes = 0): LargeInputBuffer {
    const inputBuffer = new LargeInputBuffer(new ArgBlocks(privateBytes));
    // A request's first chunk has already been read and cannot wait, so reject it if the pool is far over its limit.
    const { limits } = this.#executor;
    const isFull = this.#pool.bytes > this.#pool.limitBytes + limits.replyBytes + requestBytesOf(limits);
    if (isFull && !this.#allocations.has(connection)) inputBuffer.refusal = failure('requestsFull');
    return inputBuffer;
  }

  /** Takes large input from the store. Returns a result once a request is complete. */
  take(connection: Connection, inputKind: LargeInput, bytes: Buffer): LargeRequestResult | undefined {
    if (inputKind === LargeInput.piece) this.#appendToRequest(connection, bytes);
    else if (inputKind === LargeInput.queue) this.#appendToQueue(connection, bytes);
    else if (inputKind === LargeInput.discard) this.discard(connection, false);
    else return this.#end(connection, inputKind === LargeInput.endQueued);
    return undefined;
  }

  /** Appends the next raw RESP bytes to a connection's large request. */
  #appendToRequest(connection: Connection, bytes: Buffer): void {
    connection.largeRequest ??= this.#begin(connection, connection.largeQueue ? 0 : maxLine);
    const request = connection.largeRequest;
    // Memory is reserved only for the argument that had already begun.
    const isReserved = !connection.awaitsMemory;
    for (let at = 0; at < bytes.length && !request.refusal; ) {
      if (request.remainingArgBytes > 0) {
        const takenBytes = Math.min(request.remainingArgBytes, bytes.length - at);
        request.write(bytes, at, at + takenBytes, isReserved && at === 0);
        at += takenBytes;
        continue;
      }
      const isArg = bytes[at++] === 0x24;
      let length = 0;
      for (; bytes[at] !== 0x0d; at++) length = 10 * length + bytes[at]! - 0x30;
      at += 2;
      if (isArg) this.#beginArg(connection, request, length);
    }
    if (!request.refusal) request.bytes += bytes.length;
    this.#reserve(connection);
  }

  #beginArg(connection: Connection, request: LargeInputBuffer, length: number): void {
    const { limits } = this.#executor;
    if (length > limits.valueBytes) this.#refuse(connection, valueTooLarge(length, limits));
    else if (this.#checkRequestSize(connection, length, 1)) {
      if (request.args.count === 1) request.secondArgBytes = length;
      request.begin(length);
      request.longestArgBytes = Math.max(request.longestArgBytes, length);
    }
  }

  /** Appends commands, given as packed arguments, to a connection's large MULTI queue. */
  #appendToQueue(connection: Connection, bytes: Buffer): void {
    connection.largeQueue ??= this.#begin(connection);
    const queue = connection.largeQueue;
    const count = new PackedArgs([bytes]).skip(Number.POSITIVE_INFINITY);
    if (!queue.refusal && this.#checkRequestSize(connection, bytes.length, count)) queue.args.copy(bytes, count);
    if (!queue.refusal) queue.bytes += bytes.length;
    this.#reserve(connection);
  }

  /** Whether more arguments fit within the request size limit. If not, refuses the request. */
  #checkRequestSize(connection: Connection, moreBytes: number, moreArgs: number): boolean {
    const { limits } = this.#executor;
    const { largeRequest, largeQueue } = connection;
    const bytes = moreBytes + (largeRequest?.args.bytes ?? 0) + (largeQueue?.args.bytes ?? 0);
    const count = moreArgs + (largeRequest?.args.count ?? 0) + (largeQueue?.args.count ?? 0);
    if (bytes <= maxTransaction || bytes + argOverheadBytes * count <= requestBytesOf(limits)) return true;
    this.#refuse(connection, requestTooLarge(limits));
    return false;
  }

  /** Validates a complete request, and submits it. With `isQueued`, appends it to the MULTI queue instead. */
  #end(connection: Connection, isQueued: boolean): LargeRequestResult {
    const request = connection.largeRequest!;
    connection.largeRequest = undefined;
    const refusal = request.refusal ?? refusalOf(this.#executor, request, connection, isQueued);
    if (!refusal && !isQueued) return this.#submit(connection, request, maxLine);
    const queue = connection.largeQueue;
    if (!refusal && queue && !queue.refusal) {
      queue.args.addCount(request.args.count);
      queue.args.adopt(request.args);
      queue.bytes += request.bytes;
    }
    if (refusal && isQueued) connection.client!.abortsExec = true;
    this.#reserve(connection);
    return refusal ?? queuedReply;
  }

  /** Submits a complete large queue. `args` are the arguments of the EXEC itself. */
  exec(connection: Connection, args: readonly string[]): LargeRequestResult {
    const queue = connection.largeQueue!;
    connection.largeQueue = undefined;
    if (queue.refusal) return queue.refusal;
    const commandArgs = new ArgBlocks();
    for (const arg of args) commandArgs.add(arg);
    commandArgs.adopt(queue.args);
    queue.args = commandArgs;
    return this.#submit(connection, queue, maxTransaction);
  }

  /**
   * Builds the request to submit. Up to `roundBytes` it is unpacked for a round; otherwise a worker thread unpacks it.
   */
  #submit(connection: Connection, inputBuffer: LargeInputBuffer, roundBytes: number): LargeRequestResult {
    const { packed, bytes } = inputBuffer.args;
    const stream = new PackedArgs(packed.blocks);
    const name = stream.take(1);
    const isBulk = packed.count > maxArgs || (bytes > roundBytes && commandNamed(name[0]!)!.needs !== 'publish');
    const allocation = this.#detach(connection)!;
    const request = isBulk ? { args: name, packed } : { args: name.concat(stream.take(maxArgs)) };
    return { request, release: () => allocation.release() };
  }

  /** Drops a connection's large MULTI queue. With `all`, also drops its incomplete large request. */
  discard(connection: Connection, includesRequest = true): void {
    connection.largeQueue = undefined;
    if (includesRequest) connection.largeRequest = undefined;
    this.#reserve(connection);
  }

  /** Refuses both the request and its queue, because the rest of the request may never arrive. */
  #refuse(connection: Connection, refusal: Failure): void {
    for (const inputBuffer of incompleteInputOf(connection)) inputBuffer.refuse(refusal);
    this.#reserve(connection);
  }

  /** Counts the large input received so far, and reserves memory for the next bytes. */
  #reserve(connection: Connection): void {
    const incompleteInputs = incompleteInputOf(connection);
    if (incompleteInputs.length === 0) return void this.#detach(connection)?.release();
    const allocation = this.#allocations.get(connection) ?? this.#newAllocation(connection);
    const receivedBytes = incompleteInputs.reduce((sum, { bytes }) => sum + bytes, 0);
    const wantedBytes = receivedBytes + (incompleteInputs[0]!.remainingArgBytes || reserveAheadBytes);
    allocation.resize(Math.max(allocation.bytes, receivedBytes));
    const onGranted = (): void => this.#setWaiting(connection, false);
    this.#setWaiting(connection, !this.#pool.reserve(allocation, wantedBytes, onGranted));
  }

  #newAllocation(connection: Connection): Allocation {
    const isBeingRead = () =>
      !connection.awaitsMemory && !this.#input.isHolding && (!connection.isSlotHeld || connection.clogged);
    const allocation: Allocation = new Allocation(this.#pool, {
      isAwaited: () => this.#allocations.get(connection) === allocation && isBeingRead(),
      transferredBytes: () => connection.inputBytes,
      evict: () => this.#refuse(connection, tooSlowFailure),
    });
    this.#allocations.set(connection, allocation);
    return allocation;
  }

  /** Removes and returns the connection's allocation, when no more input is expected for it. */
  #detach(connection: Connection): Allocation | undefined {
    const allocation = this.#allocations.get(connection);
    this.#allocations.delete(connection);
    // Reserving 0 bytes cancels any reservation that is still waiting.
    if (allocation) this.#pool.reserve(allocation, 0, () => {});
    this.#setWaiting(connection, false);
    return allocation;
  }

  #setWaiting(connection: Connection, waits: boolean): void {
    if (connection.awaitsMemory === waits) return;
    connection.awaitsMemory = waits;
    this.#input.updateReading(connection);
  }
}

/** The input of a connection that is still arriving, and holds memory. */
const incompleteInputOf = ({ largeRequest, largeQueue }: Connection): LargeInputBuffer[] =>
  [largeRequest, largeQueue].filter((one): one is LargeInputBuffer => one !== undefined && !one.refusal);

/** Whether a command accepts large arguments, because it stores, processes or publishes them. */
function acceptsLargeArgs(row: RedisCommand): boolean {
  if (row.runs === 'node') return row.needs === 'publish';
  if (row.flags.includes('blocking') || Object.hasOwn(listings, row.name)) return false;
  return isExecutable(row) || hasFunction(row.name);
}

const valueTooLongError = (bytes: number): Failure =>
  new CodedFailure('too-large', `ERR value of ${bytes} bytes; the limit is ${maxValue}`);

/** Applies the kernel's validation to a large request. The executor checks permissions for later arguments. */
function refusalOf(
  { server }: Dependencies,
  request: LargeInputBuffer,
  { client, permissions }: Connection,
  isQueued: boolean,
): Failure | undefined {
  const { args: argBlocks, longestArgBytes, secondArgBytes } = request;
  const { blocks, count } = argBlocks.packed;
  const args = new PackedArgs(blocks).take(firstArgs, maxKey + 1);
  const row = commandNamed(args[0]!);
  if (!row || !acceptsLargeArgs(row) || isSubscriber(client!))
    return longestArgBytes > maxValue
      ? valueTooLongError(longestArgBytes)
      : new Failure(`ERR request of more than ${maxLine} bytes; it was skipped`);
  if (!fitsArity(row, { length: count })) return wrongArgCount(row.name);
  // Script sources and channel names keep the normal size limit, because the main thread processes them.
  if ((row.needs === 'script' || row.needs === 'publish') && secondArgBytes > maxValue)
    return valueTooLongError(secondArgBytes);
  if (permissions === 'all') return undefined;
  const user = permissions === 'none' ? undefined : permissions;
  const denial = denialOfResp(user, redisCommands.indexOf(row), argsOf(args));
  if (!denial) return undefined;
  server.denials.add(client!, denial, isQueued ? 'multi' : 'toplevel');
  const { refusal, command } = denial;
  if (refusal === Refusal.subcommand) return new Failure(failure('mayNotRun').text.replace('\x01', command));
  if (refusal === Refusal.command) return new Failure(failure('mayNotRun').text.replace('\x01', row.name));
  return failure(
    refusal === Refusal.login ? 'notLoggedIn' : refusal === Refusal.key ? 'mayNotUseKey' : 'mayNotUseChannel',
  );
}
