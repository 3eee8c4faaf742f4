/**
 * DUMP and RESTORE. A payload is a client's input, so RESTORE charges steps for each byte before it unpacks or stores
 * it, stops at what one request may commit, and changes nothing unless the whole payload is valid.
 */

import { ValueType } from '../../../core/store/collections.js';
import { latin1View } from '../../../shared/base/latin1.js';
import { addCost, noteJoined, read } from '../../budget/deferred-cost.js';
import { deadlineOf, type Family, syntaxError, timeUnits } from '../arguments.js';
import { putString } from '../collections/large-strings.js';
import { integer } from '../elements.js';
import { openWhole } from '../fields/hash.js';
import { restoreDates } from '../fields/ttls.js';
import { hashCommands } from '../hashes.js';
import type { Keyspace } from '../keyspace.js';
import { valueTooLarge } from '../limits.js';
import { listCommands } from '../lists.js';
import { ChunkWriter } from '../replies/chunks.js';
import { replyFits, replyTooLong, takesLongReplies } from '../replies/limit.js';
import { Failure, LongReply, ok, type Reply, shortReplyBytes } from '../replies/reply.js';
import { setCommands } from '../sets.js';
import { sortedSetCommands } from '../sorted-sets.js';
import { Group } from '../streams/group.js';
import { idOf } from '../streams/ids.js';
import { packFields, Stream } from '../streams/stream.js';
import { BadRdb, Crc64, Encoding, isKnownVersion, writtenVersions } from './format.js';
import { Input } from './input.js';
import type { Element } from './streams.js';
import { collectionFormat } from './values.js';
import { encodeValue, littleEndian } from './writer.js';

const footerBytes = 10;
const badFooter = new Failure('ERR DUMP payload version or checksum are wrong');
const badFormat = new Failure('ERR Bad data format');

const chargeBytes = (bytes: number): void => addCost(4 + (bytes >> 2));

function dump(keyspace: Keyspace, [, key]: readonly string[]): Reply {
  if (keyspace.get(key!)?.type === ValueType.hash) openWhole(keyspace, key!);
  const item = keyspace.get(key!);
  if (!item) return null;
  // Dump streams in the 7.0 format, because Redis 7.0 rejects streams that include consumers' active times.
  const dialect = item.type === ValueType.stream ? 'redis-7.0' : 'redis-7.4';
  const [encoding, pieces] = encodeValue(keyspace, key!, item, dialect);
  const writer = new ChunkWriter();
  writer.text(String.fromCharCode(encoding));
  for (const piece of pieces) {
    if (!replyFits(writer.bytes + piece.length + footerBytes, true))
      return replyTooLong('use distributed export --rdb');
    chargeBytes(piece.length);
    writer.text(piece);
  }
  writer.text(littleEndian(writtenVersions[encoding === Encoding.expiringHash ? 'redis-7.4' : 'redis-7.0'], 2));
  const checksum = checksumOf(writer.chunks);
  const [payload, bytes] = [[...writer.chunks, checksum], writer.bytes + checksum.length];
  // Return a long payload as raw chunks. Converting it to a string would triple its memory use.
  if (bytes > shortReplyBytes && takesLongReplies() && !keyspace.isInScript)
    return new LongReply([Buffer.from(`$${bytes}\r\n`), ...payload, Buffer.from('\r\n')]);
  noteJoined(bytes);
  return payload.reduce((text, chunk) => text + read(latin1View(chunk).latin1Slice()), '');
}

/** Parses RESTORE's options. IDLETIME and FREQ are mutually exclusive, and are validated but ignored. */
function optionsOf(args: readonly string[]): ReadonlySet<string> {
  const options = new Set<string>();
  for (let i = 4; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    const hasValue = i + 1 < args.length;
    if (option === 'IDLETIME' && hasValue && !options.has('FREQ')) {
      if (integer(args[++i]!) < 0) throw new Failure('ERR Invalid IDLETIME value, must be >= 0');
    } else if (option === 'FREQ' && hasValue && !options.has('IDLETIME')) {
      const frequency = integer(args[++i]!);
      if (frequency < 0 || frequency > 255) throw new Failure('ERR Invalid FREQ value, must be >= 0 and <= 255');
    } else if (option !== 'REPLACE' && option !== 'ABSTTL') throw syntaxError;
    options.add(option);
  }
  return options;
}

function restore(keyspace: Keyspace, args: readonly string[]): Reply {
  const [key, ttl, text] = [args[1]!, args[2]!, args[3]!];
  const options = optionsOf(args);
  if (!options.has('REPLACE') && keyspace.has(key)) return new Failure('BUSYKEY Target key name already exists.');
  if (integer(ttl) < 0) return new Failure('ERR Invalid TTL value, must be >= 0');
  if (text.length < footerBytes) return badFooter;
  chargeBytes(text.length);
  const payload = Buffer.from(read(text), 'latin1');
  const version = payload.readUInt16LE(payload.length - footerBytes);
  const checksum = new Crc64().add(payload.subarray(0, -8)).bytes;
  if (!isKnownVersion(version) || !checksum.equals(payload.subarray(-8))) return badFooter;
  const unit = options.has('ABSTTL') ? timeUnits.PXAT : timeUnits.PX;
  const deadline = ttl === '0' ? 0 : deadlineOf(keyspace, ttl, unit, 'restore', true);
  if (deadline instanceof Failure) return deadline;
  const deletesKey = deadline < 0 && keyspace.has(key);
  try {
    keyspace.withoutEvents(() =>
      keyspace.atomically(() => load(keyspace, key, payload.subarray(0, -footerBytes), version)),
    );
  } catch (error) {
    throw error instanceof BadRdb ? badFormat : error;
  }
  if (deadline !== 0) keyspace.expire(key, deadline);
  if (deletesKey || deadline >= 0) keyspace.notify('g', deletesKey ? 'del' : 'restore', key);
  return ok;
}

