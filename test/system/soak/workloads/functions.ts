/** A function library that is replaced through one node and called through all. Its functions return their version. */
import { ioredisAt } from '../packages.js';
import { pick, type Workload } from '../task.js';

const library = (version: number) => `#!lua name=soak
  redis.register_function('bump', function(keys) return {${version}, redis.call('incr', keys[1])} end)
  redis.register_function{function_name = 'peek', flags = {'no-writes'},
    callback = function(keys) return {${version}, tonumber(redis.call('get', keys[1]))} end}`;

export const start: Workload = async (task) => {
  const clients = task.scene.cluster.nodes.map((node) => ioredisAt(task, node));
  const unknownVersions = new Set<number>();
  let [version, sent, acknowledged] = [0, 0, 0];

  function inspect([ran, count]: [number, number]): void {
    task.expect('each call runs the latest library', ran === version || unknownVersions.has(ran), { ran, version });
    task.expect('each call takes effect once', acknowledged <= count && count <= sent, { acknowledged, count, sent });
  }

  task.every(300, async (n) => {
    if (version === 0 || n % 4 === 0) {
      unknownVersions.add(n);
      await pick(clients).call('FUNCTION', 'LOAD', 'REPLACE', library(n));
      unknownVersions.delete(n);
      version = n;
    }
    sent++;
    const reply = await pick(clients).call('FCALL', 'bump', 1, 'calls');
    acknowledged++;
    inspect(reply);
    inspect(await pick(clients).call('FCALL_RO', 'peek', 1, 'calls'));
  });
  return { stop: () => clients.map((client) => client.disconnect()) };
};
