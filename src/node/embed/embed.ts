/**
 * A node inside a Node.js program: `import { startNode } from 'distributed'`.
 *
 * Concept: the node is the one that the command line starts, with the same options, data directory, port and cluster.
 * It runs on a thread of its own, so that a busy program cannot cause a leader election. The program talks to it in two
 * ways: with a client, whose connection is a MessagePort instead of a socket, and with readers (src/node/reader/),
 * which look up committed data in the node's memory from any thread.
 *
 * Invariant: each reading thread has its own handle. When the thread closes its reader or ends, the handle's memory
 * is reused for the next reader.
 */
import { createHmac, randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads';
import { parseAddress } from '../../client/address.js';
import { Client, ConnectionLost, ServerError } from '../../client/client.js';
import { Connection } from '../../client/connection.js';
import { DistributedError } from '../../client/core/errors.js';
import { realPlatform } from '../../client/core/real-platform.js';
import { Db, type DbOptions, startEngine } from '../../client/db/db.js';
import { type LogLevel, NodeError, type NodeLog } from '../../core/config/options.js';
import type { SharedKernel } from '../../core/kernel/kernel.js';
import { firstStartObstacle } from '../../core/replica/first-start.js';
import type { Metrics } from '../../core/replica/metrics/table.js';
import { packageFile } from '../../shared/env/package-files.js';
import { realDisk } from '../../shared/env/real-disk.js';
import { ADMIN_FILE, type AdminFile, adminProof, LOCAL_USER } from '../../shared/protocol/local-admin.js';
import type { ReaderHandle } from '../reader/reader.js';
import type { FromNode, ThreadOptions, ToNode } from './messages.js';
import { checkEachOption, checkedOptions, type EmbeddedOptions, flagsToOptionNames } from './options.js';
import { PortStream } from './port-stream.js';
import { maxReaderSlots } from './reader-slots.js';

export { Client, ConnectionLost, type Db, type DbOptions, DistributedError, ServerError } from '../../client/client.js';
export type { EmbeddedTls } from '../../core/config/option-table.js';
export { NodeError } from '../../core/config/options.js';
export type { Distribution } from '../../core/replica/metrics/meters.js';
export type { Metrics } from '../../core/replica/metrics/table.js';
export type { LogEvent } from '../../shared/env/log-event.js';
export { NotReadyError, Reader, type ReaderHandle, type ReaderOptions, WrongTypeError } from '../reader/reader.js';
export type { EmbeddedOptions } from './options.js';

/** Listeners called with the thread id when a worker started by this thread exits. */
const threadExitListeners = new Set<(thread: number) => void>();
process.on('worker', (worker: Worker) => {
  // Save the id now, because it is unavailable after the thread has exited.
  const thread = worker.threadId;
  worker.once('exit', () => {
    for (const listener of threadExitListeners) listener(thread);
  });
});

/** Starts a node. Resolves when it serves clients; rejects with the reason why it cannot. */
export async function startNode(options: EmbeddedOptions): Promise<EmbeddedNode> {
  checkEachOption(options);
  const { log: given = printLog, ...others } = options;
  // Pass the event only to a function that declares a third parameter; console.log would print it.
  const log: NodeLog = given.length > 2 ? given : (level, text) => (given as typeof printLog)(level, text);
  const checked = checkedOptions(others, log);
  const obstacle = firstStartObstacle(realDisk(), options.dataDir, checked);
  if (obstacle) throw new NodeError(obstacle);
  const node = new EmbeddedNode(checked, log);
  await node.ready;
  return node;
}

const printLog = (level: LogLevel, text: string): void => {
  if (level === 'warn' || level === 'error')
    process.stderr.write(`distributed: ${text.replace(/(?<!\s)\s*\n\s*/g, ' ')}\n`);
};

/** Adds a promise's methods to a function, so that it can be either called or awaited. */
const withPromise = <Call extends object>(call: Call, promise: Promise<void>): Call & Promise<void> =>
  Object.assign(
    call,
    ...(['then', 'catch', 'finally'] as const).map((name) => ({ [name]: promise[name].bind(promise) })),
  );

/** Whether a read that failed with this error may succeed once the node has a leader. */
const isTransient = (error: unknown): boolean =>
  error instanceof ConnectionLost ||
  (error instanceof ServerError && ['no-leader', 'timeout', 'lost', 'stopping'].includes(error.code));

export class EmbeddedNode {
  /**
   * `ready()` resolves when the node has a leader and its readers see every write that was acknowledged before the
   * call. It waits as long as that takes, and rejects if the node stops. Without a call, `ready` is a promise that
   * resolves when the node accepts clients for the first time.
   */
  readonly ready: (() => Promise<void>) & Promise<void>;
  /** Resolves with the reason when the node has stopped by itself. */
  readonly failed: Promise<Error>;
  readonly #thread: Worker;
  readonly #ended: Promise<void>;
  readonly #requests = new Map<number, (slot: number) => void>();
  /** Callbacks that end the clients created by `db`. */
  readonly #clientClosers = new Set<() => void>();
  #lastRequest = 0;
  /** Resolvers of pending `metrics` calls, in order. They get undefined if the node has ended. */
  readonly #metricsCalls: ((metrics?: Metrics) => void)[] = [];
  #address = '';
  /** The kernel shared with readers. Undefined until the node is ready, and with the JavaScript store. */
  #kernel: SharedKernel | undefined;
  readonly #onThreadExit = (thread: number): void => this.#post({ type: 'gone', thread });
  #stopping = false;
  readonly #dataDir: string;
  /** The client that asks for revisions. */
  #revisionClient: Promise<Client> | undefined;

  constructor(workerData: ThreadOptions, log: NodeLog = printLog) {
    this.#dataDir = workerData.dataDir;
    // Start through `eval`: a worker inherits --input-type from its process, and then refuses a file entry point.
    this.#thread = new Worker(`import(${JSON.stringify(packageFile('dist/node/embed/thread.js'))})`, {
      eval: true,
      workerData,
      // Like the CLI process, use a large young generation for fewer garbage collections.
      resourceLimits: { maxYoungGenerationSizeMb: 64 },
    });
    threadExitListeners.add(this.#onThreadExit);
    this.#ended = new Promise((resolve) =>
      this.#thread.once('exit', () => {
        threadExitListeners.delete(this.#onThreadExit);
        this.#stopping = true;
        for (const answer of this.#requests.values()) answer(0);
        for (const answer of this.#metricsCalls.splice(0)) answer();
        for (const end of this.#clientClosers) end();
        resolve();
      }),
    );
    let fail: (reason: Error) => void = () => {};
    this.failed = new Promise((resolve) => {
      fail = resolve;
    });
    const started = new Promise<void>((resolve, reject) => {
      const end = (reason: Error): void => {
        reject(reason);
        if (this.#stopping) return;
        if (this.#address !== '') log('error', `the node has stopped: ${reason.message}`, { event: 'node.failed' });
        fail(reason);
      };
      this.#thread.on('error', end);
      this.#thread.on('message', (message: FromNode) => {
        if (message.type === 'log') log(message.level, message.text, message.event);
        else if (message.type === 'ended')
          end(new NodeError(flagsToOptionNames(message.reason ?? 'the node was stopped')));
        else if (message.type === 'metrics') this.#metricsCalls.shift()!(message.metrics);
        else if (message.type === 'slot') this.#resolveSlotRequest(message.request, message.slot);
        else {
          this.#address = message.address;
          this.#kernel = message.kernel;
          resolve();
        }
      });
    });
    // Avoid an unhandled rejection if the caller never awaits `ready`.
    started.catch(() => {});
    this.ready = withPromise(() => started.then(() => this.#catchUp()), started);
  }

  /** host:port at which other programs reach the node. */
  get address(): string {
    return this.#address;
  }

  /** A client of this node. Its connection needs no socket. */
  client(): Client {
    return Client.over(parseAddress(this.#address), this.#stream());
  }

  /** A client as `connect` returns it. It talks to this node alone, needs no socket, and ends when the node stops. */
  db(options: DbOptions = {}): Db {
    this.#checkRunning();
    const address = parseAddress(this.#address);
    const platform = realPlatform(async () => Connection.over(address, this.#stream()));
    const engine = startEngine('db', { platform, addresses: [address], isAlone: true }, options);
    const end = (): void => engine.end(new DistributedError('closed', 'the node has stopped'));
    this.#clientClosers.add(end);
    void engine.closed.then(() => this.#clientClosers.delete(end));
    return new Db(engine);
  }

  #stream(): PortStream {
    this.#checkRunning();
    const { port1, port2 } = new MessageChannel();
    this.#post({ type: 'connect', port: port1 }, [port1]);
    return new PortStream(port2);
  }

  /**
   * Returns the handle that a thread needs to read the node's data: `new Reader(handle)`. Send it to a worker with
   * `workerData` or `postMessage`. Each reader needs its own handle. In the node's first 5 s, this call waits until the
   * node has data. After a restore, it waits until the node serves clients.
   */
  async reader(): Promise<ReaderHandle> {
    this.#checkRunning();
    const kernel = this.#kernel;
    if (!kernel) throw new Error("only the store 'wasm' has readers; this node runs with the store 'js'");
    const request = ++this.#lastRequest;
    const answer = new Promise<number>((resolve) => this.#requests.set(request, resolve));
    this.#post({ type: 'slot', request });
    const slot = await answer;
    if (slot !== 0) return { kernel, desk: slot };
    this.#checkRunning();
    throw new Error(`a node has ${maxReaderSlots} readers at most, and memory for each; close one, or end its thread`);
  }

  /**
   * The revision of the newest write in the cluster that is acknowledged: pass it to `Reader.atLeast`, and the reads
   * after that see every write that this program knows of.
   */
  async revision(): Promise<number> {
    this.#revisionClient ??= this.#openAdminClient();
    const revisionClient = this.#revisionClient;
    try {
      return (await (await revisionClient).range('', '', { limit: 1 })).revision;
    } catch (error) {
      // Drop the client if its connection was lost, so that the next call opens a new one.
      if (!(error instanceof ServerError) && this.#revisionClient === revisionClient) this.#revisionClient = undefined;
      throw error;
    }
  }

  /** The values that `/metrics` and the METRICS command report, keyed by metric name. */
  async metrics(): Promise<Metrics> {
    this.#checkRunning();
    this.#post({ type: 'metrics' });
    const metrics = await new Promise<Metrics | undefined>((resolve) => this.#metricsCalls.push(resolve));
    if (!metrics) throw new NodeError('the node has stopped');
    return metrics;
  }

  /** Waits until the node has applied all earlier commits, by retrying a linearizable read until it succeeds. */
  async #catchUp(): Promise<void> {
    for (; ; await sleep(20)) {
      this.#checkRunning();
      try {
        // With `read: 'stale'` a new node answers before it has any data.
        if ((await this.revision()) > 0) return;
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
  }

  /** A client with all permissions, even if `default` has none: this process owns the data directory. */
  async #openAdminClient(): Promise<Client> {
    const client = this.client();
    const path = join(this.#dataDir, ADMIN_FILE);
    // The file is missing if the node started on a full disk.
    if (!existsSync(path)) return client;
    const { secret } = JSON.parse(readFileSync(path, 'utf8')) as AdminFile;
    const sign = (text: string) => createHmac('sha256', Buffer.from(secret, 'hex')).update(text).digest();
    await client.line(`AUTH ${LOCAL_USER} ${adminProof(sign, String(Date.now()), randomBytes(16).toString('hex'))}`);
    return client;
  }

  /** Finishes requests in flight, then stops the node and closes its connections. Its data stays in the directory. */
  async stop(): Promise<void> {
    if (!this.#stopping) this.#post({ type: 'stop' });
    this.#stopping = true;
    await this.#ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #checkRunning(): void {
    if (this.#stopping) throw new NodeError('the node has stopped');
  }

  #post(message: ToNode, ports: MessagePort[] = []): void {
    this.#thread.postMessage(message, ports);
  }

  #resolveSlotRequest(request: number, slot: number): void {
    this.#requests.get(request)?.(slot);
    this.#requests.delete(request);
  }
}
