/** Rounds for tests of stores. */

import { ValueType } from '../../../src/core/store/collections.js';
import { originBytes } from '../../../src/core/store/origins.js';
import { type Effect, RoundWriter } from '../../../src/core/store/rounds.js';
import { type Batch, EntryType } from '../../../src/core/store/store.js';
import { NEWEST_VERSION } from '../../../src/shared/protocol/data-versions.js';
import type { Harness } from './harness.js';
import { configPayload, u64 } from './payloads.js';

export const put = (key: string, value: string, deadline = 0) => ({ kind: 'put', key, value, deadline }) as const;
export const head = (key: string, value: string, deadline = 0) => ({
  ...put(key, value, deadline),
  type: ValueType.hash,
});
export const page = (key: string, value: string | null) => ({ kind: 'page', key, value }) as const;
export const remove = (key: string) => ({ kind: 'delete', key }) as const;
export const retime = (key: string, valueLength: number, deadline: number): Effect => ({
  kind: 'deadline',
  key,
  valueLength,
  deadline,
});

/** A batch of another node. */
export function foreign(sequence: number, starts = 1, identity = 99): Batch {
  return { origin: originBytes({ identity: new Uint8Array(16).fill(identity), starts, nonce: 5 }), sequence };
}

export function roundOf(
  base: number,
  batches: readonly Batch[],
  requests: readonly (readonly Effect[])[],
  results = new Uint8Array(0),
): ReturnType<RoundWriter['finish']> {
  const writer = new RoundWriter(base);
  for (const { origin, sequence } of batches) writer.origin(origin, sequence);
  for (const effects of requests) writer.request(effects);
  return writer.finish(results);
}

/** Brings a version with rounds into force, at revision 1. */
export function atVersion(harness: Harness, version = NEWEST_VERSION): Harness {
  harness.commitPayload(configPayload({ key: 'version', value: u64(BigInt(version)) }), EntryType.config);
  harness.applyAll();
  return harness;
}

/** Commits and applies a round that follows the last entry. */
export function play(harness: Harness, batches: readonly Batch[], ...requests: readonly (readonly Effect[])[]): void {
  harness.commit(roundOf(harness.records.length, batches, requests), EntryType.round);
  harness.applyAll();
}

/** The entries of a round with one request, whose effects are in these pieces. */
export function chainOf(base: number, batches: readonly Batch[], ...pieces: readonly (readonly Effect[])[]) {
  const round = new RoundWriter(base);
  for (const { origin, sequence } of batches) round.origin(origin, sequence);
  const encoded = pieces.map((effects, at) => {
    const writer = new RoundWriter(0);
    if (at === 0) writer.request(effects);
    else writer.extend(effects);
    return writer.finish(new Uint8Array(0));
  });
  return [round.finish(new Uint8Array(0), pieces.length), ...encoded];
}
