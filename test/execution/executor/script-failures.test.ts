/** A request that fails harms no other request of its round, and stops no node. */
import { beforeAll, describe, expect, it } from 'vitest';
import { versions } from '../../../src/core/store/store.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';

const script = (source: string, ...keys: readonly string[]) =>
  ['EVAL', source.replaceAll(' ', '\t'), keys.length, ...keys].join(' ');
const incr = (key: string) => script("return redis.call('incr', KEYS[1])", key);

/** Starts three nodes, of which the first has the given store and leads. */
async function ledBy(store: 'js' | 'wasm'): Promise<SimCluster> {
  const cluster = new SimCluster(`failures ${store}`, [store, 'wasm', 'wasm'], {
    memoryLimitBytes: 8 * 1024 ** 2,
    scriptTimeoutMs: 5_000,
  });
  for (const node of cluster.nodes) cluster.start(node, node.id === 1 ? {} : { electionMs: [20_000, 30_000] });
  while (!(await cluster.ask(cluster.node(2), 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
    await cluster.sleep(50);
  expect((await cluster.leader()).id).toBe(1);
  return cluster;
}

/** Sends lines at once on a new connection. */
function pipeline(cluster: SimCluster, node: SimNode, lines: readonly string[]) {
  const client = cluster.client(node, 'resp');
  return Promise.all(lines.map((line) => client.ask(line)));
}

/** Each script follows a write. As in Redis, that write stays after an error of Lua, but not after a limit. */
const failures: readonly (readonly [what: string, source: string, error: RegExp, isKept: boolean])[] = [
  ['raises an error', "error('no')", /^ERR .*no/, true],
  ['calls an unknown command', "redis.call('nothing')", /Unknown Redis command/, true],
  ['sets a global', 'leak = 1', /readonly table/, true],
  ['changes a library', 'string.rep = nil', /readonly table/, true],
  ['writes too long a value', "redis.call('set', 'v', ('x'):rep(2^20 + 1))", /the limit is 1048576/, true],
  ['writes too long a key', "redis.call('set', ('k'):rep(2^16 + 1), 1)", /the limit is 65536/, false],
  ['sets a deadline out of range', "redis.call('set', 'v', 1, 'px', '9223372036854775807')", /invalid expire/, true],
  ['doubles a string for ever', "local s = 'x' while true do s = s .. s end", /not enough memory/, true],
  ['recurses for ever', 'local function f() return 1 + f() end f()', /stack overflow/, true],
  ['does not compile', 'end', /^ERR Error compiling script/, false],
  ['loops', "while true do string.rep('x', 16e6) end", /^ERR the script took more than 5000 ms/, false],
  [
    'returns too much',
    "local s = ('x'):rep(9e6) s = {s, s, s, s, s, s} return {s, s, s, s, s}",
    /^ERR reply of more than/,
    false,
  ],
  [
    'writes more than its cluster allows',
    "for i = 1, 20 do redis.call('setrange', 'big' .. i, 1048000, 'x') end",
    /^ERR too-large /,
    false,
  ],
];

describe.each(['wasm', 'js'] as const)('under a leader with the store %s', (store) => {
  let cluster: SimCluster;
  beforeAll(async () => {
    cluster = await ledBy(store);
  });

  it.each(failures)('a script that %s fails without affecting other requests', async (what, source, error, isKept) => {
    const name = what.replaceAll(' ', '-');
    const [own, others] = [`own-${name}`, `others-${name}`];
    const bad = script(`redis.call('incrby', KEYS[1], 10) ${source}`, own);
    const [replies, ...beside] = await Promise.all([
      pipeline(cluster, cluster.node(2), [incr(own), bad, incr(own), `GET ${own}`]),
      ...[2, 3].map((id) => pipeline(cluster, cluster.node(id), [incr(others), incr(others)])),
    ]);
    const last = isKept ? 12 : 2;
    expect(replies).toEqual(['(integer) 1', expect.stringMatching(error), `(integer) ${last}`, `"${last}"`]);
    expect(beside.flat().sort()).toEqual([1, 2, 3, 4].map((n) => `(integer) ${n}`));
    cluster.assertHealthy();
  });

  it('a script sees no state from the previous run', async () => {
    const source =
      "redis.call('incr', 'runs') local text = cjson.encode(1/3) cjson.encode_number_precision(2) return text";
    const replies = await pipeline(cluster, cluster.node(2), [script(source), script(source)]);
    expect(replies).toEqual(['"0.33333333333333"', '"0.33333333333333"']);
  });

  it('errors for wrong arguments keep their position among the replies', async () => {
    const lines = ['EVAL return(1) 2 k', 'EVAL return(1) x', 'EVALSHA 0 0', 'RENAME none k', 'INCRBYFLOAT k x'];
    const replies = await pipeline(cluster, cluster.node(2), [incr('places'), ...lines, incr('places')]);
    expect(replies).toEqual([
      '(integer) 1',
      "ERR Number of keys can't be greater than number of args",
      'ERR value is not an integer or out of range',
      'ERR NOSCRIPT No matching script. Please use EVAL.',
      'ERR no such key',
      'ERR value is not a valid float',
      '(integer) 2',
    ]);
  });

  it('on full disks, scripts can read and delete, even between refused scripts', async () => {
    const call = (words: string) => script(`return redis.call(${words})`);
    await pipeline(cluster, cluster.node(2), ['MSET a 1 b 2']);
    for (const node of cluster.nodes) node.disk.capacity = 0;
    await cluster.sleep(2_000);
    const lines = ["'set', 'c', 3", "'get', 'a'", "'del', 'a'", "'incr', 'b'", "'get', 'b'", "'del', 'a', 'b', 'c'"];
    const full = expect.stringMatching(/^ERR MISCONF /);
    const replies = await pipeline(cluster, cluster.node(2), lines.map(call));
    expect(replies).toEqual([full, '"1"', '(integer) 1', full, '"2"', '(integer) 1']);
    for (const node of cluster.nodes) node.disk.capacity = Number.POSITIVE_INFINITY;
    await cluster.sleep(5_000);
    expect(await pipeline(cluster, cluster.node(3), [incr('c')])).toEqual(['(integer) 1']);
    cluster.assertHealthy();
  });
});
