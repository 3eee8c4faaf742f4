// A shop with sessions, a cache, a lock, an outbox and live updates, on one client. Run any number of web servers with
// `shop.mjs serve 3000`, and of workers with `shop.mjs work`. Then:
//
//   curl -N localhost:3000/events &
//   curl -c cookies -X POST 'localhost:3000/login?name=ann'
//   curl -b cookies -X POST 'localhost:3000/orders?item=apple'
//   curl localhost:3000/prices; curl -X POST localhost:3000/report
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { connect } from 'distributed/client';

/** @import { IncomingMessage, ServerResponse } from 'node:http' */
/** @typedef {[status: number, body: unknown, headers?: Record<string, string>]} Reply */

// 127.0.0.1:8080, or what DISTRIBUTED_ADDRESSES says. A request waits for up to 30 s while the cluster has no leader.
const db = connect(undefined, { timeoutMs: 30_000 });
const sessions = db.space('shop/sessions/');
const cache = db.cache('shop/cache/', { ttlMs: 60_000 });

/** @type {Record<string, (query: URLSearchParams, request: IncomingMessage) => Promise<Reply>>} */
const routes = {
  // A real shop checks a password here.
  async 'POST /login'(query) {
    const [id, name] = [randomUUID(), query.get('name')];
    if (!name) return [400, 'pass a name'];
    await sessions.set(id, { name }, { ttlMs: 86_400_000 });
    return [200, { name }, { 'set-cookie': `session=${id}; HttpOnly; SameSite=Lax` }];
  },

  'GET /prices': async () => [200, await cache.getOrSet('prices', () => db.hgetall('shop/prices'))],

  // The stock, the order and its entry in the outbox change together, and once.
  async 'POST /orders'(query, { headers }) {
    const session = await sessions.get(/\bsession=([\w-]{36})/.exec(headers.cookie ?? '')?.[1] ?? '');
    if (!session) return [401, 'log in first'];
    const [order, item] = [randomUUID(), query.get('item') ?? ''];
    const isSold = await db.transaction(async (tx) => {
      if (Number((await tx.hget('shop/stock', item)) ?? 0) < 1) return false;
      await tx.hincrby('shop/stock', item, -1);
      await tx.hset(`shop/orders/${order}`, { item, customer: session.name });
      await tx.xadd('shop/outbox', { order, item });
      return true;
    });
    return isSold ? [201, { order }] : [409, 'sold out'];
  },

  // One server at a time writes the report. The fence refuses the write of a server that has lost the lock.
  'POST /report': () =>
    db.withLock('shop/report-lock', { ttlMs: 30_000 }, async (fence) => {
      const report = { stock: await db.hgetall('shop/stock'), shipped: await db.llen('shop/shipped') };
      await db.json.set('shop/report', report, { fence });
      return [200, report];
    }),
};

/** @param {number} port */
async function serve(port) {
  await db.transaction(async (tx) => {
    if (await tx.exists('shop/prices')) return;
    await tx.hset('shop/prices', { apple: '0.50', pear: '0.70' });
    await tx.hset('shop/stock', { apple: '10000', pear: '3' });
  });
  const updates = await db.json.subscribe(['shop/shipments'], { skipInvalid: true });
  /** @type {Set<ServerResponse>} */
  const browsers = new Set();
  const server = createServer(async (request, response) => {
    const [path, query] = (request.url ?? '').split('?');
    if (path === '/events') {
      browsers.add(response.on('close', () => browsers.delete(response)));
      return response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders();
    }
    const route = routes[`${request.method} ${path}`];
    const [status, body, headers] = (await route?.(new URLSearchParams(query), request).catch(failed)) ?? [404, path];
    response.writeHead(status, { 'content-type': 'application/json', ...headers }).end(`${JSON.stringify(body)}\n`);
  });
  server.listen(port, '127.0.0.1', () => console.log(`listening on http://127.0.0.1:${port}`));
  // After a `reset`, a page reloads what it shows, because it may have missed shipments.
  for await (const update of updates)
    for (const browser of browsers) browser.write(`data: ${JSON.stringify(update)}\n\n`);
}

/** @param {unknown} error @returns {Reply} */
function failed(error) {
  console.error(String(error));
  return [503, 'try again later'];
}

// An entry comes again if its worker dies. Only the transaction that acknowledges it ships the order.
async function work() {
  for await (const { id, fields } of db.consume('shop/outbox', { group: 'shipping', claimAfterMs: 5_000 })) {
    const isFirst = await db.transaction(async (tx) => {
      if ((await tx.xack('shop/outbox', 'shipping', [id], { delete: true })) === 0) return false;
      await tx.json.rpush('shop/shipped', [fields]);
      return true;
    });
    // A message is sent at most once, so a failover may fail this call. The order is shipped all the same.
    if (isFirst) await db.json.publish('shop/shipments', fields).catch((error) => console.error(String(error)));
  }
}

const [role, port = '3000'] = process.argv.slice(2);
if (role === 'serve') await serve(Number(port));
else if (role === 'work') await work();
else {
  console.error('usage: shop.mjs serve [PORT] | shop.mjs work');
  process.exitCode = 2;
}
