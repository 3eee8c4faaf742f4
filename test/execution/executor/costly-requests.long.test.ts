/**
 * Requests whose work could grow faster than their size. These tests count the processor time of the longest event of
 * a simulated node, which a busy machine does not add to. A quadratic algorithm takes several times the limit.
 */
import { beforeAll, expect, it } from 'vitest';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { all } from '../../support/snapshots.js';

const cluster = new SimCluster('costly requests', ['wasm']);
const connect = () => cluster.client(cluster.node(1), 'resp');
const a = (length: number) => 'a'.repeat(length);
const times = (count: number, word: (i: number) => string) => Array.from({ length: count }, (_, i) => word(i));
const longNames = (count: number) => times(count, (i) => a(16_400) + (1_000 + i)).join(' ');

/** The replies to commands, none of whose events may take long. */
async function replies(...commands: readonly string[]): Promise<readonly (string | undefined)[]> {
  const client = connect();
  const found: (string | undefined)[] = [];
  for (const command of commands) client.send(command, (reply) => found.push(reply));
  let [longestMs, since] = [0, process.cpuUsage()];
  await cluster.until(() => {
    longestMs = Math.max(longestMs, process.cpuUsage(since).user / 1_000);
    since = process.cpuUsage();
    return found.length === commands.length;
  });
  client.close();
  expect(longestMs).toBeLessThan(1_000);
  return found;
}

beforeAll(async () => {
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  await all(cluster, connect(), [
    ...times(4, (i) => `SET ${a(16_384)}${i} 1`),
    ...times(1_000, (i) => `SET key:${i} 1`),
  ]);
});

it.each([
  ['a long suffix', `*${a(8_192)}b`],
  ['a long part between stars', `*${a(8_192)}b*`],
  ['a long set', `*[${'Z'.repeat(16_384)}]`],
])('no command stalls the node on a pattern with %s', async (_, pattern) => {
  expect(await replies(`KEYS ${pattern}`, `SCAN 0 COUNT 2000 MATCH ${pattern}`)).toEqual([
    '[]',
    JSON.stringify(['"0"', '[]']),
  ]);
  expect(await replies(`EVAL return(redis.call('keys',ARGV[1])) 0 ${pattern}`)).toEqual(['[]']);
  expect((await replies('MULTI', `KEYS ${pattern}`, 'EXEC'))[2]).toBe('["[]"]');
  const subscriber = connect();
  await subscriber.ask(`SUBSCRIBE ${a(16_384)}x`);
  await subscriber.ask(`PSUBSCRIBE ${pattern}`);
  expect(await replies(`PUBLISH ${a(16_384)} m`, `PUBSUB CHANNELS ${pattern}`)).toEqual(['(integer) 0', '[]']);
  subscriber.close();
});

it('COMMAND LIST and CONFIG GET handle a pattern with a 1 MB character class', async () => {
  const pattern = `*[${'0'.repeat(1_000_000)}]`;
  expect(await replies(`COMMAND LIST FILTERBY PATTERN ${pattern}`, `CONFIG GET ${pattern}`)).toEqual(['[]', '[]']);
});

it('every command that takes a pattern refuses one above the complexity limit', async () => {
  const pattern = `*${'a?'.repeat(4_096)}b*`;
  const commands = ['KEYS', 'SCAN 0 MATCH', 'PSUBSCRIBE fine', 'PUBSUB CHANNELS', 'COMMAND LIST FILTERBY PATTERN'];
  for (const command of [...commands, 'CONFIG GET', "EVAL return(redis.call('keys',ARGV[1])) 0"])
    expect((await replies(`${command} ${pattern}`))[0], command).toMatch(/^ERR pattern too complex: .* 256 bytes/);
});

it('a script lists a prefix of 65,000 0xff bytes without stalling the node', async () => {
  expect(await replies("EVAL return(redis.call('keys',('\\255'):rep(65000)..'a*')) 0")).toEqual(['[]']);
});

it('COMMAND INFO limits its reply if a command name is repeated very often', async () => {
  expect((await replies(`COMMAND INFO${' client'.repeat(20_000)}`))[0]).toMatch(/^ERR reply of more than 2000 /);
});

it("very long names, which collide in V8's hash tables, are refused or never put in a Set", async () => {
  const names = longNames(480);
  expect(await replies(`SUBSCRIBE ${names}`, `EVAL return 480 ${names}`, `COMMAND DOCS ${names}`)).toEqual([
    expect.stringMatching(/^ERR at most 16 channel subscriptions of a node may be longer than 16383 bytes/),
    expect.stringMatching(/^ERR at most 128 keys of a script or EXEC may be longer than 16383 bytes/),
    '[]',
  ]);
});

it('published messages keep their order when pattern matching spans several event loop iterations', async () => {
  const [idle, subscriber] = [connect(), connect()];
  await all(
    cluster,
    idle,
    times(300, (i) => `PSUBSCRIBE *${'a?'.repeat(100)}b${i}*`),
  );
  await subscriber.ask('PSUBSCRIBE *');
  subscriber.pause();
  const publishes = times(6, (i) => `PUBLISH ${i % 2 === 0 ? a(10_000) : 'short'} ${i}`);
  expect(await replies(...publishes)).toEqual(times(6, () => '(integer) 1'));
  // The client takes the messages for the replies to these commands.
  const heard = all(
    cluster,
    subscriber,
    times(6, () => 'PING'),
  );
  subscriber.resume();
  expect((await heard).map((message) => /(\d+)\W*$/.exec(message!)![1])).toEqual(times(6, String));
  for (const client of [idle, subscriber]) client.close();
});

it('PSUBSCRIBE refuses more than 1 MiB of patterns with character classes, and keeps long patterns uncompiled', async () => {
  const patterns = (count: number) => times(count, (i) => `${i}${'[a]'.repeat(5_000)}`).join(' ');
  expect((await replies(`PSUBSCRIBE ${patterns(500)}`))[0]).toMatch(/^ERR the patterns with \[ .* several commands$/);
  const subscriber = connect();
  await subscriber.ask(`PSUBSCRIBE ${patterns(1)}`);
  expect(await replies(`PUBLISH 0${a(5_000)} m`, `PUBLISH 0${a(4_999)}b m`)).toEqual(['(integer) 1', '(integer) 0']);
  subscriber.close();
});

it('WATCH does not compare each of many long keys with all others', async () => {
  const names = (from: number) => times(490, (i) => `${a(16_000)}${from + i}${a(16)}`).join(' ');
  expect(await replies(`WATCH ${names(1_000)}`, `WATCH ${names(2_000)}`)).toEqual(['OK', 'OK']);
});
