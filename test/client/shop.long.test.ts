/** examples/shop.mjs, with two web servers and two workers, on three nodes whose leader is killed again and again. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/client.js';
import { newestVersion } from '../redis/server.js';
import { Cluster, freePort, hangMs, Program, until } from '../support/cluster.js';
import { root } from '../support/sources.js';

const failovers = 4;

function start(cluster: Cluster, ...args: readonly string[]): Program {
  const env = { DISTRIBUTED_ADDRESSES: cluster.nodes.map(({ address }) => address).join(',') };
  const run = new Program(args, { program: join(root, 'examples/shop.mjs'), env });
  onTestFinished(() => run.signal('SIGKILL'));
  return run;
}

async function serve(cluster: Cluster): Promise<string> {
  const run = start(cluster, 'serve', String(await freePort()));
  await until('a web server', hangMs, () => run.stdout.includes('\n') || run.exit !== undefined);
  expect(run.exit, run.stderr).toBeUndefined();
  return /http\S+/.exec(run.stdout)![0];
}

/** Collects the server-sent events of a web server. */
async function watch(url: string): Promise<{ text: string }> {
  const seen = { text: '' };
  const write = (bytes: Uint8Array) => {
    seen.text += Buffer.from(bytes);
  };
  // The stream breaks when the test kills the server.
  (await fetch(`${url}/events`)).body!.pipeTo(new WritableStream({ write })).catch(() => {});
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
      if (prices.apple !== '0.50') this.failures.push(`prices: ${JSON.stringify(prices)}`);
      this.orders.push((await this.#request('POST', '/orders?item=apple', cookie)).body.order!);
      await this.#request('POST', '/report');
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
  const urls = await Promise.all([serve(cluster), serve(cluster)]);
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
  await until('all orders are shipped', hangMs, async () => (await db.llen('shop/shipped')) >= orders.length);
  const shipped = await db.space<{ order: string }>('shop/').lrange('shipped');
  expect(shipped.map(({ order }) => order).sort()).toEqual(orders.toSorted());
  expect(await db.command('XINFO', 'GROUPS', 'shop/outbox')).toMatchObject([{ pending: 0, lag: 0 }]);
  expect(await db.hget('shop/stock', 'apple')).toBe(String(10_000 - orders.length));
  for (const worker of workers) expect(worker.exit, worker.stderr).toBeUndefined();
  for (const { text } of pages) {
    const shown = text.match(/(?<="order":")[^"]+/g)!;
    expect(new Set(shown).size).toBe(shown.length);
    expect(text).toContain('"type":"reset"');
  }
});
