/** `db.publish` and `db.subscribe`. Each message follows a write that its publisher does not await. */
import { connect } from '../../../../src/client/client.js';
import { until } from '../../../support/cluster.js';
import { timeoutMs, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const open = () => connect(task.scene.addresses, { timeoutMs });
  const [publisher, subscriber] = [open(), open()];
  const events = await subscriber.subscribe(['prices']);
  const sinceReset = new Set<number>();
  let resets = 0;

  async function listen(): Promise<void> {
    for await (const event of events) {
      if (event.type === 'reset') {
        task.peak('resets', ++resets);
        sinceReset.clear();
        continue;
      }
      const [n, stored] = [Number(event.value), Number(await subscriber.get('price'))];
      task.expect('no message precedes its write', stored >= n, { n, stored });
      task.expect('no message is repeated without a reset', !sinceReset.has(n), n);
      sinceReset.add(n);
    }
  }

  listen().catch((error) => task.expect('the subscription lasts', task.scene.phase === 'over', `${error}`));
  task.every(300, async (n) => {
    const resetsBefore = resets;
    await Promise.all([publisher.set('price', `${n}`), publisher.publish('prices', `${n}`)]);
    const arrival = until('the message', timeoutMs, () => sinceReset.has(n) || resets > resetsBefore);
    await task.completes('no message is missed without a reset', arrival);
    if (!sinceReset.has(n)) throw new Error('a reset came in place of the message');
  });
  return { stop: () => Promise.all([publisher.close(), subscriber.close()]) };
};
