/** What the page says about a key, a semaphore and a connection is true, also for the clients of etcd's API. */
import { expect, it, onTestFinished } from 'vitest';
import { GrpcClient } from '../../node/etcd/server/grpc-client.js';
import { freePort, Program, removeDirectory, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import { at, browse, button, db, eventually, field, page, region, send, served, shows } from './browser.js';
import { Served } from './served.js';

const openKey = (key: string, url = served.url) => page.goto(`${url}#keys?prefix=${key}&key=${key}`);

it('stores a new value as typed, or with its escapes if the box is ticked', async () => {
  const typed = '"a\\u0000b"';
  for (const [key, hasEscapes] of Object.entries({ 'new/typed': false, 'new/escaped': true })) {
    await browse('new/');
    await button('New key').click();
    await field('Key').fill(key);
    await field('Value').fill(typed);
    await page.getByRole('checkbox', { name: 'With escapes' }).setChecked(hasEscapes);
    await button('Create').click();
    await eventually(() => db.get(key)).toBe(hasEscapes ? 'a\0b' : typed);
  }
});

it('says why a value above 1 MiB cannot be edited', async () => {
  await send('SETRANGE large 1048576 x');
  await openKey('large');
  await shows(region('Key'), 'above 1 MiB is shown in part, and cannot be edited');
});

it('says that a deletion can be undone only for a string with a history', async () => {
  expect((await runProgram(['history', 'add', 'kept/', '--keep', '1d', '--at', at])).code).toBe(0);
  await send('SET kept/text 1', 'SADD kept/set 1', 'SET plain 1');
  for (const [key, text] of [
    ['kept/text', 'A revert can bring it back'],
    ['kept/set', 'cannot be undone'],
    ['plain', 'cannot be undone'],
  ] as const) {
    await openKey(key);
    await shows(region('Key').getByRole('heading'), key);
    await button('Delete').click();
    await shows(region('Key'), text);
    await button('Cancel').click();
  }
});

it('shows the permits of ACQUIRE, and the lowest number among the holders', async () => {
  const acquire = (name: string, id: string, permits: number) => `ACQUIRE ${name} ${id} 600000 PERMITS ${permits}`;
  const [a, b] = ['a'.repeat(24), 'b'.repeat(24)];
  await send(
    acquire('sem/plain', a, 3),
    acquire('sem/mixed', a, 5),
    acquire('sem/mixed', b, 2),
    acquire('sem/x', a, 1),
  );
  await page.goto(`${served.url}#locks?prefix=sem/`);
  await shows(
    region('Locks'),
    /sem\/mixed\s+2 of 2 permits taken.*sem\/plain\s+1 of 3 permits taken.*sem\/x\s+No waiters/s,
  );
});

it('names its own connections', async () => {
  await page.goto(`${served.url}#clients`);
  const names = async () => {
    const rows = await region('Clients').getByRole('row').filter({ hasText: '@local' }).allInnerTexts();
    return [...new Set(rows.map((row) => row.split(/\s+/)[1]))];
  };
  await eventually(names).toEqual(['distributed-ui']);
});

it("keeps the leases of etcd's API, and shows its clients", async () => {
  const [folder, port, etcdPort] = [temporaryDirectory(), await freePort(), await freePort()];
  const node = new Program(['--port', `${port}`, '--etcd-port', `${etcdPort}`, '--data-dir', folder]);
  onTestFinished(() => node.finish(0).then(() => removeDirectory(folder)));
  await until('the node is ready', 60_000, () => node.stdout.includes('ready'));
  const own = await Served.start(['ui', '--at', `127.0.0.1:${port}`]);
  onTestFinished(async () => void (await own.stop()));
  const etcd = new GrpcClient(`http://127.0.0.1:${etcdPort}`);
  await etcd.call('LeaseGrant', { ID: 1, TTL: 600 });
  await etcd.call('Put', { key: 'svc/held', value: 'a', lease: 1 });
  await etcd.call('Put', { key: 'svc/plain' });
  const keys = async () => (await etcd.call('Range', { key: 'svc/', range_end: 'svc0' })).kvs;

  await openKey('svc/held', own.url);
  await shows(region('Key'), /TTL\s+etcd lease/);
  expect(await button('Set TTL').count()).toBe(0);
  const expiry = own.post('write', { key: 'svc/held', type: 'string', edit: { action: 'expire', ttlMs: 5_000 } });
  await expect(expiry).rejects.toMatchObject({
    code: 'refused',
    error: expect.stringContaining("lease of etcd's API"),
  });
  await button('Edit').click();
  await field('Value').fill('b');
  await button('Save').click();
  await eventually(keys).toMatchObject([{ value: 'b', lease: 1 }, {}]);

  await browse('svc/', own.url);
  await button('Delete all…').click();
  await button('Delete 2 keys').click();
  await shows(region('Delete by prefix'), /Deleted 1 key\..*Kept 1 key with a lease/s);
  expect(await keys()).toMatchObject([{ key: 'svc/held' }]);

  await page.goto(`${own.url}#clients`);
  await shows(region('Clients'), 'ETCD RANGE');
  await page.goto(`${own.url}#activity`);
  await eventually(() => keys().then(() => page.getByRole('main').innerText())).toMatch(/etcd.range/i);
});
