/**
 * Writes and reads the bases and segments of an archive. A segment consists of the frames of a backup file:
 *
 *     segment  (entry* mark)+  end
 *
 * Invariant: a reader fails unless an object's content is what its name says, so a name can be trusted after a read.
 */
import { type Header, readHeader } from '../../core/log/record.js';
import type { Entry } from '../../core/raft/types.js';
import type { Mark } from '../../core/replica/backup/feed.js';
import {
  type Backup,
  type BackupHeader,
  encodeBackup,
  FrameDecoder,
  FrameEncoder,
  FrameKind,
} from '../../core/replica/backup/file.js';
import { decodeBackup } from '../../core/replica/backup/transfer.js';
import { CliError } from '../terminal/report.js';
import { type Keys, seal, unseal } from './codec.js';
import { Damaged } from './errors.js';
import { keyOf, type ObjectInfo, type StoredObject } from './names.js';
import type { Fetched } from './read-ahead.js';
import type { Body, Storage } from './storage.js';

export const ARCHIVE_FORMAT = 1;
/** Small frames are joined into pieces of this size, because each piece costs one call to the compressor. */
const pieceBytes = 256 * 1024;

export interface Archive {
  readonly storage: Storage;
  readonly keys: Keys;
}

/** A mark (a log index with its date), and the entries since the previous mark. */
export interface FeedPart {
  readonly entries: readonly Uint8Array[];
  readonly mark: Mark;
}

export const objectName = ({ storage }: Archive, { key }: StoredObject): string => `${storage.name}/${key}`;

async function put({ storage, keys }: Archive, info: ObjectInfo, body: Body): Promise<StoredObject> {
  const key = keyOf(info, Boolean(keys.recipients?.length));
  let bytes = 0;
  async function* countBytes(): AsyncGenerator<Uint8Array> {
    for await (const piece of seal(body, keys)) {
      bytes += piece.length;
      yield piece;
    }
  }
  await storage.put(key, countBytes());
  return { ...info, key, bytes };
}

function checkName(name: string, expected: ObjectInfo, found: Omit<ObjectInfo, 'kind'>): void {
  if (found.cluster !== expected.cluster) throw new Damaged(`${name} belongs to another cluster, ${found.cluster}`);
  if (found.after !== expected.after || found.last !== expected.last || found.dateMs !== expected.dateMs)
    throw new Damaged(`${name} does not match its name; it was renamed or overwritten`);
}

function describeBase({ cluster, state, savedMs, dateMs }: BackupHeader): ObjectInfo {
  return { kind: 'base', cluster, after: state.applied, last: state.applied, dateMs: savedMs ?? dateMs };
}

export const putBase = (archive: Archive, backup: Backup): Promise<StoredObject> =>
  put(archive, describeBase(backup.header), encodeBackup(backup));

export async function getBase(archive: Archive, base: StoredObject, signal?: AbortSignal): Promise<Backup> {
  const name = objectName(archive, base);
  const backup = await decodeBackup(unseal(archive.storage.get(base.key, signal), name, archive.keys), name);
  checkName(name, base, describeBase(backup.header));
  return backup;
}

/** Reads only the beginning of a base. */
export async function getBaseHeader(archive: Archive, base: StoredObject): Promise<BackupHeader> {
  const control = new AbortController();
  return (await getBase(archive, base, control.signal).finally(() => control.abort())).header;
}

/** Stores a segment. `parts` must not be empty, and its first entry must have the index `after + 1`. */
export function putSegment(archive: Archive, cluster: string, after: number, parts: readonly FeedPart[]) {
  const { index: last, dateMs } = parts.at(-1)!.mark;
  const header = { format: ARCHIVE_FORMAT, cluster, after, last, dateMs };
  return put(archive, { kind: 'segment', cluster, after, last, dateMs }, joinSmallFrames(segmentFrames(header, parts)));
}

function* segmentFrames(header: object, parts: readonly FeedPart[]): Generator<Uint8Array> {
  const encoder = new FrameEncoder();
  yield encoder.frame(FrameKind.segment, Buffer.from(JSON.stringify(header)));
  for (const { entries, mark } of parts) {
    for (const entry of entries) yield encoder.frame(FrameKind.entry, entry);
    yield encoder.frame(FrameKind.mark, Buffer.from(JSON.stringify(mark)));
  }
  yield encoder.frame(FrameKind.end);
}

function* joinSmallFrames(frames: Iterable<Uint8Array>): Generator<Uint8Array> {
  const pendingFrames: Uint8Array[] = [];
  let bytes = 0;
  for (const frame of frames) {
    pendingFrames.push(frame);
    bytes += frame.length;
    if (bytes < pieceBytes) continue;
    yield Buffer.concat(pendingFrames.splice(0));
    bytes = 0;
  }
  if (bytes > 0) yield Buffer.concat(pendingFrames);
}

export const parseJson = <T>(body: Uint8Array): T => JSON.parse(Buffer.from(body).toString()) as T;

export interface SegmentVisitor {
  entry(entry: Entry, header: Header): void;
  mark(mark: Mark): void;
}

/** Reads a whole segment. */
export async function readSegment(archive: Archive, fetched: Fetched, visitor: SegmentVisitor): Promise<void> {
  const segment = fetched.object;
  const name = objectName(archive, segment);
  const decoder = new FrameDecoder(name);
  /** Index of the last entry read; undefined until the header is read. */
  let last: number | undefined;
  for await (const piece of unseal(fetched.body, name, archive.keys)) {
    for (const { kind, body } of decoder.push(piece)) {
      if (last === undefined) {
        if (kind !== FrameKind.segment) throw new CliError(`${name} is not a segment of an archive`);
        const header = parseJson<ObjectInfo & { readonly format: number }>(body);
        if (header.format > ARCHIVE_FORMAT) throw tooNew(name, header.format);
        checkName(name, segment, header);
        last = segment.after;
      } else if (kind === FrameKind.entry) {
        const header = readHeader(body);
        const { index, term } = header;
        if (index !== ++last) throw decoder.damagedError(`it lacks entry ${last}`);
        visitor.entry({ index, term, bytes: body }, header);
      } else if (kind === FrameKind.mark) visitor.mark(parseJson(body));
      else if (kind !== FrameKind.end) throw decoder.damagedError(`it has a part of the unknown kind ${kind}`);
    }
  }
  decoder.end();
  if (last !== segment.last) throw decoder.damagedError(`it does not end with entry ${segment.last}`);
}

function tooNew(name: string, format: number): CliError {
  const fact = `has archive format ${format}, and this program reads up to ${ARCHIVE_FORMAT}`;
  return new CliError(`${name} ${fact}; use a newer release of Distributed`);
}
