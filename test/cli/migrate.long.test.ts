/** `export` and `import` on real processes, and with a real Redis. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { Client } from '../../src/client/client.js';
import { type RespValue, respValue } from '../../src/shared/protocol/resp-client.js';
import { request } from '../redis/fixtures.js';
import { RespConnection } from '../redis/play.js';
import { spawnRedis } from '../redis/redis-server.js';
import { certificateOf, filesOf, issuer } from '../support/certificates.js';
import { Cluster, freePort, Program, runProgram, temporaryDirectory, until } from '../support/cluster.js';

const deadlineMs = 120_000;
const folder = temporaryDirectory();
let cluster: Cluster;
let client: Client;
const run = (args: string[], input = '', env = {}) =>
  runProgram([...args, '--at', cluster.node(1).address], { input, env, deadlineMs });
const exported = async (prefix: string) =>
  (await run(['export', prefix])).stdout
    .split('\n')
    .slice(0, -1)
    .sort()
    .map((line) => JSON.parse(line));

function fileOf(name: string, objects: readonly object[], end = ''): string {
  writeFileSync(join(folder, name), objects.map((object) => `${JSON.stringify(object)}\n`).join('') + end);
  return join(folder, name);
}

beforeAll(async () => {
  cluster = await Cluster.start();
  client = await Client.connect(cluster.node(1).address);
});
afterAll(async () => {
  client.close();
  await cluster.stop();
});

it('import and export round-trip arbitrary bytes and TTLs', async () => {
  const bytes = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  const objects = [
    { key: 'trip:empty', value: '' },
    { key: 'trip:text', value: '\ufeffZoë "\\\r\n\0', expires: '2100-01-01T00:00:00.000Z' },
    {
      keyBase64: Buffer.concat([Buffer.from('trip:'), bytes]).toString('base64'),
      valueBase64: bytes.toString('base64'),
    },
  ];
  const skipped = [
    { key: 'trip:old', value: '', expires: '2001-01-01T00:00:00Z' },
    { key: 'trip:long', value: 'v'.repeat(64 * 1024 ** 2 + 1) },
  ];
  const { stdout } = await run(['import', fileOf('trip', [...objects, ...skipped, { key: 'trip', value: '' }])]);
  expect(stdout).toBe(
    'copied 4 keys, skipped 2\n  1 expired (such as "trip:old")\n  1 with a value above 64 MiB (such as "trip:long")\n',
  );
  const found = await exported('trip:');
  expect(found).toEqual([objects[0], { ...objects[1], expires: expect.any(String) }, objects[2]]);
  expect(Math.abs(Date.parse(found[1].expires) - Date.UTC(2100, 0))).toBeLessThan(60_000);
});

it('imports nothing from a file with a bad line, and reports what was already imported from a pipe', async () => {
  const good = { key: 'bad:1', value: '' };
  const ofFile = await run(['import', fileOf('bad', [good], 'oops\n')]);
  expect(ofFile).toMatchObject({ code: 1, stderr: expect.stringMatching(/^distributed: .*bad, line 2: .*\n$/) });
  expect(await client.get('bad:1')).toBeUndefined();
  const ofPipe = await run(['import', '-'], `${JSON.stringify(good)}\noops\n`);
  expect(ofPipe).toMatchObject({ code: 1, stderr: expect.stringMatching(/line 2: .*1 key was copied before/) });
});

it('imports the output of etcdctl', async () => {
  const { stdout } = await run(['import', '--etcd', fileURLToPath(new URL('./etcdctl-3.4.txt', import.meta.url))]);
  expect(stdout).toMatch(/^copied 3 keys, skipped 1\n {2}1 with a lease/);
  expect(String(await client.get('/config/name'))).toBe('Zoë');
});

const many = (make: (i: number) => string[]): string[] => Array.from({ length: 2_500 }, (_, i) => make(i)).flat();
const anyBytes = String.fromCharCode(...Array(256).keys());
const collections = [
  ['HSET', `c:${anyBytes}`, anyBytes, anyBytes, '', ''],
  ['HSET', 'c:hash', ...many((i) => [`f${i}`, `${i}`])],
  ['RPUSH', 'c:list', ...many((i) => [`${i % 7}`])],
  ['EXPIRE', 'c:list', '1000'],
  ...Array.from({ length: 10 }, (_, i) => ['RPUSH', 'c:large', `${i}`.repeat(1024 ** 2)]),
  ['SADD', 'c:set', ...many((i) => [`m${i}`])],
  ['ZADD', 'c:zset', '-inf', 'low', '0.1', anyBytes, ...many((i) => [`${i / 3}`, `m${i}`])],
  ...many((i) => [`${i + 1}-1`]).map((id) => ['XADD', 'c:stream', id, 'f', id, 'f', anyBytes]),
  ['XGROUP', 'CREATE', 'c:stream', 'workers', '0'],
  ['XGROUP', 'CREATE', 'c:stream', 'late', '$'],
  ['XGROUP', 'CREATECONSUMER', 'c:stream', 'late', 'idle'],
  ['XREADGROUP', 'GROUP', 'workers', 'ada', 'COUNT', '100', 'STREAMS', 'c:stream', '>'],
  ['XCLAIM', 'c:stream', 'workers', 'bob', '0', '2-1', 'IDLE', '500000'],
  ['XDEL', 'c:stream', '2500-1'],
  ['XGROUP', 'CREATE', 'c:new', 'workers', '$', 'MKSTREAM'],
  ['XADD', 'c:trimmed', 'MAXLEN', '0', '7-7', 'f', 'v'],
  ['RPUSH', 'wide', ...many(() => ['x']), 'x'.repeat(1024 ** 2 + 1)],
];

/** What a server shows of `collections`, without times. */
async function contents(port: number, ...first: string[][]): Promise<unknown[]> {
  const connection = new RespConnection(port);
  const ask = async (...words: string[]) => {
    connection.send(request(...words));
    return respValue(await connection.reply())!.value as RespValue[];
  };
  for (const words of first) await ask(...words);
  const seen: unknown[] = [
    await ask('HMGET', `c:${anyBytes}`, anyBytes, ''),
    await ask('HMGET', 'c:hash', ...many((i) => [`f${i}`])),
    await ask('LRANGE', 'c:list', '0', '-1'),
    Math.ceil(Number(await ask('TTL', 'c:list')) / 500),
    await ask('LLEN', 'c:large'),
    await ask('LINDEX', 'c:large', '9'),
    (await ask('SMEMBERS', 'c:set')).sort(),
    // Redis 7.0 prints the same scores with more digits.
    (await ask('ZRANGE', 'c:zset', '0', '-1', 'WITHSCORES')).map((text, i) => (i % 2 === 1 && Number(text)) || text),
    await ask('XRANGE', 'c:stream', '-', '+'),
    await ask('XPENDING', 'c:stream', 'workers'),
    (await ask('XPENDING', 'c:stream', 'workers', 'IDLE', '500000', '-', '+', '9')).map((one) =>
      (one as RespValue[]).toSpliced(2, 1),
    ),
  ];
  for (const key of ['c:stream', 'c:new', 'c:trimmed']) {
    const info = await ask('XINFO', 'STREAM', key);
    // A group's last field is its lag, which Redis only estimates.
    const groups = (await ask('XINFO', 'GROUPS', key)).map((group) => (group as unknown[]).slice(0, -2));
    seen.push(info[1], info.slice(6, 12), groups);
  }
  connection.close();
  return seen;
}

