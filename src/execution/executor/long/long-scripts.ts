/**
 * Tracks this node's waiting and running long requests that contain scripts. A script
 * may never end by itself, so these are logged, and can be ended. Other commands always end, and are not listed here.
 *
 * A client's FIN alone ends nothing: it may still read the reply, or not want one. But once a script has run for 5 s,
 * the point at which Redis starts replying BUSY, scripts of disconnected clients are ended in favour of other
 * requests.
 *
 * Caveat: a script whose commit is in flight when it is ended may still take effect, and then gets its usual reply.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { labelOf, type Script } from '../../commands/scripts/run.js';
import type { Client } from '../client.js';
import { partsOf } from '../request.js';
import type { Program } from '../run-request.js';
import { endedFailure, RunFailure } from './run-failure.js';
import type { Worker, WorkerPool } from './worker-pool.js';

const slowScriptMs = 5_000;

const abandonedFailure = endedFailure('was ended because its client had left, and slow scripts held the threads');

interface LongScript {
  /** The request's script, or the first script of an EXEC. */
  readonly script: Script;
  readonly client: Client;
  readonly controller: AbortController;
  /** The worker that runs the script, or undefined while the script waits for one. */
  worker?: Worker;
  isSlow: boolean;
}

const fieldsOf = ({ script, client }: LongScript) => ({ digest: labelOf(script), remote: client.remote });

export class LongScripts {
  readonly #replica: ReplicaApi;
  readonly #pool: WorkerPool;
  readonly #scripts = new Set<LongScript>();

  constructor(replica: ReplicaApi, pool: WorkerPool) {
    this.#replica = replica;
    this.#pool = pool;
    replica.peers.on('kill', ([kind]) => this.#killLocal(kind === 'functions'));
  }

  /** Wraps `WorkerPool.use`, and tracks the request if it has scripts. */
  async use<T>(program: Program, client: Client, work: (worker: Worker) => Promise<T>): Promise<T> {
    const script = partsOf(program).find((part) => 'source' in part);
    if (!script) return this.#pool.use(work);
    const entry: LongScript = { script, client, controller: new AbortController(), isSlow: false };
    const begin = (worker: Worker): Promise<T> => {
      entry.worker = worker;
      return work(worker).finally(() => delete entry.worker);
    };
    this.#scripts.add(entry);
    try {
      return await this.#pool.use(begin, entry.controller.signal);
    } catch (error) {
      if (error instanceof RunFailure) this.#logEnded(entry, error);
      throw error;
    } finally {
      this.#scripts.delete(entry);
    }
  }

  /** Kills the long scripts, or only the functions, on all reachable members. Returns whether there were any. */
  async kill(kind: 'scripts' | 'functions'): Promise<boolean> {
    const { peers } = this.#replica;
    const counts = [this.#killLocal(kind === 'functions'), ...(await peers.ask(['kill', kind]))];
    return counts.some((count) => typeof count === 'number' && count > 0);
  }

  #killLocal(onlyFunctions: boolean): number {
    const matchingScripts = [...this.#scripts].filter(({ script }) => !onlyFunctions || script.isFunction);
    for (const entry of matchingScripts)
      this.#end(entry, endedFailure(`was ended by ${onlyFunctions ? 'FUNCTION' : 'SCRIPT'} KILL`));
    return matchingScripts.length;
  }

  /** Describes the oldest function call that is running on a worker thread, for FUNCTION STATS. */
  runningFunction(): { name: string; command: string[]; duration_ms: number } | undefined {
    const entry = [...this.#scripts].find(({ script, worker }) => script.isFunction && worker);
    if (!entry) return undefined;
    const [name, now] = [labelOf(entry.script), this.#replica.now()];
    // Keys and arguments are omitted, because they may belong to another user.
    const command = [entry.script.isReadOnly ? 'fcall_ro' : 'fcall', name, `${entry.script.keys.length}`];
    return { name, command, duration_ms: Math.round(now - (entry.worker!.busySince ?? now)) };
  }

  #end(entry: LongScript, failure: RunFailure): void {
    this.#scripts.delete(entry);
    entry.controller.abort(failure);
  }

  /** To be called every second. */
  tick(now: number): void {
    const allScripts = [...this.#scripts];
    for (const entry of allScripts) {
      if (entry.isSlow || now - (entry.worker?.busySince ?? now) < slowScriptMs) continue;
      entry.isSlow = true;
      this.#logSlow(entry);
    }
    if (!allScripts.some(({ isSlow }) => isSlow)) return;
    const abandonedScripts = allScripts.filter(({ client }) => client.hasLeft);
    for (const entry of abandonedScripts) if (!entry.worker) this.#end(entry, abandonedFailure);
    if (this.#pool.hasWaiters)
      for (const entry of abandonedScripts) if (entry.isSlow) this.#end(entry, abandonedFailure);
  }

  #logSlow(entry: LongScript): void {
    const fields = fieldsOf(entry);
    const text = `script ${fields.digest} of ${fields.remote} has run for ${slowScriptMs / 1_000} s; SCRIPT KILL ends it`;
    this.#replica.options.log('warn', text, { event: 'script.slow', ...fields });
  }

  #logEnded(entry: LongScript, failure: RunFailure): void {
    const fields = fieldsOf(entry);
    const text = `ended script ${fields.digest} of ${fields.remote}: ${failure.text}`;
    this.#replica.options.log('warn', text, { event: 'script.ended', ...fields });
  }
}
