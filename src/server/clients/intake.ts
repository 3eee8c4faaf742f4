/**
 * Large input: requests and queues of MULTI that the kernel passes on as they arrive (assembly/front/resp/large.ts).
 * They are gathered outside the store, whose memory belongs to the data, and count until they are answered.
 *
 * All connections share one budget. When it is used up, the node reads on only for the oldest input. So one request
 * always completes, and half-received ones never wait for each other. Input that keeps others waiting by arriving
 * slowly is dropped (delay-limit.ts), and its request gets an error.
 *
 * Invariant: refused input holds no memory, and its connection stays usable.
 */

import { hasFunction } from '../../commands/commands.js';
import { requestBytesOf, requestTooLarge, valueTooLarge } from '../../commands/limits.js';
import { Failure, Status } from '../../commands/replies/reply.js';
import { commandNamed, fitsArity, wrongNumber } from '../../commands/table/lookup.js';
import { firstWords, isSubscriber, type Submitted } from '../../executor/client.js';
import { failure } from '../../executor/errors.js';
import type { Executor } from '../../executor/executor.js';
import { listings } from '../../executor/listing/listing.js';
import { Refusal, refusalOfResp, wordsOf } from '../../protocol/permissions.js';
import { redisCommands } from '../../protocol/redis-commands.js';
import { isExecutable, type RedisCommand } from '../../protocol/redis-row.js';
import { longOutputBytes } from '../../replica/health/memory.js';
import { maxWords, PackedWords, WordBlocks } from '../../store/packed-words.js';
import { defaultLimits, LargeInput } from '../../store/store.js';
import type { Connection } from './connection.js';
import { DelayLimit } from './delay-limit.js';
import { Gathered } from './gathered.js';
import type { Input } from './input.js';

const { maxKey, maxValue, maxLine, maxTransaction } = defaultLimits;
/** What a word takes on the thread that runs it, beside its bytes. */
const wordBytes = 64;
/** The time that input takes at this rate is no delay, so large requests that arrive together all complete. */
const fairBytesPerMs = 10_000;
/** From half of the budget on, only so many inputs grow. Hundreds would overrun it with one chunk each. */
const readTogether = 4;

const tooSlow = new Failure('TRYAGAIN this large request came too slowly while others waited; nothing was done');
const queued = new Status('QUEUED');

/** What a complete request or EXEC has become: a reply, or a request that holds memory until `release`. */
export type Taken = Failure | Status | { readonly request: Submitted; readonly release: () => void };

export class Intake {
  readonly #executor: Executor;
  readonly #input: Input;
  readonly #delayLimit: DelayLimit;
  /** Oldest first. */
  readonly #all = new Map<Gathered, Connection>();
  readonly #waiting = new Set<Connection>();
  #bytes = 0;

