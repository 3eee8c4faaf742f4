/**
 * The tests that Keyv publishes for its stores. Prints how many there are, and the names of those that fail.
 */
import KeyvRedis, { createClient } from '@keyv/redis';
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import { Keyv } from 'keyv';
import { expect } from 'vitest';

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
for (const suite of [keyvTestSuite, keyvIteratorTests]) suite(runner, Keyv, store);
for (const { name, test } of tests) {
  try {
    for (const step of [...before, test, ...after]) await step({ expect });
  } catch {
    failed.push(name);
  }
}
console.log(JSON.stringify({ count: tests.length, failed }));
process.exit(0);
