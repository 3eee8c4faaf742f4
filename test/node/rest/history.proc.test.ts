/** HISTORY and REVERT over HTTP. watch.proc.test.ts has a watch that continues from a history. */
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { Cluster, freePort, hangMs } from '../../support/cluster.js';
import { bearer, call, failure, newSecret, result } from './support.js';

it("records the token's user as the author, and reads and reverts with that user's permissions", async () => {
  const restPort = await freePort();
  const cluster = await Cluster.start({ size: 1, args: ['--rest-port', `${restPort}`] });
  onTestFinished(() => cluster.stop());
  const url = `http://127.0.0.1:${restPort}`;
  const db = connect(`127.0.0.1:${cluster.node(1).port}`, { timeoutMs: hangMs });
  onTestFinished(() => db.close());
  await db.history.add('p/');
  const secret = newSecret();
  await db.command('ACL', 'SETUSER', 'ann', 'on', `>${secret}`, '~p/*', '+@read', '+@write');
  await db.command('ACL', 'SETUSER', 'bob', 'on', `>${secret}`, '%R~p/a*', '+@read', '+@write');
  const ann = bearer(`ann:${secret}`);
  const bob = bearer(`bob:${secret}`);
  await db.set('p/a', '1');
  const { revision } = (await db.entry('p/a'))!;
  await call(url, ['SET', 'p/a', '2'], ann);
  const { body } = await call(`${url}/history/key/p%2Fa?LIMIT=1`, undefined, bob);
  expect(body.result[body.result.indexOf('versions') + 1]).toEqual([
    expect.arrayContaining(['author', 'ann', 'value', '2', 'previous', '1']),
  ]);
  expect(await call(url, ['HISTORY', 'KEY', 'p/b'], bob)).toEqual(failure(400, /^NOPERM/));
  expect(await call(url, ['HISTORY', 'KEY', 'q'])).toEqual(failure(400, /no-history/));
  expect(await call(url, ['REVERT', 'p/a', 'p/b', revision], bob)).toEqual(failure(400, /^NOPERM/));
  expect(await call(`${url}/pipeline`, [['REVERT', 'p/', 'p0', revision]], ann)).toEqual({
    status: 200,
    body: [{ result: 1 }],
  });
  expect(await call(url, ['GET', 'p/a'], bob)).toEqual(result('1'));
  expect((await db.history.versions('p/a').next()).value).toMatchObject({ author: 'ann', value: '1' });
});
