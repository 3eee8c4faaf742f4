/**
 * Workload for nodes whose memory is nearly full: one request deletes, overwrites or expires enough collections that
 * their trash does not fit beside them (assembly/apply/space.ts). No node may stop, and no read may see half of it.
 */

import type { Store, StoreOptions } from '../../../src/core/store/store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import { countReply, startWorker, type WorkloadContext } from './worker.js';

const keys = Array.from({ length: 1_500 }, (_, n) => `bulk-${n}`);
const maxCycles = 2;
/** With these heaps, in pages of 64 KiB, the collections fit, and often their trash does not. */
const heapPages = [205, 235] as const;
/** Each hash has a head of almost 1 KiB, and one page. All expire at once, so none is left at the end of a run. */
const create = `local short, long = string.rep('s', 225), string.rep('l', 260)
for _, key in ipairs(KEYS) do
  redis.call('del', key)
  redis.call('hset', key, 'a', short, 'b', short, 'c', short, 'd', short, 'e', long)
  redis.call('pexpire', key, 4000)
end`.replaceAll(' ', '\t');
const overwrite = `for _, key in ipairs(KEYS) do redis.call('psetex', key, 4000, '') end`.replaceAll(' ', '\t');
const onAll = (script: string): string => `EVAL ${script} ${keys.length} ${keys.join(' ')}`;

export class Bulk {
  readonly #context: WorkloadContext;
  readonly #stores: WasmStore[] = [];
  #cycles = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  get counts() {
    return { 'exclusive entries': this.#stores.reduce((sum, store) => sum + store.exclusiveEntries, 0) };
  }

  /** Makes the store for one start of a node. */
  readonly makeStore = (options: StoreOptions): Store => {
    const heapBytes = this.#context.random.integer(...heapPages) * 65_536;
    this.#stores.push(new WasmStore({ ...options, heapBytes }));
    return this.#stores.at(-1)!;
  };

  start(): void {
    startWorker(this.#context, (client, done) => this.#cycle(client, done), 'resp', 5_000);
    startWorker(this.#context, (client, done) => this.#count(client, done), 'resp');
  }

  #cycle(client: SimClient, done: () => void): void {
    const { random, counts } = this.#context;
    client.send(this.#cycles++ < maxCycles ? onAll(create) : 'PING', (reply) => {
      countReply(counts, reply);
      if (reply !== '(nil)') done();
      else client.send(random.pick([`DEL ${keys.join(' ')}`, onAll(overwrite), 'PING']), done);
    });
  }

  #count(client: SimClient, done: () => void): void {
    const some = keys.filter((_, n) => n % 100 === 99 || n === 0);
    client.send(`EXISTS ${some.join(' ')}`, (reply) => {
      const isWhole = reply === '(integer) 0' || reply === `(integer) ${some.length}`;
      if (countReply(this.#context.counts, reply) === 'acknowledged' && !isWhole)
        this.#context.stage.fail(
          new Violation('replies', `of ${some.length} keys that change together, ${reply} exist`),
        );
      done();
    });
  }
}
