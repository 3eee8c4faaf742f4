/** HTTP clients with tokens: a permanent user that may use one prefix, and guests whose tokens are revoked. */
import { until } from '../../../support/cluster.js';
import { ioredis, ioredisAt, neverReconnect } from '../packages.js';
import { pick, timeoutMs, type Workload } from '../task.js';

async function addUser(admin: ReturnType<typeof ioredis>, name: string): Promise<string> {
  const secret = await admin.acl('GENPASS');
  await admin.acl('SETUSER', name, 'on', `>${secret}`, '~web/*', '+@all', '-@admin');
  return `${name}:${secret}`;
}

/** Rejects unless the status is 200 or the error begins with `expected`. */
async function post(port: number, token: string, path: string, args: unknown[], expected?: string) {
  const request = { method: 'POST', headers: { authorization: `Bearer ${token}` }, body: JSON.stringify(args) };
  const { ok, text } = await fetch(`http://127.0.0.1:${port}${path}`, request)
    .then(async (response) => ({ ok: response.ok, text: await response.text() }))
    // `fetch` wraps network errors in a TypeError, which would count as a bug.
    .catch((error) => Promise.reject(error.cause ?? error));
  const reply = JSON.parse(text);
  if (!ok && !(expected && reply.error.startsWith(expected))) throw new Error(reply.error);
  return reply;
}

export const start: Workload = async (task) => {
  const { restPorts, cluster } = task.scene;
  const redis = ioredis(task);
  const token = await until('the user exists', timeoutMs, () => addUser(redis, 'web'));
  redis.disconnect();
  task.every(200, async (n) => {
    const [key, value] = [`web/${n}`, `${n}`.padEnd(pick([10, 1_000, 100_000]), 'é')];
    await post(pick(restPorts), token, '/multi-exec', [['SET', key, value, 'EX', 600]]);
    const { result } = await post(pick(restPorts), token, '/', ['GET', key]);
    task.expect('a read returns the acknowledged write', result === value, { key, length: result?.length });
    await post(pick(restPorts), token, '/', ['DEL', key]);
    const foreign = await post(pick(restPorts), token, '/', ['STRLEN', 'kept/0'], 'NOPERM');
    task.expect("a token reaches only its user's keys", 'error' in foreign, foreign);
  });
  task.every(2_000, async (n) => {
    const [node, name] = [pick(cluster.nodes), `guest-${n}`];
    const [admin, port] = [ioredisAt(task, node, neverReconnect), restPorts[node.id - 1]!];
    try {
      const guest = await addUser(admin, name);
      await post(port, guest, '/', ['GET', 'web/0']);
      await admin.acl('SETUSER', name, 'resetpass');
      const reply = await post(port, guest, '/', ['GET', 'web/0'], 'WRONGPASS');
      task.expect('a revoked token is refused', 'error' in reply, { name, reply });
      await admin.acl('DELUSER', name);
    } finally {
      admin.disconnect();
    }
  });
  return {};
};
