/**
 * Workload: one client replaces a function library again and again, and the function returns the number of its load.
 * No call may run code that was replaced before the call began, or whose load was refused.
 */
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import { outcomeOf, startWorker, type WorkloadContext } from './worker.js';

/**
 * The library's source, without spaces so that it is one argument. Given an argument, its function runs long enough
 * that it may need a thread.
 */
const libraryOf = (load: number): string => `#!lua\tname=sim
redis.register_function{function_name='load',flags={'no-writes'},
callback=function(_,args)if\targs[1]then\tstring.rep('x',5e6)end\treturn'${load}'end}`;

export class Functions {
  readonly counts = { 'libraries replaced': 0, 'function calls': 0 };
  readonly #context: WorkloadContext;
  /** Outcomes by load number, where 0 means no library. A load with an unknown outcome may take effect at any time. */
  readonly #outcomes: ReturnType<typeof outcomeOf>[] = ['acknowledged'];

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    startWorker(this.#context, (client, done) => this.#load(client, done), 'resp', 1_000);
    startWorker(this.#context, (client, done) => this.#call(client, done), 'resp', 500);
  }

  #load(client: SimClient, done: () => void): void {
    const { stage, random } = this.#context;
    const load = this.#outcomes.push('unknown') - 1;
    client.send(`FUNCTION LOAD REPLACE ${libraryOf(load)}`, (reply) => {
      this.#outcomes[load] = outcomeOf(reply);
      if (outcomeOf(reply) === 'acknowledged') this.counts['libraries replaced']++;
      // Call the function at once, while other nodes may not have applied the load yet.
      const other = stage.cluster.client(random.pick(stage.nodes.filter(({ store }) => store !== 'js')), 'resp');
      this.#call(other, () => {
        other.close();
        done();
      });
    });
  }

  #call(client: SimClient, done: () => void): void {
    const { random } = this.#context;
    const newest = this.#outcomes.lastIndexOf('acknowledged');
    client.send(`${random.pick(['FCALL', 'FCALL_RO'])} load 0${random.chance(0.1) ? ' long' : ''}`, (reply) => {
      const load = reply?.endsWith('Function not found') ? 0 : Number(/^"(\d+)"$/.exec(reply ?? '')?.[1]);
      const outcome = this.#outcomes[load];
      if (outcome === 'refused' || (outcome === 'acknowledged' && load < newest))
        throw new Violation('replies', `a function of the ${outcome} load ${load} ran after load ${newest}`);
      if (load > 0) this.counts['function calls']++;
      done();
    });
  }
}
