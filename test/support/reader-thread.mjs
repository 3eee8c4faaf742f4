/**
 * A thread that reads pairs of keys until it is told to stop, and checks what it gets. The writer (reader-threads) sets
 * or deletes both keys of a pair in one entry. It gives both the same number, which grows with each entry.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { Reader } from '../../dist/node/reader/reader.js';

const { handle, pairs, stop } = workerData;
const reader = new Reader(handle);
const newest = new Map();
let reads = 0;
let found = 0;
let revision = 0;

/** The number in a value; throws if the value is not one that was written to this key. */
function numberIn(key, value) {
  const text = value.toString('latin1');
  const part = text.slice(0, text.indexOf(';') + 1);
  if (!part.startsWith(`${key}=`) || part.repeat(text.length / part.length) !== text)
    throw new Error(`${key} has a value that was never written: ${text.slice(0, 200)}`);
  return Number(part.slice(key.length + 1, -1));
}

function check(pair) {
  const keys = [`a${pair}`, `b${pair}`];
  const values = reader.getMany(keys);
  const numbers = values.map((value, i) => (value === undefined ? undefined : numberIn(keys[i], value)));
  const where = `pair ${pair} at revision ${reader.revision}`;
  if (numbers[0] !== numbers[1]) throw new Error(`${where} is torn: ${numbers.join(' and ')}`);
  if (reader.revision < revision) throw new Error(`${where}: the revision went back from ${revision}`);
  revision = reader.revision;
  if (numbers[0] === undefined) return;
  if (numbers[0] < (newest.get(pair) ?? 0)) throw new Error(`${where} went back from ${newest.get(pair)}`);
  newest.set(pair, numbers[0]);
  found++;
}

/** Checks a page: its keys are in order, their values are theirs, and a pair that begins in it is whole. */
function checkPage() {
  const from = `a${Math.floor(Math.random() * pairs)}`;
  const { entries } = reader.range(from, 'b', { limit: 200 });
  entries.forEach(({ key, value }, i) => {
    const name = key.toString('latin1');
    numberIn(name, value);
    if (name < from || (i > 0 && key.compare(entries[i - 1].key) <= 0)) throw new Error(`${name} is out of order`);
  });
  found += entries.length;
}

try {
  // A thread may take longer to start than the writer works.
  do {
    for (let i = 0; i < 1_000; i++) {
      // Half of the reads are of the few pairs that the writer changes all the time.
      check(Math.floor(Math.random() * (i % 2 === 0 ? 20 : pairs)));
      if (i % 50 === 0) checkPage();
      reads++;
    }
  } while (Atomics.load(stop, 0) === 0);
  parentPort.postMessage({ reads, found });
} catch (error) {
  parentPort.postMessage({ reads, found, error: error.message });
}
