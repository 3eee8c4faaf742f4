/**
 * What `distributed import` reports, and leaves in a node, if the copy is not exact or not complete. The source is a
 * real Redis. A proxy before it changes keys between two commands, and answers HPTTL, which Redis 7.0 lacks.
 */

import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { redisKeys } from '../../src/apps/transfer/redis.js';
import { Failure, type RespValue, respRequest, respValue } from '../../src/shared/protocol/resp-client.js';
import { request } from '../redis/fixtures.js';
import { RespConnection } from '../redis/play.js';
import { spawnRedis } from '../redis/redis-server.js';
import {
  freePort,
  NodePlace,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../support/cluster.js';

const deadlineMs = 120_000;
const folder = temporaryDirectory();
const node = new NodePlace({
  id: 1,
  port: await freePort(),
  directory: join(folder, 'node'),
});
const redisPort = await freePort();
const redisAt = `127.0.0.1:${redisPort}`;
const server = await spawnRedis(redisPort, folder);

type Ask = (...words: string[]) => Promise<RespValue>;
let redis: Ask;
let own: Ask;

function askerOf(port: number): Ask {
  const connection = new RespConnection(port);
  return async (...words) => {
    connection.send(request(...words));
    const { value } = respValue(await connection.reply())!;
    if (value instanceof Failure) throw new Error(value.text);
    return value;
  };
}

const run = (args: string[], env = {}, input = '') =>
  runProgram([...args, '--at', node.address], { env, input, deadlineMs });
const numbers = (count: number): string[] => Array.from({ length: count }, (_, i) => `${i + 1}`);
const linesOf = (...objects: object[]): string => objects.map((object) => `${JSON.stringify(object)}\n`).join('');

beforeAll(async () => {
  await node.start(deadlineMs);
  [redis, own] = [askerOf(redisPort), askerOf(node.port)];
});
beforeEach(async () => void (await Promise.all([redis('FLUSHALL'), own('FLUSHALL')])));
afterAll(async () => {
  await server.stop();
  await node.kill();
  removeDirectory(folder);
});

/** Resolves with its address. `before` sees each command first, and may answer in place of Redis. */
async function proxy(before: (words: string[]) => Promise<string | undefined>): Promise<string> {
  const listener = createServer(async (socket) => {
    const upstream = new RespConnection(redisPort);
    let text = '';
    try {
      for await (const piece of socket.setNoDelay().setEncoding('latin1')) {
        text += piece;
        for (let found = respValue(text); found; found = respValue(text)) {
          text = text.slice(found.end);
          const words = found.value as string[];
          const reply = await before(words);
          if (reply === undefined) upstream.send(respRequest(words));
          socket.write(reply ?? (await upstream.reply()), 'latin1');
        }
      }
    } catch {
      // The import has ended, or `before` breaks the connection.
      socket.destroy();
    }
    upstream.close();
  });
  const port = await freePort();
  await once(listener.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => void listener.close());
  return `redis://127.0.0.1:${port}`;
}

/** A proxy that calls `act` before the fourth page of a collection, when the first has been passed on. */
function halfWay(act: () => Promise<unknown>): Promise<string> {
  let pages = 0;
  return proxy(async ([name]) => {
    if (/^([HSZ]SCAN|[LX]RANGE)$/.test(name!) && ++pages === 4) await act();
    return undefined;
  });
}

const fills = {
  list: () => redis('RPUSH', 'big', ...numbers(2_000)),
  set: () => redis('SADD', 'big', ...numbers(2_000)),
  hash: () => redis('HSET', 'big', ...numbers(4_000)),
  zset: () => redis('ZADD', 'big', ...numbers(4_000)),
  stream: () => redis('EVAL', "for i = 1, 700 do redis.call('XADD', KEYS[1], i, 'f', 'v') end", '1', 'big'),
};

describe('hash fields with a TTL', () => {
  it('keep their TTL, and are omitted if they expire while being read', async () => {
    await fills.hash();
    await redis('HSET', 'small', 'token', 'a', 'expired', 'b', 'name', 'c');
    await redis('HSET', 'plain', 'name', 'd');
    const ms = (field: string) => (field === 'expired' ? -2 : /^(token|.*01)$/.test(field) ? 600_000 : -1);
    const source = await proxy(async ([name, , , count, ...fields]) =>
      name === 'HPTTL' ? `*${count}\r\n${fields.map((field) => `:${ms(field)}\r\n`).join('')}` : undefined,
    );
    const { stdout, code } = await run(['import', source]);
    expect(stdout).toBe('copied 3 keys, skipped 0\n');
    expect([code, await own('HMGET', 'small', 'token', 'expired', 'name')]).toEqual([0, ['a', null, 'c']]);
    expect(await own('HTTL', 'small', 'FIELDS', '2', 'token', 'name')).toEqual([expect.closeTo(600, -3), -1]);
  });

  it('--strict succeeds if a field expires between two pages of the scan', async () => {
    await fills.hash();
    const source = await proxy(async ([name, , , count, field]) => {
      if (name !== 'HPTTL') return undefined;
      await redis('HDEL', 'big', field!);
      return `*${count}\r\n:-2\r\n${':-1\r\n'.repeat(Number(count) - 1)}`;
    });
    expect(await run(['import', source, '--strict'])).toMatchObject({ code: 0 });
  });

  it('the fields and the hash keep their absolute expiry times, however long the import batch takes', async () => {
    const dateMs = Date.now() + 1e6;
    const value = numbers(3_000).map((field, i) => [field, '', new Date(dateMs + i)]);
    await run(['import', '-'], {}, linesOf({ key: 'h', type: 'hash', value, expires: new Date(dateMs) }));
    const dates = [await own('PEXPIRETIME', 'h'), await own('HPEXPIRETIME', 'h', 'FIELDS', '1', '3000')];
    expect(dates).toEqual([expect.closeTo(dateMs, -3), [expect.closeTo(dateMs + 2_999, -3)]]);
  });

  it('keep their TTL if the clock of the importer is an hour behind', async () => {
    const env = { NODE_OPTIONS: '--import=data:text/javascript,Date.now=(now=>()=>now()-36e5)(Date.now)' };
    const value = [['f', '', new Date(Date.now() - 36e5 + 1e6)]];
    await run(['import', '-'], env, linesOf({ key: 'h', type: 'hash', value }));
    expect(await own('HTTL', 'h', 'FIELDS', '1', 'f')).toEqual([expect.closeTo(1_000, -2)]);
  });

  it('cause a warning if the user lacks permission to read their TTLs', async () => {
    await fills.hash();
    const denied = "-NOPERM User app has no permissions to run the 'hpttl' command\r\n";
    const { stdout, stderr } = await run([
      'import',
      await proxy(async ([name]) => (name === 'HPTTL' ? denied : undefined)),
    ]);
    expect(stdout).toBe('copied 1 key, skipped 0\n');
    expect(stderr).toMatch(/^distributed: cannot copy hash field TTLs.*HPTTL.*\n$/);
  });
});

describe('a collection', () => {
  const gone = 'copied 0 keys, skipped 1\n  1 deleted or expired during the import (such as "big")\n';

  it.each(Object.entries(fills))('is skipped if it is deleted during its copy: %s', async (_, fill) => {
    await fill();
    const { stdout, code } = await run(['import', await halfWay(() => redis('DEL', 'big')), '--strict']);
    expect([stdout, code, await own('EXISTS', 'big')]).toEqual([gone, 0, 0]);
  });

  it.each(['1-1', '*'])('is skipped if a new stream takes its name, with the id %s', async (id) => {
    await fills.stream();
    const source = await halfWay(() => redis('DEL', 'big').then(() => redis('XADD', 'big', id, 'f', 'v')));
    const replaced = gone.replace('deleted or expired', 'replaced');
    expect([(await run(['import', source])).stdout, await own('EXISTS', 'big')]).toEqual([replaced, 0]);
  });

  it('is reported if it changes during its copy', async () => {
    await fills.list();
    const { stdout, code } = await run(['import', await halfWay(() => redis('LPOP', 'big')), '--strict']);
    expect(stdout).toMatch(/^copied 1 key, skipped 0\n1 collection changed while being read.*"big"/);
    expect(code).toBe(1);
  });

  it('is deleted from the target if the source fails partway through it', async () => {
    await fills.list();
    const { code } = await run(['import', await halfWay(() => Promise.reject(new Error('broken')))]);
    expect([code, await own('EXISTS', 'big')]).toEqual([1, 0]);
    const cut = linesOf({ key: 'whole', value: '' }, { key: 'big', type: 'list', value: ['a'], more: true });
    expect((await run(['import', '-'], {}, cut)).stderr).toMatch(/is cut short.*1 key was copied/);
    expect(await own('KEYS', '*')).toEqual(['whole']);
  });

  it.each([
    'SIGINT',
    'SIGTERM',
  ] as const)('is deleted if %s interrupts its copy, and the signal is reported', async (signal) => {
    await fills.list();
    await redis('SET', 'whole', '');
    const program = new Program(['import', await halfWay(() => new Promise(() => {})), '--at', node.address]);
    await until('elements arrive', deadlineMs, async () => (await own('EXISTS', 'big')) === 1);
    program.signal(signal);
    expect(await program.finish(deadlineMs)).toEqual({ code: null, signal });
    expect(program.stderr).toBe(
      'distributed: interrupted (1 key was copied before that; the import can be repeated)\n',
    );
    expect(await own('KEYS', '*')).toEqual(['whole']);
  });

  it('is decoded only once, even if long elements follow short ones', async () => {
    await redis('RPUSH', 'big', ...numbers(200), ...Array(400).fill('x'.repeat(100_000)));
    const { indexOf } = String.prototype;
    let [lines, rows] = [0, 0];
    String.prototype.indexOf = function (this: string, sought: string, from?: number) {
      if (sought === '\r\n') lines++;
      return indexOf.call(this, sought, from);
    };
    onTestFinished(() => {
      String.prototype.indexOf = indexOf;
    });
    for await (const piece of await redisKeys(`redis://${redisAt}`, {}))
      for (const part of piece) rows += 'rows' in part ? part.rows.length : 0;
    expect(rows).toBe(600);
    expect(lines).toBeLessThan(4 * rows);
  });
});

it.each(['export', 'backup save -'])('%s reports that a signal interrupted it', async (command) => {
  await own('MSET', ...numbers(8).flatMap((key) => [key, 'x'.repeat(1_000_000)]));
  const program = new Program([...command.split(' '), '--at', node.address]);
  await once(program.child.stdout!, 'data');
  program.child.stdout!.pause();
  program.signal('SIGINT');
  await once(program.child, 'exit');
  program.child.stdout!.resume();
  expect(await program.finish(deadlineMs)).toEqual({ code: null, signal: 'SIGINT' });
  expect(program.stderr).toBe('distributed: interrupted; the output is incomplete\n');
});

it('counts overwritten keys; --dry-run writes nothing, and a skipped key is an error', async () => {
  await own('MSET', 'a', 'old', 'list', 'old', 'other', 'old');
  const path = join(folder, 'keys');
  const strings = ['a', 'twice', 'twice'].map((key) => ({ key, value: 'new' }));
  const list = { key: 'list', type: 'list', value: numbers(1_500) };
  writeFileSync(path, linesOf(...strings, list));
  expect(await run(['import', path, '--strict', '--dry-run'])).toMatchObject({ code: 0, stderr: '' });
  writeFileSync(path, linesOf(...strings, list, { key: 'other', type: 'graph' }));
  const reason = '  1 of type graph, which Distributed does not have (such as "other")';
  const { revision } = await node.status();
  expect(await run(['import', path, '--dry-run', '--no-strict'])).toMatchObject({
    code: 0,
    stdout: `would copy 4 keys, skip 1\n${reason}\nwould overwrite 3 keys\n`,
  });
  expect((await node.status()).revision).toBe(revision);
  expect(await run(['import', path])).toMatchObject({
    code: 1,
    stdout: `copied 4 keys, skipped 1\n${reason}\noverwrote 3 keys\n`,
    stderr: 'distributed: 1 key cannot be copied; pass --no-strict to accept that\n',
  });
  expect([await own('MGET', 'a', 'other'), await own('LLEN', 'list')]).toEqual([['new', 'old'], 1_500]);
});

it.each([
  ['expire', 0, 'deleted or expired'],
  ['change their type', 1, 'replaced'],
])('if keys %s during the scan, --strict exits with %i', async (_, code, reason) => {
  // Each key is named after the command before which it changes.
  await redis('SET', 'MGET', 'v');
  const pending = new Set(['TYPE', 'HSCAN']);
  for (const key of pending) await redis('HSET', key, 'f', 'v');
  pending.add('MGET');
  const source = await proxy(async ([name, key = '']) => {
    if (name !== key || !pending.delete(key)) return undefined;
    await redis('PEXPIRE', key, '0');
    if (code === 1) await redis(key === 'MGET' ? 'SADD' : 'SET', key, 'v');
    return undefined;
  });
  const stdout = expect.stringContaining(`  3 ${reason} during`);
  expect(await run(['import', source, '--strict'])).toMatchObject({ code, stdout });
});

it('warns if the target of an import from Redis already has keys', async () => {
  const importing = (...flags: string[]) => run(['import', `redis://${redisAt}`, '--strict', ...flags]);
  const warning = (place: string) => ({ code: 0, stderr: expect.stringContaining(`${place} already has 1 key.`) });
  await own('SET', 'session', '');
  await own('MOVE', 'session', '3');
  expect(await importing()).toMatchObject({ code: 0, stderr: '' });
  expect(await importing('--db', '3', '--dry-run')).toMatchObject(warning('database 3'));
  expect(await importing('--all-databases')).toMatchObject(warning('the cluster'));
});

it('imports many small hashes per commit, and keeps the order of the writes to each key', async () => {
  const hashes = numbers(500).map((key) => ({ key, type: 'hash', value: [['f', 'v']], ttlMs: 1e6 }));
  const twice = ['old', 'new'].map((element) => ({ key: 'twice', type: 'list', value: [element] }));
  const skipped = [{ value: [['1-1', 'f', 'v']], more: true }, { groups: [['g'.repeat(70_000), '0-0', '0']] }];
  const path = join(folder, 'hashes');
  const stream = skipped.map((part) => ({ key: 'skipped', type: 'stream', ...part }));
  writeFileSync(path, linesOf(...hashes, ...twice, ...stream, { key: 'old', value: '', expires: new Date(1e12) }));
  const { commit } = await node.status();
  expect((await run(['import', path, '--strict'])).stderr).toContain(': 1 key cannot be copied');
  expect([await own('LRANGE', 'twice', '0', '-1'), await own('DBSIZE')]).toEqual([['new'], 501]);
  expect((await node.status()).commit - commit).toBeLessThan(100);
});

describe('permissions', () => {
  const page = readFileSync(new URL('../../docs/operating/migrating.md', import.meta.url), 'utf8');
  const wordsOnPage = (pattern: RegExp): string[] => pattern.exec(page)![1]!.split(' ');
  const asImporter = { REDISCLI_AUTH: 'password', DISTRIBUTED_USER: 'importer', DISTRIBUTED_PASSWORD: 'secret-enough' };

  async function fillAllTypes(prefix: string): Promise<void> {
    await redis('SET', `${prefix}string`, 'v', 'EX', '1000');
    for (const [type, fill] of Object.entries(fills)) {
      await fill();
      await redis('RENAME', 'big', `${prefix}${type}`);
    }
    await redis('EXPIRE', `${prefix}hash`, '1000');
    await redis('XGROUP', 'CREATE', `${prefix}stream`, 'workers', '0');
    await redis('XREADGROUP', 'GROUP', 'workers', 'ada', 'COUNT', '1', 'STREAMS', `${prefix}stream`, '>');
  }

  it('the permissions in the manual are enough to import, and unreadable keys are skipped', async () => {
    await redis(...wordsOnPage(/^(ACL SETUSER .*)$/m));
    const add = wordsOnPage(/`distributed (user add .*?)`/);
    expect(await run(add, {}, `${asImporter.DISTRIBUTED_PASSWORD}\n`)).toMatchObject({ code: 0 });
    await redis('SELECT', '2');
    onTestFinished(async () => void (await redis('SELECT', '0')));
    await fillAllTypes('app:');
    await fillAllTypes('other:');
    const [, , url] = wordsOnPage(/^REDISCLI_AUTH=password (.*)$/m);
    const importing = () =>
      run(['import', url!.replace(/@[^/]*/, `@${redisAt}`), '--db', '0', '--no-strict'], asImporter);
    const report = /^copied 6 keys, skipped 6\n {2}6 that the Redis user may not read \(such as "other:\w+"\)\n/;
    expect(await importing()).toMatchObject({ code: 0, stderr: '', stdout: expect.stringMatching(report) });
    expect(await own('XPENDING', 'app:stream', 'workers')).toEqual([1, '1-0', '1-0', [['ada', '1']]]);
    // Redis tells the type and the length of a key that a user may only write.
    await redis('ACL', 'SETUSER', 'importer', '%W~other:*', '-info');
    await own('FLUSHALL');
    expect(await importing()).toMatchObject({ code: 0, stderr: '', stdout: expect.stringMatching(report) });
    await redis('ACL', 'SETUSER', 'importer', '-select');
    expect(await importing()).toMatchObject({ code: 1, stderr: expect.stringMatching(/NOPERM.*needs .*\+select\n$/) });
  });

  it('an import works without permission to read the length of a collection', async () => {
    await redis('ACL', 'SETUSER', 'pages', 'on', 'nopass', '~*', '+@read', '-llen');
    await redis('RPUSH', 'long', ...Array.from({ length: 5_000 }, (_, n) => `${n}`));
    expect(await run(['import', `redis://pages@${redisAt}`])).toMatchObject({ code: 0 });
    expect(await own('LLEN', 'long')).toBe(5_000);
  });

  it('write permission on the target is enough to import keys that have no pending stream entries', async () => {
    await own(
      'ACL',
      'SETUSER',
      'writer',
      'on',
      `>${asImporter.DISTRIBUTED_PASSWORD}`,
      '%W~*',
      '+@write',
      '+@connection',
    );
    const input = linesOf({ key: 'a', value: '' }, { key: 'b', type: 'set', value: ['m'], ttlMs: 1e9 });
    const { stdout } = await run(['import', '-'], { ...asImporter, DISTRIBUTED_USER: 'writer' }, input);
    expect(stdout).toMatch(/^copied 2 keys, skipped 0\ncannot count all overwritten keys/);
  });

  it('a single word before the @ of a URL works as a password, or as the name of a passwordless user', async () => {
    await redis('ACL', 'SETUSER', 'open', 'on', 'nopass', '~*', '+@read');
    expect(await run(['import', `redis://open@${redisAt}`])).toMatchObject({ code: 0 });
    expect(await run(['import', `redis://absent@${redisAt}`])).toMatchObject({ code: 1 });
    await redis('CONFIG', 'SET', 'requirepass', 'p@ss');
    onTestFinished(async () => void (await redis('CONFIG', 'SET', 'requirepass', '')));
    expect(await run(['import', `redis://p%40ss@${redisAt}`])).toMatchObject({ code: 0 });
    expect(String(await redis('ACL', 'LOG'))).not.toContain('p@ss');
  });
});
