import { expect, test } from 'vitest';
import { writeRecordHeader } from '../../../src/core/log/record.js';
import { EntryType } from '../../../src/core/store/store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { Harness, testOptions } from './harness.js';
import { dataPayload, peer, set } from './payloads.js';

/** Values of 1 MiB, all written again by each entry. */
const keys = 25;
/** This many entries are more than a Wasm memory of 4 GiB holds. */
const entries = 180;

test('idle transactions lose their snapshots, longest idle first, when overwrites exhaust the memory', () => {
  const h = new Harness(new WasmStore(testOptions(), 'release'));
  const value = 'v'.repeat(1_048_576);
  const payload = dataPayload(peer, 0, keys, ...Array.from({ length: keys }, (_, i) => set(`k${i}`, value)));
  // One shared record that the harness does not keep, because all records together would take gigabytes.
  const record = new Uint8Array(HEADER_BYTES + payload.length);
  record.set(payload, HEADER_BYTES);
  const transactions: number[] = [];
  for (let index = 1; index <= entries; index++) {
    record.fill(0, 0, HEADER_BYTES).set(dataPayload(peer, index, keys), HEADER_BYTES);
    const header = { index, term: 1, logTime: 1, wall: 0, type: EntryType.data };
    writeRecordHeader(record, header, h.store.crc32c(record.subarray(HEADER_BYTES)), h.store.crc32c);
    expect(h.store.stage(record)).toBe(true);
    h.applyAll();
    transactions.push(h.open());
    h.nowMs++;
    expect(h.send(transactions.at(-1)!, 'BEGIN\n')).toBe('OK\n');
  }
  const alive = transactions.map((transaction) => h.send(transaction, 'EXISTS k0\n'));
  const lost = alive.findIndex((reply) => !/^ERR aborted /.test(reply));
  expect(lost).toBeGreaterThan(0);
  expect(new Set(alive.slice(lost))).toEqual(new Set(['(integer) 1\n']));
});
