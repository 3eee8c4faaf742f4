/** Errors that only a whole node can give fail a transaction too: those of collections, listings and permissions. */
import { beforeAll, expect, it } from 'vitest';
import { messages } from '../../../src/shared/protocol/commands.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

let cluster: SimCluster;

/** Sends the lines as one pipeline. */
const send = (client: SimClient, ...lines: readonly string[]) => Promise.all(lines.map((line) => client.ask(line)));

async function connect(user?: string): Promise<SimClient> {
  const client = cluster.client(cluster.node(2));
  if (user) expect(await client.ask(`AUTH ${user} secret`)).toBe('OK');
  await client.ask('SESSION');
  return client;
}

beforeAll(async () => {
  cluster = new SimCluster('failed transactions', ['wasm', 'wasm', 'wasm']);
  cluster.startAll();
  const admin = cluster.client(await cluster.leader(), 'resp');
  for (const line of ['SET text x', 'HSET hash text x']) await admin.ask(line);
  for (const rules of ['app ~app:* +@all', 'plain ~* +@all -@transaction'])
    expect(await admin.ask(`ACL SETUSER ${rules} on >secret`)).toBe('OK');
});

const commits = ['COMMIT', 'SEQ 1 COMMIT', 'SEQ 1 ORDERED COMMIT WITH 3 SET app:final 1', 'COMMIT IFVALUE app:no 1'];
const failures = [
  ['HINCRBY hash text 1', 'HINCRBY: not-an-integer '],
  ['lpush text a', 'LPUSH: wrong-type '],
  ['GET hash', 'GET: wrong-type '],
  ['HSET hash', 'HSET: syntax usage'],
  ['EVAL "return 1" 0', 'EVAL: in-transaction '],
  ['SELECT 1', 'SELECT: in-transaction '],
  ['SET text 1 EXAT never', 'SET: '],
  ['RANGE a b LIMIT 0', 'RANGE: syntax '],
  ['SET other 1', 'SET: denied ', 'app'],
  ['HSET other a 1', 'HSET: denied ', 'app'],
] as const;

it.each(failures)('after %s, no form of COMMIT writes anything', async (line, description, user?: string) => {
  for (const commit of commits) {
    const client = await connect(user);
    const replies = await send(client, 'BEGIN', 'SET app:text 1', 'RPUSH app:list a', line, 'SADD app:set a', commit);
    expect(replies.slice(4)).toEqual([
      '(integer) 1',
      expect.stringContaining(messages.transactionFailed + description),
    ]);
    expect(await client.ask('EXISTS app:text app:list app:set app:final')).toBe('(integer) 0');
  }
});

it('a COMMIT with too many or too long arguments after WITH ends its transaction', async () => {
  for (const writes of [`1100 DEL${' k'.repeat(1_099)}`, `3 SET k ${'v'.repeat(2 ** 20 + 1)}`]) {
    expect((await send(await connect(), 'BEGIN', 'SET a 1', `COMMIT WITH ${writes}`, 'GET a')).slice(2)).toEqual([
      expect.stringMatching(/^ERR too-large COMMIT takes 1000 arguments .* nothing was written/),
      '(nil)',
    ]);
  }
});

it.each(['COMMIT', 'ROLLBACK'])('a user who may not BEGIN writes nothing before its %s', async (end) => {
  const denied = expect.stringMatching(/^ERR denied /);
  const replies = await send(await connect('plain'), 'BEGIN', 'SET a 1', 'HSET h a 1', end, 'EXISTS a h');
  expect(replies).toEqual([denied, messages.beginRefused, messages.beginRefused, denied, '(integer) 0']);
});

it('MULTI still commits the commands that succeed, as in Redis', async () => {
  const client = cluster.client(cluster.node(2), 'resp');
  await send(client, 'MULTI', 'INCR text', 'SET multi 1', 'EXEC');
  expect(await client.ask('GET multi')).toBe('"1"');
});