it('exports and imports collection elements that exceed the normal reply size limit', async () => {
  const long = 'v'.repeat(9 * 1024 ** 2);
  const objects = [
    { key: 'elements:hash', type: 'hash', value: [['f', long]] },
    { key: 'elements:list', type: 'list', value: ['a', long] },
  ];
  expect(await run(['import', fileOf('elements', objects)])).toMatchObject({ code: 0 });
  const { stdout, stderr } = await run(['export', 'elements:']);
  expect(stderr).toContain('exported 2 keys');
  const lines = stdout.replaceAll(long, 'long').trim().split('\n').toSorted();
  expect(lines).toEqual(objects.map((object) => JSON.stringify(object).replace(long, 'long')));
});

describe('from Redis', () => {
  const keys = 5_000;
  let port: number;
  let tlsPort: number;
  let ca: string;
  let stop: () => void;

  beforeAll(async () => {
    [port, tlsPort] = [await freePort(), await freePort()];
    const files = filesOf(issuer, await certificateOf(issuer, { names: ['127.0.0.1'] }));
    ca = files.ca;
    const tls = `--tls-port ${tlsPort} --tls-cert-file ${files.cert} --tls-key-file ${files.key} --tls-auth-clients no`;
    ({ stop } = await spawnRedis(port, folder, `--requirepass p@ss ${tls}`.split(' ')));
    const commands = [
      ['AUTH', 'p@ss'],
      ['ACL', 'SETUSER', 'reader', 'on', '>read', '~*', '+@read', '+select'],
      ['SELECT', '2'],
      ['MSET', ...Array.from({ length: keys }, (_, i) => [`redis:${i}`, `${i}`.repeat(200)]).flat()],
      ['SET', 'lives', 'a\r\n"b', 'EX', '1000'],
      ['SETRANGE', 'long', `${1024 ** 2}`, 'x'],
      ...collections,
    ];
    const redis = new RespConnection(port);
    for (const words of commands) {
      redis.send(request(...words));
      expect(await redis.reply()).not.toMatch(/^-/);
    }
    redis.close();
  });
  afterAll(() => stop());

  it('imports all databases under their own numbers, or a single database under a different number', async () => {
    const url = `redis://:p%40ss@127.0.0.1:${port}`;
    await run(['import', url, '--all-databases']);
    await run(['import', `${url}/2`, '--db', '5']);
    expect((await exported('lives')).map(({ db }) => db)).toEqual([2, 5]);
    expect(await run(['import', `${url}/2`, '--all-databases'])).toMatchObject({ code: 2 });
    expect(await run(['cli'], 'SELECT 2\nFLUSHDB\nSELECT 5\nFLUSHDB\n')).toMatchObject({ code: 0 });
  });

  it('copies keys with their TTLs, and counts the skipped keys, also with TLS and a user', async () => {
    const plain = await run(['import', `redis://:p%40ss@127.0.0.1:${port}/2`, '--db', '0']);
    const url = `rediss://reader@127.0.0.1:${tlsPort}/2`;
    for (const { stdout } of [
      plain,
      await run(['import', url, '--db', '0', '--redis-ca', ca], '', { REDISCLI_AUTH: 'read' }),
    ])
      expect(
        stdout
          .replace(/^overwrote .*\n/m, '')
          .split('\n')
          .sort(),
      ).toEqual(['', 'copied 5,012 keys, skipped 0']);
    const found = await exported('redis:');
    expect(found.filter(({ key, value, expires }) => value === key.slice(6).repeat(200) && !expires)).toHaveLength(
      keys,
    );
    const [lives] = await exported('lives');
    expect(lives.value).toBe('a\r\n"b');
    expect(Date.parse(lives.expires) - Date.now()).toSatisfy((ms: number) => ms > 700_000 && ms < 1_060_000);
  });

  it('collections are unchanged by an import, and by a round trip through an exported file', async () => {
    const expected = await contents(port, ['AUTH', 'p@ss'], ['SELECT', '2']);
    const own = Number(cluster.node(1).address.split(':').at(-1));
    expect(await run(['import', `redis://:p%40ss@127.0.0.1:${port}/2`, '--db', '0'])).toMatchObject({ code: 0 });
    expect(await contents(own)).toEqual(expected);
    expect(await client.exists('wide')).toBeTruthy();
    const { stdout, stderr } = await run(['export', 'c:']);
    expect(stderr).toContain('exported 9 keys');
    await client.command('FLUSHALL');
    await client.set('c:list', 'a string');
    expect((await run(['import', '-'], stdout)).stdout).toBe('copied 9 keys, skipped 0\noverwrote 1 key\n');
    expect(await contents(own)).toEqual(expected);
  });

  it('explains in one line why Redis cannot be read, without printing the password', async () => {
    const cases = [
      [`redis://127.0.0.1:${port}`, 'NOAUTH.*REDISCLI_AUTH'],
      [`redis://:hidden@127.0.0.1:${port}`, 'WRONGPASS'],
      [`redis://:hidden@127.0.0.1:${tlsPort}`, 'use rediss://'],
      [`rediss://:hidden@127.0.0.1:${tlsPort}`, '--redis-ca'],
      [`redis://:hidden@127.0.0.1:${port}/zero`, 'not a Redis address'],
    ] as const;
    for (const [url, cause] of cases) {
      const { stderr } = await run(['import', url]);
      expect(stderr).toMatch(new RegExp(`^distributed: .*${cause}.*\n$`));
      expect(stderr).not.toContain('hidden');
    }
  });
});

