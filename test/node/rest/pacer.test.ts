/** A long response while the listener accepts one connection per event loop iteration, on a simulated clock. */
import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { Link } from '../../../src/node/rest/link.js';
import { maxPauseAccepts, maxPauseMs, Pacer } from '../../../src/node/rest/pacer.js';
import { ResponseWriter } from '../../../src/node/rest/response-writer.js';
import { UnreadOutput } from '../../../src/node/server/clients/unread.js';
import { fake } from '../../support/fake.js';

const sliceCount = 4;
/** Long enough for the writer to yield after it. */
const slice = 'v'.repeat(200_000);

function newWriter(pacer: Pacer, link: Link, onWrite = (): unknown => undefined): ResponseWriter {
  function write(_text: string, _encoding: string, done?: (error: null) => void): boolean {
    onWrite();
    done!(null);
    return true;
  }
  const client = { pacer, session: { link }, allowTimeFor() {} };
  return new ResponseWriter(fake(client), fake({ headersSent: true, write }), undefined);
}

/** Returns the iteration in which each slice is written. */
async function iterationsOfWrites(queuedConnections: number, iterationMs = 1): Promise<number[]> {
  let iteration = 0;
  const iterations: number[] = [];
  const pacer = new Pacer(() => iteration * iterationMs);
  const writer = newWriter(pacer, new Link('client', fake({})), () => iterations.push(iteration));
  async function listen(): Promise<void> {
    while (iterations.length < sliceCount) {
      await setImmediate();
      if (iteration++ < queuedConnections) pacer.onAccept();
    }
  }
  const listening = listen();
  for (let n = 0; n < sliceCount; n++) {
    writer.add(slice);
    await writer.flush();
  }
  await listening;
  return iterations;
}

it('a long response advances in every iteration while no connection arrives', async () => {
  expect(await iterationsOfWrites(0)).toEqual([0, 1, 2, 3]);
});

it('a long response pauses until a burst of connections is accepted', async () => {
  expect(await iterationsOfWrites(20)).toEqual([0, 21, 22, 23]);
});

it('a steady stream of connections does not starve a long response', async () => {
  expect(await iterationsOfWrites(Number.POSITIVE_INFINITY)).toEqual(
    [0, 1, 2, 3].map((n) => n * (maxPauseAccepts + 1)),
  );
  expect(await iterationsOfWrites(Number.POSITIVE_INFINITY, maxPauseMs / 2)).toEqual([0, 3, 6, 9]);
});

it('a pause does not count against the reader', async () => {
  const [pacer, link] = [new Pacer(() => 0), new Link('client', fake({}))];
  const unread = new UnreadOutput(fake({ socket: link }), fake({ pools: {} }), () => {});
  link.writeLatin1(slice);
  const writer = newWriter(pacer, link);
  writer.add(slice);
  const flushed = writer.flush();
  await setImmediate();
  expect(unread.isAwaited()).toBe(false);
  await flushed;
  expect(unread.isAwaited()).toBe(true);
});

it('the time that other responses spend writing does not shorten the pause', async () => {
  let [now, resumedCount] = [0, 0];
  const pacer = new Pacer(() => now);
  const responses = Array.from({ length: 3 }, async () => {
    now += 2 * maxPauseMs;
    await pacer.pause();
    resumedCount++;
  });
  for (let n = 0; n < 20; n++) {
    pacer.onAccept();
    await setImmediate();
  }
  expect(resumedCount).toBe(0);
  await Promise.all(responses);
});
