/**
 * The operations of a replay (replay.ts), each laid out as in an entry (docs/internals/formats.md, "Operation"). They
 * travel in a batch, and never reach the log. These are checked against the state before any write:
 *
 *     operation    key        data                            holds if
 *     guard        the key    a value                         the key has this value
 *     check        the key    f64 revision                    the key has this revision
 *     range        as in the COMMIT of an entry               the range has the same keys
 *     fields       a hash     a log time, as digits           none of its fields has expired since then
 *
 * These run in their order:
 *
 *     command      see below  seed, date, reply, arguments    it replies the same
 *     set, del     as in the COMMIT of an entry               always
 *     exists       the key                                    the key exists
 *     hasFields    a hash     a list of fields                all of them exist
 *     fieldCount   a hash     a number, as digits             it has that many fields that have not expired
 *     keepsIds     a stream                                   always
 *
 * Only an `XADD *` has a key: its stream. It takes its id from the time of the commit, unless a `keepsIds` for that
 * stream follows. Any other command uses the recorded date.
 *
 * Caveat: a leader skips the kinds that it does not know. So no new kind may carry a write.
 */

import { HEAD_BYTES, OpFlag, pad4, TTL_BYTES } from '../../../shared/base/format.js';
import { appends } from '../../../shared/protocol/command-sets/execution.js';
import { Failure, type Reply, Status } from '../../commands/replies/reply.js';
import { Reader, Writer } from '../../commands/replies/wire.js';

export interface Operation {
  readonly code: number;
  /** A stored key. */
  readonly key: string;
  readonly data: string;
}

export interface DecodedOperation extends Operation {
  readonly flags: number;
  readonly ttlMs: number;
}

const u16At = (text: string, at: number): number => text.charCodeAt(at) + 256 * text.charCodeAt(at + 1);
const u32At = (text: string, at: number): number => u16At(text, at) + 65_536 * u16At(text, at + 2);

/** Keys and data are slices of `text`, so that the values of a large transaction are not copied. */
export function* operationsIn(text: string): Generator<DecodedOperation> {
  for (let at = 0; at < text.length; ) {
    const [code, flags] = [text.charCodeAt(at), text.charCodeAt(at + 1)];
    const dataAt = at + HEAD_BYTES + u32At(text, at + 4);
    const end = dataAt + u32At(text, at + 8);
    if (!(end <= text.length)) throw new RangeError('an operation is cut short');
    const key = text.slice(at + HEAD_BYTES, dataAt);
    const hasTtl = (flags & OpFlag.ttl) !== 0;
    const ttlMs = hasTtl ? u32At(text, pad4(end)) + 2 ** 32 * u32At(text, pad4(end) + 4) : 0;
    at = pad4(end) + (hasTtl ? TTL_BYTES : 0);
    yield { code, flags, key, data: text.slice(dataAt, end), ttlMs };
  }
}

export interface RecordedCommand {
  /** The seed for the command's random choices, and the date of BEGIN. */
  readonly seed: number;
  readonly date: number;
  /** The reply, as a raw line. */
  readonly line: string;
  readonly args: readonly string[];
}

/** The kernel writes the same layout for the reads that it answers (assembly/front/txn/fields.ts). */
export function encodeCommand({ seed, date, line, args }: RecordedCommand): string {
  const writer = new Writer();
  for (const text of [String(seed), String(date), line]) writer.text(text);
  writer.texts(args);
  return writer.content;
}

const readText = (reader: Reader): string => reader.text();

export function decodeCommand(data: string): RecordedCommand {
  const reader = new Reader(data);
  return { seed: Number(reader.text()), date: Number(reader.text()), line: reader.text(), args: reader.list(readText) };
}

export function encodeFields(fields: readonly string[]): string {
  const writer = new Writer();
  writer.texts(fields);
  return writer.content;
}

export const decodeFields = (data: string): readonly string[] => new Reader(data).list(readText);

export const queuedReply = new Status('QUEUED');

/** Replaces the reply to LPUSH, RPUSH and XADD with QUEUED. Revealing a length or id would make appends conflict. */
export const visibleReply = (name: string, reply: Reply): Reply =>
  reply !== null && !(reply instanceof Failure) && appends.has(name) ? queuedReply : reply;
