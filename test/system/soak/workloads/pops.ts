/** A worker in `db.blpop`. Unlike a Redis client, it gets every element once and in order, through all faults. */
import { connect } from '../../../../src/client/client.js';
import { timeoutMs, type Workload } from '../task.js';

const keys = ['pops/urgent', 'pops/other'];

export const start: Workload = async (task) => {
  const open = () => connect(task.scene.addresses, { timeoutMs });
  const [producer, worker] = [open(), open()];
  task.every(300, async (n) => {
    const popped = worker.blpop(keys, { timeoutMs, transactional: n % 3 > 0, deadLetter: { key: 'pops/dead' } });
    const [{ value: element }] = await Promise.all([popped, producer.rpush(keys[n % 2]!, [`${n}`])]);
    task.expect('each element is popped once, in order', element === `${n}`, { element, n });
  });
  return { stop: () => Promise.all([producer.close(), worker.close()]) };
};
