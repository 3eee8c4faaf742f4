/**
 * Reads of large strings (table/large.ts). On the line protocol, the front joins the string's pages in a buffer,
 * provided that the string fits in a reply. A RESP connection may get much longer replies, so its read goes to the host
 * instead.
 *
 * Only the first deferred read of a connection is handed over. It stays in the list, with the kind HANDED_OVER, until
 * the host has released the connection. So later reads wait behind it, and later writes wait for an idle connection.
 */
import { prefixLength } from '../stored-keys';
import { Connection, connSlot, Flag } from '../conn';
import { front } from '../front';
import { heapAllocate, heapFree } from '../heap';
import { requestSpace } from '../output';
import { dropFirstTransform, LENGTH, nextTransform, PLAIN, RANGE, rangeBound } from '../redis/transforms';
import { Err } from '../../apply/errors';
import { formatInteger } from '../../apply/operations/integer';
import { putBytesAt } from '../../apply/outcomes';
import {
  asRequest,
  COLLECTION,
  COLLECTION_KEY,
  HANDED_OVER,
  MGET,
  requestBytes,
  requestKind,
} from '../../apply/requests';
import { F_SCRATCH, OWN } from '../../layout';
import { pad4 } from '../../memory/memory';
import { copyLarge, stringLength } from '../../table/large';
import { RecordHeader } from '../../table/record';
import { asPackedArg } from '../../apply/packed-arg';
import { asCollectionRequest } from './collections';

/** Spare bytes at the end of the buffer, because encoders read 16 bytes at a time. */
const SLACK: u32 = 16;

/**
 * Writes a large string as an outcome, which must be read at once. Returns 0, or an error number without writing
 * anything.
 */
export function putJoined(o: usize, head: RecordHeader, revision: u64): u32 {
  const length = stringLength(head, revision);
  if (length > front.maxReply) return Err.REPLY_TOO_LONG;
  if (joinLarge(head, length, revision) == 0) return Err.REQUESTS_FULL;
  putBytesAt(o, 0, front.joinBuffer, length);
  return 0;
}

/** Copies a large string into one buffer, valid until the next call. Returns its address, or 0 if out of memory. */
export function joinLarge(head: RecordHeader, length: u32, revision: u64): usize {
  dropJoined();
  front.joinBuffer = heapAllocate(length + SLACK);
  if (front.joinBuffer != 0) copyLarge(front.joinBuffer, head, length, revision);
  return front.joinBuffer;
}

export function dropJoined(): void {
  if (front.joinBuffer != 0) heapFree(front.joinBuffer);
  front.joinBuffer = 0;
}

/** Whether a RESP connection's next reply needs the string's content or length, rather than just its existence. */
export function showsString(c: Connection): bool {
  const transform = nextTransform(c);
  return transform == PLAIN || transform == LENGTH || transform == RANGE;
}

/** Converts a RESP connection's first deferred read back into a command, and hands it to the host. */
export function handOver(c: Connection, request: usize): void {
  if (requestKind(request) == COLLECTION) emitCollectionRead(c, request);
  else emitStringRead(c, request);
  asRequest(request).slotAndKind = connSlot(c) | (HANDED_OVER << 16);
  c.flags |= Flag.CONTROL | Flag.IN_RUN;
}

function emitCollectionRead(c: Connection, request: usize): void {
  const command = asCollectionRequest(request).command;
  const key = request + COLLECTION_KEY;
  const fieldsAt = key + asPackedArg(key).size;
  const end = request + requestBytes(request);
  let args: u32 = 1;
  for (let at = key; at < end; at += asPackedArg(at).size) args++;
  const nameBytes = 4 + pad4(command.nameLength);
  const bytes = nameBytes + <u32>(end - key) - prefixLength(asPackedArg(key).start, asPackedArg(key).length);
  const to = requestSpace(connSlot(c), args, bytes);
  asPackedArg(to).length = command.nameLength;
  memory.copy(to + 4, command.upperName, command.nameLength);
  putClientKeys(to + nameBytes, key, fieldsAt);
  memory.copy(to + bytes - (end - fieldsAt), fieldsAt, end - fieldsAt);
}

function emitStringRead(c: Connection, request: usize): void {
  const transform = nextTransform(c);
  const isMany = requestKind(request) == MGET;
  const keysAt = isMany ? asRequest(request).data : request + 4;
  const keysEnd = asRequest(request).data + pad4(asRequest(request).length);
  let keysBytes: u32 = 0;
  let args: u32 = transform == RANGE ? 3 : 1;
  for (let key = keysAt; key < keysEnd; key += asPackedArg(key).size, args++)
    keysBytes += asPackedArg(key).size - prefixLength(asPackedArg(key).start, asPackedArg(key).length);
  const boundsAt = OWN + F_SCRATCH;
  const end = transform == RANGE ? putNumber(putNumber(boundsAt, rangeBound(c, 0)), rangeBound(c, 1)) : boundsAt;
  const name: u64 = isMany
    ? ascii('MGET')
    : transform == RANGE
      ? ascii('GETRANGE')
      : transform == LENGTH
        ? ascii('STRLEN')
        : ascii('GET');
  const nameLength = 8 - ((<u32>clz(name)) >> 3);
  const at = requestSpace(connSlot(c), args, 4 + pad4(nameLength) + keysBytes + <u32>(end - boundsAt));
  asPackedArg(at).length = nameLength;
  asPackedArg(at).shortText = name;
  putClientKeys(at + 4 + pad4(nameLength), keysAt, keysEnd);
  memory.copy(at + 4 + pad4(nameLength) + keysBytes, boundsAt, end - boundsAt);
  if (transform != PLAIN) dropFirstTransform(c);
}

/** Writes the stored keys of a request as arguments without their prefixes. */
function putClientKeys(to: usize, first: usize, end: usize): void {
  for (let key = first; key < end; key += asPackedArg(key).size) {
    const prefixBytes = prefixLength(asPackedArg(key).start, asPackedArg(key).length);
    const length = asPackedArg(key).length - prefixBytes;
    asPackedArg(to).length = length;
    memory.copy(to + 4, asPackedArg(key).start + prefixBytes, length);
    to += 4 + pad4(length);
  }
}

/** Writes a number as an argument of a request. Returns the address after it. */
function putNumber(at: usize, n: i64): usize {
  const length = formatInteger(n, <u32>at + 4);
  asPackedArg(at).length = length;
  return at + 4 + pad4(length);
}
