/** Clients at the soft limit of the heap, which a node derives from the memory of its process. */
import { expect, test } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';

const MIB = 1024 ** 2;
const value = 'v'.repeat(1_000_000);
const unfinished = Buffer.from(`SET key ${value}`);

function started(): { h: Harness; client: number; crowd(count: number): void } {
  const h = new Harness(new WasmStore({ ...testOptions(), heapBytes: 64 * MIB }));
  const client = h.open();
  expect(h.send(client, `SET large ${value}\n`)).toBe('OK\n');
  const crowd = (count: number): void => {
    for (let i = 0; i < count; i++) h.send(h.open(), unfinished);
  };
  return { h, client, crowd };
}

test('when an entry forces the heap above its soft limit, clients cannot use the extra memory', () => {
  const { h, client, crowd } = started();
  for (let i = 0; i < 12; i++) {
    crowd(15);
    h.commitLimit(32 * MIB + i);
  }
  expect(h.store.stats().reservedBytes).toBeLessThan(80 * MIB);
  expect(h.send(client, 'PING\n')).toBe('PONG\n');
});

test('a long reply is still produced after clients have filled the heap', () => {
  const { h, client, crowd } = started();
  h.feed(client, `MGET${' large'.repeat(8)}\n`);
  h.ingest();
  for (let i = 0; i < 70; i++) {
    h.feed(h.open(), unfinished);
    h.ingest();
  }
  crowd(1);
  expect(h.take(client)).toHaveLength(JSON.stringify(Array(8).fill(value)).length + 1);
});

test('the heap is compacted before it grows into its last quarter, which only live data may use', () => {
  const h = new Harness(new WasmStore({ ...testOptions(), heapBytes: 128 * MIB }));
  const client = h.open();
  const send = (count: number, line: (i: number) => string): void => {
    for (let from = 0; from < count; from += 10)
      expect(h.send(client, Array.from({ length: 10 }, (_, i) => line(from + i)).join(''))).not.toContain('ERR');
  };
  send(8_000, (i) => `SET small${i} ${value.slice(0, 8_000)}\n`);
  // Each page keeps a record.
  send(8_000, (i) => (i % 7 === 0 ? 'PING\n' : `DEL small${i}\n`));
  send(800, (i) => `SET large${i} ${value.slice(0, 64_000)}\n`);
  expect(h.store.stats().reservedBytes).toBeLessThan(100 * MIB);
  send(800, (i) => `SET more${i} ${value.slice(0, 64_000)}\n`);
  expect(h.store.stats().reservedBytes).toBeGreaterThan(100 * MIB);
});

test.each([undefined, 2_048 * MIB])('the heap stays close to the data size while value sizes drift, soft limit %s', {
  tags: ['slow'],
}, (heapBytes) => {
  const h = new Harness(new WasmStore({ ...testOptions(), ...(heapBytes && { heapBytes }) }));
  const client = h.open();
  const emptyBytes = h.store.stats().reservedBytes;
  let peakBytes = 0;
  for (let size = 1_000; size < 16_000; size = Math.ceil(1.25 * size)) {
    const keys = Array.from({ length: Math.floor((24 * MIB) / size) }, (_, i) => `${size}:${i}`);
    const send = (line: (key: string, i: number) => string): void => {
      for (let from = 0; from < keys.length; from += 50)
        expect(
          h.send(
            client,
            keys
              .slice(from, from + 50)
              .map(line)
              .join(''),
          ),
        ).not.toContain('ERR');
    };
    send((key) => `SET ${key} ${value.slice(0, size)}\n`);
    peakBytes = Math.max(peakBytes, h.store.stats().logicalBytes);
    // A few keys of each size survive, and would keep their pages.
    send((key, i) => (i % 12 === 0 ? 'PING\n' : `DEL ${key}\n`));
  }
  const heapMiB = (h.store.stats().reservedBytes - emptyBytes) / MIB;
  expect(heapMiB).toBeLessThan((2 * peakBytes) / MIB + 64);
});
