/** examples/shop.mjs, with two web servers and two workers, on three nodes whose leader is killed again and again. */
import { join } from 'node:path';
import { chromium } from 'playwright-core';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/client.js';
import { newestVersion } from '../redis/server.js';
import { Cluster, freePort, hangMs, Program, runProgram, until } from '../support/cluster.js';
import { root } from '../support/sources.js';

const failovers = 4;

function start(cluster: Cluster, ...args: readonly string[]): Program {
  const env = { DISTRIBUTED_ADDRESSES: cluster.nodes.map(({ address }) => address).join(',') };
  const run = new Program(args, { program: join(root, 'examples/shop.mjs'), env });
  onTestFinished(() => run.signal('SIGKILL'));
  return run;
}

async function serve(cluster: Cluster, port?: string) {
  const run = start(cluster, 'serve', port ?? String(await freePort()));
  await until('a web server', hangMs, () => run.stdout.includes('\n') || run.exit !== undefined);
  expect(run.exit, run.stderr).toBeUndefined();
  return { run, url: /http\S+/.exec(run.stdout)![0] };
}

/** Collects the server-sent events of Ann's orders. */
async function watch(url: string): Promise<{ text: string }> {
  const seen = { text: '' };
  const write = (bytes: Uint8Array) => {
    seen.text += Buffer.from(bytes);
  };
  const login = await fetch(`${url}/login?name=ann`, { method: 'POST' });
  const headers = { cookie: login.headers.get('set-cookie')! };
  // The stream breaks when the test kills the server.
  (await fetch(`${url}/orders`, { headers })).body!.pipeTo(new WritableStream({ write })).catch(() => {});
  return seen;
}

/** Customers that never repeat a request. Each request goes to the next server. */
class Customers {
  readonly orders: string[] = [];
  readonly failures: string[] = [];
  readonly #urls: readonly string[];
  #requests = 0;
  isOpen = true;

  constructor(urls: readonly string[]) {
    this.#urls = urls;
  }

  async shop(name: string): Promise<void> {
    while (this.isOpen) {
      const { cookie } = await this.#request('POST', `/login?name=${name}`);
      const { body: prices } = await this.#request('GET', '/prices');
      if (Number(prices.apple) !== 50) this.failures.push(`prices: ${JSON.stringify(prices)}`);
      this.orders.push((await this.#request('POST', '/orders?item=apple', cookie)).body.id!);
      await this.#request('POST', '/report', cookie);
    }
  }

  async #request(method: string, path: string, cookie = '') {
    const url = this.#urls[this.#requests++ % this.#urls.length] + path;
    const response = await fetch(url, { method, headers: { cookie } });
    const body = (await response.json()) as Record<string, string>;
    if (!response.ok) this.failures.push(`${path}: ${response.status}`);
    return { body, cookie: response.headers.get('set-cookie')?.split(';')[0] };
  }
}

it('no request fails in failovers, each order is shipped exactly once, and live updates continue', async () => {
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  await Promise.all(cluster.nodes.map(newestVersion));
  const urls = (await Promise.all([serve(cluster), serve(cluster)])).map(({ url }) => url);
  const workers = [start(cluster, 'work'), start(cluster, 'work')];
  const pages = await Promise.all(urls.map(watch));
  const customers = new Customers(urls);
  const { orders, failures } = customers;
  const shopping = Promise.all(['ann', 'bob', 'cy'].map((name) => customers.shop(name)));

  const progress = async () => {
    const before = orders.length;
    const showsNewOrder = ({ text }: { text: string }) => orders.slice(before).some((order) => text.includes(order));
    const hasProgressed = () => orders.length >= before + 10 && pages.every(showsNewOrder);
    await until('new orders on all pages', hangMs, () => failures.length > 0 || hasProgressed());
    expect(failures).toEqual([]);
  };
  for (let failover = 0; failover < failovers; failover++) {
    await progress();
    const leader = await cluster.leader();
    await leader.kill();
    if (failover === 1) {
      workers.shift()!.signal('SIGKILL');
      workers.push(start(cluster, 'work'));
    }
    await progress();
    await leader.start();
  }
  customers.isOpen = false;
  await shopping;
  expect(failures).toEqual([]);

  const db = connect((await cluster.leader()).address, { timeoutMs: hangMs });
  onTestFinished(() => db.close());
  const table = await db.openTable('shop/orders');
  const isDone = async () => (await table.getMany(orders)).every((order) => order?.status === 'please write a review');
  await until('all reminders have run', hangMs, isDone);
  expect(await table.verify()).toEqual({ records: orders.length, missing: 0, extra: 0, invalid: [] });
  for (const key of ['shop/outbox', 'shop/reminders'])
    expect(await db.command('XINFO', 'STREAM', key)).toMatchObject({ length: 0, 'entries-added': orders.length });
  const apple = await (await db.openTable('shop/products')).get('apple');
  expect(apple).toMatchObject({ stock: 10_000 - orders.length, shipped: orders.length });
  for (const worker of workers) expect(worker.exit, worker.stderr).toBeUndefined();
  const { items } = await table.page('byCustomer', { where: { customer: 'ann' }, reverse: true, limit: 20 });
  await until('the last list', hangMs, () => pages.every(({ text }) => text.endsWith(`${JSON.stringify(items)}\n\n`)));
  for (const { text } of pages) {
    const shown = text.split('\n\n');
    expect(new Set(shown).size).toBe(shown.length);
    expect(text).not.toMatch(/bob|cy/);
  }
});

it('the list in a browser stays current through a leader kill and a restart of its web server', async () => {
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  await Promise.all(cluster.nodes.map(newestVersion));
  await runProgram(['cache', 'add', 'shop/cache/', '--at', cluster.node(1).address]);
  const { run, url } = await serve(cluster);
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' });
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  const name = '<b>Zoë?</b> & co';
  const click = (name: string) => page.getByRole('button', { name }).click();
  const shows = (...statuses: string[]) =>
    expect
      .poll(() => page.getByRole('listitem').allInnerTexts(), { timeout: hangMs })
      .toEqual(statuses.map((status) => `apple for ${name}: ${status}`));
  const stop = async (program: Program) => {
    program.signal('SIGTERM');
    expect([await program.finish(), program.stderr]).toMatchObject([{ code: 0 }, '']);
  };

  await page.goto(url);
  await page.getByLabel('Item').selectOption('apple');
  await click('Order');
  await page.getByText('log in first').waitFor();
  await page.getByLabel('Name').fill(name);
  await click('Log in');
  await page.getByText('log in first').waitFor({ state: 'detached' });
  await click('Order');
  await shows('placed');
  await (await cluster.leader()).kill();
  await click('Order');
  await shows('placed', 'placed');

  const long = 'x'.repeat(5_000);
  const paths = ['/login', `/login?name=${long}`, '/orders', '/orders?item=%ff%', `/orders?item=${long}`, '//'];
  const statuses = await Promise.all(paths.map(async (path) => (await page.request.post(url + path)).status()));
  expect(statuses).toEqual([400, 400, 409, 409, 409, 404]);

  await stop(run);
  const worker = start(cluster, 'work');
  const restarted = await serve(cluster, new URL(url).port);
  await shows('please write a review', 'please write a review');
  await page.close();
  await Promise.all([stop(restarted.run), stop(worker)]);
});
