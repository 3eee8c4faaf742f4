/** Pins the bytes of peer requests and their answers, which members of different releases exchange. */
import { expect, it, vi } from 'vitest';
import { Peers } from '../../../src/core/replica/peers/peer-requests.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

/** The simulated client splits a command at its spaces. */
const commands = [
  'PUBLISH c m',
  'PUBSUB CHANNELS',
  'PUBSUB NUMSUB c d',
  'CLIENT LIST TYPE master',
  'SLOWLOG RUNNING',
  'SCRIPT KILL',
  'SCAN 12345',
  "FUNCTION LOAD #!lua\tname=l\nredis.register_function('f',function()end)",
  'GET c/k',
  "EVAL for\ti=1,30000\tdo\tredis.call('SET',i,i)end\tredis.call('PUBLISH','c','m') 0",
  'ACL SETUSER u on nopass ~* &* +@all',
];

/** Shows line ends as spaces, and hides random ids, times and binary data. */
const readable = (bytes: Uint8Array): string =>
  Buffer.from(bytes)
    .toString('latin1')
    .replaceAll('\r\n', ' ')
    .replace(/\$\d+ [\d.]{8,}/g, '<id>')
    .replace(/\$\d+ \{"generation".*/, '<libraries>')
    .replace(/(piece <id>(?: \S+){4}) \S+ \S+/, '$1 <time>')
    .replace(/[^ -~].*/s, '…')
    .trimEnd();

it('members exchange the same bytes as the last release', async () => {
  const cluster = new SimCluster('wire', ['wasm', 'wasm', 'wasm'], { caches: ['c/'] });
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  await cluster.sleep(3_000);
  const leader = await cluster.leader();
  const client = cluster.client(cluster.nodes.find((node) => node !== leader)!, 'resp');
  await cluster.client(leader, 'resp').ask('SUBSCRIBE c');
  // The first batch after a subscription is sent twice (src/node/server/pubsub/relay.ts).
  await client.ask('PUBLISH c first');
  const receive = vi.spyOn(Peers.prototype, 'receive');
  for (const line of commands) {
    await client.ask(line);
    await cluster.sleep(100);
  }
  const texts = receive.mock.calls
    .filter(([{ from, to }]) => from === leader.id || to === leader.id)
    .map(([{ bytes }]) => readable(bytes));
  expect(texts.join('\n')).toMatchInlineSnapshot(`
    "*8 $8 messages <id> $1 1 $2 -1 $7 channel $1 c $1 m $1 0
    *1 :1
    *2 $5 names $7 channel
    *1 $1 c
    *4 $6 counts $7 channel $1 c $1 d
    *2 :1 :0
    *2 $7 clients $6 master
    $0
    *2 $7 running $8 requests
    $2 []
    *2 $4 kill $7 scripts
    :0
    *4 $6 cursor $3 own $2 0: $5 12345
    :0
    *3 $9 functions $1 0 <libraries>
    :0
    *5 $4 hits $0  $2 c/ $1 0 $1 1
    :0
    *4 $7 reserve $4 take <id> $1 1
    :1
    *9 $7 reserve $4 keys <id> $1 1 <id> $4 2001 $1 0 $16008 …
    :5
    *9 $7 reserve $4 keys <id> $1 1 <id> $5 30000 $1 0 $240000 …
    :5
    *8 $7 reserve $5 piece <id> $1 1 $1 0 <time> $0  $679696 …
    :0
    *4 $7 reserve $3 end <id> $1 1
    *8 $8 messages <id> $1 2 $2 -1 $7 channel $1 c $1 m $1 0
    :0
    *1 :1
    *2 $7 cluster $80 @cluster {"request":"user","name":"u","rules":["on","nopass","~*","&*","+@all"]}
    $23 {"done":true,"index":8}
    *2 $5 users $1 8
    :1"
  `);
});
