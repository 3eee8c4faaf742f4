/** A simulated cluster with a history of `h/`, and clients of etcd's API. Node 3 runs the plain TypeScript store. */
import type { NodeOptions } from '../../../../src/core/config/options.js';
import type { Status } from '../../../../src/node/etcd/errors.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { EtcdClient, type Response } from '../../../../tools/sim/workloads/etcd/client.js';
import { scene as historyScene } from '../../../execution/executor/history/support.js';

export const all = { key: 'h/', range_end: 'h0' };
export const put = (key: string, value = 'v', rest = {}) => ({ request_put: { key, value, ...rest } });
export const get = (key: string, rest = {}) => ({ request_range: { key, ...rest } });
export const keysOf = ({ kvs }: Response): string[] => kvs.map(({ key }) => key);
export const numbered = (count: number, prefix = 'h/'): string[] =>
  Array.from({ length: count }, (_, i) => prefix + `${i}`.padStart(6, '0'));

export async function scene(declaration: object = {}, options: Partial<NodeOptions> = {}) {
  const base = await historyScene(declaration, options);
  const { cluster } = base;

  /** Lets time pass until a promise has settled. */
  async function settled<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const done = (): void => {
      isSettled = true;
    };
    promise.then(done, done);
    await cluster.until(() => isSettled, 120_000);
    return promise;
  }

  function clientOf(id: number, token?: string) {
    const client = Object.assign(new EtcdClient(cluster, cluster.node(id)), { token, timeoutMs: 100_000 });
    const call = (name: string, request?: object) => settled(client.call(name, request));

    /** Opens a stream with these watchers, and waits until each is created or refused. */
    async function watch(...requests: object[]) {
      const responses: Response[] = [];
      const ends: (Status | undefined)[] = [];
      const stream = client.open('Watch', { message: (one) => responses.push(one), end: (error) => ends.push(error) });
      let created = 0;
      let seen = 0;
      for (const create_request of requests) stream.send({ create_request });
      await cluster.until(() => {
        for (; seen < responses.length; seen++) created += Number(responses[seen]!.created);
        return created === requests.length;
      });
      const events = () => responses.flatMap((response) => response.events);
      return { stream, responses, ends, events };
    }
    return { client, call, watch };
  }

  const own = clientOf(2);
  /** Writes keys in transactions of 128. */
  async function putAll(keys: readonly string[], value = 'v', rest = {}): Promise<void> {
    for (let at = 0; at < keys.length; at += 128)
      await own.call('Txn', { success: keys.slice(at, at + 128).map((key) => put(key, value, rest)) });
  }
  const nodeOf = (id: number) => (cluster.node(id).running as NodeRuntime).node;
  const pooledBytes = (id = 2): number =>
    Object.values(nodeOf(id).connections.memory.report('bytes')).reduce((sum, bytes) => sum + bytes, 0);
  return { ...base, ...own, settled, clientOf, putAll, nodeOf, pooledBytes };
}
