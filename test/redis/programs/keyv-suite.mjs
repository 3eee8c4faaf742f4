/**
 * The tests that Keyv publishes for its stores. Prints how many there are, and the names of those that fail.
 * With `OWN_STORE`, the name of a package of Keyv, they run on `distributed/keyv` instead of `@keyv/redis`.
 */
import KeyvRedis, { createClient } from '@keyv/redis';
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import { expect } from 'vitest';
import { KeyvDistributed } from '../../../dist/client/cache/keyv.js';
import { connect } from '../../../dist/client/client.js';

const { OWN_STORE } = process.env;
const { Keyv } = await import(OWN_STORE ?? 'keyv');
const db = OWN_STORE && connect(process.argv.slice(2));
const ownStore = () => new KeyvDistributed(db, `${OWN_STORE}/`, { ttlMs: 60_000, timeoutMs: 60_000 });

const clients = process.argv.slice(2).map((address) => createClient({ url: `redis://${address}` }).setMaxListeners(0));
await Promise.all(clients.map((client) => client.connect()));
let stores = 0;
const store = () => new KeyvRedis(clients[stores++ % clients.length]);

const [before, tests, after, failed] = [[], [], [], []];
const runner = {
  beforeEach: (hook) => before.push(hook),
  afterEach: (hook) => after.push(hook),
  it: (name, test) => tests.push({ name, test }),
};
for (const suite of [keyvTestSuite, keyvIteratorTests]) suite(runner, Keyv, db ? ownStore : store);
for (const { name, test } of tests) {
  try {
    for (const step of [...before, test, ...after]) await step({ expect });
  } catch {
    failed.push(name);
  }
}
console.log(JSON.stringify({ count: tests.length, failed }));
process.exit(0);
