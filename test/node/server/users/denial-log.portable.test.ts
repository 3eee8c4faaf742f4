/** ACL LOG, and the line that a denial leaves in the node's log. */
import { beforeAll, beforeEach, expect, it } from 'vitest';
import { localLogin } from '../../../support/local-admin.js';
import { clusterWithUsers } from './support.js';

let users: Awaited<ReturnType<typeof clusterWithUsers>>;
beforeAll(async () => {
  users = await clusterWithUsers();
  await users.setRules('~a:* +@all -@dangerous -keys');
});
beforeEach(async () => expect(await users.admin.ask('ACL LOG RESET')).toBe('OK'));

const entries = async (count = ''): Promise<Record<string, string>[]> =>
  JSON.parse((await users.cluster.ask(users.node, `ACL LOG ${count}`))!);
const summaries = async () => (await entries()).map((one) => `${one.count} ${one.context} ${one.reason} ${one.object}`);

it('ACL LOG shows the user, command and key as text, but never the value', async () => {
  const key = 'b:"\n\x1b[2J ü';
  await users.pipeline('line', `SET ${JSON.stringify(key)} secret`);
  expect(await entries()).toMatchObject([
    { username: 'u', object: key, 'client-info': expect.stringMatching(/addr=\S+:\d+ .*cmd=set /) },
  ]);
  expect(users.node.lines.at(-1)).toContain(`no permission: set on the key ${JSON.stringify(key)}`);
  expect(JSON.stringify([await entries(), users.node.lines])).not.toContain('secret');
});

it.each([
  ['HSET a:h f v,MGET a:1 b,MGET a:1 b', '2 toplevel key b'],
  ['KEYS *', '1 toplevel command keys'],
  ['CLIENT LIST', '1 toplevel command client|list'],
  ['SORT a:1 BY b:*', '1 toplevel key b:*'],
  ['PUBLISH c m', '1 toplevel channel c'],
  ['CHANGES AFTER NOW a: b:', '1 toplevel key b:*'],
  ['HSET a:h f v,MULTI,SET b v,EXEC', '1 multi key b'],
  ["HSET a:h f v,EVAL redis.pcall('set','b','v') 0", '1 lua key b'],
  ["EVAL_RO redis.call('keys','*') 0", '1 lua command keys'],
  ["EVAL for\ti=1,5e6\tdo\tend;redis.call('get','long') 0", '1 lua key long'],
])("ACL LOG counts %s on the client's node", async (commands, summary) => {
  await users.pipeline('resp', ...commands.split(/,(?=[A-Z])/));
  expect(await summaries()).toEqual([summary]);
});

it('logs a denied flush that follows another denial', async () => {
  await users.pipeline('resp', 'GET b', 'FLUSHALL');
  expect(users.node.lines.at(-1)).toContain('no permission: flushall');
});

it('records a denied large request', async () => {
  await users.pipeline('resp', `SET b ${'v'.repeat(3 << 20)}`);
  expect(await summaries()).toEqual(['1 toplevel key b']);
});

it('records failed logins, but omits unknown user names, which may be mistyped passwords', async () => {
  await users.admin.ask('ACL SETUSER disabled off');
  await users.pipeline('resp', 'AUTH disabled wrong', 'AUTH my-password u');
  expect(await entries()).toMatchObject([{ reason: 'auth', username: 'disabled' }]);
});

it("ACL LOG keeps only the newest entries and truncates keys, and denials do not flood the node's log", async () => {
  const lines = users.node.lines.length;
  await users.pipeline('resp', ...Array.from({ length: 300 }, (_, i) => `GET ${`${i}`.padEnd(1_000, 'k')}`));
  expect(await entries()).toHaveLength(10);
  expect(await entries('999')).toHaveLength(128);
  expect(await entries('1')).toMatchObject([{ object: '299'.padEnd(256, 'k') }]);
  expect(users.node.lines.length - lines).toBeLessThan(3);
});

it("a failed local administrator login is not logged if it used the credentials from before the node's restart", async () => {
  const { cluster, node } = await clusterWithUsers();
  cluster.kill(node);
  const outdated = localLogin(node);
  await cluster.sleep(10);
  cluster.restart(node);
  await cluster.until(() => node.running !== undefined);
  expect(await cluster.localClient(node).ask(outdated)).toMatch(/^ERR denied/);
  expect(await cluster.ask(node, 'ACL LOG')).toBe('[]');
  await cluster.sleep(10);
  expect(await cluster.localClient(node).ask(`${localLogin(node)}0`)).toMatch(/^ERR denied/);
  expect(JSON.parse((await cluster.ask(node, 'ACL LOG'))!)).toMatchObject([{ reason: 'auth', username: '@local' }]);
});
