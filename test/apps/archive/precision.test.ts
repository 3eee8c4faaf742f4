/** `--until` restores every write that was acknowledged by a date, and none that was sent after it. */
import { expect, it, onTestFinished } from 'vitest';
import { openMoment } from '../../../src/apps/archive/moment.js';
import { type FeedPart, putBase, putSegment } from '../../../src/apps/archive/objects.js';
import { openStorage } from '../../../src/apps/archive/storage.js';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { RECORD_HEADER_BYTES, readHeader } from '../../../src/core/log/record.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { BackupClient } from '../../../tools/sim/backup-client.js';
import { FeedClient } from '../../../tools/sim/feed-client.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { valuesAt } from './states.js';

/** These take the two paths to the log: a node encodes `INCR` itself, and the leader computes a script in a round. */
const increments = ['INCR n', "EVAL return\tredis.call('INCR','n') 0"];

interface Write {
  readonly sentMs: number;
  acknowledgedMs: number;
}

async function emptyArchive() {
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const archive = { storage: await openStorage(folder), keys: {} };
  const countAt = async (until: number): Promise<number> => Number((await valuesAt(archive, { until })).n ?? 0);
  return { archive, countAt };
}

/**
 * Archives 40 increments of the key `n`, with the dates at which each was sent and acknowledged. Before each, the clock
 * is set back by 1 ms, so the wall clock of entries is ahead of it by every amount that is possible.
 */
async function record(options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster('precision', ['wasm'], options);
  cluster.startAll();
  const node = await cluster.leader();
  const parts: FeedPart[] = [];
  const feed = new FeedClient(cluster, node, { onMark: (mark, entries) => parts.push({ mark, entries }) });
  await cluster.until(() => parts.length > 0);
  const saver = new BackupClient(cluster, node);
  await cluster.until(() => saver.isOver);

  const client = cluster.client(node, 'resp');
  const writes: Write[] = [];
  for (let n = 1; n <= 40; n++) {
    await cluster.sleep(20.3);
    node.host.jump(-1);
    const sentMs = node.host.clock.wall();
    expect(await client.ask(increments[n % 2]!)).toMatch(new RegExp(`\\b${n}$`));
    writes.push({ sentMs, acknowledgedMs: node.host.clock.wall() });
  }
  await cluster.sleep(2_500);

  const { archive, countAt } = await emptyArchive();
  await putBase(archive, await saver.backup());
  await putSegment(archive, feed.answer!.cluster!, feed.answer!.after!, parts);
  return { archive, writes, countAt, entries: parts.flatMap(({ entries }) => entries) };
}

it('timestamps each write between its request and its reply', async () => {
  const { writes, countAt } = await record();
  for (const [before, { sentMs, acknowledgedMs }] of writes.entries())
    expect([await countAt(sentMs - 1), await countAt(acknowledgedMs)]).toEqual([before, before + 1]);
});

it('a state restored up to a log entry is dated by the last write that it contains', async () => {
  const { archive, writes, entries } = await record();
  const written = entries.filter((entry) => entry.length > RECORD_HEADER_BYTES).slice(-writes.length);
  for (const [at, { sentMs, acknowledgedMs }] of writes.entries()) {
    const { header } = await openMoment(archive, { beforeIndex: readHeader(written[at]!).index + 1 }, () => {});
    expect(header.savedMs).toBeGreaterThanOrEqual(sentMs);
    expect(header.savedMs).toBeLessThanOrEqual(acknowledgedMs);
  }
});

it.each([
  'leader',
  'follower',
])('the timestamp of a base backup matches its contents if a %s sends it during writes', async (role) => {
  const cluster = new SimCluster('bases', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const leader = await cluster.leader();
  const sender = role === 'leader' ? leader : cluster.nodes.find((node) => node !== leader)!;
  const client = cluster.client(leader, 'resp');
  const writes: Write[] = [];
  const keepWriting = (): void => {
    const write = { sentMs: leader.host.clock.wall(), acknowledgedMs: Infinity };
    writes.push(write);
    client.send('INCR n', () => {
      write.acknowledgedMs = leader.host.clock.wall();
      keepWriting();
    });
  };
  keepWriting();
  for (let base = 0; base < 60; base++) {
    await cluster.sleep(20.3);
    const saver = new BackupClient(cluster, sender);
    await cluster.until(() => saver.isOver);
    const { archive, countAt } = await emptyArchive();
    const { dateMs } = await putBase(archive, await saver.backup());
    const count = await countAt(dateMs);
    expect(count).toBeGreaterThanOrEqual(writes.filter(({ acknowledgedMs }) => acknowledgedMs < dateMs).length);
    expect(count).toBeLessThanOrEqual(writes.filter(({ sentMs }) => sentMs <= dateMs).length);
  }
  expect(writes.length).toBeGreaterThan(1_000);
});
