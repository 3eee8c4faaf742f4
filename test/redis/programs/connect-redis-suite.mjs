/** The tests in the package connect-redis, which are written for Bun. Prints their names; one that fails throws. */
import * as store from 'connect-redis';
import session from 'express-session';
import { createClient } from 'redis';
import ts from 'typescript6';
import { expect } from 'vitest';
import { load, shipped } from './shipped.mjs';

const tests = new Map();
load(ts.transpile(shipped('connect-redis/index_test.ts'), { module: 'commonjs', target: 'es2022' }), {
  // The hooks only start and stop a redis-server.
  'bun:test': { beforeAll() {}, afterAll() {}, expect, test: (name, test) => tests.set(name, test) },
  './testdata/server': {},
  './index': store,
  'express-session': session,
  redis: { createClient: () => createClient({ url: `redis://${process.argv[2]}` }) },
});
for (const test of tests.values()) await test();
console.log(JSON.stringify([...tests.keys()]));
