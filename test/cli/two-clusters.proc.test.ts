/** DISTRIBUTED_ADDRESSES and DISTRIBUTED_AT mean the same to the CLI and to `connect`. */
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { connect } from '../../src/client/db/connect.js';
import { Cluster, type NodePlace, runProgram } from '../support/cluster.js';
import { exchange } from '../support/line-client.js';

let clusters: Cluster[];
let prod: NodePlace;
let local: NodePlace;
beforeAll(async () => {
  clusters = await Promise.all([1, 2].map(() => Cluster.start({ size: 1, args: ['--no-warm-up'] })));
  prod = clusters[0]!.node(1);
  local = clusters[1]!.node(1);
});
afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));
afterEach(() => void vi.unstubAllEnvs());

/** The value of the key in `prod` and in `local`. */
const values = (key: string) =>
  Promise.all([prod, local].map(async ({ port }) => (await exchange(port, [`GET ${key}\n`])).text.trim()));

async function setByClient(key: string, env: Record<string, string>): Promise<void> {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  const db = connect();
  await db.set(key, 'v').finally(() => db.close());
}

it.each([
  'DISTRIBUTED_ADDRESSES',
  'DISTRIBUTED_AT',
])('%s comes before a local cluster, and after flags', async (name) => {
  const env = { [name]: prod.address, DISTRIBUTED_DATA_DIR: local.directory };
  await runProgram(['set', name, 'cli'], { env });
  await runProgram(['set', name, 'flag', '--data-dir', local.directory], { env });
  await setByClient(`${name}/client`, env);
  expect([...(await values(name)), ...(await values(`${name}/client`))]).toEqual(['"cli"', '"flag"', '"v"', '(nil)']);
  expect((await runProgram(['status', '--data-dir', local.directory], { env })).stdout).toContain(local.address);
});

it('both may name one cluster by different addresses', async () => {
  const env = { DISTRIBUTED_ADDRESSES: prod.address, DISTRIBUTED_AT: `localhost:${prod.port}` };
  expect(await runProgram(['set', 'same', 'cli'], { env })).toMatchObject({ code: 0 });
  await setByClient('same', env);
  expect(await values('same')).toEqual(['"v"', '(nil)']);
});

it('nothing is written if they reach different clusters', async () => {
  const env = { DISTRIBUTED_ADDRESSES: prod.address, DISTRIBUTED_AT: local.address };
  const { code, stderr } = await runProgram(['set', 'split', 'cli'], { env });
  expect([code, stderr]).toEqual([2, expect.stringContaining('reach different clusters')]);
  await expect(setByClient('split', env)).rejects.toThrow('reach different clusters');
  expect(await values('split')).toEqual(['(nil)', '(nil)']);
  expect(await runProgram(['set', 'split', 'cli', '--at', prod.address], { env })).toMatchObject({ code: 0 });
});
