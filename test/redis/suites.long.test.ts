/**
 * The test suites that packages for Redis ship, and a limiter under contention, against three nodes.
 *
 * The suites use times to live of 200 ms and of 1 s. So nodes and suites run in slow motion, in which a process that
 * stands still for three seconds outlasts none of them, and every failure counts.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { beforeAll, expect, it } from 'vitest';
import { Cluster } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { root } from '../support/sources.js';
import { allCommands } from './server.js';

const run = promisify(execFile);
const slowClock = new URL('../support/slow-clock.mjs', import.meta.url).href;

beforeAll(() => assertPackages('test/redis'));

/** What a program prints. Its cluster keeps its leader and waits long for a majority, so no outcome is unknown. */
async function printedBy(program: string, slowness = 1, variables = {}): Promise<unknown> {
  const imports = (more: string) => (slowness > 1 ? ['--import', `${slowClock}?slowness=${slowness}${more}`] : []);
  const cluster = await Cluster.start({ steady: true, nodeArgs: imports(''), args: ['--request-timeout', '60s'] });
  try {
    await allCommands(cluster.node(1));
    const args = [...imports('&timers'), `test/redis/programs/${program}`, ...cluster.nodes.map((n) => n.address)];
    return JSON.parse(
      (await run(process.execPath, args, { cwd: root, env: { ...process.env, ...variables }, timeout: 500_000 }))
        .stdout,
    );
  } finally {
    await cluster.stop();
  }
}

// The suite is written for Keyv 5. With Keyv 6 these fail against Redis too.
const failedOnKeyv6 = [
  '.deleteMany([keys]) with nonexistent keys resolves to false',
  'value can be BigInt using other serializer/deserializer',
];

it.concurrent("Keyv's own tests", async () => {
  expect(await printedBy('keyv-suite.mjs', 5)).toEqual({ count: 42, failed: failedOnKeyv6 });
});

it.each([
  ['keyv-5', []],
  ['keyv', failedOnKeyv6.slice(0, 1)],
])("Keyv's own tests on distributed/keyv, with %s", async (OWN_STORE, failed) => {
  expect(await printedBy('keyv-suite.mjs', 5, { OWN_STORE })).toEqual({ count: 42, failed });
});

it.concurrent("redlock's own tests", async () => {
  expect(await printedBy('redlock-suite.mjs', 20)).toEqual({ count: 56, failed: [] });
});

it("connect-redis' own tests", async () => {
  expect(await printedBy('connect-redis-suite.mjs')).toEqual(['defaults', 'redis']);
});

it('100 clients share one rate-limiter key while plain writes run concurrently', async () => {
  expect(await printedBy('limiter.mjs')).toMatchObject({ measured: 4_000 });
});
