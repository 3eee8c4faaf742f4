import { expect, it } from 'vitest';
import { SimCluster } from '../../src/sim/cluster.js';
import type { StoreOptions } from '../../src/store/store.js';
import { WasmStore } from '../../src/store/wasm-store.js';

it('refuses write commands that a leader on an older version does not support, and runs the rest of the pipeline', async () => {
  const makeStore = (options: StoreOptions) =>
    Object.assign(new WasmStore(options), { versions: { oldest: 1, newest: 8 } });
  const cluster = new SimCluster('newer', ['wasm', 'wasm', 'wasm'], { makeStore });
  cluster.startAll();
  const node = await cluster.leader();
  await cluster.ask(node, 'HSET h f v');
  const refusal = expect.stringMatching(
    /^ERR unsupported this [A-Z]+ needs data version 10; nothing was done, upgrade/,
  );
  const client = cluster.client(node, 'line');
  for (const write of ['GEOADD g 1 1 m', 'HGETDEL h FIELDS 1 f', 'MOVE h 1', 'SWAPDB 0 1']) {
    const lines = ['ZADD g 1 m', write, 'GEODIST g m m', 'ZREM g m'];
    expect(await Promise.all(lines.map((line) => client.ask(line)))).toEqual([
      '(integer) 1',
      refusal,
      '"0.0000"',
      '(integer) 1',
    ]);
  }
  const resp = cluster.client(node, 'resp');
  for (const line of ['MULTI', 'DEL h', 'GEOPOS g m']) await resp.ask(line);
  expect(await resp.ask('EXEC')).toContain('GEOPOS needs data version 10');
  expect(await resp.ask('FCALL f 0')).toContain('FCALL needs data version 11');
  expect(await resp.ask('FUNCTION FLUSH')).toContain('needs data version 11');
  for (const line of ['INFO server', 'EVAL return(redis.REDIS_VERSION) 0'])
    expect(await resp.ask(line)).toContain('7.0.15');
  expect(await client.ask('HGET h f')).toBe('"v"');
  expect(await client.ask('GEODIST g m m yards')).toMatch(/^ERR \w+ unsupported unit/);
});
