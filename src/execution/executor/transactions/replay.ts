/**
 * The COMMIT of a transaction that has used commands of the executor. The leader validates what the transaction has
 * read, repeats what it has written (operations.ts), and runs its final writes, all as one request.
 *
 * Invariant: the request takes effect only if all operations hold. So each reply that the client has seen is also true
 * at the commit.
 */

import { isString, ValueType } from '../../../core/store/collections.js';
import { defaultLimits } from '../../../core/store/store.js';
import { Texts } from '../../../core/store/texts.js';
import { Op, pad4, ReplayOp } from '../../../shared/base/format.js';
import { HashSum, StateHasher } from '../../../shared/base/state-hash.js';
import { isNamed } from '../../../shared/protocol/command-sets/command-set.js';
import { fieldDateWrites, kernelFinalWrites } from '../../../shared/protocol/command-sets/execution.js';
import { MAX_STORED_KEY_BYTES } from '../../../shared/protocol/databases.js';
import { finalWritesIn, maxFinalWrites, secondGuardIn } from '../../../shared/protocol/final-writes.js';
import { Refusal } from '../../../shared/protocol/permissions.js';
import { denialOf } from '../../commands/commands.js';
import { isDetachedOwner } from '../../commands/coordination/leases.js';
import { expiredCount, isExpired } from '../../commands/fields/deadlines.js';
import { openHash } from '../../commands/fields/hash.js';
import type { Keyspace } from '../../commands/keyspace.js';
import { lineReply } from '../../commands/replies/line-reply.js';
import { Failure, ok, ReadyLine, type Reply } from '../../commands/replies/reply.js';
import { seededRandom } from '../../commands/scripts/seeded.js';
import { commandNamed, fitsArity, integerIn, keysOf, wrongArgCount } from '../../commands/table/lookup.js';
import { inDatabaseOfKey, KernelWrites } from './kernel-writes.js';
import { decodeCommand, decodeFields, type Operation, operationsIn, visibleReply } from './operations.js';

/** A transaction to replay. Only the node that runs it decodes the operations. */
export interface Replay {
  readonly kind: 'replay';
  readonly operations: string;
  /** The arguments after WITH (src/shared/protocol/final-writes.ts). */
  readonly finalArgs?: readonly string[];
}

/** In a batch, a replay is a command of this name. No client can send it. */
export const replayName = 'replay transaction';

/** Ends a replay without effects. */
class Rejection {
  readonly reply: Reply;
  constructor(reply: Reply) {
    this.reply = reply;
  }
}

const texts = new Texts(defaultLimits);
const rejectionWith = (line: string): Rejection => new Rejection(new ReadyLine(line));
const conflictOn = (key: string): Rejection => rejectionWith(texts.arg('conflict', key));

const invalidFinalWrites = new Failure(
  `ERR WITH takes up to ${maxFinalWrites} writes with short replies, each after the number of its words, as in ` +
    'WITH 3 SADD key member; nothing was written: send other commands before COMMIT',
);

/** The cost in steps of decoding and validating one operation or listed key. */
const checkSteps = 10;
/** A SET or DEL has nothing to validate, and the keyspace charges its write as it does for MSET. */
const stepsOf = ({ code }: Operation): number => (code === Op.set || code === Op.del ? 1 : checkSteps);

export interface ReplayHost {
  /** Throws if the request has to move to a thread, or is too large. */
  spend(steps: number): void;
  run(args: readonly string[]): Reply;
}

