/** Logins and permissions on etcd's port. */
import { expect, it } from 'vitest';
import { tokenMs } from '../../../../src/node/etcd/limits.js';
import { all, get, put, scene } from './scene.js';

const denied = { code: 7, message: 'etcdserver: permission denied' };
const invalidToken = { code: 16, message: 'etcdserver: invalid auth token' };
const own = { key: 'h/app/', range_end: 'h/app0' };

/** Node 3 knows no users, and gets no clients. */
async function sceneWithUsers() {
  const base = await scene();
  await base.ask(
    'ACL SETUSER root on >root-secret allkeys allchannels +@all',
    'ACL SETUSER app on >app-secret ~h/app/* %R~h/shared/* +@read +@write',
    'AUTH root root-secret',
    'ACL SETUSER default off',
  );
  const logIn = async (name: string, id = 2) =>
    base.clientOf(id, (await base.clientOf(1).call('Authenticate', { name, password: `${name}-secret` })).token);
  return { ...base, logIn, app: await logIn('app'), root: await logIn('root') };
}

it('tells a client with a password that an open cluster needs none', async () => {
  const { call, clientOf } = await scene();
  expect(await clientOf(2, 'Basic cHJveHk6eA==').call('Range', all)).toMatchObject({ count: 0 });
  await expect(call('Authenticate', { name: 'root', password: 'x' })).rejects.toThrow('authentication is not enabled');
});

it('serves no key without a valid token', async () => {
  const { call, watch, clientOf, app, ask } = await sceneWithUsers();
  for (const name of ['Range', 'Put', 'DeleteRange', 'LeaseGrant', 'LeaseKeepAlive', 'LeaseLeases', 'Status'])
    await expect(call(name, { key: 'h/a' })).rejects.toThrow('etcdserver: user name is empty');
  expect((await watch(all)).responses).toMatchObject([
    { canceled: true, cancel_reason: expect.stringMatching(/name is empty/) },
  ]);
  expect(await call('MemberList')).toMatchObject({ members: Array(3).fill({ peerURLs: [] }) });
  await expect(clientOf(1).call('Authenticate', { name: 'app', password: 'wrong' })).rejects.toThrow(
    /authentication failed/,
  );
  expect(await ask('ACL LOG')).toEqual([expect.arrayContaining(['auth', 'app'])]);
  const [name, end, signature] = app.client.token!.split('.');
  const root = Buffer.from('root').toString('base64url');
  for (const token of [
    `${root}.${end}.${signature}`,
    `${name}.${Number(end) + 1}.${signature}`,
    `${name}.${end}.`,
    '.',
    'x',
  ])
    await expect(clientOf(2, token).call('Range', own)).rejects.toMatchObject(invalidToken);
  expect(await app.call('Range', own)).toMatchObject({ count: 0 });
});

it('checks every operation of both branches, and whole ranges', async () => {
  const { app, versions } = await sceneWithUsers();
  const refused: [string, object][] = [
    ['Range', all],
    ['Range', { key: 'h/app/', range_end: '\0' }],
    ['Put', { key: 'h/shared/a' }],
    ['DeleteRange', { key: 'h/app/', range_end: 'h/b' }],
    ['DeleteRange', { key: 'h/shared/', range_end: 'h/shared0' }],
    ['Txn', { failure: [put('h/other')] }],
    ['Txn', { failure: [{ request_txn: { failure: [get('h/other')] } }] }],
    ['Txn', { compare: [{ key: 'h/other' }] }],
    ['Compact', { revision: 1 }],
  ];
  for (const [name, request] of refused) await expect(app.call(name, request)).rejects.toMatchObject(denied);
  await app.call('Txn', { compare: [{ key: 'h/shared/a' }], success: [put('h/app/a')] });
  expect(await app.call('DeleteRange', { ...own, prev_kv: true })).toMatchObject({ deleted: 1 });
  expect(await versions('h/app/a')).toMatchObject([{ author: 'app' }, { author: 'app' }]);
});

it('lets a user who may only write see no old value', async () => {
  const { ask, logIn } = await sceneWithUsers();
  await ask('ACL SETUSER drop on >drop-secret %W~h/* +@read +@write');
  const { call } = await logIn('drop');
  await call('Put', { key: 'h/a' });
  for (const name of ['Put', 'DeleteRange'])
    await expect(call(name, { key: 'h/a', prev_kv: true })).rejects.toMatchObject(denied);
});

it("keeps a user from the lease of another user's keys", async () => {
  const { app, root } = await sceneWithUsers();
  await root.call('LeaseGrant', { ID: 1, TTL: 600 });
  await root.call('Put', { key: 'h/other', lease: 1 });
  await expect(app.call('LeaseRevoke', { ID: 1 })).rejects.toMatchObject(denied);
  await expect(app.call('LeaseTimeToLive', { ID: 1, keys: true })).rejects.toMatchObject(denied);
  await expect(app.call('Put', { key: 'h/app/a', lease: 1 })).rejects.toMatchObject(denied);
});

