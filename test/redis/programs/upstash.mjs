/** Upstash's client hears messages, and counts through a killed leader:  upstash.mjs CLIENTS INCREMENTS */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from '@upstash/redis';
import { startTestServer } from '../../../dist/testing/test-server/test-server.js';

const [clients, increments] = process.argv.slice(2).map(Number);

const single = await startTestServer({ rest: true });
const redis = new Redis({ url: single.restUrl, token: single.restToken });
for (const prefix of ['', 'p']) {
  const subscriber = redis[`${prefix}subscribe`]('news');
  await new Promise((resolve) => subscriber.on(`${prefix}subscribe`, resolve));
  const heard = new Promise((resolve) => subscriber.on(`${prefix}message`, resolve));
  await redis.publish('news', { text: 'a,\nb' });
  assert.deepEqual((await heard).message, { text: 'a,\nb' });
  await subscriber.unsubscribe();
}
await single.stop();

const server = await startTestServer({ nodes: 3, rest: true });
const clientOf = (n) => new Redis({ url: server.restUrls[n % 3], token: server.restToken, retry: { retries: 0 } });

let total = 0;
let killing;

/** Each client has a counter of its own, so every reply shows how often its requests have counted. */
async function count(id) {
  for (let answered = 0, last = 0, unknown = 0, node = id; answered < increments; ) {
    const reply = await clientOf(node).incr(`counter:${id}`).catch(String);
    if (typeof reply === 'string') {
      if (!reply.includes('nothing was done')) unknown++;
      node++;
      await sleep(50);
      continue;
    }
    answered++;
    assert.ok(reply > last && reply <= answered + unknown, `${reply} after ${last}, with ${unknown} unknown`);
    last = reply;
    if (++total === clients * 2) killing = server.killLeader();
  }
}

await Promise.all(Array.from({ length: clients }, (_, id) => count(id)));
const killed = server.addresses.indexOf(await killing);
await server.restart();
assert.equal(await new Redis({ url: server.restUrls[killed], token: server.restToken }).ping(), 'PONG');
await server.stop();
console.log(total);