/** Validates and replays a transaction. Returns OK or the final replies, null if its guard fails, or an error. */
export function replay({ operations, finalArgs = [] }: Replay, keyspace: Keyspace, host: ReplayHost): Reply {
  const finalWrites = finalWritesIn(finalArgs);
  if (!finalWrites) return invalidFinalWrites;
  try {
    for (const args of finalWrites) authorize(args, keyspace);
    const guard = secondGuardIn(finalArgs);
    if (guard) {
      authorize(['get', guard.key], keyspace);
      validate({ code: ReplayOp.guard, key: keyspace.storedKey(guard.key), data: guard.value }, keyspace, host);
    }
    /** For each stream, the number of `keepsIds` operations that the replay has not passed yet. */
    const idReaders = new Map<string, number>();
    for (const operation of operationsIn(operations)) {
      host.spend(stepsOf(operation));
      validate(operation, keyspace, host);
      if (operation.code === ReplayOp.keepsIds) idReaders.set(operation.key, (idReaders.get(operation.key) ?? 0) + 1);
    }
    const context = { keyspace, host, idReaders, kernelWrites: new KernelWrites(keyspace) };
    return keyspace.atomically(() => {
      repeatOperations(operations, context);
      const replies = finalWrites.map((args) => runFinalWrite(args, context));
      context.kernelWrites.emitEvents();
      return replies.length === 0 ? ok : replies;
    });
  } catch (error) {
    if (error instanceof Rejection) return error.reply;
    throw error;
  }
}

// Before any write

/** Checks a final write as the front checks any other command. */
function authorize(args: readonly string[], keyspace: Keyspace): void {
  if (!fitsArity(commandNamed(args[0]!)!, args)) throw new Rejection(wrongArgCount(args[0]!.toLowerCase()));
  keyspace.denial = denialOf(keyspace.permissions, args);
  if (!keyspace.denial) return;
  const isForKey = keyspace.denial.refusal === Refusal.key;
  throw rejectionWith(isForKey ? texts.fixed.mayNotUseKey : texts.arg('mayNotRun', args[0]!.toUpperCase()));
}

function validate({ code, key, data }: Operation, keyspace: Keyspace, host: ReplayHost): void {
  if (code === ReplayOp.guard) {
    const item = inDatabaseOfKey(keyspace, key, (name) =>
      isDetachedOwner(keyspace, name) ? undefined : keyspace.get(name),
    );
    if (item && !isString(item.type)) throw rejectionWith(texts.fixed.wrongType);
    if (item?.type !== ValueType.string || item.value !== data) throw new Rejection(null);
  }
  const hasChanged =
    (code === ReplayOp.check && keyspace.revisionBefore(key) !== Buffer.from(data, 'latin1').readDoubleLE(0)) ||
    (code === Op.range && !isRangeUnchanged(keyspace, key, Buffer.from(data, 'latin1'), host)) ||
    (code === ReplayOp.fields &&
      inDatabaseOfKey(keyspace, key, (name) => hasFieldExpiredSince(keyspace, name, Number(data))));
  if (hasChanged) throw conflictOn(inDatabaseOfKey(keyspace, key, (name) => name));
}

/** Whether a hash field has expired since `sinceLogTime`. The revision shows this only once the field is deleted. */
function hasFieldExpiredSince(keyspace: Keyspace, key: string, sinceLogTime: number): boolean {
  if (keyspace.get(key)?.type !== ValueType.hash) return false;
  const hash = openHash(keyspace, key);
  return expiredCount(hash, keyspace.logTime) !== expiredCount(hash, sinceLogTime);
}

const hasher = new StateHasher();
const keyWords = new Int32Array(pad4(MAX_STORED_KEY_BYTES) / 4 + 4);
const keyBytes = Buffer.from(keyWords.buffer);

/** Whether a key range is unchanged. `data` is a RANGE operation's payload (docs/internals/formats.md, "Ranges"). */
function isRangeUnchanged(keyspace: Keyspace, from: string, data: Buffer, host: ReplayHost): boolean {
  const [seed, count, hasRevisions] = [Number(data.readBigUInt64LE(0)), data.readUInt32LE(16), data[20] !== 0];
  const sum = new HashSum();
  let keyCount = 0;
  for (const key of keyspace.storedKeys(from, data.toString('latin1', 24), count + 1)) {
    host.spend(checkSteps);
    const revision = hasRevisions ? keyspace.revisionBefore(key) : 0;
    if (revision === undefined || ++keyCount > count) return false;
    hasher.hash(keyWords, 0, keyBytes.write(key, 'latin1'), 0, 0, revision, seed);
    sum.add(hasher.lo, hasher.hi);
  }
  return keyCount === count && sum.lo === data.readUInt32LE(8) && sum.hi === data.readUInt32LE(12);
}

