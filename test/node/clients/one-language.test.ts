/** The commands of Redis on the line protocol, on the nodes of a simulated cluster. */
import { beforeAll, expect, it } from 'vitest';
import { redisOnLine } from '../../../src/protocol/line-commands.js';
import { SimCluster } from '../../../src/sim/cluster.js';
import { versions } from '../../../src/store/store.js';
import { all } from '../../support/snapshots.js';

const cluster = new SimCluster('one language', ['wasm', 'wasm', 'js']);
const send = (id: number, ...lines: readonly string[]) => all(cluster, cluster.client(cluster.node(id)), lines);

beforeAll(async () => {
  cluster.startAll();
  for (const node of cluster.nodes)
    while (!(await cluster.ask(node, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
      await cluster.sleep(50);
});

it('answers them in order among the commands of the line protocol, which keep their meaning', async () => {
  const script = `EVAL "return {redis.call('DECR', KEYS[1]), ARGV}" 1 a x y`;
  expect(
    await send(
      1,
      'MSET a 1 b 2',
      script,
      'INCR a 5',
      'rename a c',
      'TYPE c',
      'KEYS c',
      'SCAN 0 MATCH c*',
      'RENAME a c',
    ),
  ).toEqual(['OK', '[0,["x","y"]]', '(integer) 5', 'OK', '"string"', '["c"]', '["0",["c"]]', 'ERR failed no such key']);
});

it('answers those about the node and messages', async () => {
  const subscriber = cluster.client(cluster.node(2), 'resp');
  await subscriber.ask('SUBSCRIBE news');
  expect(await send(1, 'PUBLISH news 1', 'PUBLISH other 2', 'INFO server', 'TIME', 'ECHO "a b"', 'SELECT 0')).toEqual([
    '(integer) 1',
    '(integer) 0',
    expect.stringMatching(/^"# Server\\r\\n/),
    expect.stringMatching(/^\["\d+","\d+"]$/),
    '"a b"',
    'OK',
  ]);
  subscriber.close();
});

it('has a reply of one line to every one, and none with --store js', async () => {
  const lines = [...redisOnLine.values()].map(({ name, min }) => name + ' 1'.repeat(min));
  for (const [i, reply] of (await send(2, ...lines)).entries())
    expect(reply, lines[i]).toMatch(/^([A-Z]+|\(nil\)|\(integer\) -?\d+|["[{].*|ERR (syntax|failed|no-script) .*)$/);
  for (const reply of await send(3, ...lines)) expect(reply).toMatch(/^ERR unsupported this node runs with --store js/);
});

it('follows REPLIES', async () => {
  const replies = await send(1, 'ECHO "\\t"', 'REPLIES RAW', 'EVAL "return {{ARGV[1]}}" 0 "\\t\\n"');
  expect(replies).toEqual(['"\\t"', 'OK', '[["\t\\n"]]']);
});

it('checks the permissions of the user', async () => {
  expect(await send(1, 'ACL SETUSER app on >secret ~app:* &app:* +@all -@admin')).toEqual(['OK']);
  const denied = ['MSET app:a 1 b 2', 'PUBLISH news 1', 'CONFIG GET *', 'ACL LIST'];
  expect(await send(1, 'AUTH app secret', 'MSET app:a 1', 'SCAN 0', ...denied)).toEqual([
    'OK',
    'OK',
    '["0",["app:a"]]',
    'ERR denied this user may not do that with one of the keys',
    'ERR denied this user may not use this channel',
    'ERR denied this user may not run "CONFIG"',
    expect.stringMatching(/^ERR denied /),
  ]);
});
