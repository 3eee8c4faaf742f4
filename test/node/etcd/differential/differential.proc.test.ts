/** One short sequence, whose seed the release check draws. differential.long.test.ts has the others. */
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { Pair, revisionOf } from './pair.js';
import { runSequence } from './sequence.js';

let pair: Pair;

beforeAll(async () => {
  pair = await Pair.start();
  return () => pair.stop();
});

it('watches from the revision of its first read, as Patroni does', async () => {
  await pair.both(async (side) => {
    const start_revision = `${revisionOf(await side.send({ call: 'KV/Range', body: { key: 'a' } }))}`;
    const stream = side.client().stream('Watch/Watch');
    onTestFinished(stream.close);
    stream.write({ create_request: side.resolve({ key: 'a', start_revision }) });
    await stream.next();
    await side.send({ call: 'KV/Put', body: { key: 'a' } });
    expect(await stream.next()).toMatchObject({ canceled: false, events: [{ kv: { version: '1' } }] });
  });
});

const seed = Number(process.env.ETCD_SEED ?? 0);

it(`answers a random sequence as etcd 3.5 does: seed ${seed}`, () => runSequence(pair, seed, 600));