// The writes

interface Context {
  readonly keyspace: Keyspace;
  readonly host: ReplayHost;
  readonly idReaders: Map<string, number>;
  readonly kernelWrites: KernelWrites;
}

function repeatOperations(operations: string, context: Context): void {
  const { keyspace, host, idReaders, kernelWrites } = context;
  for (const operation of operationsIn(operations)) {
    const { code, key } = operation;
    host.spend(stepsOf(operation));
    if (code === ReplayOp.command) repeatCommand(operation, context);
    else if (code === Op.set || code === Op.del) kernelWrites.repeat(operation);
    else if (code === ReplayOp.keepsIds) idReaders.set(key, idReaders.get(key)! - 1);
    else if (code === ReplayOp.exists || code === ReplayOp.hasFields || code === ReplayOp.fieldCount)
      inDatabaseOfKey(keyspace, key, (name) => {
        if (!stillExists(operation, keyspace, name)) throw conflictOn(name);
      });
  }
}

/** Whether the key or fields on which a command relied have outlasted the dates that the transaction gave them. */
function stillExists({ code, data }: Operation, keyspace: Keyspace, key: string): boolean {
  const item = keyspace.get(key);
  if (code === ReplayOp.exists) return item !== undefined;
  if (item?.type !== ValueType.hash) return false;
  const [hash, { logTime }] = [openHash(keyspace, key), keyspace];
  if (code === ReplayOp.fieldCount) return hash.main.size - expiredCount(hash, logTime) === Number(data);
  return decodeFields(data).every(
    (field) => hash.main.lengthOf(field) !== undefined && !isExpired(hash, field, logTime),
  );
}

function repeatCommand({ key, data }: Operation, { keyspace, host, idReaders, kernelWrites }: Context): void {
  const { seed, date, line: expectedReply, args } = decodeCommand(data);
  const streamTime = key === '' || idReaders.get(key) ? date : keyspace.wallTime;
  kernelWrites.emitEvents();
  const reply = keyspace.repeating(seededRandom(seed), streamTime, () => host.run(args));
  if (!isSameReply(args[0]!, reply, expectedReply)) throw conflictOn(keysOf(args)[0] ?? '');
}

function isSameReply(name: string, reply: Reply, expectedLine: string): boolean {
  const line = lineReply(visibleReply(name, reply), true);
  // A date that has passed since BEGIN is no conflict by itself, although HEXPIREAT then replies 2 instead of 1.
  return line === expectedLine || (fieldDateWrites.has(name) && line.replace(/(?<!-)2/g, '1') === expectedLine);
}

function runFinalWrite(args: readonly string[], { keyspace, host, kernelWrites }: Context): Reply {
  const [name, keys] = [args[0]!, keysOf(args)];
  const isOfKernel = kernelFinalWrites.has(name);
  host.spend(checkSteps);
  if (!isOfKernel) kernelWrites.emitEvents(keys.map((key) => keyspace.storedKey(key)));
  const reply = isOfKernel ? kernelWrites.run(keys, () => host.run(args)) : host.run(args);
  if (!(reply instanceof Failure)) return visibleReply(name, reply);
  const isIncrement = isNamed(name, 'incrby') && integerIn(args[2]!) !== undefined;
  const line = lineReply(reply, true);
  throw rejectionWith(isIncrement && line.startsWith('ERR not-an-integer ') ? texts.fixed.notInteger : line);
}
