/**
 * Threads that read the memory of a node are clients like others. Their reads after `atLeast` are linearizable,
 * together with what clients of all nodes write and read meanwhile, and their other reads never go back.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { afterEach, expect, test } from 'vitest';
import type { EmbeddedNode, ReaderHandle } from '../../../dist/node/embed/embed.js';
import { checkLinearizable, type Operation } from '../../../tools/sim/check/linearizability.js';
import { until } from '../../support/cluster.js';
import { LocalClient, LocalCluster, type Place } from '../../support/local-cluster.js';
import { type Asker, now, Recorder, textKeys } from '../../support/recorder.js';
import { Gate, think } from '../../support/roaming-client.js';
import { soak } from '../../support/soak.js';
import { seeded } from '../../testing/sim/seeded.js';

const faults = 4 * soak.factor;
const clientsOfNode = 8;
/** Each thread asks for a revision at least this many times, and reads at it. */
const minSteps = 150 * soak.factor;
/** Both are written together, so they are equal at each revision. */
const pairKeys = ['pair-0', 'pair-1'];
/** Their values are unique. */
const orderedKeys = [...textKeys, ...pairKeys];

/** What a thread saw at one revision. */
interface Sighting {
  readonly reader: string;
  readonly revision: number;
  readonly values: readonly (readonly [key: string, value: string | null])[];
}
interface ThreadReport {
  readonly history: readonly Operation[];
  readonly sightings: readonly Sighting[];
}

let cluster: LocalCluster | undefined;
const threads: Worker[] = [];
afterEach(async () => {
  for (const thread of threads.splice(0)) await thread.terminate();
  await cluster?.stop();
});

/** Writes one value to both keys of the pair, in a transaction. */
async function writePair(recorder: Recorder, client: number, asker: Asker, value: string): Promise<void> {
  const ask = await asker.session();
  const [begun] = await ask(['BEGIN']);
  if (begun !== 'OK') return;
  const invoked = now();
  const replies = await ask([...pairKeys.map((key) => `SET ${key} ${value}`), 'COMMIT']);
  const outcome = replies.at(-1);
  if (outcome !== undefined && outcome !== 'OK') return; // Nothing has happened. Otherwise a later read shows it.
  const returned = outcome === undefined ? undefined : now();
  for (const key of pairKeys)
    recorder.history.push({ client, key, call: { kind: 'set', value }, invoked, returned, answer: true });
}

/** A thread that reads the memory of one node of the cluster. */
class ReadingThread {
  steps = 0;
  readonly #places: readonly Place[];
  readonly #place: Place;
  readonly #thread: Worker;
  readonly #random: () => number;
  #known: EmbeddedNode | undefined;

  constructor(places: readonly Place[], at: number, random: () => number) {
    this.#places = places;
    this.#place = places[at]!;
    this.#random = random;
    this.#thread = new Worker(new URL('../../support/reader-client.mjs', import.meta.url), {
      workerData: { client: 100 + at, keys: orderedKeys, seed: Math.floor(random() * 2 ** 32) },
    });
    threads.push(this.#thread);
  }

  /** Resolves with what the thread saw when the gate has stopped. */
  async run(gate: Gate): Promise<ThreadReport> {
    for (;;) {
      const [message] = (await once(this.#thread, 'message')) as ['next' | ThreadReport];
      if (message !== 'next') return message;
      this.#thread.postMessage({ ...(await this.#next()), ends: gate.stopped });
    }
  }

  async #next(): Promise<{ readonly revision?: number; readonly handle?: ReaderHandle }> {
    const { node } = this.#place;
    try {
      // Any node can report the revision. Another node's revision is often ahead of the memory that the thread reads.
      const asked = this.#places[Math.floor(this.#random() * this.#places.length)]!;
      const revision = await asked.node!.revision();
      const handle = node && node !== this.#known ? await node.reader() : undefined;
      if (handle) this.#known = node;
      if (node) this.steps++;
      return { revision, ...(handle && { handle }) };
    } catch {
      // One of the nodes has ended.
      await think(10);
      return {};
    }
  }
}

