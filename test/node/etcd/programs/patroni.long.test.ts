/** Patroni with two PostgreSQL servers. It uses the JSON gateway. */
import { chmodSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { example } from '../support/guide.js';
import { addressesOf, startEtcd, throughFaults } from '../support/members.js';
import { startPatroni, ttlSeconds } from '../support/patroni.js';
import { background, installed, whileRunning } from '../support/programs.js';
import { secureWorkplace, workplace } from '../support/workplace.js';

it("keeps its primary through faults and a whole outage, and fails over, with the guide's settings", async () => {
  installed('patroni');
  const place = await workplace();
  const { members, cwd, runUntilDone } = place;
  chmodSync(cwd, 0o777);
  const primary = await startPatroni(place, 'first');
  const { postmaster_start_time, timeline, role } = await primary.becomes(/master|primary/);
  await primary.waitFor('a table', () => primary.sql('create table if not exists sales (n int)'));
  const replica = await startPatroni(place, 'second');
  await replica.becomes(/replica/);
  const leaderKey = async () => JSON.parse(await runUntilDone('etcdctl get /service/shop/leader -w json')).kvs;
  const firstKey = await leaderKey();
  expect(firstKey).toMatchObject([{ value: btoa('first') }]);

  let sales = 0;
  async function expectSamePrimary(): Promise<void> {
    await primary.sql(`insert into sales values (${++sales})`);
    await replica.waitFor('the row', async () => Number(await replica.sql('select max(n) from sales')) === sales);
    expect(await primary.state()).toMatchObject({ postmaster_start_time, timeline, role });
  }
  /** A setting travels from the replica through the members to the primary's configuration file. */
  async function expectCoordination(): Promise<void> {
    const value = `${5_000 + sales}kB`;
    const body = JSON.stringify({ postgresql: { parameters: { work_mem: value } } });
    await replica.waitFor('a change of settings', () => replica.ask('/config', { method: 'PATCH', body }));
    await primary.waitFor('the setting', async () => readFileSync(join(cwd, 'first/postgresql.conf')).includes(value));
    await expectSamePrimary();
    expect(await leaderKey()).toEqual(firstKey);
  }
  await throughFaults(members, expectCoordination);

  await Promise.all(members.all.map((member) => member.kill()));
  const killedAt = performance.now();
  // The outage outlasts the lease, which must get its whole TTL again afterwards.
  while (performance.now() - killedAt < (ttlSeconds + 5) * 1_000) await expectSamePrimary();
  await Promise.all(members.all.map((member) => member.start()));
  await expectCoordination();

  await primary.kill();
  await replica.becomes(/master|primary/);
  expect(Number(await replica.sql('select count(*) from sales'))).toBe(sales);
  expect(await leaderKey()).toMatchObject([{ value: btoa('second') }]);
});

it('logs in with TLS as the guide says, and again when its token is revoked', async () => {
  installed('patroni');
  const place = await secureWorkplace();
  await place.run(
    'echo secret | distributed user add patroni --keys /service/; chmod 777 .; chmod a+rX certs certs/ca.pem',
  );
  const primary = await startPatroni(place, 'first', { login: example('Users and TLS', 'yaml', place.addresses) });
  const { postmaster_start_time } = await primary.becomes(/master|primary/);
  await place.run('echo other | distributed user password patroni --keep');
  const body = JSON.stringify({ postgresql: { parameters: { work_mem: '5001kB' } } });
  await primary.waitFor('a change of settings', () => primary.ask('/config', { method: 'PATCH', body }));
  await primary.waitFor('the setting', async () => (await primary.sql('show work_mem')) === '5001kB\n');
  expect(await primary.state()).toMatchObject({ postmaster_start_time });
});

it('moves from an etcd as the guide says, while PostgreSQL keeps running', async () => {
  installed('patroni');
  const place = await workplace();
  const { addresses, cwd, env, run } = place;
  chmodSync(cwd, 0o777);
  const old = await startEtcd(1);
  onTestFinished(() => old.stop());
  const source = addressesOf(old)[0]!;
  const before = await startPatroni({ ...place, addresses: [source, source, source] }, 'first');
  const { postmaster_start_time, timeline, role } = await before.becomes(/master|primary/);
  const command = example('Move the data', 'sh', addresses).replace('old-etcd:2379', source);
  const mirror = background(command.trim().split(' '), cwd, env);
  await before.waitFor('a pause', () => run('patronictl -c first.yaml pause'));
  await before.waitFor('the pause', async () => (await before.state()).pause === true);
  await before.terminate();
  await whileRunning(mirror, 'only the keys without a lease are left', async () => {
    const keys = await run('etcdctl get --prefix /service/ --keys-only');
    return keys.includes('/initialize') && !/leader|members/.test(keys);
  });
  await mirror.kill();
  await old.stop();
  const after = await startPatroni(place, 'first', { runningOn: before.port });
  await after.waitFor('the lock', async () => (await run('etcdctl get /service/shop/leader')).endsWith('first\n'));
  await run('patronictl -c first.yaml resume');
  await after.waitFor('the end of the pause', async () => !(await after.state()).pause);
  expect(await after.state()).toMatchObject({ postmaster_start_time, timeline, role });
});
