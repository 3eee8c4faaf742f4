/** A node never starts a new cluster by accident. */
import { mkdirSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { freePort, hangMs, Program, removeDirectory, temporaryDirectory, until } from '../support/cluster.js';

/** Returns a function that runs the program in a new directory until it is ready or has ended. */
async function place() {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  const port = `${await freePort()}`;
  const logs: string[] = [];
  const start = async (env: Record<string, string>, args: readonly string[] = ['--port', port]) => {
    const run = new Program(args, { cwd, env: { ...env, DISTRIBUTED_LOG_LEVEL: 'info' } });
    await until(
      'it is ready or has ended',
      hangMs,
      () => run.exit !== undefined || run.stderr.includes('leader of term'),
    );
    const outcome = run.exit ? `${run.exit.code} ${run.stderr}` : 'ready';
    logs.push(run.stderr);
    run.signal('SIGTERM');
    await run.exited;
    return outcome;
  };
  return { cwd, port, start, logs };
}

it.each([
  ['DISTRIBUTED_DATA_DIR', '', /DISTRIBUTED_DATA_DIR is empty/],
  ['DISTRIBUTED_PEERS', '', /DISTRIBUTED_PEERS is empty/],
  ['DISTRIBUTED_JOIN', '', /DISTRIBUTED_JOIN is empty/],
  ['DISTRIBUTED_ID', '', /DISTRIBUTED_ID is empty/],
  ['DISTRIBUTED_DATA_DIR', '"/vol"', /the data directory .* has a quote/],
  ['DISTRIBUTED_CACHE', '"pages/,api/"', /the cache prefix .* has a quote/],
  ['DISTRIBUTED_DATADIR', 'vol', /rename it to DISTRIBUTED_DATA_DIR,/],
  ['DISTRIBUTED_DATA_PATH', 'vol', /rename it to DISTRIBUTED_DATA_DIR,/],
  ['distributed_data_dir', 'vol', /rename it to DISTRIBUTED_DATA_DIR,/],
  ['DISTRIBUTE_JOIN', 'a:1', /rename it to DISTRIBUTED_JOIN,/],
  ['DISTRIBUTED_PEER', '1=a:1', /rename it to DISTRIBUTED_PEERS,/],
])('a new node refuses %s=%s, and creates nothing', async (name, value, reason) => {
  const { cwd, start } = await place();
  expect(await start({ [name]: value })).toMatch(new RegExp(`^2 .*${reason.source}`));
  expect(readdirSync(cwd)).toEqual([]);
});

it('a node with data starts despite empty members and quotes, but not with an empty directory variable', async () => {
  const { cwd, start } = await place();
  expect(await start({})).toBe('ready');
  expect(await start({ DISTRIBUTED_DATA_DIR: '' })).toMatch(/^2 .*is empty.*the data is in .*node-1: unset/);
  expect(await start({ DISTRIBUTED_DATADIR: 'vol' })).toMatch(/^2 .*is unknown; the data is in .*node-1: unset/);
  expect(await start({ DISTRIBUTED_DATA_DIR: 'data' })).toMatch(/^2 .*node-1 has that of node 1; to use it, make/);
  renameSync(join(cwd, 'data/node-1'), join(cwd, '"vol"'));
  expect(await start({ DISTRIBUTED_DATA_DIR: '"vol"', DISTRIBUTED_PEERS: '', DISTRIBUTED_CACHE: '"a"' })).toBe('ready');
});

it('the variables of Kubernetes, of clients and of other programs do not stop a node', async () => {
  const { start } = await place();
  const env = {
    DISTRIBUTED_TEST_PORT: 'tcp://10.96.0.17:8080',
    DISTRIBUTED_DATA_PORT: 'tcp://10.96.0.18:8080',
    DISTRIBUTED_DATA_PORT_8080_TCP_ADDR: '10.96.0.18',
    DISTRIBUTED_DATA_SERVICE_HOST: '10.96.0.18',
    DISTRIBUTED_DATABASE_URL: 'x',
    DISTRIBUTOR_ID: 'Debian',
  };
  const others = [
    'AT',
    'ADDRESSES',
    'USER',
    'PASSWORD',
    'TOKEN',
    'HISTORY',
    'LOCK_TOKEN',
    'TIMEOUT',
    'RECONNECT',
    'PORTS',
    'UI_PORT',
  ];
  expect(await start({ ...env, ...Object.fromEntries(others.map((name) => [`DISTRIBUTED_${name}`, '1'])) })).toBe(
    'ready',
  );
});

it("a script's own variables do not stop a node that has those settings, or could not use their values", async () => {
  const { port, start } = await place();
  const env = {
    DISTRIBUTED_PID: '7',
    DISTRIBUTED_PORT1: port,
    DISTRIBUTED_DATA: 'vol',
    DISTRIBUTED_HOSTS: 'a,b',
    DISTRIBUTED_READY: '1',
  };
  expect(await start(env, ['--port', port, '--data-dir=vol'])).toBe('ready');
});

it('a directory that exists may have any name', { tags: ['slow'] }, async () => {
  const { cwd, port, start } = await place();
  for (const name of ['trial #2', '$old #b']) mkdirSync(join(cwd, name));
  expect(await start({}, ['--port', port, '--data-dir', 'trial #2'])).toBe('ready');
  expect(await start({}, ['up', '--ports', port, '--data-dir', '$old #b'])).toBe('ready');
  expect(await start({ DISTRIBUTED_DATA_DIR: 'trial #2/x # new' })).toMatch(/^2 .*or create the directory first/);
});

it('up refuses the same mistakes, and runs beside a single node', async () => {
  const { cwd, port, start, logs } = await place();
  const up = ['up', '--ports', port];
  expect(await start({ DISTRIBUTED_DATA_DIR: '' }, up)).toMatch(/^2 .*DISTRIBUTED_DATA_DIR is empty/);
  expect(await start({ DISTRIBUTED_DATADIR: 'vol' }, up)).toMatch(/^2 .*rename it to DISTRIBUTED_DATA_DIR/);
  expect(await start({}, [...up, '--data-dir=~/vol'])).toMatch(/^1 .*has a leading ~/);
  expect(readdirSync(cwd)).toEqual([]);
  expect(await start({}, up)).toBe('ready');
  expect(await start({ DISTRIBUTED_DATA_DIR: '' }, up)).toMatch(/^2 .*the data is in data.up: unset/);
  expect(await start({}, [...up, '--data-dir=data'])).toMatch(/^2 .*to use it, pass --data-dir '?data.up'?;/);
  expect(await start({})).toBe('ready');
  expect(logs.at(-1)).toMatch(/starts empty, in .*node-1; the data of "npm start" is in .*data.up,/);
  await start({});
  expect(logs.at(-1)).not.toContain('starts empty');
});

it.each([
  ['restore', 'x.backup', '--data-dir=~/vol'],
  ['follow', '"s3://bucket"', '--at=127.0.0.1:1'],
])('backup %s creates no directory with a name that was meant for a shell', async (...args) => {
  const { cwd, start } = await place();
  expect(await start({}, ['backup', ...args])).toMatch(/^2 .*no shell has read this value/);
  expect(readdirSync(cwd)).toEqual([]);
});