  constructor(executor: Executor, input: Input) {
    this.#executor = executor;
    this.#input = input;
    this.#delayLimit = new DelayLimit(executor.replica, {
      isAwaited: () => this.#waiting.size > 0,
      holders: () => this.#awaitedSenders(),
      evict: (connection) => this.#refuse(growingOf(connection)!, tooSlow),
    });
  }

  get #budgetBytes(): number {
    return longOutputBytes(this.#executor.replica.options) / 2;
  }

  #begin(connection: Connection, privateBytes = 0): Gathered {
    if (!growingOf(connection)) this.#delayLimit.credit(connection);
    const gathered = new Gathered(new WordBlocks(privateBytes));
    this.#all.set(gathered, connection);
    // The node cannot hold back a first piece, which may be long.
    const { limits } = this.#executor;
    const isFull = this.#bytes > limits.replyBytes + requestBytesOf(limits);
    if (isFull) this.#refuse(gathered, failure('requestsFull'));
    return gathered;
  }

  /** Takes input from the store. Returns what a request has become, if this was its end. */
  take(connection: Connection, what: LargeInput, bytes: Buffer): Taken | undefined {
    if (what === LargeInput.piece) this.#piece(connection, bytes);
    else if (what === LargeInput.queue) this.#queue(connection, bytes);
    else if (what === LargeInput.discard) this.discard(connection, false);
    else return this.#end(connection, what === LargeInput.endQueued);
    return undefined;
  }

  /** Takes the next bytes of a request, as RESP has them. */
  #piece(connection: Connection, bytes: Buffer): void {
    connection.largeRequest ??= this.#begin(connection, connection.largeQueue ? 0 : maxLine);
    const request = connection.largeRequest;
    const mayAllocate = this.#isAmongOldest(connection, 1);
    for (let at = 0; at < bytes.length && !request.refusal; ) {
      if (request.left > 0) {
        const taken = Math.min(request.left, bytes.length - at);
        request.write(bytes, at, at + taken, mayAllocate);
        at += taken;
        continue;
      }
      const isWord = bytes[at++] === 0x24;
      let length = 0;
      for (; bytes[at] !== 0x0d; at++) length = 10 * length + bytes[at]! - 0x30;
      at += 2;
      if (isWord) this.#beginWord(request, length);
    }
    this.#grow(request, bytes.length);
  }

  #beginWord(request: Gathered, length: number): void {
    const { limits } = this.#executor;
    if (length > limits.valueBytes) this.#refuse(request, valueTooLarge(length, limits));
    else if (this.#admits(request, length, 1)) {
      if (request.words.count === 1) request.secondBytes = length;
      request.begin(length);
      request.longest = Math.max(request.longest, length);
    }
  }

  /** Takes the next commands of a queue, as packed words. */
  #queue(connection: Connection, bytes: Buffer): void {
    connection.largeQueue ??= this.#begin(connection);
    const queue = connection.largeQueue;
    const count = new PackedWords([bytes]).skip(Number.POSITIVE_INFINITY);
    if (!queue.refusal && this.#admits(queue, bytes.length, count)) queue.words.copy(bytes, count);
    this.#grow(queue, bytes.length);
  }

  /** Whether more words are within the limit of a request. If not, it is refused. */
  #admits(gathered: Gathered, moreBytes: number, moreWords: number): boolean {
    const { limits } = this.#executor;
    const { largeRequest, largeQueue } = this.#all.get(gathered)!;
    const bytes = moreBytes + (largeRequest?.words.bytes ?? 0) + (largeQueue?.words.bytes ?? 0);
    const count = moreWords + (largeRequest?.words.count ?? 0) + (largeQueue?.words.count ?? 0);
    if (bytes <= maxTransaction || bytes + wordBytes * count <= requestBytesOf(limits)) return true;
    this.#refuse(gathered, requestTooLarge(limits));
    return false;
  }

  /** The request is complete. `isQueued`: it came between MULTI and EXEC. */
  #end(connection: Connection, isQueued: boolean): Taken {
    const request = connection.largeRequest!;
    connection.largeRequest = undefined;
    const refusal = request.refusal ?? refusalOf(request, connection);
    if (!refusal && !isQueued) return this.#submit(request, maxLine);
    const queue = connection.largeQueue;
    if (!refusal && queue && !queue.refusal) {
      queue.words.addCount(request.words.count);
      queue.words.adopt(request.words);
      queue.bytes += request.bytes;
      request.bytes = 0;
    }
    if (refusal && isQueued) connection.client!.abortsExec = true;
    this.#release(request);
    return refusal ?? queued;
  }

  /** EXEC has come for a queue that is all here. `args`: its own words. */
  exec(connection: Connection, args: readonly string[]): Taken {
    const queue = connection.largeQueue!;
    connection.largeQueue = undefined;
    if (queue.refusal) return queue.refusal;
    const words = new WordBlocks();
    for (const word of args) words.add(word);
    words.adopt(queue.words);
    queue.words = words;
    return this.#submit(queue, maxTransaction);
  }

  /** A request of up to `roundBytes` may run in a round. A larger one stays packed, for a thread. */
  #submit(gathered: Gathered, roundBytes: number): Taken {
    const { packed, bytes } = gathered.words;
    const stream = new PackedWords(packed.blocks);
    const name = stream.take(1);
    const isBulk = packed.count > maxWords || (bytes > roundBytes && commandNamed(name[0]!)!.needs !== 'publish');
    gathered.isComplete = true;
    gathered.words = new WordBlocks();
    this.#readOn();
    const request = isBulk ? { args: name, packed } : { args: name.concat(stream.take(maxWords)) };
    return { request, release: () => this.#release(gathered) };
  }

  /** Drops the queue of a connection; with `all`, its incomplete request too. */
  discard(connection: Connection, all = true): void {
    const { largeQueue, largeRequest } = connection;
    connection.largeQueue = undefined;
    if (all) connection.largeRequest = undefined;
    if (largeQueue) this.#release(largeQueue);
    if (all && largeRequest) this.#release(largeRequest);
  }

  #release(gathered: Gathered): void {
    this.#all.delete(gathered);
    this.#bytes -= gathered.bytes;
    gathered.clear();
    this.#readOn();
  }

  /** A queue fails with its command, whose rest may never come. */
  #refuse(gathered: Gathered, refusal: Failure): void {
    const { largeQueue } = this.#all.get(gathered)!;
    gathered.refusal = refusal;
    this.#release(gathered);
    if (largeQueue && !largeQueue.refusal) this.#refuse(largeQueue, refusal);
  }

  #grow(gathered: Gathered, bytes: number): void {
    if (gathered.refusal) return;
    gathered.bytes += bytes;
    this.#bytes += bytes;
    const connection = this.#all.get(gathered)!;
    this.#delayLimit.credit(connection, bytes / fairBytesPerMs);
    if (!this.#mustWait(connection)) return;
    this.#setWaiting(connection, true);
    this.#delayLimit.watch();
  }

  #mustWait(connection: Connection): boolean {
    if (!growingOf(connection) || this.#bytes < this.#budgetBytes / 2) return false;
    return !this.#isAmongOldest(connection, this.#bytes < this.#budgetBytes ? readTogether : 1);
  }

  #isAmongOldest(connection: Connection, count: number): boolean {
    const inOrder = this.#all.values();
    for (let i = 0; i < count; i++) if (inOrder.next().value === connection) return true;
    return false;
  }

  #setWaiting(connection: Connection, waits: boolean): void {
    connection.awaitsMemory = waits;
    if (waits) this.#waiting.add(connection);
    else this.#waiting.delete(connection);
    this.#input.read(connection);
  }

  #readOn(): void {
    for (const connection of this.#waiting) if (!this.#mustWait(connection)) this.#setWaiting(connection, false);
  }

  /** The connections whose input the node would read, oldest first. None behind requests that fill the budget. */
  #awaitedSenders(): readonly Connection[] {
    if (this.#input.isHolding) return [];
    const senders = new Set<Connection>();
    let completeBytes = 0;
    for (const [{ isComplete, bytes }, connection] of this.#all) {
      if (isComplete) completeBytes += bytes;
      else if (!connection.awaitsMemory && completeBytes < this.#budgetBytes) senders.add(connection);
    }
    return [...senders];
  }
}

