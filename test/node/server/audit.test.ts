/** The audit trail on each path of a command. Node 2, which is asked, follows. */
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { type FeedPart, putBase, putSegment } from '../../../src/apps/archive/objects.js';
import { openStorage } from '../../../src/apps/archive/storage.js';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import type { Protocol } from '../../../src/testing/sim/client.js';
import { BackupClient } from '../../../tools/sim/backup-client.js';
import { FeedClient } from '../../../tools/sim/feed-client.js';
import { valuesAt } from '../../apps/archive/states.js';
import { Queues } from '../../execution/commands/collections/queues.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';

let cluster: Queues;
let lines: string[];

beforeEach(async () => {
  cluster = await Queues.start('audit', { thresholds: { optimisticKeys: 20, pieceBytes: 500, scriptSteps: 250_000 } });
  await cluster.run('ACL SETUSER ops on >secret ~* &* +@all');
  lines = [];
  cluster.onLine = (_, __, text) => void (/^user .* ran /.test(text) && lines.push(text));
});
afterEach(() => {
  vi.restoreAllMocks();
  cluster.assertHealthy();
});

const send = async (commands: readonly string[], protocol?: Protocol) =>
  cluster.repliesOf(await cluster.block(2, ['AUTH ops secret', ...commands], protocol));
const logged = () =>
  lines.map((line) => line.replace(/^user "ops" at \S+:\d+ ran /, '').replace(/index \d+$/, 'index'));
const lastIndex = () => Number(/log index (\d+)$/.exec(lines.at(-1)!)![1]);
const script = (source: string) => `EVAL ${source.replaceAll(' ', '\t')} 0`;
const flush = "redis.call('flushall')";
const spin = 'for i = 1, 1e6 do end';
const fill = (count: number) => `for i = 1, ${count} do redis.call('set', i, 1) end`;
const library = JSON.stringify(`#!lua name=lib\nredis.register_function('wipe', function() ${flush} end)`);

it.each<[string, string, string[], Protocol?]>([
  ['RESP', 'FLUSHALL', ['flushall async']],
  ['the line protocol', 'FLUSHDB 0', ['FLUSHDB'], 'line'],
  ['a swap', 'SWAPDB 0 1', ['SWAPDB 0 1']],
  ['MULTI', 'FLUSHALL', ['MULTI', 'SET b 1', 'FLUSHALL', 'EXEC']],
  ['a pipeline that blocks', 'FLUSHALL', ['HSET h f v', 'FLUSHALL', 'BLPOP list 0.1']],
  ['a tracking client', 'FLUSHALL', ['CLIENT TRACKING ON NOLOOP', script(flush)]],
  ['a script that then fails', 'FLUSHALL', [script(`${flush} ${flush} error('secret')`)]],
  ['a script on a thread', 'FLUSHALL', [script(`${flush} ${spin}`)]],
  ['a chain', 'FLUSHALL', [script(`${flush} ${spin} ${fill(100)}`)]],
])('the audit log records the log index needed to restore the state from before %s', async (_, command, commands, protocol) => {
  const parts: FeedPart[] = [];
  const feed = new FeedClient(cluster, cluster.node(3), { onMark: (mark, entries) => parts.push({ mark, entries }) });
  await cluster.until(() => parts.length > 0);
  const saver = new BackupClient(cluster, cluster.node(1));
  await cluster.until(() => saver.isOver);
  await cluster.run('SET a kept');
  await send(commands, protocol);
  expect(logged()).toEqual([`${command}: ok, log index`]);
  await cluster.sleep(2_500);
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const archive = { storage: await openStorage(folder), keys: {} };
  await putBase(archive, await saver.backup());
  await putSegment(archive, feed.answer!.cluster!, feed.answer!.after!, parts);
  expect(await valuesAt(archive, { beforeIndex: lastIndex() })).toEqual({ a: 'kept' });
  expect(await cluster.run('EXISTS a')).toBe('(integer) 0');
});

it('the audit log records the database of a FLUSHDB, and flushes made through the client library', async () => {
  await send(['MULTI', 'SELECT 3', 'FLUSHDB', 'FLUSHALL secret', 'EXEC']);
  expect(logged()).toEqual(['FLUSHDB 3: ok, log index', 'FLUSHALL: failed']);
  const db = cluster.db();
  let isDone = false;
  void db.command('FLUSHALL').then(() => {
    isDone = true;
  });
  await cluster.until(() => isDone);
  expect(lines.slice(2)).toEqual([expect.stringMatching(/^user "default" .* FLUSHALL: ok, log index \d+$/)]);
});

it('the audit log records failed commands without their arguments, and nothing for a discarded flush', async () => {
  await send(['SWAPDB 0 secret', 'CONFIG SET requirepass secret', 'FUNCTION LOAD secret', 'CLIENT KILL secret']);
  await send(['MULTI', 'FLUSHALL', 'DISCARD', 'WATCH a', 'SET a 1', 'MULTI', 'FLUSHDB', 'EXEC']);
  expect(logged()).toEqual(
    ['SWAPDB', 'CONFIG SET', 'FUNCTION LOAD', 'CLIENT KILL', 'FLUSHDB 0'].map((name) => `${name}: failed`),
  );
});

it('the audit log first records a timed-out flush as unknown, and adds its log index once it commits', async () => {
  const { links } = (cluster.node(1).running as NodeRuntime).node.replica;
  const { client } = await cluster.block(2, 'AUTH ops secret');
  await cluster.until(() => client.waiting === 0);
  const deliver = links.send.bind(links);
  const cut = vi.spyOn(links, 'send').mockImplementation((message) => void (message.to !== 2 && deliver(message)));
  expect(await client.ask('FLUSHALL')).toMatch(/^UNKNOWN/);
  cut.mockRestore();
  await cluster.until(() => lines.length > 1);
  expect(logged()).toEqual(['FLUSHALL: unknown', 'FLUSHALL: ok, log index']);
});

it('the audit log records FUNCTION changes with their log index', async () => {
  await send([`FUNCTION LOAD ${library}`], 'line');
  expect(lastIndex()).toBe((cluster.node(1).running as NodeRuntime).node.replica.raft!.membership.index);
  await send(['FCALL wipe 0', 'FUNCTION LIST', 'MULTI', 'FUNCTION DELETE lib', 'EXEC', 'FUNCTION FLUSH']);
  expect(logged()).toEqual([
    'FUNCTION LOAD lib: ok, log index',
    'FLUSHALL: ok, log index',
    'FUNCTION DELETE lib: ok, log index',
    'FUNCTION FLUSH: ok',
  ]);
});

it('the audit log records setting changes without their values, and escapes control characters', async () => {
  await send(['CONFIG SET slowlog-max-len 77', 'CLIENT KILL ADDR "a\\n\\u001b[2J\\u007f"', 'SCRIPT FLUSH'], 'line');
  expect(logged()).toEqual([
    'CONFIG SET slowlog-max-len: ok',
    'CLIENT KILL ADDR "a\\n\\u001b[2J\\u007f": ok',
    'SCRIPT FLUSH: ok',
  ]);
});
