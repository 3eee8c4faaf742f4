/**
 * A client on a thread: it reads the memory of a node, and records what it sees for the checkers (embed/histories).
 *
 * - `history`: reads after `atLeast`, as operations for the linearizability checker. They are called before the program
 *   asks for the revision.
 * - `sightings`: all reads, with their revisions, in the order of the reads.
 *
 * The program answers each message of this thread with the revision, and with a handle when there is a new node to
 * read.
 */
import { once } from 'node:events';
import { parentPort, workerData } from 'node:worker_threads';
import { NotReadyError, Reader } from '../../dist/node/embed/embed.js';

const { client, keys, seed } = workerData;
const history = [];
const sightings = [];
let reader;
let readers = 0;
let last = '';

/** The clock of recorder.ts, which all threads share. */
const now = () => Number(process.hrtime.bigint()) / 1e6;
let state = seed;
const below = (limit) => {
  state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
  return Math.floor((state / 2 ** 32) * limit);
};
const any = () => keys[below(keys.length)];
const text = (value) => value?.toString() ?? null;

/** The three ways to read. Each returns pairs of a key and its value, or null. */
const ways = [
  () => {
    const key = any();
    return [[key, text(reader.get(key))]];
  },
  () => reader.getMany(keys).map((value, i) => [keys[i], text(value)]),
  () => {
    const found = new Map(reader.range('', '').entries.map(({ key, value }) => [text(key), text(value)]));
    return keys.map((key) => [key, found.get(key) ?? null]);
  },
];

function read() {
  const values = ways[below(ways.length)]();
  const { revision } = reader;
  const sighting = JSON.stringify([readers, revision, values]);
  if (sighting !== last) sightings.push({ reader: `${client}.${readers}`, revision, values });
  last = sighting;
  return values;
}

async function step({ revision, invoked }) {
  await reader.atLeast(revision);
  const values = read();
  const returned = now();
  for (const [key, answer] of values) history.push({ client, key, call: { kind: 'get' }, invoked, returned, answer });
  for (let i = below(100); i > 0; i--) read();
}

for (;;) {
  const invoked = now();
  parentPort.postMessage('next');
  const [{ handle, revision, ends }] = await once(parentPort, 'message');
  if (ends) break;
  try {
    if (handle) {
      reader = new Reader(handle, { timeoutMs: 200 });
      readers++;
    }
    if (reader && revision !== undefined) await step({ revision, invoked });
  } catch (error) {
    // The node has ended: there is nothing to read, or it gets no new writes.
    if (!(error instanceof NotReadyError)) throw error;
  }
}
parentPort.postMessage({ history, sightings });
parentPort.close();
