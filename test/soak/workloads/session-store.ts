/** `distributed/session` in two servers: each sees the other's logins and logouts at once. */
import { promisify } from 'node:util';
import { connect } from '../../../src/client/client.js';
import { sessionStore } from '../../../src/client/session-store.js';
import { timeoutMs, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const clients = [1, 2].map(() => connect(task.scene.addresses, { timeoutMs }));
  const stores = clients.map((db) => sessionStore(db, { prefix: 'login:' }));
  task.every(500, async (n) => {
    const [first, second] = [stores[n % 2]!, stores[1 - (n % 2)]!];
    const [id, session] = [`${n}`, { cookie: {}, user: n }];
    const read = () => promisify(second.get<typeof session>).call(second, id);
    await promisify<string, object, void>(first.set).call(first, id, session);
    task.expect('the other server finds the session', (await read())?.user === n, id);
    await promisify<string, void>(first.destroy).call(first, id);
    await promisify<string, object, void>(second.touch).call(second, id, session);
    task.expect('a touch revives no destroyed session', !(await read()), id);
  });
  return { stop: () => Promise.all(clients.map((db) => db.close())) };
};
