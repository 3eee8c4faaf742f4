// A shop with tables, an outbox, a scheduled reminder and a live list, and with sessions, a cache and a lock. Run any
// number of web servers with `shop.mjs serve 3000`, and of workers with `shop.mjs work`. Open http://127.0.0.1:3000.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, defineTable, unchecked } from 'distributed/client';

/** @import { IncomingMessage, ServerResponse } from 'node:http' */
/** @import { Schema } from 'distributed/client' */
/** @typedef {{ id: string, cents: number, stock: number, shipped: number }} Product */
/** @typedef {{ id: string, customer: string, item: string, placedAt: number, status: string }} Order */

// To validate each write, pass a schema of zod, Valibot or ArkType instead.
const Products = defineTable('shop/products', { schema: /** @type {Schema<Product>} */ (unchecked()) });
const Orders = defineTable('shop/orders', {
  schema: /** @type {Schema<Order>} */ (unchecked()),
  indexes: { byCustomer: ['customer', 'placedAt'] },
});

// 127.0.0.1:8080, or what DISTRIBUTED_ADDRESSES says. A request waits for up to 30 s while the cluster has no leader.
const db = connect(undefined, { timeoutMs: 30_000 });
const products = db.table(Products);
const orders = db.table(Orders);
const sessions = db.space('shop/sessions/');
const cache = db.cache('shop/cache/', { ttlMs: 60_000 });
const html = readFileSync(new URL('shop.html', import.meta.url));

/** The stock, the order and its job in the outbox commit together. @param {string} customer @param {string} item */
function placeOrder(customer, item) {
  const order = { id: randomUUID(), customer, item, placedAt: Date.now(), status: 'placed' };
  return db.transaction(async (tx) => {
    const product = await tx.table(Products).get(item);
    if (!product?.stock) return undefined;
    await tx.table(Products).update(item, { stock: product.stock - 1 });
    await tx.xadd('shop/outbox', { id: order.id });
    return tx.table(Orders).insert(order);
  });
}

// A job comes again if its worker dies. `commit` acknowledges it together with its writes, so those happen once.
function work() {
  const options = { group: 'shop', claimAfterMs: 5_000, delete: true };
  const shipping = db.work('shop/outbox', options, (job) =>
    job.commit(async (tx) => {
      const order = await tx.table(Orders).update(String(job.fields.id), { status: 'shipped' });
      if (!order) return;
      await tx.table(Products).update(order.item, ({ shipped }) => ({ shipped: shipped + 1 }));
      await tx.schedule('shop/reminders', { id: order.id }, { name: order.id, delayMs: 5_000 });
    }),
  );
  const reminding = db.work('shop/reminders', options, (job) =>
    job.commit((tx) => tx.table(Orders).update(String(job.fields.id), { status: 'please write a review' })),
  );
  return () => Promise.all([shipping.close(), reminding.close()]);
}

const loadPrices = async () =>
  Object.fromEntries((await products.page('id')).items.map(({ id, cents }) => [id, cents]));

// One server at a time writes the report. The fence refuses the write of a server that has lost the lock.
const writeReport = () =>
  db.withLock('shop/report-lock', { ttlMs: 30_000 }, async (fence) => {
    const report = { orders: await orders.count('id') };
    await db.json.set('shop/report', report, { fence });
    return report;
  });

/** @param {IncomingMessage} request @param {ServerResponse} response @param {AbortSignal} signal */
async function handle({ method, url = '', headers }, response, signal) {
  const route = `${method} ${url.split('?')[0]}`;
  const query = new URLSearchParams(url.replace(/^[^?]*/, ''));
  if (route === 'GET /') return response.writeHead(200, { 'content-type': 'text/html' }).end(html);
  if (route === 'GET /prices') return reply(response, 200, await cache.getOrSet('prices', loadPrices));
  if (route === 'POST /login') {
    // A real shop checks a password here.
    const name = query.get('name');
    if (!name || name.length > 100) return reply(response, 400, 'pass a name of up to 100 characters');
    const id = randomUUID();
    await sessions.set(id, name, { ttlMs: 86_400_000 });
    return reply(response.setHeader('set-cookie', `session=${id}; HttpOnly; SameSite=Lax`), 200, { name });
  }

  const customer = await sessions.get(/(?:^|; )session=([\w-]{36})/.exec(headers.cookie ?? '')?.[1] ?? '');
  if (!customer) return reply(response, 401, 'log in first');
  if (route === 'POST /report') return reply(response, 200, await writeReport());
  if (route === 'POST /orders') {
    const order = await placeOrder(customer, query.get('item') ?? '');
    return reply(response, order ? 201 : 409, order ?? 'not in stock');
  }
  if (route !== 'GET /orders') return reply(response, 404, 'not found');

  // Each event is the whole list. So a tab can reconnect to any server, and a slow one skips to the latest list.
  response.writeHead(200, {
    'content-type': 'text/event-stream; charset=utf-8',
    'cache-control': 'no-store',
    'x-accel-buffering': 'no', // nginx would hold the events back
  });
  for await (const { items } of orders.live('byCustomer', { where: { customer }, reverse: true, limit: 20, signal }))
    if (!response.write(`data: ${JSON.stringify(items)}\n\n`)) await once(response, 'drain', { signal });
  return response.end();
}

/** @param {ServerResponse} response @param {number} status @param {unknown} body */
function reply(response, status, body) {
  return response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(body)}\n`);
}

/** @param {number} port */
async function serve(port) {
  await orders.sync();
  await products.upsert('id', { id: 'apple', cents: 50, stock: 10_000, shipped: 0 }, {});
  await products.upsert('id', { id: 'pear', cents: 70, stock: 3, shipped: 0 }, {});
  const server = createServer((request, response) => {
    const closed = new AbortController();
    response.on('close', () => closed.abort());
    handle(request, response, closed.signal).catch((error) => {
      if (closed.signal.aborted) return;
      console.error(String(error));
      if (response.headersSent) response.end();
      else reply(response, 503, 'try again later');
    });
  });
  server.listen(port, '127.0.0.1', () => console.log(`listening on http://127.0.0.1:${port}`));
  return () => {
    // Running requests get two seconds. An event stream would never end by itself.
    setTimeout(() => server.closeAllConnections(), 2_000).unref();
    return once(server.close(), 'close');
  };
}

const [role, port = '3000'] = process.argv.slice(2);
if (role === 'serve' || role === 'work') {
  const stop = role === 'serve' ? await serve(Number(port)) : work();
  process.once('SIGTERM', () => stop().then(() => db.close()));
} else {
  console.error('usage: shop.mjs serve [PORT] | shop.mjs work');
  process.exitCode = 2;
}
