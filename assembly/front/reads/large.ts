/**
 * Reads of large strings (table/large.ts). The line protocol has them as far as they fit a reply: the front gathers
 * the pages in a buffer. A RESP connection may get much longer replies, so its read goes to the host instead.
 *
 * Only the first deferred read of a connection is handed over. It stays in the list, with the kind HANDED_OVER, until
 * the host has released the connection. So later reads wait behind it, and later writes wait for an idle connection.
 */
import { prefixLength } from '../stored-keys';
import { Connection, connSlot, Flag } from '../conn';
import { front } from '../front';
import { heapAllocate, heapFree } from '../heap';
import { requestSpace } from '../output';
import { RedisCommand } from '../redis/command';
import { dropFirstTransform, LENGTH, nextTransform, PLAIN, RANGE, rangeBound } from '../redis/transforms';
import { Err } from '../../apply/errors';
import { formatInteger } from '../../apply/operations/integer';
import { putBytesAt } from '../../apply/outcomes';
import { COLLECTION, COLLECTION_KEY, HANDED_OVER, MGET, requestBytes, requestKind } from '../../apply/requests';
import { F_SCRATCH, OWN } from '../../layout';
import { pad4 } from '../../memory/memory';
import { copyLarge, stringLength } from '../../table/large';
import { RecordHeader } from '../../table/record';

/** Encoders read 16 bytes at a time. */
const SLACK: u32 = 16;

/** Writes a large string as an outcome, which must be read at once. Returns 0; or an error, and then writes nothing. */
export function putJoined(o: usize, head: RecordHeader, revision: u64): u32 {
  const length = stringLength(head, revision);
  if (length > front.maxReply) return Err.REPLY_TOO_LONG;
  if (joinLarge(head, length, revision) == 0) return Err.REQUESTS_FULL;
  putBytesAt(o, 0, front.joined, length);
  return 0;
}

/** The address of a copy of a large string, until the next call; 0 when memory is exhausted. */
export function joinLarge(head: RecordHeader, length: u32, revision: u64): usize {
  dropJoined();
  front.joined = heapAllocate(length + SLACK);
  if (front.joined != 0) copyLarge(front.joined, head, length, revision);
  return front.joined;
}

export function dropJoined(): void {
  if (front.joined != 0) heapFree(front.joined);
  front.joined = 0;
}

/** Whether the reply to the next read of a RESP connection shows the string. Others only ask whether it exists. */
export function showsString(c: Connection): bool {
  const transform = nextTransform(c);
  return transform == PLAIN || transform == LENGTH || transform == RANGE;
}

/** Gives the host the command that the first deferred read of a RESP connection stands for. */
export function handOver(c: Connection, request: usize): void {
  if (requestKind(request) == COLLECTION) emitCollectionRead(c, request);
  else emitStringRead(c, request);
  store<u32>(request, connSlot(c) | (HANDED_OVER << 16));
  c.flags |= Flag.CONTROL | Flag.IN_RUN;
}

function emitCollectionRead(c: Connection, request: usize): void {
  const command = load<RedisCommand>(request, 8);
  const key = request + COLLECTION_KEY;
  const fields = key + 4 + pad4(load<u32>(key));
  const end = request + requestBytes(request);
  let args: u32 = 1;
  for (let at = key; at < end; at += 4 + pad4(load<u32>(at))) args++;
  const nameBytes = 4 + pad4(command.nameLength);
  const bytes = nameBytes + <u32>(end - key) - prefixLength(key + 4, load<u32>(key));
  const to = requestSpace(connSlot(c), args, bytes);
  store<u32>(to, command.nameLength);
  memory.copy(to + 4, command.upperName, command.nameLength);
  putClientKeys(to + nameBytes, key, fields);
  memory.copy(to + bytes - (end - fields), fields, end - fields);
}

function emitStringRead(c: Connection, request: usize): void {
  const transform = nextTransform(c);
  const isMany = requestKind(request) == MGET;
  const keys = isMany ? request + 8 : request + 4;
  const keysEnd = request + 8 + pad4(load<u32>(request, 4));
  let keysBytes: u32 = 0;
  let args: u32 = transform == RANGE ? 3 : 1;
  for (let key = keys; key < keysEnd; key += 4 + pad4(load<u32>(key)), args++)
    keysBytes += 4 + pad4(load<u32>(key)) - prefixLength(key + 4, load<u32>(key));
  const bounds = OWN + F_SCRATCH;
  const end = transform == RANGE ? putNumber(putNumber(bounds, rangeBound(c, 0)), rangeBound(c, 1)) : bounds;
  const name: u64 = isMany ? ascii('MGET')
    : transform == RANGE ? ascii('GETRANGE') : transform == LENGTH ? ascii('STRLEN') : ascii('GET');
  const nameLength = 8 - (<u32>clz(name) >> 3);
  const at = requestSpace(connSlot(c), args, 4 + pad4(nameLength) + keysBytes + <u32>(end - bounds));
  store<u32>(at, nameLength);
  store<u64>(at, name, 4);
  putClientKeys(at + 4 + pad4(nameLength), keys, keysEnd);
  memory.copy(at + 4 + pad4(nameLength) + keysBytes, bounds, end - bounds);
  if (transform != PLAIN) dropFirstTransform(c);
}

/** Writes the stored keys of a request as words without their prefixes. */
function putClientKeys(to: usize, first: usize, end: usize): void {
  for (let key = first; key < end; key += 4 + pad4(load<u32>(key))) {
    const skipped = prefixLength(key + 4, load<u32>(key));
    const length = load<u32>(key) - skipped;
    store<u32>(to, length);
    memory.copy(to + 4, key + 4 + skipped, length);
    to += 4 + pad4(length);
  }
}

/** Writes a number as a word of a request. Returns the address after it. */
function putNumber(at: usize, n: i64): usize {
  const length = formatInteger(n, <u32>at + 4);
  store<u32>(at, length);
  return at + 4 + pad4(length);
}