/** Returns a byte counter that throws once the total exceeds what one request may commit. */
function newByteCounter({ limits }: Keyspace): (bytes: number) => void {
  let total = 0;
  return (bytes) => {
    total += bytes;
    if (total > limits.commitBytes) throw badFormat;
    chargeBytes(bytes);
  };
}

/** The overhead charged per element, so that the number of empty ones is bounded too. */
const elementOverheadBytes = 16;

function load(keyspace: Keyspace, key: string, body: Buffer, version: number): void {
  const { limits } = keyspace;
  const input = new Input(limits.valueBytes, newByteCounter(keyspace));
  // The input is complete, so the parsers never yield for more.
  input.push(body.subarray(1));
  input.end();
  // Count stored bytes separately: stream entries can share field names, so they may exceed the unpacked bytes.
  const countStoredBytes = newByteCounter(keyspace);
  const checkAndCount = (arg: string): string => {
    if (arg.length > limits.valueBytes) throw valueTooLarge(arg.length, limits);
    countStoredBytes(elementOverheadBytes + arg.length);
    return arg;
  };
  function* checkedElements(elements: Iterable<Element | undefined>): Generator<Element> {
    for (const element of elements) {
      element!.row.forEach(checkAndCount);
      if (element!.expiresMs !== undefined) countStoredBytes(2 * (elementOverheadBytes + element!.row[0]!.length));
      yield element!;
    }
  }
  const format = collectionFormat(body[0]!, version);
  keyspace.delete(key);
  if (body[0] === Encoding.string) putString(keyspace, key, checkAndCount(input.string().next().value!), 0);
  else if (format?.[0] === 'stream') loadStream(keyspace, key, checkedElements(format[1](input)));
  else if (format) loadElements(keyspace, key, format[0], checkedElements(format[1](input)));
  if (input.hasSkipped || !keyspace.has(key)) throw badFormat;
}

const addCommandByType = {
  hash: hashCommands.hset!,
  list: listCommands.rpush!,
  set: setCommands.sadd!,
  zset: sortedSetCommands.zadd!,
};
/** RESTORE adds this many elements at a time. Batches are large because each unsorted batch rewrites most leaves. */
const rowsPerInsert = 100_000;

function loadElements(
  keyspace: Keyspace,
  key: string,
  type: keyof typeof addCommandByType,
  elements: Iterable<Element>,
): void {
  let [args, rows] = [['restore', key], 0];
  const flush = (): void => {
    const addedCount = addCommandByType[type](keyspace, args, true);
    if (type !== 'list' && addedCount !== rows) throw badFormat;
    [args, rows] = [['restore', key], 0];
  };
  const dates: [field: string, dateMs: number][] = [];
  for (const { row, expiresMs } of elements) {
    if (expiresMs !== undefined) dates.push([row[0]!, expiresMs]);
    args.push(...(type === 'zset' ? row.toReversed() : row));
    if (++rows === rowsPerInsert) flush();
  }
  if (rows > 0) flush();
  if (dates.length > 0) restoreDates(keyspace, key, dates);
}

function loadStream(keyspace: Keyspace, key: string, elements: Iterable<Element>): void {
  const stream = new Stream(keyspace, key);
  let group: Group | undefined;
  for (const { section, row } of elements) {
    const [first, second, third] = row as readonly [string, string, string];
    if (section === 'value') stream.append(idOf(first), packFields(row, 1, keyspace.limits));
    else if (section === 'ids') {
      stream.lastId = idOf(first);
      stream.added = BigInt(second);
      stream.maxDeletedId = idOf(third);
    } else if (section === 'groups') {
      group = new Group(stream, first);
      group.lastId = idOf(second);
      group.entriesRead = BigInt(third);
      group.put();
    } else if (section === 'consumers') group!.touch(second, Number(third), Number(row[3]));
    else group!.assign({ consumer: second, id: idOf(third), time: Number(row[3]), deliveries: BigInt(row[4]!) });
  }
  stream.save();
}

export const dumpCommands: Family = { dump, restore, 'restore-asking': restore };

const checksumBuffer = Buffer.allocUnsafeSlow(65_536);

/** Computes the CRC-64 over copied slices, which is three times faster than reading mapped chunks (large-buffer.ts). */
function checksumOf(chunks: readonly Uint8Array[]): Buffer {
  const crc = new Crc64();
  for (const chunk of chunks) {
    for (let at = 0; at < chunk.length; at += checksumBuffer.length) {
      const part = chunk.subarray(at, at + checksumBuffer.length);
      checksumBuffer.set(part);
      crc.add(checksumBuffer.subarray(0, part.length));
    }
  }
  return crc.bytes;
}