/** The input of a connection that is still arriving, and holds memory. */
const growingOf = ({ largeRequest, largeQueue }: Connection): Gathered | undefined =>
  [largeRequest, largeQueue].find((one) => one && !one.refusal);

/** Whether a command stores, computes on or sends its arguments. The others keep the limits of the kernel. */
function takesLarge(row: RedisCommand): boolean {
  if (row.runs === 'node') return row.needs === 'publish';
  if (row.flags.includes('blocking') || Object.hasOwn(listings, row.name)) return false;
  return isExecutable(row) || hasFunction(row.name);
}

const longValue = (bytes: number): Failure => new Failure(`ERR value of ${bytes} bytes; the limit is ${maxValue}`);

/** Validates as the kernel does other requests. The executor checks the permissions for the later words. */
function refusalOf(request: Gathered, { client, permissions }: Connection): Failure | undefined {
  const { words, longest, secondBytes } = request;
  const { blocks, count } = words.packed;
  const args = new PackedWords(blocks).take(firstWords, maxKey + 1);
  const row = commandNamed(args[0]!);
  if (!row || !takesLarge(row) || isSubscriber(client!))
    return longest > maxValue
      ? longValue(longest)
      : new Failure(`ERR request of more than ${maxLine} bytes; it was skipped`);
  if (!fitsArity(row, { length: count })) return wrongNumber(row.name);
  // The node's own thread works on the source of a script, and on the name of a channel.
  if ((row.needs === 'script' || row.needs === 'publish') && secondBytes > maxValue) return longValue(secondBytes);
  if (permissions === 'all') return undefined;
  const user = permissions === 'none' ? undefined : permissions;
  const refusal = refusalOfResp(user, redisCommands.indexOf(row), wordsOf(args));
  if (refusal === Refusal.none) return undefined;
  if (refusal === Refusal.command) return new Failure(failure('mayNotRun').text.replace('\x01', row.name));
  return failure(
    refusal === Refusal.login ? 'notLoggedIn' : refusal === Refusal.key ? 'mayNotUseKey' : 'mayNotUseChannel',
  );
}
