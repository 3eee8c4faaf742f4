/** A worker in `db.blpop`. Unlike a Redis client, it gets every element once and in order, through all faults. */
import { connect } from '../../../src/client/client.js';
import { timeoutMs, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const open = () => connect(task.scene.addresses, { timeoutMs });
  const [producer, worker] = [open(), open()];
  task.every(300, async (n) => {
    const [element] = await Promise.all([worker.blpop('pops', { timeoutMs }), producer.rpush('pops', [`${n}`])]);
    task.expect('each element is popped once, in order', element === `${n}`, { element, n });
  });
  return { stop: () => Promise.all([producer.close(), worker.close()]) };
};
