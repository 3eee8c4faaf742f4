/** A worker that waits in BLPOP. Only a pop with an unknown outcome may lose an element. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ioredis } from '../packages.js';
import type { Workload } from '../task.js';

export const start: Workload = async (task) => {
  const [producer, worker] = [ioredis(task), ioredis(task)];
  const [pushed, popped] = [[] as string[], new Set<string>()];
  let unknownPops = 0;

  async function pop(): Promise<void> {
    try {
      const [, element] = await worker.blpop('work', 0);
      task.expect('no element is popped twice', !popped.has(element), element);
      popped.add(element);
    } catch (error) {
      if (!/CLUSTERDOWN|TRYAGAIN/.test(String(error))) unknownPops++;
      throw error;
    }
  }

  async function work(): Promise<void> {
    while (task.scene.phase !== 'over') if (worker.status !== 'ready' || !(await task.attempt(pop))) await sleep(100);
  }

  void work();
  task.every(100, (n) => producer.rpush('work', n).then(() => pushed.push(`${n}`)));
  const missing = () => pushed.filter((element) => !popped.has(element)).length;
  return {
    async check() {
      await task.eventually('the worker empties the list', async () => (await producer.llen('work')) === 0);
      await task.eventually('no element is lost, but by an unknown pop', () => missing() <= unknownPops);
      task.count('pops with an unknown outcome', unknownPops);
      task.count('elements that these took', missing());
    },
    stop: () => [producer.disconnect(), worker.disconnect()],
  };
};
