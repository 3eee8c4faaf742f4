/** The history that a node with etcd's port declares, the keys that it leaves out, and a full store. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect as connectSocket } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { MIB } from '../../../src/shared/base/sizes.js';
import { Cluster, freePort, hangMs, runProgram, until } from '../../support/cluster.js';
import { shell } from '../../system/deploy/programs.js';
import { installed } from './support/programs.js';

async function clusterOf(size: number, { idle = false, servesEtcd = true } = {}) {
  const ports = await Promise.all(Array.from({ length: size }, freePort));
  const args = (id: number) => (servesEtcd ? ['--etcd-port', `${ports[id - 1]}`] : []);
  const cluster = await Cluster.start({ size, idle, args, steady: true });
  onTestFinished(() => cluster.stop());
  const urlOf = (path: string, id = 1): string => `http://127.0.0.1:${ports[id - 1]}${path}`;
  const post = (path: string, body: object, id = 1) =>
    fetch(urlOf(`/v3/${path}`, id), { method: 'POST', body: JSON.stringify(body) });
  async function cli(line: string, input = '') {
    const result = await runProgram([...line.split(' '), '--at', cluster.node(1).address], { input });
    expect(result.code, `${line}: ${result.stderr}`).toBe(0);
    return result;
  }
  const env = { PATH: `${installed('etcd')}:/usr/bin`, ETCDCTL_ENDPOINTS: `127.0.0.1:${ports[0]}` };
  const etcdctl = (line: string) => shell(`etcdctl ${line}`, { cwd: cluster.directory, env });
  const declared = () =>
    until('the history is declared', hangMs, async () => 'history' in (await cluster.node(1).status()));
  return { cluster, ports, urlOf, post, cli, etcdctl, declared };
}

async function isOpen(port: number): Promise<true> {
  const socket = connectSocket(port, '127.0.0.1');
  await once(socket, 'connect').finally(() => socket.destroy());
  return true;
}

it.each([1, 3])('serves a put and a watch as soon as the ports of %i new nodes are open', async (size) => {
  const { cluster, ports, post } = await clusterOf(size, { idle: true });
  for (const node of cluster.nodes) node.spawn();
  await Promise.all(ports.map((port) => until('the port is open', hangMs, () => isOpen(port))));
  const key = btoa('a');
  const [watch, put] = await Promise.all([
    post('watch', { create_request: { key, start_revision: 1 } }, size),
    post('kv/put', { key, value: btoa('first') }),
  ]);
  expect(put.status, await put.text()).toBe(200);
  let responses = '';
  for await (const chunk of watch.body!) {
    responses += Buffer.from(chunk).toString();
    if (/events|cancel|error/.test(responses)) break;
  }
  expect(responses).toContain(`"value":"${btoa('first')}"`);
  const advice = /now keeps the old values of all keys .* --except PREFIX/;
  await until('history.begun is logged', hangMs, () => cluster.nodes.some(({ run }) => advice.test(run!.stderr)));
});

it('does not undo `history remove --all` at a restart', async () => {
  const { cluster, cli, etcdctl, declared } = await clusterOf(1);
  const node = cluster.node(1);
  await declared();
  await cli('history remove --all --yes');
  await node.terminate();
  await node.start();
  // This call would wait for a declaration that the node has asked for.
  await expect(etcdctl('put a 1')).rejects.toThrow('history add');
  expect((await cli('history list')).stdout).toBe('');
  expect(node.run!.stderr).not.toContain('old values');
});

const unseen = (stderr: string) => stderr.match(/(?<=etcd's clients will not see )[^,]*, such as "[^"]{1,8}/g) ?? [];

it("says in `history add` which keys etcd's clients will not see", async () => {
  const { cluster, cli, etcdctl, declared } = await clusterOf(1);
  await declared();
  await cli('history remove --all --yes');
  const client = await cluster.node(1).connect(hangMs);
  onTestFinished(() => client.close());
  const longKey = `c/${'k'.repeat(16_384)}`;
  for (const line of ['SET c/plain 1', 'HSET c/hash f v', `SET ${longKey} 1`, 'SET other 1', 'HSET bull:1 f v'])
    await client.ask(line);
  await cli('set c/large', 'v'.repeat(2.5 * MIB));
  await cli('set c/fits', 'v'.repeat(1.5 * MIB));
  const within = [
    'keys holding a collection, such as "c/hash',
    'keys with a name above 16 KiB, such as "c/kkkkkk',
    'keys with a value above 2 MiB, such as "c/large',
  ];
  expect(unseen((await cli('history add c/')).stderr)).toEqual([
    expect.stringMatching(/^keys without a history .* history add --at \S+ PREFIX .*"bull:1$/),
    ...within,
  ]);
  const { stderr } = await cli('history add --all --except bull:');
  expect(unseen(stderr)).toEqual(['keys under the exception "bull:", such as "bull:1', ...within]);
  expect(stderr).not.toContain('only the first');
  expect((await etcdctl('get --prefix "" --keys-only')).match(/.+/g)).toEqual(['c/fits', 'c/plain', 'other']);

  await Promise.all(Array.from({ length: 10_001 }, (_, i) => client.ask(`SET many/${i} 1`)));
  expect((await cli('history add many/')).stderr).toContain('only the first 10,000 keys were checked');
});

it("says nothing of etcd's clients in `history add` without etcd's port", async () => {
  const { cli, cluster } = await clusterOf(1, { servesEtcd: false });
  await cli('set other 1');
  await until('databases are enabled', hangMs, () => cli('cluster databases enable'));
  expect((await cli('history add c/')).stderr).toBe('');
  expect(await cluster.node(1).status()).not.toHaveProperty('etcdPort');
});

it("says in `import --etcd` which keys etcd's clients will not see", async () => {
  const { cluster, cli, declared } = await clusterOf(1);
  await declared();
  const file = join(cluster.directory, 'etcd.json');
  const pairs = { a: '1', 'bull:1': '1', 'bull:2': '1', ['k'.repeat(16_385)]: '1', large: 'v'.repeat(2 * MIB + 1) };
  const kvs = Object.entries(pairs).map(([key, value]) => ({ key: btoa(key), value: btoa(value) }));
  writeFileSync(file, JSON.stringify({ header: {}, kvs }));
  const imported = async (flags = '') => unseen((await cli(`import --etcd ${file}${flags}`)).stderr);
  await cli('history add --all --except bull:');
  expect(await imported()).toEqual([
    '2 keys under the exception "bull:", such as "bull:1',
    '1 key with a name above 16 KiB, such as "kkkkkkkk',
    '1 key with a value above 2 MiB, such as "large',
  ]);
  expect(await imported(' --db 1')).toEqual(['5 keys outside database 0, such as "a']);
  await cli('history remove --all --yes');
  expect(await imported(' --dry-run')).toEqual([expect.stringMatching(/^5 keys without a history/)]);
});

it('answers as etcd does while puts are refused for space, and until keys are deleted', async () => {
  const { urlOf, post, cli, etcdctl, declared } = await clusterOf(1);
  await declared();
  await cli('cluster memory-limit 4MiB');
  const health = async (path: string) => {
    const response = await fetch(urlOf(path));
    return [response.status, (await response.text()).trim()];
  };
  const healthy = [200, '{"health":"true","reason":""}'];
  const alarmed = [503, '{"health":"false","reason":"ALARM NOSPACE"}'];
  expect(await health('/health')).toEqual(healthy);
  for (let n = 0; (await post('kv/put', { key: btoa(`k/${n}`), value: btoa('v'.repeat(20_000)) })).ok; n++);
  expect(await etcdctl('alarm list')).toBe('memberID:1 alarm:NOSPACE \n');
  expect(await etcdctl('endpoint status')).toContain('memberID:1 alarm:NOSPACE');
  await expect(etcdctl('endpoint health')).rejects.toThrow('Active Alarm(s): NOSPACE');
  expect(await (await post('maintenance/alarm', {})).json()).toMatchObject({
    alarms: [{ memberID: '1', alarm: 'NOSPACE' }],
  });
  expect(await (await post('maintenance/alarm', { alarm: 'CORRUPT' })).json()).not.toHaveProperty('alarms');
  for (const query of ['', '?serializable=true', '?exclude=CORRUPT', '?exclude=CORRUPT,NOSPACE'])
    expect(await health(`/health${query}`)).toEqual(alarmed);
  for (const query of ['?exclude=NOSPACE', '?exclude=CORRUPT&exclude=NOSPACE'])
    expect(await health(`/health${query}`)).toEqual(healthy);
  for (const path of ['/readyz', '/livez']) expect(await health(path)).toEqual([200, 'ok']);
  await etcdctl('alarm disarm');
  await etcdctl('del --prefix k/1');
  expect(await health('/health')).toEqual(healthy);
  expect(await etcdctl('alarm list')).toBe('');
  expect(await etcdctl('put a 1')).toBe('OK\n');
});

it('names kept histories that no longer fit in `cluster memory-limit` and `status`', async () => {
  const { cli, declared } = await clusterOf(1);
  await declared();
  await cli('history add config/ --keep 90d --size 20MiB');
  const warning = /kept histories may grow to 20.0 MiB \("config\/" 20.0 MiB\), which is 63 % of the memory limit/;
  expect((await cli('cluster memory-limit 40MiB')).stderr).toBe('');
  expect((await cli('cluster memory-limit 32MiB')).stderr).toMatch(warning);
  expect((await cli('status')).stderr).toMatch(warning);
  await cli('history add config/ --size 16MiB');
  expect((await cli('status')).stderr).toBe('');
});
