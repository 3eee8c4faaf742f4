/** The programs of docs/guides/service-discovery.md and docs/reference/{commands,locks}.md, against three nodes. */
import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { Cluster, freePort, Program, program, until } from '../support/cluster.js';
import { addGuideUser } from '../support/guide-user.js';
import { assertPackages } from '../support/packages.js';
import { read, root } from '../support/sources.js';

const guide = 'docs/guides/service-discovery.md';
let cluster: Cluster;
let env: Record<string, string>;

beforeAll(async () => {
  assertPackages('test/redis');
  const restPort = await freePort();
  cluster = await Cluster.start({ args: (id) => (id === 1 ? ['--rest-port', `${restPort}`] : []) });
  writeFileSync(join(cluster.directory, 'distributed'), `#!/bin/sh\nexec "${process.execPath}" "${program}" "$@"\n`, {
    mode: 0o755,
  });
  env = {
    ...(await addGuideUser('service-discovery', (await cluster.leader()).address)),
    PATH: `${cluster.directory}:${process.env.PATH}`,
    UPSTASH_REDIS_REST_URL: `http://127.0.0.1:${restPort}`,
    UPSTASH_REDIS_REST_TOKEN: 'local',
  };
});
afterAll(() => cluster?.stop());

/** Debian's python3-redis is installed for its own interpreter alone. */
const interpreters = { js: process.execPath, python: '/usr/bin/python3', sh: 'sh' };

function start(page: string, language: keyof typeof interpreters, ...args: string[]): Program {
  const file = join(cluster.directory, `${language}${args[0] ?? ''}.${language === 'js' ? 'mjs' : language}`);
  const source = new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, 's')
    .exec(read(page))![1]!
    .replace('distributed/client', String(pathToFileURL(join(root, 'dist/client/client.js'))))
    .replace("'ioredis'", `'${pathToFileURL(createRequire(join(root, 'test/redis/package.json')).resolve('ioredis'))}'`)
    .replace(/\b808([012])\b/g, (_, at) => cluster.nodes[at]!.address.split(':')[1]!);
  writeFileSync(file, source);
  const run = new Program(args, { interpreter: interpreters[language], program: file, env });
  onTestFinished(() => run.signal('SIGKILL'));
  return run;
}

async function allShow(runs: readonly Program[], prefix: string, values: string): Promise<void> {
  const lastOf = ({ stdout }: Program) => stdout.split('\n').findLast((line) => line.startsWith(prefix));
  const shows = (run: Program) => lastOf(run) === `${prefix} ${values}`;
  await until(values, 60_000, () => runs.every(shows) || runs.some(({ exit }) => exit));
  expect(runs.map(lastOf), runs.map(({ stderr }) => stderr).join()).toEqual(runs.map(() => `${prefix} ${values}`));
}

it('the examples of locks in Python and curl acquire and release', async () => {
  const runs = [start('docs/reference/locks.md', 'python'), start('docs/reference/locks.md', 'sh')];
  for (const run of runs) expect(await run.finish(60_000), run.stderr).toMatchObject({ code: 0 });
  expect(runs.map(({ stdout }) => stdout)).toEqual([
    'written\n',
    expect.stringMatching(/^\{"result":\[\d+,"report.*\n\{"result":1\}$/),
  ]);
});

it('the tasks of the ioredis example wait for their lock, and none loses it', async () => {
  const run = start('docs/reference/locks.md', 'js');
  expect([await run.finish(60_000), run.stdout], run.stderr).toMatchObject([{ code: 0 }, 'written\n'.repeat(5)]);
});

it('the example of ENTRY and ATOMIC in Python creates its key, and then changes it', async () => {
  for (const output of ['1\n', '2\n']) {
    const run = start('docs/reference/commands.md', 'python');
    expect([await run.finish(60_000), run.stdout], run.stderr).toMatchObject([{ code: 0 }, output]);
  }
});

it('Node.js, Python and the shell see each other, through the loss of a node, a stop and a crash', async () => {
  const [node, python] = [start(guide, 'js', 'web-1', 'a:1'), start(guide, 'python', 'web-2', 'b:2')] as const;
  await allShow([node, python], 'services/api/', 'a:1 b:2');
  // The programs begin with the first address.
  await cluster.node(1).kill();
  const shell = start(guide, 'sh');
  expect([await shell.finish(60_000), shell.stdout], shell.stderr).toMatchObject([
    { code: 0 },
    'services/api/web-1\ta:1\nservices/api/web-2\tb:2\nservices/api/web-3\t10.0.0.7:3000\n',
  ]);
  await allShow([node, python], 'config/', '50');
  const doomed = start(guide, 'python', 'web-4', 'd:4');
  await allShow([node, python], 'services/api/', 'a:1 b:2 d:4');
  doomed.signal('SIGKILL');
  await allShow([node, python], 'services/api/', 'a:1 b:2');
  python.signal('SIGTERM');
  expect([await python.finish(60_000), python.stderr]).toMatchObject([{ code: 0 }, '']);
  await allShow([node], 'services/api/', 'a:1');
  node.signal('SIGTERM');
  expect([await node.finish(60_000), node.stderr]).toMatchObject([{ code: 0 }, '']);
});
