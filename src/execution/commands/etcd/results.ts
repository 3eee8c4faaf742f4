/** The results of etcd's requests as plain values. Keys come in chunks, so that a node can pause between them. */
import { Reader, Writer } from '../replies/wire.js';
import type { KeyValue } from './view.js';

/** `hasWritten` is 1 if the request has written so far. `count` is that of a range, or of the deleted keys. */
export type KeysResult = readonly [hasWritten: number, chunks: readonly string[], count: number, hasMore: number];
export type TxnResult = readonly [hasSucceeded: number, results: readonly OperationResult[]];
export type OperationResult = KeysResult | TxnResult;

/**
 * `base` is the revision of the state that the request has read. A thread cannot know the revision of its writes, so
 * results have `base + 1` in its place. The result of a request on leases is a list of numbers.
 */
export type EtcdResult = readonly [base: number, hasWritten: number, result: OperationResult | readonly number[]];

export function chunkOf(keys: readonly KeyValue[]): string {
  const writer = new Writer();
  for (const { key, value, lease, creation, revision, version } of keys) {
    for (const text of [key, value, lease]) writer.text(text);
    for (const number of [creation, revision, version]) writer.number(number);
  }
  return writer.content;
}

/** Reads a chunk. `revisionOf` replaces the stand-in for the revision of the request. */
export function keysIn(chunk: string, revisionOf: (revision: number) => number): KeyValue[] {
  const keys: KeyValue[] = [];
  for (const reader = new Reader(chunk); !reader.isDone; )
    keys.push({
      key: reader.text(),
      value: reader.text(),
      lease: reader.text(),
      creation: revisionOf(reader.number()),
      revision: revisionOf(reader.number()),
      version: reader.number(),
    });
  return keys;
}