it('an import can be killed midway and repeated, and continues when its node dies', async () => {
  const keys = 60_000;
  const file = fileOf(
    'many',
    Array.from({ length: keys }, (_, i) => ({ key: `many:${i}`, value: `${i}` })),
  );
  const leader = await cluster.leader();
  const importing = async (): Promise<Program> => {
    const { revision } = await leader.status();
    const program = new Program(['import', file, '--at', leader.address]);
    await until('keys arrive', deadlineMs, async () => (await leader.status()).revision > revision + 100);
    return program;
  };
  const killed = await importing();
  killed.signal('SIGKILL');
  await killed.exited;
  const repeated = await importing();
  await leader.kill();
  expect(await repeated.finish(deadlineMs)).toMatchObject({ code: 0 });
  expect(repeated.stdout).toMatch(/^copied 60,000 keys, skipped 0\noverwrote [\d,]+ keys\n$/);
  await leader.start();
  expect(await exported('many:')).toHaveLength(keys);
});

it('duplicates no list element when its node dies during the import', async () => {
  const [lines, each] = [600, 500];
  const lineOf = (i: number) => Array.from({ length: each }, (_, j) => `${i * each + j}`);
  const objects = Array.from({ length: lines }, (_, i) => ({
    key: 'queue',
    type: 'list',
    value: lineOf(i),
    more: i < lines - 1,
  }));
  const leader = await cluster.leader();
  const { revision } = await leader.status();
  const program = new Program(['import', fileOf('queue', objects), '--at', leader.address]);
  await until('elements arrive', deadlineMs, async () => (await leader.status()).revision > revision + 20);
  await leader.kill();
  expect(await program.finish(deadlineMs)).toMatchObject({ code: 0 });
  await leader.start();
  const found = (await run(['export', 'queue'])).stdout
    .trim()
    .split('\n')
    .flatMap((line) => JSON.parse(line).value);
  expect([found.length, found.findIndex((element, i) => element !== `${i}`)]).toEqual([lines * each, -1]);
});
