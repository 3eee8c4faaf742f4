import { describe, expect, it } from 'vitest';
import { ConnectionLost, ServerError } from '../../src/client/client.js';
import { faked } from './faked.js';

/** `done` or the code of the error for each call, in the order in which the calls end. */
async function outcomes(calls: readonly Promise<unknown>[]): Promise<string[]> {
  const found: string[] = [];
  const failed = (error: unknown) => found.push(error instanceof ServerError ? error.code : String(error));
  await Promise.all(calls.map((call) => call.then(() => found.push('done'), failed)));
  return found;
}

describe('calls that do not wait for begin', () => {
  it('do not run outside the transaction if the node refuses BEGIN', async () => {
    const { client, node, map } = await faked();
    node.script = (line) => (line === 'BEGIN' ? 'ERR no-leader none' : undefined);
    const calls = [['SET', 'a', '1'], ['PING'], ['GET', 'a'], ['COMMIT'], ['SET', 'b', '2']];
    const [, ...found] = await outcomes([client.command('BEGIN'), ...calls.map((words) => client.command(...words))]);
    expect(found).toEqual(['aborted', 'done', 'aborted', 'no-transaction', 'done']);
    await outcomes([client.begin(), client.set('c', '3')]);
    await client.set('d', '4');
    expect([...map.keys()]).toEqual(['b', 'd']);
  });

  it('run in order if BEGIN succeeds or a transaction is already open', async () => {
    const { client, node, map } = await faked();
    node.script = (line) => (line === 'BEGIN' && node.received.length === 6 ? 'ERR in-transaction open' : undefined);
    const first = [client.begin(), client.set('a', '1'), client.rollback()];
    await outcomes([...first, client.begin(), client.set('b', '2'), client.begin(), client.set('c', '3')]);
    await client.commit();
    expect([...map.keys()]).toEqual(['b', 'c']);
  });

  it('are rejected when the connection ends', async () => {
    const { client } = await faked();
    const calls = [client.begin(), client.set('a', '1')];
    client.close();
    for (const call of calls) await expect(call).rejects.toBeInstanceOf(ConnectionLost);
  });
});
