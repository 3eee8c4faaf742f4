/**
 * The tests in the package redlock, with one client of ioredis. The file repeats them with node-redis 3, and with
 * databases 1 to 3; those are left out. Prints how many there are, and the names of those that fail.
 */
import { promisify } from 'node:util';
import bluebird from 'bluebird';
import { Redis } from 'ioredis';
import Redlock from 'redlock';
import { assert } from 'vitest';
import { load, shipped } from './shipped.mjs';

const newGroup = (name) => ({ name, before: [], tests: [], groups: [], after: [] });
const open = [];
const mocha = {
  describe(name, define) {
    open.unshift(newGroup(name));
    define();
    open[1].groups.push(open.shift());
  },
  before: (hook) => open[0].before.push(hook),
  after: (hook) => open[0].after.push(hook),
  it: (name, test) => open[0].tests.push({ name, test }),
};

/** An assertion that fails in a callback ends the program. */
const call = async (step) => (step.length > 0 ? promisify(step)() : step());

const result = { count: 0, failed: [] };

async function run({ name: group, before, tests, groups, after }) {
  for (const hook of before) await call(hook);
  for (const { name, test } of tests) {
    result.count++;
    await call(test).catch((error) => {
      result.failed.push(`${group}, ${name}: ${error.message}`);
    });
  }
  for (const inner of groups) await run(inner);
  for (const hook of after) await call(hook);
}

/** A copy of the tests, with a connection and keys of its own. */
function suite(keyPrefix) {
  class Client extends Redis {
    constructor() {
      super(`redis://${process.argv[2]}`, { lazyConnect: true, keyPrefix });
    }
  }
  const modules = { chai: { assert }, bluebird, './redlock': Redlock, ioredis: Client };
  open.unshift(newGroup(''));
  load(shipped('redlock/test.js'), { ...modules, redis: { createClient: () => ({}) } }, mocha);
  return open.shift().groups.find(({ name }) => /single-server.*ioredis/.test(name));
}

// With the shortest random pauses, the attempts of a test end just when the lock that they wait for does.
Math.random = () => 0.5;
// The groups mostly wait for locks to expire, so they run side by side.
const whole = suite('');
await run({ ...whole, groups: [] });
const copies = whole.groups.map((_, i) => suite(`${i}:`));
await Promise.all(copies.map((copy, i) => run({ ...copy, tests: [], groups: [copy.groups[i]] })));
console.log(JSON.stringify(result));
process.exit(0);
