/**
 * The pieces of a chain, which the leader keeps until the commit.
 *
 * Invariant: all times to live in them begin at one log time, that of the first round that finds the commit valid.
 */

import type { Proposal } from '../../../core/raft/types.js';
import { readRound } from '../../../core/store/rounds.js';
import type { Store } from '../../../core/store/store.js';
import { HEADER_BYTES } from '../../../shared/base/format.js';
import { delayTtls, type Piece } from './commit.js';

/** A round sets the deadlines and checksums of at most this many pieces, which takes tens of milliseconds. */
const maxPiecesPerRound = 32;

export class Upload {
  readonly #crc32c: Store['crc32c'];
  /** The log time from which the deadlines in the pieces were computed. */
  readonly #attemptLogTime: number;
  readonly #entries: { readonly record: Uint8Array; payloadCrc: number }[] = [];
  /** The entries whose TTLs have not started yet. They have no checksum. */
  readonly #entriesAwaitingTtls: { readonly number: number; readonly ttls: string }[] = [];
  #ttlStartTime: number | undefined;

  constructor(crc32c: Store['crc32c'], runTime: number) {
    this.#crc32c = crc32c;
    this.#attemptLogTime = runTime;
  }

  get count(): number {
    return this.#entries.length;
  }

  add({ record, ttls }: Piece): void {
    const number = this.#entries.push({ record, payloadCrc: 0 }) - 1;
    if (ttls.includes('1')) this.#entriesAwaitingTtls.push({ number, ttls });
    else this.#seal(number);
  }

  /** Returns the entries for a round at `logTime`, or undefined if preparing them needs another round. */
  entriesAt(logTime: number): readonly Proposal[] | undefined {
    this.#ttlStartTime ??= logTime;
    for (const { number, ttls } of this.#entriesAwaitingTtls.splice(0, maxPiecesPerRound)) {
      delayTtls(readRound(this.#entries[number]!.record)!.effects, ttls, this.#ttlStartTime - this.#attemptLogTime);
      this.#seal(number);
    }
    return this.#entriesAwaitingTtls.length === 0 ? this.#entries : undefined;
  }

  #seal(number: number): void {
    const entry = this.#entries[number]!;
    entry.payloadCrc = this.#crc32c(entry.record.subarray(HEADER_BYTES));
  }
}
