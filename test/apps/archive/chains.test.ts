/** A chain of entries is restored whole or not at all, also if a change of the leader has interrupted it. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { type FeedPart, putBase, putSegment } from '../../../src/apps/archive/objects.js';
import { openStorage } from '../../../src/apps/archive/storage.js';
import { RECORD_HEADER_BYTES, readHeader } from '../../../src/core/log/record.js';
import { piecesAfter } from '../../../src/core/store/rounds.js';
import { EntryType } from '../../../src/core/store/store.js';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { BackupClient } from '../../../tools/sim/backup-client.js';
import { FeedClient } from '../../../tools/sim/feed-client.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { valuesAt } from './states.js';

const keys = 60;
const fill = (value: string): string =>
  `EVAL ${`for i = 1, ${keys} do redis.call('SET', 'key' .. i, ARGV[1]) end return 1`.replaceAll(' ', '\t')} 0 ${value}`;
const replicaOf = (node: SimNode) => (node.running as NodeRuntime).node.replica;
const logOf = (node: SimNode) => replicaOf(node).log;

it('never restores a partial chain of entries', async () => {
  const thresholds = { optimisticKeys: 20, roundBytes: 400, pieceBytes: 50, scriptSteps: 250_000 };
  const cluster = new SimCluster('chains', ['wasm', 'wasm', 'wasm'], { thresholds, appendBytes: 1 });
  cluster.startAll();
  const leader = await cluster.leader();
  const others = cluster.nodes.filter((node) => node !== leader);
  await cluster.sleep(2_000);
  expect(await cluster.client(leader, 'resp').ask(fill('first'))).toMatch(/1$/);
  const parts: FeedPart[] = [];
  const onMark = (mark: FeedPart['mark'], entries: FeedPart['entries']) => parts.push({ mark, entries });
  const feed = new FeedClient(cluster, others[0]!, { onMark });
  await cluster.until(() => parts.length > 0);
  const saver = new BackupClient(cluster, leader);
  await cluster.until(() => saver.isOver);

  const before = logOf(leader).lastIndex();
  const { links } = replicaOf(leader);
  const send = links.send.bind(links);
  vi.spyOn(links, 'send').mockImplementation((message) => {
    const isLost = message.type === 'append' && message.entries.some(({ index }) => index > before + 5);
    if (!isLost) send(message);
  });
  cluster.client(leader, 'resp').send(fill('interrupted'), () => {});
  await cluster.until(() => others.some((node) => logOf(node).lastIndex() > before + 3));
  cluster.partition(leader);
  cluster.powerOff(leader);
  await cluster.sleep(3_000);
  expect(await cluster.client(others[0]!, 'resp').ask(fill('last'))).toMatch(/1$/);
  await cluster.sleep(2_500);

  const entries = parts.flatMap((part) => part.entries);
  const isInterrupted = (entry: Uint8Array) =>
    readHeader(entry).type === EntryType.noop && entry.length > RECORD_HEADER_BYTES;
  expect(entries.filter(isInterrupted)).toHaveLength(1);
  const chain = entries.find((entry) => piecesAfter(entry) > 0)!;
  const [first, last] = [readHeader(chain).index, readHeader(chain).index + piecesAfter(chain)];
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const archive = { storage: await openStorage(folder), keys: {} };
  await putBase(archive, await saver.backup());
  await putSegment(archive, feed.answer!.cluster!, feed.answer!.after!, parts);
  for (const beforeIndex of [before + 4, first, first + 2, last, last + 1])
    expect(Object.values(await valuesAt(archive, { beforeIndex }))).toEqual(
      Array(keys).fill(beforeIndex > last ? 'last' : 'first'),
    );
});
