/** What one user must not do to another: delete all keys, use its sessions, or run half of a script. */
import { scryptSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { newUser, permissionsOf } from '../../../../src/core/replica/users/record.js';
import { isSecret, matchesPassword } from '../../../../src/core/replica/users/secrets.js';
import type { Protocol } from '../../../../src/core/store/store.js';
import { realNetwork } from '../../../../src/shared/env/real-network.js';
import { realSecrets } from '../../../../src/shared/env/real-secrets.js';
import { categories, EVERY_CATEGORY } from '../../../../src/shared/protocol/needs.js';
import { argsOf, denialOfResp, type Permissions, Refusal } from '../../../../src/shared/protocol/permissions.js';
import { redisCommands } from '../../../../src/shared/protocol/redis-commands.js';
import type { SimClient } from '../../../../src/testing/sim/client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { localLogin } from '../../../support/local-admin.js';

const noKey = 'ERR NOPERM this user has no permissions to access one of the keys used as arguments';

async function talk(client: SimClient, ...lines: readonly string[]): Promise<(string | undefined)[]> {
  const replies: (string | undefined)[] = [];
  for (const line of lines) replies.push(await client.ask(line));
  return replies;
}

/** Three nodes with these users, by name and rules. */
async function started(users: Readonly<Record<string, string>>) {
  const cluster = new SimCluster('permissions', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  await cluster.ask(cluster.node(1), 'DEL nothing');
  const admin = cluster.client(cluster.node(1), 'resp');
  for (const [name, rules] of Object.entries(users))
    expect(await admin.ask(`ACL SETUSER ${name} on nopass ${rules}`)).toBe('OK');
  const as = async (name: string, protocol: Protocol = 'resp', id = 2) => {
    const client = cluster.client(cluster.node(id), protocol);
    expect(await client.ask(`AUTH ${name} any`)).toBe('OK');
    return client;
  };
  return { cluster, admin, as };
}

describe('FLUSHALL and FLUSHDB', () => {
  it.each([
    '+@all -@write -@admin',
    '+@all -@write',
    '+@all -@dangerous',
    '+@read +@scripting +@transaction +@dangerous -@admin',
  ])('are refused with %s, also in MULTI and in scripts', async (rules) => {
    const { admin, as } = await started({ user: `~* ${rules}` });
    await admin.ask('SET k 1');
    const client = await as('user');
    for (const name of ['flushall', 'flushdb']) {
      expect(await client.ask(name)).toContain(`NOPERM this user has no permissions to run the '${name}'`);
      expect(await client.ask(`EVAL return(redis.call('${name}')) 0`)).toContain("can't run this command");
      expect((await talk(client, 'MULTI', name, 'EXEC'))[2]).toContain('EXECABORT');
    }
    expect(await admin.ask('GET k')).toBe('"1"');
  });

  it.each(['+@all -@admin', '+@dangerous'])('work with %s', async (rules) => {
    const { as } = await started({ user: `~* ${rules}` });
    expect(await (await as('user')).ask('FLUSHALL')).toBe('OK');
  });

  it('are refused for a read-only user that was stored by an older version', () => {
    const bits = EVERY_CATEGORY & ~categories.write & ~categories.admin;
    const permissions = permissionsOf({ ...newUser('old'), categories: bits, rules: [[3, '']] }) as Permissions;
    const place = redisCommands.findIndex(({ name }) => name === 'flushall');
    expect(denialOfResp(permissions, place, argsOf(['flushall']))?.refusal).toBe(Refusal.command);
  });
});

describe('a session', () => {
  const users = { ann: '~ann:* +@all -@admin', bob: '~bob:* +@all -@admin' };
  const unknown = (n: string) => `ERR session number ${n} is unknown or has expired; nothing was done now`;
  const register = async (client: SimClient) => /^\(integer\) (\d+)$/.exec((await client.ask('SESSION'))!)![1]!;

  it('belongs to the user that has registered it, on every node', async () => {
    const { cluster, as } = await started(users);
    const n = await register(await as('ann', 'line', 1));
    for (const other of [await as('bob', 'line'), cluster.client(cluster.node(3))]) {
      expect(await other.ask(`SESSION ${n}`)).toBe(unknown(n));
      expect(await other.ask('SEQ 1 SET bob:k 1')).toMatch(/^ERR session SEQ needs a session/);
    }
    const lines = [`SESSION ${n}`, 'SEQ 1 INCR ann:k', 'SEQ 1 INCR ann:k', 'GET ann:k'];
    expect(await talk(await as('ann', 'line', 3), ...lines)).toEqual(['OK', '(integer) 1', '(integer) 1', '"1"']);
    expect(await (await as('bob', 'line')).ask(`SESSION ${n}`)).toBe(unknown(n));
  });

  it('has an owner even if its node has just started and applied nothing', async () => {
    const { cluster, as } = await started(users);
    for (const node of cluster.nodes) cluster.kill(node);
    cluster.restart(cluster.node(2));
    await cluster.until(() => cluster.node(2).running !== undefined);
    let reply: string | undefined;
    (await as('ann', 'line')).send('SESSION', (line) => {
      reply = line;
    });
    await cluster.sleep(100);
    cluster.restart(cluster.node(1));
    await cluster.until(() => reply !== undefined);
    const n = /^\(integer\) (\d+)$/.exec(reply!)![1]!;
    expect(await (await as('bob', 'line')).ask(`SESSION ${n}`)).toBe(unknown(n));
  });
});

it('a starting node holds commands that need a newer data version, instead of refusing them', async () => {
  const { cluster } = await started({});
  for (const node of cluster.nodes) cluster.kill(node);
  cluster.restart(cluster.node(2));
  await cluster.until(() => cluster.node(2).running !== undefined);
  const lines = ['EXPIRE a 5', 'DELEX a', 'SET a 1 IFEQ 2', 'INCR n PX 5000'];
  const resp = ['APPEND b 1', 'MSET c 1 d 2', 'FLUSHALL'];
  const replies: (string | undefined)[] = [];
  for (const line of [...lines, ...resp])
    cluster.client(cluster.node(2), lines.includes(line) ? 'line' : 'resp').send(line, (reply) => replies.push(reply));
  await cluster.sleep(100);
  cluster.restart(cluster.node(1));
  await cluster.until(() => replies.length === lines.length + resp.length);
  expect(replies.filter((reply) => !/^(OK|\()/.test(reply!))).toEqual([]);
});

describe('a script', () => {
  const users = { app: '~app:* %R~shared:* +@all -@admin' };
  const setThen = (call: string) => `redis.call('set',KEYS[1],'w');return(redis.${call})`;

  it('is refused before it runs if it declares a key that its user may not access', async () => {
    const { admin, as } = await started(users);
    const app = await as('app');
    const digest = JSON.parse((await app.ask(`SCRIPT LOAD ${setThen("call('get',KEYS[2])")}`))!) as string;
    for (const start of [`EVAL ${setThen("call('get',KEYS[2])")}`, `EVALSHA ${digest}`, 'EVAL_RO return(1)']) {
      expect(await app.ask(`${start} 2 app:2 other`)).toBe(noKey);
      const replies = await talk(app, 'MULTI', 'SET app:2 1', `${start} 2 app:2 other`, 'EXEC');
      expect(replies.slice(2)).toEqual([noKey, expect.stringContaining('EXECABORT')]);
    }
    expect(await admin.ask('EXISTS app:2')).toBe('(integer) 0');
    expect(await app.ask('EVAL return(ARGV[1]) 1 app:2 other')).toBe('"other"');
    expect(await app.ask('EVAL return(1) 2 other')).toContain('Number of keys');
  });

  it('may read a declared read-only key, but an attempt to write that key undoes the whole script', async () => {
    const { admin, as } = await started(users);
    await admin.ask('SET shared:k 1');
    const app = await as('app');
    for (const call of ['call', 'pcall'])
      expect(await app.ask(`EVAL ${setThen(`${call}('del',KEYS[2])`)} 2 app:2 shared:k`)).toBe(noKey);
    expect(await admin.ask('EXISTS app:2')).toBe('(integer) 0');
    expect(await app.ask(`EVAL ${setThen("call('get',KEYS[2])")} 2 app:2 shared:k`)).toBe('"1"');
  });
});

describe('a password', () => {
  const hashOf = async (admin: SimClient, name: string) =>
    /scrypt:[\w:-]+/.exec((await admin.ask(`ACL GETUSER ${name}`))!)![0];

  it('is stored with the parameters of scrypt, and compared as exact bytes', async () => {
    const { cluster, admin } = await started({ app: '>secret' });
    expect(await hashOf(admin, 'app')).toMatch(/^scrypt:16384:8:5:[\w-]{22}:[\w-]{43}$/);
    const client = cluster.client(cluster.node(2), 'resp');
    expect(await talk(client, 'AUTH app secret\0', 'AUTH app secret')).toEqual([
      expect.stringContaining('WRONGPASS'),
      'OK',
    ]);
  });

  it('matches a hash of release 0.2, which has no parameters', async () => {
    const salt = Buffer.alloc(16, 7);
    const key = scryptSync('secret', salt, 32, { N: 16_384, r: 8, p: 1 });
    const hash = `scrypt:${salt.toString('base64url')}:${key.toString('base64url')}`;
    const matches = (password: string) => matchesPassword(realSecrets, hash, Buffer.from(password));
    expect([isSecret(hash), await matches('secret'), await matches('other')]).toEqual([true, true, false]);
  });

  it('a password hash is refused if verifying it would take excessive memory or time', async () => {
    const { admin } = await started({});
    for (const cost of ['1048576:8:1', '16384:64:1', '16384:8:100', '16383:8:1'])
      expect(await admin.ask(`ACL SETUSER a #scrypt:${cost}:${'a'.repeat(22)}:${'a'.repeat(43)}`)).toMatch(/^ERR /);
  });
});

describe('the local administrator login', () => {
  it('is accepted only from the machine of the node', async () => {
    const { cluster } = await started({});
    const node = cluster.node(1);
    const login = localLogin(node);
    expect(await cluster.client(node).ask(login)).toMatch(/^ERR denied /);
    expect(await cluster.localClient(node).ask(login)).toBe('OK');
  });

  it('treats loopback addresses as local, but not documentation-range addresses', () => {
    const hosts = ['127.0.0.1', '127.0.0.2', '[::1]', '203.0.113.7', '[2001:db8::1]', '[fe80::dead%eth0]', 'closed'];
    expect(hosts.filter(realNetwork().isOwnAddress)).toEqual(hosts.slice(0, 3));
  });
});
