/** A directory of the log on a simulated disk, and entries for it. */

import { expect } from 'vitest';
import type { Log } from '../../../src/core/log/log.js';
import { openLog } from '../../../src/core/log/log.js';
import { RECORD_HEADER_BYTES, writeRecordHeader } from '../../../src/core/log/record.js';
import type { Done, LogOptions, NewSnapshot, SnapshotInfo } from '../../../src/core/log/types.js';
import type { Entry } from '../../../src/core/raft/types.js';
import { crc32c } from '../../../src/core/store/crc32c.js';
import { SimDisk, type SimDiskOptions } from '../../../src/shared/env/sim-disk.js';
import { seeded } from '../../testing/sim/seeded.js';

export const FOLDER = '/data/node-1';
export const FIRST_SEGMENT = `${FOLDER}/wal-0000000001-0000000001.seg`;
export const SECOND_SEGMENT = `${FOLDER}/wal-0000000001-0000000002.seg`;

export function simOptions(seed = 1): SimDiskOptions {
  return { schedule: (callback) => queueMicrotask(callback), random: seeded(seed) };
}

export function simDisk(seed = 1): SimDisk {
  return new SimDisk(simOptions(seed));
}

/** Bytes from a seed, like those of `Random.bytes`. */
export function seededRandom(seed: number): LogOptions['random'] {
  const float = seeded(seed);
  return { float, bytes: (length) => Uint8Array.from({ length }, () => Math.floor(float() * 256)) };
}

function logOptions(disk: LogOptions['disk'], more: Partial<LogOptions> = {}): LogOptions {
  const common = { random: seededRandom(99), crc32c, directory: FOLDER, nodeId: 1, segmentBytes: 8192 };
  return { disk, ...common, ...more };
}

export function open(disk: LogOptions['disk'], more: Partial<LogOptions> = {}): Promise<Log> {
  return openLog(logOptions(disk, more));
}

let made = 0;

/** A sealed entry with a unique payload of `bytes` bytes. */
export function entry(index: number, term = 1, bytes = 40): Entry {
  const record = new Uint8Array(RECORD_HEADER_BYTES + bytes);
  const random = seeded(++made);
  for (let at = RECORD_HEADER_BYTES; at < record.length; at++) record[at] = Math.floor(random() * 256);
  const fields = { index, term, logTime: index, wall: 1_700_000_000_000 + index, type: 1 };
  writeRecordHeader(record, fields, crc32c(record.subarray(RECORD_HEADER_BYTES)), crc32c);
  return { index, term, bytes: record };
}

/** Appends, flushes, and waits until everything is durable. */
export async function persist(log: Log, entries: readonly Entry[]): Promise<void> {
  const { index, term } = entries.at(-1)!;
  log.append(entries);
  await new Promise<void>((resolve, reject) => {
    log.onFailed = reject;
    log.onPersisted = (at, of) => {
      if (at === index && of === term) resolve();
    };
    log.flush();
  });
}

/** All entries of the log, each as a text that can be compared. */
export function contents(log: Log): string[] {
  const all: Entry[] = [];
  const [first, last] = [log.firstIndex(), log.lastIndex()];
  while (first + all.length <= last) all.push(...log.entries(first + all.length, last, 100_000));
  return all.map(told);
}

export function told({ index, term, bytes }: Entry): string {
  return `${index} ${term} ${Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')}`;
}

/** `length` unique bytes. */
export function randomBytes(length: number, seed = ++made): Uint8Array {
  const random = seeded(seed);
  return Uint8Array.from({ length }, () => Math.floor(random() * 256));
}

/** What a host would say about a snapshot that ends with entry `index`. */
export function snapshotOf(log: Log, index: number, more: Partial<NewSnapshot> = {}): NewSnapshot {
  const stateHash = index.toString(16).padStart(16, 'a');
  return { index, term: log.term(index), logTime: index * 10, stateHash, meta: new Uint8Array([1, 2, 3]), ...more };
}

/** A call with a `Done`, as a promise. */
export function done(call: (done: Done) => void): Promise<void> {
  return new Promise((resolve, reject) => call((error) => (error ? reject(error) : resolve())));
}

/** Takes a snapshot with this content. */
export async function take(log: Log, info: NewSnapshot, content: Uint8Array): Promise<void> {
  const writer = log.beginSnapshot(info);
  for (let at = 0; at < content.length; at += 1000) {
    await done((then) => writer.write(content.subarray(at, at + 1000), then));
  }
  await done((then) => writer.finish({ count: 7, stateHash: info.stateHash }, then));
}

/** Receives and installs a snapshot with this content. */
export async function install(log: Log, info: SnapshotInfo, content: Uint8Array): Promise<void> {
  const receiver = await log.receiveSnapshot(info);
  await done((then) => receiver.write(content.subarray(receiver.verified), then));
  await done((then) => receiver.install(then));
}

/** The content of the newest snapshot. */
export function snapshotContent(log: Log): Uint8Array | undefined {
  const reader = log.openSnapshot();
  if (!reader) return undefined;
  const bytes = new Uint8Array(reader.size);
  expect(reader.read(0, bytes)).toBe(bytes.length);
  reader.close();
  return bytes;
}

/** The contents of all files in the directory, to compare it with an earlier state. */
export function folderOf(disk: SimDisk): Record<string, string> {
  const files = disk
    .list(FOLDER)
    .map((name) => [name, Buffer.from(disk.content(`${FOLDER}/${name}`)).toString('latin1')]);
  return Object.fromEntries(files);
}

/** Lets everything happen that is scheduled. */
export async function settle(): Promise<void> {
  await new Promise<void>((resolve) => setImmediate(resolve));
}
