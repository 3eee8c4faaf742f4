/** The calls of a transaction resolve in the order in which they were made, whether or not they need a round trip. */
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { connect, type Db, type Transaction } from '../../../src/client/client.js';
import { startTestServer } from '../../../src/testing/test-server/test-server.js';
import { withCluster } from './support.js';

/** The real platform has other rules for ticks than the simulated one. */
async function withTestServer(test: (db: Db) => Promise<void>): Promise<void> {
  const server = await startTestServer();
  const db = connect(server.url);
  await test(db).finally(() => db.close().then(() => server.stop()));
}

const calls = {
  get: (tx: Transaction) => tx.get('a'),
  hget: (tx: Transaction) => tx.hget('h', 'n'),
  set: (tx: Transaction) => tx.set('a', '1'),
  rpush: (tx: Transaction) => tx.rpush('l', ['x']),
  increment: (tx: Transaction) => tx.increment('n'),
  hincrby: (tx: Transaction) => tx.hincrby('h', 'n'),
  lpop: (tx: Transaction) => tx.lpop('l'),
};

const step = fc.record({
  name: fc.constantFrom(...(Object.keys(calls) as (keyof typeof calls)[])),
  use: fc.constantFrom('await', 'then', 'helper', 'ignore'),
});

describe.each([
  ['simulated', withCluster],
  ['real', withTestServer],
])('on a %s node', (_, withDb) => {
  it('an awaited write resolves after the callbacks of earlier reads', () =>
    withDb(async (db) => {
      await Promise.all([db.set('a', '3'), db.set('b', '4')]);
      for (let run = 0; run < 2; run++) {
        await db.transaction(async (tx) => {
          let total = 0;
          for (const key of ['a', 'b']) void tx.get(key).then((value) => (total += Number(value)));
          await tx.set('checked', 'yes');
          await tx.set('total', `${total}`);
        });
        expect(await db.get('total')).toBe('7');
      }
    }));

  it('the callbacks of any calls run in the order of the calls', () =>
    withDb((db) =>
      fc.assert(
        fc.asyncProperty(fc.array(step, { maxLength: 8 }), async (steps) => {
          const order: number[] = [];
          await db.transaction(async (tx) => {
            for (const [at, { name, use }] of steps.entries()) {
              const call: Promise<unknown> = calls[name](tx);
              const helper = async () => {
                await call;
                order.push(at);
              };
              if (use === 'then') void call.then(() => order.push(at));
              if (use === 'helper') void helper();
              if (use !== 'await') continue;
              await call;
              order.push(at);
            }
          });
          expect(order).toEqual([...steps.keys()].filter((at) => steps[at]!.use !== 'ignore'));
        }),
        { numRuns: 300 },
      ),
    ));
});
