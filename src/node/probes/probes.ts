/**
 * The HTTP listener for probes and metrics (`--http-port`), as the node's thread sees it.
 *
 * Concept: the listener runs on a thread of its own (http-thread.ts), because a starting node verifies its log
 * without returning to its event loop, and `/livez` has to answer meanwhile. For everything else the listener asks the
 * node's thread, which answers between two loop iterations. The listener outlives the node: a node that starts again,
 * or has stopped in a process that keeps running, is alive and unready.
 *
 * Invariant: only the listener's thread loads `node:http` and prom-client, so a node without the flag pays for neither.
 */
import { Worker } from 'node:worker_threads';
import { NodeError, type NodeOptions } from '../../core/config/options.js';
import { packageFile } from '../../shared/env/package-files.js';
import type { RunningNode } from '../server/main.js';
import type { Answer, FromListener, ListenerData, Question, ToListener } from './messages.js';

type ProbedNode = Pick<RunningNode, 'obstacle' | 'leads' | 'metrics'>;

export class ProbeServer {
  readonly #thread: Worker;
  #node: ProbedNode | undefined;

  private constructor(workerData: ListenerData) {
    // The flags of a program that embeds a node, such as --import and --input-type, are not meant for this thread.
    this.#thread = new Worker(packageFile('dist/node/probes/http-thread.js'), { workerData, execArgv: [] });
  }

  /** Starts the listener, or resolves with undefined if no HTTP port is configured. Rejects with a NodeError. */
  static async open(
    options: Pick<NodeOptions, 'host' | 'port' | 'httpHost' | 'httpPort'>,
  ): Promise<ProbeServer | undefined> {
    const { httpPort: port, httpHost: host = options.host } = options;
    if (port === undefined) return undefined;
    if (port === options.port && host === options.host)
      throw new NodeError(`port ${port} is that of clients and peers; choose another with --http-port`);
    const probes = new ProbeServer({ host, port });
    const refusal = await probes.#listen();
    if (refusal === undefined) return probes;
    await probes.close();
    throw new NodeError(refusal);
  }

  #listen(): Promise<string | undefined> {
    return new Promise((resolve, reject) => {
      // Handle errors only during startup. A later error in the thread is a bug, and must end the process.
      this.#thread.once('error', reject);
      this.#thread.on('message', (message: FromListener) => {
        if (message.type === 'question') this.#post({ type: 'answer', answer: this.#answer(message.question) });
        else {
          this.#thread.off('error', reject);
          resolve(message.refusal);
        }
      });
    });
  }

  /** Runs `start`, which may block this thread for a long time, and then answers probes for the started node. */
  async watch<T extends ProbedNode>(start: () => Promise<T>): Promise<T> {
    this.#node = undefined;
    this.#post({ type: 'starting', isStarting: true });
    const node = await start();
    this.#node = node;
    this.#post({ type: 'starting', isStarting: false });
    return node;
  }

  async close(): Promise<void> {
    await this.#thread.terminate();
  }

  #answer(question: Question): Answer {
    if (!this.#node) return { obstacle: 'this node is starting' };
    if (question === 'metrics') return { metrics: this.#node.metrics() };
    if (question === 'alive') return {};
    const { obstacle, leads } = this.#node;
    return { obstacle: obstacle ?? (question === 'leader' && !leads ? 'this node does not lead' : undefined) };
  }

  #post(message: ToListener): void {
    this.#thread.postMessage(message);
  }
}
