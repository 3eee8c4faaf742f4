/** A pinned state stays the same for its reader, whatever the store applies meanwhile. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { expect, it, onTestFinished } from 'vitest';
import { PinnedReader } from '../../../src/core/store/pinned.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { testOptions } from './harness.js';
import { del, join, joinAll, set, setFor } from './payloads.js';
import { load, take } from './snapshots.js';
import { wipe } from './steps.js';

const newStore = () => new WasmStore(testOptions(), 'debug');

it('a pinned state keeps its values, revisions, deadlines and keys, even after a wipe', () => {
  const store = newStore();
  store.run(join(set('a', '1'), setFor('b\xff', '\x00\xfe', 500), setFor('c', '3', 100), set('d', '4')));
  const pin = store.pin(100);
  store.run(join(set('a', 'new'), del('d'), set('e', 'new')));
  store.run(wipe());
  while (store.sweep());
  const reader = new PinnedReader(pin.state, store.newReaderSlot());
  expect(['a', 'b\xff', 'c', 'e'].map((key) => reader.read(key))).toEqual([
    { type: 0, value: '1', revision: 1, deadline: 0 },
    { type: 0, value: '\x00\xfe', revision: 2, deadline: 500 },
    undefined,
    undefined,
  ]);
  expect([reader.keys('', '', 9), reader.keys('a\0', 'd', 9), reader.keys('', '', 1)]).toEqual([
    ['a', 'b\xff', 'd'],
    ['b\xff'],
    ['a'],
  ]);
  expect([pin.release(), pin.release()]).toEqual([true, false]);
});

it('loading a snapshot invalidates a pinned state', () => {
  const store = newStore();
  const pin = store.pin(0);
  store.loadBegin();
  expect(pin.release()).toBe(false);
});

it.each(['embedded', 'standalone'])('a state pinned right after a snapshot load is readable: %s', (kind) => {
  const [source, store] = [newStore(), newStore()];
  source.run(set('a', '1'));
  if (kind === 'embedded') store.allowReaders();
  expect(load(store, take(source))).toBe('ok');
  const reader = new PinnedReader(store.pin(0).state, store.newReaderSlot());
  expect([reader.read('a')?.value, reader.keys('', '', 9)]).toEqual(['1', ['a']]);
});

it('a pinned state stays the same for another thread while later versions are written and freed', async () => {
  const store = newStore();
  const slot = store.newReaderSlot();
  const worker = new Worker(new URL('../../support/pinned-thread.mjs', import.meta.url));
  onTestFinished(async () => void (await worker.terminate()));
  const names = Array.from({ length: 40 }, (_, i) => `key${i}`);
  const values = new Map<string, string>();
  let writes = 0;
  const write = (key: string): Uint8Array => {
    if (++writes % 7 !== 0) values.set(key, `${writes};`.repeat(1 + (writes % 5)));
    else values.delete(key);
    return values.has(key) ? set(key, values.get(key)!) : del(key);
  };
  for (let pins = 0; pins < 4; pins++) {
    const pin = store.pin(0);
    worker.postMessage({ state: pin.state, slot, expected: values, names, rounds: 25 });
    let report: unknown;
    void once(worker, 'message').then(([text]) => {
      report = text;
    });
    while (report === undefined) {
      // The other pin keeps versions between the reader's and the newest, and frees them at once.
      const other = store.pin(0);
      for (let i = 0; i < 20; i++) store.run(joinAll(names.map(write)));
      other.release();
      await new Promise(setImmediate);
    }
    expect([report, pin.release()]).toEqual(['same', true]);
    store.run(joinAll(names.map(write)));
  }
});
