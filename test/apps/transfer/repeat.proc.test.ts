/** `import` with --delete-extra, --if-absent and --dry-run, from a real Redis and from files. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { serverFindings } from '../../../src/apps/transfer/compatibility.js';
import { ExtraKeys } from '../../../src/apps/transfer/extra-keys.js';
import { POSITION_KEY } from '../../../src/apps/transfer/position.js';
import { freePort, hangMs, program, until, watchOver } from '../../support/cluster.js';
import { numbers, send, startRedis, useServers } from './servers.js';
import { runOnTerminal } from './terminal.js';

const { folder, node, url, redis, own, run } = await useServers();
const keysIn = (database: number) => own(`SELECT ${database}`, 'KEYS *');
const dump = join(folder, 'dump.rdb');

function fromPipe(flag: string) {
  const args = [program, 'import', '-', flag, '--at', node.address];
  const child = spawn(process.execPath, args, { cwd: folder, stdio: ['pipe', 'ignore', 'ignore'] });
  watchOver(child);
  return child;
}

describe('--delete-extra', () => {
  it('deletes keys that Redis lacks, only in the imported databases, while a dry run just counts them', async () => {
    await redis('SET a 1', 'HSET h f 1', 'SELECT 2', 'SET b 1');
    await own('MSET a 0 b 0 "\xff\n 0', 'SADD s x', 'SELECT 2', 'MSET a 0 b 0', 'SELECT 3', 'SET c 0');
    const dry = await run('import', url, '--delete-extra', '--dry-run');
    expect(dry.stdout).toMatch(/^would copy 2 keys, skip 0\nwould overwrite 1 key\nwould delete 3 keys that the/);
    expect(await own('DBSIZE')).toBe(4);
    expect((await run('import', url, '--delete-extra')).stdout).toContain('\ndeleted 3 keys that the source lacks (');
    expect([await keysIn(0), await keysIn(2), await keysIn(3)]).toEqual([['a', 'h'], ['a', 'b'], ['c']]);
    expect(await run('import', url, '--delete-extra', '--all-databases')).toMatchObject({ code: 0, stderr: '' });
    expect([await keysIn(0), await keysIn(2), await keysIn(3)]).toEqual([['a', 'h'], ['b'], []]);
  });

  it('deletes nothing if the RDB file is damaged, and treats expired keys in an intact file as extra', async () => {
    await redis('SET a 1', 'SET old 1 PX 500', 'SAVE');
    await own('MSET old 0 extra 0', 'SELECT 1', 'SET other 0');
    await until('the key has expired', hangMs, async () => (await redis('EXISTS old')) === 0);
    const piped = fromPipe('--delete-extra');
    piped.stdin.end(readFileSync(dump).subarray(0, -9));
    expect(await once(piped, 'close')).toEqual([1, null]);
    expect(await own('EXISTS a')).toBe(1);
    expect(await own('EXISTS old extra')).toBe(2);
    expect((await run('import', dump, '--delete-extra')).code).toBe(0);
    expect([await keysIn(0), await keysIn(1)]).toEqual([['a'], ['other']]);
  });

  it('does not delete skipped keys, even if there are more key names than it keeps in memory', async () => {
    await own('MSET 7 0 699999 0 skipped 0 extra 0');
    const extra = new ExtraKeys();
    for (let i = 0; i < 700_000; i++) extra.spare(0, `${i}`, undefined);
    extra.spare(0, 'skipped', 'of type graph');
    await extra.search([{ host: '127.0.0.1', port: node.port }], {});
    expect([...extra.pages()]).toEqual([[0, ['extra']]]);
  });

  it('with a partial export as the source, deletes only within that export’s prefix and database', async () => {
    const exported = (...args: string[]) =>
      writeFileSync(
        dump,
        execFileSync(process.execPath, [program, 'export', ...args, '--rdb', '--at', node.address], { stdio: 'pipe' }),
      );
    await own('MSET cart:1 1 user:1 1', 'SELECT 1', 'SET other 1');
    exported('cart:');
    await own('SET cart:2 1');
    expect((await run('import', dump, '--delete-extra', '--all-databases')).stdout).toContain('deleted 1 key ');
    expect([await keysIn(0), await keysIn(1)]).toEqual([['cart:1', 'user:1'], ['other']]);
    exported('o', '--db', '1');
    await own('SET old 1', 'SELECT 1', 'SET old 1');
    await run('import', dump, '--delete-extra', '--all-databases');
    expect([await keysIn(0), await keysIn(1)]).toEqual([['cart:1', 'old', 'user:1'], ['other']]);
    const port = await freePort();
    onTestFinished(await startRedis(port, folder));
    expect(await send(port, ['SELECT 1', 'KEYS *'])).toEqual(['other']);
  });

  it('needs --db for a URL that names another database than 0', async () => {
    await redis('SELECT 1', 'SET a 1');
    await own('SET mine 1');
    for (const flags of [[], ['--delete-extra'], ['--if-absent']])
      expect(await run('import', `${url}/1`, ...flags)).toMatchObject({
        code: 2,
        stderr: expect.stringContaining('--db 1'),
      });
    expect(await run('import', `${url}/1`, '--delete-extra', '--db', '1')).toMatchObject({ code: 0 });
    expect([await keysIn(0), await keysIn(1)]).toEqual([['mine'], ['a']]);
  });

  it('asks on a terminal before it deletes more than half of the keys', async () => {
    const answering = (answer: string, ...flags: string[]) =>
      runOnTerminal(['import', url, '--delete-extra', ...flags, '--at', node.address], answer);
    await redis('SET a 1');
    await own('MSET b 1 c 1');
    expect(await answering('n')).toEqual({ code: 1, output: expect.stringContaining('will delete 2 of 3 keys') });
    expect(await own('DBSIZE')).toBe(3);
    expect(await answering('n', '--yes')).toMatchObject({ code: 0 });
    await own('SET b 1');
    expect(await answering('n')).toEqual({ code: 0, output: expect.stringContaining('will delete 1 of 2 keys') });
    expect(await keysIn(0)).toEqual(['a']);
  });

  it('refuses a source that may be incomplete', async () => {
    await own('SET mine 1');
    await redis('ACL SETUSER some on >pw ~app:* +@all', 'ACL SETUSER blind on >pw ~* +@read');
    const [lines, shardPort] = [join(folder, 'lines'), await freePort()];
    writeFileSync(lines, '{"key":"a","value":"1"}\n');
    const bus = `${await freePort()}`;
    onTestFinished(
      await startRedis(shardPort, folder, '--cluster-enabled', 'yes', '--cluster-port', bus, '--dbfilename', 'no'),
    );
    const sources = {
      'the source has no keys': url,
      'may read only some': url.replace('//', '//some:pw@'),
      'without INFO': url.replace('//', '//blind:pw@'),
      'this is one node of a Redis Cluster': `redis://127.0.0.1:${shardPort}`,
      'no end marker': lines,
    };
    for (const [reason, source] of Object.entries(sources))
      expect(await run('import', source, '--delete-extra')).toMatchObject({
        code: 1,
        stderr: expect.stringContaining(reason),
      });
    expect(await keysIn(0)).toEqual(['mine']);
  });
});

it('refuses to import a cluster into itself, except from one database into another', async () => {
  const self = `redis://localhost:${node.port}`;
  const refused = { code: 1, stderr: expect.stringContaining('this cluster itself') };
  expect(await run('import', self, '--follow', '--scan')).toMatchObject(refused);
  await own(`RPUSH list ${numbers(20_000)}`);
  for (const flags of [[], ['--all-databases'], ['--dry-run']])
    expect(await run('import', self, ...flags)).toMatchObject(refused);
  expect(await run('import', self, '--db', '1')).toMatchObject({ code: 0 });
  expect([await own('LLEN list'), await own('SELECT 1', 'LLEN list')]).toEqual([20_000, 20_000]);
});

it('export, backup save and import warn of an unfinished import, and keep their exit code', async () => {
  const commands = [
    ['export', 'cart:'],
    ['backup', 'save', join(folder, 'backup')],
    ['import', url, '--db', '1'],
  ];
  await own(`SET note ${POSITION_KEY}`, 'SELECT 2', `SET ${POSITION_KEY} 1`);
  for (const args of commands) expect((await run(...args)).stderr).not.toContain('unfinished');
  await run('set', POSITION_KEY, '1 {"phase":"following"}');
  for (const args of commands)
    expect(await run(...args)).toMatchObject({ code: 0, stderr: expect.stringContaining('is unfinished') });
});

describe('--if-absent', () => {
  it('adds the missing keys with their TTLs, and leaves the others as they are', async () => {
    const large = 'x'.repeat(1_100_000);
    await redis('SET a new', 'SET b new EX 1000', 'HSET h f new', 'SADD s new', 'EXPIRE s 1000', `SET large ${large}`);
    await redis(`RPUSH long ${numbers(3_000)}`, `RPUSH taken ${numbers(3_000)}`);
    await own('SET a old', 'HSET h g old', 'SET taken old', 'SET large old');
    const dry = await run('import', url, '--if-absent', '--dry-run');
    expect(dry.stdout).toMatch(/^would copy 3 keys, skip 0\nwould keep 4 existing keys\n/);
    const stdout = 'copied 3 keys, skipped 0\nkept 4 existing keys\n';
    expect(await run('import', url, '--if-absent', '--strict')).toMatchObject({ code: 0, stdout, stderr: '' });
    expect(await keysIn(0)).toEqual(['a', 'b', 'h', 'large', 'long', 's', 'taken']);
    expect(await own('MGET a b taken large')).toEqual(['old', 'new', 'old', 'old']);
    expect([await own('HGETALL h'), await own('LLEN long')]).toEqual([['g', 'old'], 3_000]);
    for (const key of ['b', 's']) expect(await own(`TTL ${key}`)).toBeGreaterThan(500);
  });

  it('leaves no partial collection visible when it is killed, and the next run cleans up the leftovers', async () => {
    const [first, last] = [
      '{"key":"l","type":"list","value":["1"],"more":true}\n',
      '{"key":"l","type":"list","value":["2"]}\n',
    ];
    const killed = fromPipe('--if-absent');
    killed.stdin.write(first);
    await until('the first part is written', hangMs, async () => (await own('DBSIZE')) === 1);
    killed.kill('SIGKILL');
    await once(killed, 'close');
    expect(await own('EXISTS l')).toBe(0);
    writeFileSync(join(folder, 'list'), first + last);
    await run('import', join(folder, 'list'), '--if-absent');
    expect([await keysIn(0), await own('LRANGE l 0 -1')]).toEqual([['l'], ['1', '2']]);
  });
});

describe('--dry-run', () => {
  it('reports the commands, eviction policy and ACL rules that would not migrate, and the checks it lacks permission for', async () => {
    await redis('CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru', 'PFADD p a', 'PFDEBUG TODENSE p');
    await redis('ACL SETUSER app on >pw ~app:* ~*:cart +@read -keys (~x*)', 'ACL SETUSER reader on >pw ~* +@read');
    const { code, stdout } = await run('import', url, '--dry-run', '--strict');
    expect(code).toBe(0);
    expect(stdout).toMatch(/^Redis has run commands that Distributed lacks: .*PFDEBUG \(1 call\)/m);
    expect(stdout).toContain('\nRedis evicts keys (allkeys-lru)');
    expect(stdout).toMatch(/^the user "app" has rules .*: ~\*:cart \(~x\* [^()]*\)$/m);
    expect(stdout).not.toMatch(/"default"|#|^ /m);
    const limited = await run('import', url.replace('//', '//reader:pw@'), '--dry-run');
    expect(limited.stdout).toMatch(/cannot check commands.* needs \+info\ncannot check users: .*\+acl\|list\n/);
  });

  it.each([
    ['redis_version:8.8.0', ['vectorset', 'ReJSON']],
    ['valkey_version:9.1.0', ['lua']],
  ])('does not report the built-in modules of %s as unsupported', (version, modules) => {
    const info = [version, ...[...modules, 'own'].map((name) => `module:name=${name},ver=1`)].join('\r\n');
    expect(serverFindings(info).at(-1)).toMatch(/lacks: own$/);
  });

  it('lists Redis modules, and ignores replication commands and commands that never ran', () => {
    const stats = ['get:calls=5', 'config|get:calls=1', 'psync:calls=1', 'debug:calls=0'].map(
      (one) => `cmdstat_${one},`,
    );
    const info = ['maxmemory:0', 'maxmemory_policy:allkeys-lru', 'module:name=ReJSON,ver=1', ...stats].join('\r\n');
    expect(serverFindings(info)).toEqual([
      'Distributed has every command in the statistics of Redis',
      'Redis has modules, whose commands and types Distributed lacks: ReJSON',
    ]);
  });
});
