/** The node's own client. */
import { expect, it } from 'vitest';
import { Failure } from '../../src/protocol/resp-client.js';
import { LocalClient } from '../../src/redis/local-client.js';

it('takes a COMMIT without a known outcome for a failure', async () => {
  const client = new LocalClient({ defer: (run) => run() }, 'line');
  const nothing = () => {};
  client.on({ data: nothing, end: nothing, drain: nothing, close: nothing });
  for (const [reply, text] of [
    ['UNKNOWN timeout the write may still happen', 'UNKNOWN timeout the write may still happen'],
    ['ERR timeout nothing was done', 'TRYAGAIN nothing was done'],
  ] as const) {
    const answer = client.ask(['COMMIT']);
    client.writeLatin1(`${reply}\n`);
    await expect(answer).rejects.toEqual(new Failure(text));
  }
});
