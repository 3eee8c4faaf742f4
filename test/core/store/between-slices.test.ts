/** What happens between the slices of `apply`: reads are answered, and old versions are freed. */
import { describe, expect, test } from 'vitest';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { dataPayload, del, peer, set } from './payloads.js';

const KEYS = 30_000;
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

/** Commits an entry of another node. */
function commit(h: Harness, operations: readonly Uint8Array[]): void {
  h.commitPayload(dataPayload(peer, h.records.length + 1, operations.length, Buffer.concat(operations)));
}

function overwrite(h: Harness, value: string): void {
  commit(
    h,
    times(KEYS, (i) => set(`key${i}`, value)),
  );
}

test.each([JsStore, WasmStore])('reads see nothing of an entry that is partly applied (%#)', (Store) => {
  const h = new Harness(new Store(testOptions()));
  overwrite(h, 'old');
  h.applyAll();
  commit(h, [del('key1'), set('added', 'new'), ...times(KEYS, (i) => set(`key${2 + i}`, 'new'))]);
  const readers: number[] = [];
  while (h.store.apply() === 'more' && h.store.applied === 1) {
    const reader = h.open();
    readers.push(reader);
    expect(h.send(reader, 'MGET key1 key2 added\nCOUNT\nKEYS a\nKEYS key1 LIMIT 1\nBEGIN\n')).toBe(
      `["old","old",null]\n(integer) ${KEYS}\n[]\n["key1"]\nOK\n`,
    );
  }
  expect(readers.length).toBeGreaterThan(5);
  h.applyAll();
  while (h.store.sweep());
  for (const reader of readers) expect(h.send(reader, 'GET key1\nGET key2\nGET added\n')).toBe('"old"\n"old"\n(nil)\n');
});

describe('old record versions', () => {
  /** A store whose snapshot has just released a version of each key, and the bytes that it used before. */
  function afterSnapshot(): { h: Harness; usedBytes: number } {
    const h = new Harness(new WasmStore(testOptions(), 'debug'));
    overwrite(h, 'old');
    h.applyAll();
    const { usedBytes } = h.store.stats();
    h.store.snapshotBegin();
    overwrite(h, 'new');
    h.applyAll();
    while (h.store.sweep());
    h.store.snapshotEnd();
    return { h, usedBytes };
  }

  test('versions released by a snapshot are freed in the background without delaying any entry', () => {
    const { h, usedBytes } = afterSnapshot();
    commit(h, [set('key0', 'end')]);
    expect(h.store.apply()).toBe('done');
    expect(h.store.stats().usedBytes).toBeGreaterThan(usedBytes + 1_000_000);
    while (h.store.sweep());
    expect(h.store.stats().usedBytes).toBeLessThan(usedBytes + 100_000);
  });

  test('do not pile up when writes leave no time for background work', () => {
    const { h, usedBytes } = afterSnapshot();
    for (let i = 0; i < 10; i++) overwrite(h, `v0${i}`);
    const entryBytes = h.store.stats().usedBytes - usedBytes;
    // The last entry's own versions wait for its publication.
    while (h.store.apply() === 'more') expect(h.store.stats().usedBytes).toBeLessThan(usedBytes + 1.5 * entryBytes);
  });
});