function checkRevisions(sightings: readonly Sighting[]): void {
  const newest = new Map<string, number>();
  for (const { reader, revision } of sightings) {
    expect(revision, `the revision of reader ${reader}`).toBeGreaterThanOrEqual(newest.get(reader) ?? 0);
    newest.set(reader, revision);
  }
}

/**
 * In the order of revisions, each value of a key has one time, and these times are in the order of the writes. As the
 * revisions of a reader rise, it never sees an older value again.
 */
function checkOrder(key: string, sightings: readonly Sighting[], history: readonly Operation[]): void {
  const writes = new Map<string, Operation>();
  for (const one of history)
    if (one.key === key && 'value' in one.call && one.answer !== false) writes.set(one.call.value, one);
  const seen = new Set<string>();
  let before: string | null = null;
  let latest = 0;
  for (const { revision, values } of [...sightings].sort((a, b) => a.revision - b.revision)) {
    const value = values.find(([name]) => name === key)?.[1];
    if (value === undefined || value === before) continue;
    before = value;
    if (value === null) continue;
    const where = `revision ${revision} has ${key}: ${value}`;
    expect(seen.has(value), `${where}, which another value had replaced`).toBe(false);
    seen.add(value);
    const write = writes.get(value);
    expect(write, `${where}, which was never written`).toBeDefined();
    const returned = write!.returned ?? Number.POSITIVE_INFINITY;
    expect(returned, `${where}, after the value of a later write`).toBeGreaterThan(latest);
    latest = Math.max(latest, write!.invoked);
  }
}

/** Several keys are read at one revision. */
function checkPairs(sightings: readonly Sighting[]): void {
  const pairs = sightings.filter(({ values }) => values.length > 1);
  expect(pairs.length).toBeGreaterThan(0);
  for (const { revision, values } of pairs) {
    const [one, two] = pairKeys.map((name) => values.find(([key]) => key === name)![1]);
    expect(one, `the pair at revision ${revision}`).toBe(two);
  }
}

/** Lets clients and threads work while leaders end. */
async function record(cluster: LocalCluster): Promise<{ ofClients: readonly Operation[]; ofThreads: ThreadReport[] }> {
  const { places } = cluster;
  const random = seeded(1);
  const recorder = new Recorder(random);
  const gate = new Gate();
  let pairs = 0;
  const clients = places.flatMap((place, i) => {
    const [pairWriter, ...others] = Array.from({ length: clientsOfNode }, () => new LocalClient(place));
    return [
      gate.loop(() => writePair(recorder, 10 * i, pairWriter!, `p${pairs++}`)),
      ...others.map((client, n) => gate.loop(() => recorder.step(10 * i + n + 1, client))),
    ];
  });
  const readers = places.map((_, i) => new ReadingThread(places, i, random));
  const reports = Promise.all(readers.map((reader) => reader.run(gate)));
  const work = Promise.all([reports, ...clients]);
  work.catch(() => gate.stop());
  try {
    for (let fault = 0; fault < faults && !gate.stopped; fault++) await cluster.replaceLeader(fault % 2 === 1);
    await until(
      'enough reads',
      soak.timeoutMs / 2,
      () => gate.stopped || readers.every(({ steps }) => steps >= minSteps),
    );
  } finally {
    gate.stop();
  }
  await work;
  return { ofClients: recorder.history, ofThreads: await reports };
}

test(
  'while leaders fail, reads on threads are linearizable after atLeast, and monotonic otherwise',
  async () => {
    // The log is short, so that nodes take snapshots while threads read, and load one when they start again.
    cluster = await LocalCluster.start({ snapshotLogBytes: 32_768 });
    const { ofClients, ofThreads } = await record(cluster);
    const sightings = ofThreads.flatMap((report) => report.sightings);
    soak.log(`histories: ${ofClients.length} operations of clients, ${sightings.length} reads on threads`);
    checkRevisions(sightings);
    for (const key of orderedKeys) checkOrder(key, sightings, ofClients);
    checkPairs(sightings);
    const verdict = checkLinearizable([...ofClients, ...ofThreads.flatMap((report) => report.history)]);
    expect(verdict.linearizable ? '' : verdict.story).toBe('');
  },
  soak.timeoutMs,
);
