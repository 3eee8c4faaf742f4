/** A store of a future program. It also knows the next version, by which it stores `new` for every written `old`. */

import { RecordOffset } from '../../src/core/log/record.js';
import { versionIn } from '../../src/core/replica/membership/versions.js';
import { versionOfConfig } from '../../src/core/store/config.js';
import type { SnapshotState } from '../../src/core/store/snapshot.js';
import { EntryType, type StoreOptions, type VersionRange, versions } from '../../src/core/store/store.js';
import { JsStore } from '../../src/core/store/twin/js-store.js';
import { HEADER_BYTES } from '../../src/shared/base/format.js';

/** The version after the newest one that this program knows. */
export const nextVersion = versions.newest + 1;

export class NextStore extends JsStore {
  override readonly versions: VersionRange;
  /** The version in force after the staged entries. */
  #version: number | undefined;

  constructor(options: StoreOptions, known: VersionRange = { oldest: 1, newest: nextVersion }) {
    super(options);
    this.versions = known;
  }

  override stage(record: Uint8Array): boolean {
    this.#version ??= versionIn(this);
    const renewed =
      this.#version >= nextVersion && record[RecordOffset.type] === EntryType.data ? renew(record) : record;
    if (!super.stage(renewed)) return false;
    if (record[RecordOffset.type] === EntryType.config)
      this.#version = versionOfConfig(record.subarray(HEADER_BYTES)) ?? this.#version;
    return true;
  }

  override loadEnd(state: SnapshotState): ReturnType<JsStore['loadEnd']> {
    this.#version = undefined;
    return super.loadEnd(state);
  }
}

function renew(record: Uint8Array): Uint8Array {
  const copy = Buffer.from(record);
  for (let at = copy.indexOf('old', HEADER_BYTES); at >= 0; at = copy.indexOf('old', at)) copy.write('new', at);
  return copy;
}
