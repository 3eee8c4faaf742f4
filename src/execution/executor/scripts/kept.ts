/**
 * The scripts that every node knows, also after a restart: replicated records (src/core/store/config.ts), in a ring. A
 * new script goes into the newest record. When that record is full, the oldest record is overwritten. So the ring holds
 * the latest 900 KiB or so of scripts, and adding one takes an entry of at most 64 KiB.
 *
 * A record is JSON, in which scripts are bytes, a character each:
 *
 *     {"number":18,"first":5,"scripts":["return 1"]}
 *
 * Invariants: records are numbered in their order, and `number` modulo 16 is a record's place. `first` is the number of
 * the first record after the last SCRIPT FLUSH. Earlier records are ignored.
 */

import { MAX_MEMBERS_BYTES, type ScriptRecord, scriptKey } from '../../../core/store/config.js';
import { sha1 } from '../../../shared/env/sha1.js';

const ringSize = 16;

interface Scripts {
  readonly number: number;
  readonly first: number;
  readonly scripts: readonly string[];
}

const emptyRecord: Scripts = { number: 0, first: 0, scripts: [] };

interface ParsedRecord {
  readonly value: Uint8Array;
  readonly content: Scripts;
  /** The script sources by digest. */
  readonly sources: ReadonlyMap<string, string>;
}

export class KeptScripts {
  readonly #records: (ParsedRecord | undefined)[] = Array.from({ length: ringSize }, () => undefined);
  /** The scripts since the last SCRIPT FLUSH, by their digests. */
  #sources = new Map<string, string>();

  /** Reloads the scripts from the replicated records. */
  read(readSystemRecord: (key: string) => Uint8Array | undefined): void {
    for (let place = 0; place < ringSize; place++) {
      const value = readSystemRecord(scriptKey(place));
      const cachedRecord = this.#records[place];
      if (!value) this.#records[place] = undefined;
      else if (!cachedRecord || Buffer.compare(cachedRecord.value, value) !== 0)
        this.#records[place] = parseRecord(value);
    }
    const { first } = this;
    const validRecords = this.#records.filter((record) => record && record.content.number >= first);
    this.#sources = new Map(validRecords.flatMap((record) => [...record!.sources]));
  }

  get #newestRecord(): Scripts {
    return this.#records.reduce(
      (newest, record) => (record && record.content.number >= newest.number ? record.content : newest),
      emptyRecord,
    );
  }

  /** The number of the first valid record. It changes with each SCRIPT FLUSH. */
  get first(): number {
    return this.#newestRecord.first;
  }

  source(digest: string): string | undefined {
    return this.#sources.get(digest);
  }

  /** Returns the record to write in order to add a script, or undefined if the script is too long for a record. */
  with(source: string): ScriptRecord | undefined {
    const { number, first, scripts } = this.#newestRecord;
    return (
      recordOf({ number, first, scripts: [...scripts, source] }) ??
      recordOf({ number: number + 1, first, scripts: [source] })
    );
  }

  /** Returns the record to write for SCRIPT FLUSH, which invalidates all stored scripts. */
  without(): ScriptRecord {
    const number = this.#newestRecord.number + 1;
    return recordOf({ number, first: number, scripts: [] })!;
  }
}

function parseRecord(value: Uint8Array): ParsedRecord {
  const content = JSON.parse(Buffer.from(value).toString()) as Scripts;
  return { value, content, sources: new Map(content.scripts.map((source) => [sha1(source), source])) };
}

function recordOf(content: Scripts): ScriptRecord | undefined {
  const value = Buffer.from(JSON.stringify(content));
  return value.length <= MAX_MEMBERS_BYTES ? { place: content.number % ringSize, value } : undefined;
}
