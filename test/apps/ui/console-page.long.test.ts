/** The console is the CLI's shell, and the page stays current in many tabs and for a limited user. */
import type { WebSocketRoute } from 'playwright-core';
import { describe, expect, it, onTestFinished } from 'vitest';
import { freePort, Program, removeDirectory, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import {
  at,
  button,
  db,
  eventually,
  field,
  folder,
  go,
  health,
  page,
  region,
  run,
  send,
  served,
  shows,
  textOf,
} from './browser.js';
import { Served } from './served.js';

const bar = () => region('Console').getByRole('status');

async function openConsole(url = served.url): Promise<void> {
  await page.goto(`${url}#console`);
  await health('Healthy');
}

/** Enters text at once, as a paste does, and does not wait for a reply. */
async function enter(...inputs: string[]): Promise<void> {
  for (const text of inputs) {
    await field('Command').fill(text);
    await page.keyboard.press('Enter');
  }
}

const replies = (count: number) =>
  until(`${count} replies`, 60_000, async () => {
    const texts = await page.locator('.entry .reply').allInnerTexts();
    return texts.length === count && !texts.includes('…') ? texts : undefined;
  });

/** Routes the page's socket through the test, which can hold inputs back, and break it. */
async function tapSocket() {
  const tap = { isHolding: false, held: [] as (() => void)[], cut: async () => {} };
  await page.routeWebSocket(/api\/events/, (socket: WebSocketRoute) => {
    const server = socket.connectToServer();
    socket.onMessage((message) => (tap.isHolding ? tap.held.push(() => server.send(message)) : server.send(message)));
    tap.cut = async () => void (await Promise.all([socket.close(), server.close()]));
  });
  return tap;
}

describe('the console', () => {
  it('commits nothing after a line that it has refused, and offers no Commit', async () => {
    await openConsole();
    await run('BEGIN', 'OK');
    await run('SET refused/a 1', 'OK');
    await run('SET refused/b "hello', 'not closed');
    await shows(bar(), /has failed.*Roll back\s*$/s);
    expect(await button('Commit').count()).toBe(0);
    await run('COMMIT', 'ERR aborted');
    expect(await db.get('refused/a')).toBeUndefined();
  });

  it('runs each pasted line as a command, and stops at one that is none', async () => {
    await send('MSET tmp 1 keep 2');
    await openConsole();
    await enter('DEL tmp\nGET keep\n\nSET cfg {\n  "a": 1\n}\nnonsense\nDEL keep');
    const errors = ['ERR syntax', 'ERR cancelled'].map((text) => expect.stringContaining(text));
    expect(await replies(5)).toEqual(['(integer) 1', '"2"', 'OK', ...errors]);
    expect(await db.getMany(['keep', 'cfg'])).toEqual(['2', '{\n  "a": 1\n}']);
  });

  it('shows no password, and recalls none', async () => {
    await openConsole();
    for (const line of ['HELLO 3 AUTH ada secret-word', 'AUHT ada secret-word']) await run(line, 'ERR');
    await run('distributed user add ada --keys a/ --password secret-word', 'ERR');
    await shows(region('Console'), 'belongs in a shell');
    await page.keyboard.press('ArrowUp');
    expect(`${await textOf(region('Console'))} ${await field('Command').inputValue()}`).not.toContain('secret-word');
  });

  it('keeps the order of lines on a slow connection, and disables its buttons meanwhile', async () => {
    const tap = await tapSocket();
    await openConsole();
    await run('BEGIN', 'OK');
    tap.isHolding = true;
    await enter('SET slow/a 1', 'INCR slow/a');
    expect(await button('Commit').isDisabled()).toBe(true);
    await eventually(async () => tap.held.length).toBe(2);
    tap.isHolding = false;
    for (const release of tap.held) release();
    await button('Commit').click();
    expect(await replies(4)).toEqual(['OK', 'OK', '(integer) 2', 'OK']);
  });

  it.each([
    ['a write', ['BEGIN', 'SET lost/a 1'], 'SET lost/b 1'],
    ['BEGIN', [], 'BEGIN'],
  ])('runs nothing of a transaction whose connection breaks and loses %s', async (_, before, lostLine) => {
    const tap = await tapSocket();
    await openConsole();
    for (const line of before) await run(line, 'OK');
    tap.isHolding = true;
    await enter(lostLine);
    await eventually(async () => tap.held.length).toBe(1);
    await tap.cut();
    tap.isHolding = false;
    await shows(bar(), 'was interrupted');
    await health('Healthy');
    await run('SET lost/c 1', 'ERR aborted');
    await run('COMMIT', 'ERR aborted');
    expect(await send('COUNT lost/')).toEqual(['(integer) 0']);
    await run('SET after 1', 'OK');
  });

  it('writes nothing that was typed behind a BEGIN which a node without a majority has refused', async () => {
    await openConsole();
    await run('PING', 'PONG');
    const followers = [2, 3];
    for (const id of followers) await served.post('node', { id, action: 'kill' });
    await enter('BEGIN', 'SET minority/a 1', 'SET minority/b 1', 'ROLLBACK');
    await shows(page.locator('.entry').nth(1), 'ERR');
    for (const id of followers) await served.post('node', { id, action: 'restart' });
    expect((await replies(5)).map((text) => text.slice(0, 3))).toEqual(['PON', 'ERR', 'ERR', 'ERR', 'OK']);
    await health('Healthy');
    expect(await db.getMany(['minority/a', 'minority/b'])).toEqual([undefined, undefined]);
  });

  it('withdraws Commit when its node is lost, or has ended the idle transaction', async () => {
    await openConsole();
    await run('BEGIN', 'OK');
    await button('Commit').waitFor();
    await send('CLIENT KILL TYPE normal');
    await shows(bar(), 'was interrupted');
    await run('BEGIN', 'OK');
    await button('Commit').waitFor();
    await shows(bar(), 'was interrupted');
    await run('COMMIT', 'being idle');
  });
});

it('over TLS, the console stays with a restricted user of AUTH when its node or its page loses the connection', async () => {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  for (const words of [['ca'], ['node', '1', '127.0.0.1']]) await runProgram(['cert', ...words], { cwd });
  const port = await freePort();
  const ca = ['--tls-ca', 'certs/ca.pem'];
  const node = new Program(
    ['--port', `${port}`, ...ca, '--tls-cert', 'certs/node-1.pem', '--tls-key', 'certs/node-1.key'],
    { cwd },
  );
  onTestFinished(async () => void (await node.finish(0)));
  const target = ['--at', `127.0.0.1:${port}`, ...ca];
  const admin = async (input: string) => (await runProgram(['cli', ...target], { cwd, input })).stdout;
  const setPassword = (password: string) =>
    admin(`ACL SETUSER clerk reset on >${password} ~own/* +@read +@write +@connection\n`);
  await until('the user exists', 60_000, async () => (await setPassword('first')) === 'OK\n');
  const secure = await Served.start(['ui', ...target], { cwd });
  onTestFinished(async () => void (await secure.stop()));
  const tap = await tapSocket();
  await openConsole(secure.url);
  await run('AUTH clerk first', 'OK');
  expect(await admin('CLIENT KILL USER clerk\n')).toContain('1');
  await run('SET other 1', 'ERR denied');
  await run('SET own/a 1', 'OK');
  await setPassword('second');
  await admin('CLIENT KILL USER clerk\n');
  await run('SET other 1', 'ERR');
  await run('AUTH clerk second', 'OK');
  const reconnected = page.waitForResponse('**/api/watch');
  await tap.cut();
  await reconnected;
  await run('AUTH clerk wrong', 'ERR');
  await run('SET other 1', 'your AUTH ended');
  expect(await admin('GET other\n')).toBe('(nil)\n');
  await run('QUIT', 'OK');
  await run('SET other 1', 'OK');
});

it('the console does not continue as the administrator when another database has ended its AUTH', async () => {
  await send('ACL SETUSER clerk reset on >secret ~own/* +@read +@write +@connection');
  await openConsole();
  await run('AUTH clerk secret', 'OK');
  await page.getByRole('combobox', { name: 'Database' }).selectOption('1');
  await page.waitForURL('**/?db=1#console');
  await health('Healthy');
  await run('ACL WHOAMI', 'your AUTH ended');
  await run('QUIT', 'OK');
  await page.reload();
  await health('Healthy');
  await run('ACL WHOAMI', '@local');
});

it('stays current and saves with eight tabs', async () => {
  const context = await page.context().browser()!.newContext();
  onTestFinished(() => context.close());
  for (let count = 0; count < 8; count++) await (await context.newPage()).goto(`${served.url}#keys?prefix=tabs/`);
  await db.set('tabs/new', '1');
  for (const tab of context.pages()) await tab.getByRole('button', { name: 'tabs/new', exact: true }).waitFor();
});

it('Queues counts the backlog after deletions, a first failure, and a stream without a worker', async () => {
  const handled: unknown[] = [];
  for (const job of ['fails', 'succeeds']) await db.xadd('mail', { job });
  const worker = db.work('mail', { group: 'g', delete: true, onError: () => {} }, ({ fields }) => {
    handled.push(fields.job);
    if (fields.job === 'fails') throw new Error('no route');
  });
  await until('both jobs have run', 60_000, () => handled.length === 2);
  await worker.close();
  await Promise.all(['mail', 'new'].flatMap((key) => Array.from({ length: 300 }, () => db.xadd(key, { job: 'x' }))));
  await page.goto(`${served.url}#queues`);
  await shows(region('Queues'), /mail g\s+[^\t]+\s+300\s+–\s+0\s+1\s+new no group yet\s+[^\t]+\s+300\s+–\s+0\s+0\s*$/);
});

it("a limited user sees no other prefix's cache, and its Activity view stops asking", async () => {
  const password = 'a long enough password';
  const admin = ['--at', at, '--data-dir', folder];
  for (const prefix of ['own/cache/', 'secret/'])
    expect(await runProgram(['cache', 'add', prefix, ...admin])).toMatchObject({ code: 0 });
  await runProgram(['user', 'add', 'clerk', '--keys', 'own/', ...admin], { input: `${password}\n` });
  const [login, options] = [['--at', at, '--user', 'clerk'], { env: { DISTRIBUTED_PASSWORD: password } }] as const;
  const list = await runProgram(['cache', 'list', ...login], options);
  const replies = await runProgram(['cli', ...login], { ...options, input: 'STATUS\nMETRICS\n' });
  const [status, metrics] = replies.stdout.split('\n');
  for (const text of [list.stdout, metrics, JSON.parse(status!).caches.map(atob).join()])
    expect([text.includes('own/cache/'), text.includes('secret/')], text).toEqual([true, false]);
  expect((await runProgram(['cache', 'list', ...admin])).stdout).toContain('secret/');
  const clerk = await Served.start(['ui', ...login], options);
  onTestFinished(async () => void (await clerk.stop()));
  const requests: string[] = [];
  page.on('request', (sent) => requests.push(sent.url().split('/').at(-1)!));
  await page.clock.install();
  await page.goto(clerk.url);
  await shows(region('Caches'), 'own/cache/');
  expect(await textOf(region('Caches'))).not.toContain('secret');
  await go('Activity');
  await shows(region('Activity'), 'No permission');
  await page.clock.runFor(10_000);
  await go('Cluster');
  await shows(region('Caches'), 'own/cache/');
  expect(requests.filter((name) => name === 'activity')).toHaveLength(1);
});