it('neither lists nor renews a lease for a user who may not revoke it, but renews its own in the same stream', async () => {
  const { cluster, app, root } = await sceneWithUsers();
  for (const ID of [1, 2]) await root.call('LeaseGrant', { ID, TTL: 10 });
  await root.call('Put', { key: 'h/other', lease: 1 });
  await app.call('Put', { key: 'h/app/a', lease: 2 });
  expect((await app.call('LeaseLeases')).leases).toEqual([{ ID: 2 }]);
  const seconds: number[] = [];
  const stream = app.client.open('LeaseKeepAlive', { message: ({ TTL }) => seconds.push(TTL), end() {} });
  await cluster.sleep(6_000);
  for (const ID of [1, 2]) stream.send({ ID });
  await cluster.sleep(6_000);
  expect([seconds, (await root.call('Range', all)).kvs.map(({ key }) => key)]).toEqual([[0, 10], ['h/app/a']]);
});

it('shows no old value to a user whose rules deny HISTORY, but serves its watches', async () => {
  const { cluster, app, ask, logIn } = await sceneWithUsers();
  await ask('ACL SETUSER new on >new-secret ~h/app/* +@read +@write -history');
  const { call, watch } = await logIn('new');
  await app.call('Put', { key: 'h/app/present', value: 'a' });
  const { revision } = (await app.call('Put', { key: 'h/app/secret', value: 'hunter2' })).header;
  await app.call('DeleteRange', { key: 'h/app/secret' });
  const old = { key: 'h/app/secret', revision };
  expect((await app.call('Range', old)).kvs).toMatchObject([{ value: 'hunter2' }]);
  await expect(call('Range', old)).rejects.toThrow(/compacted/);
  for (const writes of [[], [put('h/app/other')]])
    await expect(call('Txn', { success: [{ request_range: old }, ...writes] })).rejects.toThrow(/compacted/);
  expect((await call('Range', { key: 'h/app/present', revision })).kvs).toMatchObject([{ value: 'a' }]);
  const from = (start_revision: number) => ({ ...own, start_revision, prev_kv: true });
  const [allowed, early, late] = [
    await app.watch(from(revision)),
    await watch(from(revision)),
    await watch(from(revision + 1)),
  ];
  await call('Put', { key: 'h/app/present', value: 'b' });
  await cluster.sleep(100);
  expect([allowed.events().length, early.events(), early.responses.at(-1)!.canceled]).toEqual([3, [], true]);
  expect(late.events().map(({ type, prev_kv }) => [type, prev_kv?.value])).toEqual([
    ['DELETE', undefined],
    ['PUT', 'a'],
  ]);
});

it('refuses a revoked token although the default user is on', async () => {
  const { app, ask } = await sceneWithUsers();
  await ask('ACL SETUSER default on', 'ACL SETUSER app resetpass >other');
  await expect(app.call('Put', { key: 'h/a' })).rejects.toMatchObject(invalidToken);
});

it.each([
  ['loses its keys', 'ACL SETUSER app resetkeys', []],
  ['gets a new password', 'ACL SETUSER app resetpass >other', [{ code: 16, text: invalidToken.message }]],
  ['is turned off', 'ACL SETUSER app off', [{ code: 16, text: invalidToken.message }]],
])('ends the watch of a user who %s before its next event', async (_, command, expectedEnds) => {
  const { cluster, app, ask } = await sceneWithUsers();
  const { responses, ends, events } = await app.watch(own);
  await ask(command, 'SET h/app/a secret');
  await cluster.sleep(100);
  expect([events(), responses.at(-1)!.canceled, ends]).toEqual([[], true, expectedEnds]);
});

it('refuses a token after its end, but for the streams that it has opened', async () => {
  const { cluster, app, ask, nodeOf } = await sceneWithUsers();
  const { stream, events } = await app.watch({ key: 'h/app/a' });
  const { clock } = nodeOf(2).env;
  const wall = clock.wall.bind(clock);
  clock.wall = () => wall() + tokenMs + 1;
  await expect(app.call('Range', own)).rejects.toMatchObject(invalidToken);
  expect((await app.watch(own)).responses[0]!.cancel_reason).toBe(
    `rpc error: code = Unauthenticated desc = ${invalidToken.message}`,
  );
  stream.send({ create_request: { key: 'h/app/b' } });
  await cluster.sleep(100);
  await ask('MSET h/app/a 1 h/app/b 1');
  await cluster.until(() => events().length === 2);
});
