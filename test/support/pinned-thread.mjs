/** Reads a pinned state again and again, and reports the first difference from what it must hold. */
import { parentPort } from 'node:worker_threads';
import { PinnedReader } from '../../dist/core/store/pinned.js';

parentPort.on('message', ({ state, slot, expected, names, rounds }) => {
  const reader = new PinnedReader(state, slot);
  const sorted = [...expected.keys()].sort().join();
  for (let round = 0; round < rounds; round++) {
    const wrong = names.find((key) => reader.read(key)?.value !== expected.get(key));
    if (wrong !== undefined) return parentPort.postMessage(`the value of ${wrong} differs`);
    if (reader.keys('', '', 1e6).join() !== sorted) return parentPort.postMessage('the keys differ');
  }
  parentPort.postMessage('same');
});
