/**
 * Clients that send thousands of commands at once leave space in each entry for others
 * (assembly/front/input/ingest.ts).
 */
import { expect, test } from 'vitest';
import type { Protocol } from '../../../src/core/store/store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';

test.each<[Protocol, string, string]>([
  ['line', `SET flood ${'x'.repeat(100)}\n`, 'SET one 1\n'],
  [
    'resp',
    `*3\r\n$3\r\nSET\r\n$5\r\nflood\r\n$100\r\n${'x'.repeat(100)}\r\n`,
    '*3\r\n$3\r\nSET\r\n$3\r\none\r\n$1\r\n1\r\n',
  ],
])('a single command waits for at most one entry, however much other clients have queued: %s', (protocol, flood, one) => {
  const h = new Harness(new WasmStore(testOptions(), 'debug'));
  const ok = h.send(h.open(protocol), one);
  const floods = Array.from({ length: 40 }, () => h.open(protocol));
  // A new connection may have few commands in flight, until its first ones are answered.
  for (const slot of floods) h.send(slot, one);
  for (const slot of floods) h.feed(slot, flood.repeat(500));
  h.ingest();
  const late = h.open(protocol);
  h.feed(late, one);
  h.ingest();
  // The entry was full before the command came.
  h.write();
  expect(h.take(late)).toBe('');
  h.ingest();
  h.write();
  expect(h.take(late)).toBe(ok);
  h.run();
  for (const slot of floods) expect(h.take(slot)).toBe(ok.repeat(500));
});
