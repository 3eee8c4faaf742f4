/** `distributed/session` in two servers: each sees the other's logins and logouts at once. */
import { promisify } from 'node:util';
import { connect } from '../../../../src/client/client.js';
import { sessionStore } from '../../../../src/client/session-store.js';
import { timeoutMs, type Workload } from '../task.js';

type Callback<Result> = (error: Error | null, result?: Result) => void;

/** Passes a callback, as express-session does. The promise that the method also returns would make `promisify` warn. */
const withCallback = <Result>(call: (done: Callback<Result>) => void) =>
  promisify((done: Callback<Result>) => void call(done))();

export const start: Workload = async (task) => {
  const clients = [1, 2].map(() => connect(task.scene.addresses, { timeoutMs }));
  const stores = clients.map((db) => sessionStore(db, { prefix: 'login:' }));
  task.every(500, async (n) => {
    const [first, second] = [stores[n % 2]!, stores[1 - (n % 2)]!];
    const [id, session] = [`${n}`, { cookie: {}, user: n }];
    const read = () => withCallback<typeof session | null>((done) => second.get(id, done));
    await withCallback<never>((done) => first.set(id, session, done));
    task.expect('the other server finds the session', (await read())?.user === n, id);
    await withCallback<never>((done) => first.destroy(id, done));
    await withCallback<never>((done) => second.touch(id, session, done));
    task.expect('a touch revives no destroyed session', !(await read()), id);
  });
  return { stop: () => Promise.all(clients.map((db) => db.close())) };
};
