import { expect, it } from 'vitest';
import type { Connection } from '../../../../src/node/server/clients/connection.js';
import { Pool } from '../../../../src/node/server/clients/memory/pool.js';
import { MessageQueue } from '../../../../src/node/server/clients/message-queue.js';
import { fake } from '../../../support/fake.js';

it('the message queue writes to many subscribers in slices, and publishers wait until it has finished', async () => {
  const deferred: (() => void)[] = [];
  const timers = { defer: (run: () => void) => void deferred.push(run) };
  let writes = 0;
  const queue = new MessageQueue(
    fake({ env: { timers }, guard: (run) => run() }),
    new Pool(4 * 1024 ** 2, timers.defer, () => {}),
    () => writes++,
  );
  const subscribers = Array.from({ length: 10_000 }, () => fake<Connection>({}));
  for (let i = 0; i < 20; i++) for (const one of subscribers) queue.add(one, 'message');
  const writesAtResume = queue.space()?.then(() => writes);
  for (const run of deferred) {
    const before = writes;
    await run();
    expect(writes - before).toBeLessThan(256);
  }
  expect([await writesAtResume, queue.space()]).toEqual([10_000, undefined]);
});
