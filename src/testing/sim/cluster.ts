/**
 * A whole cluster in a simulated world. It starts nodes with the same `startNode` as production, but with simulated
 * clocks, network and disks. Clients run on a host of their own and use the line protocol.
 */
import { Db, type DbOptions, startEngine } from '../../client/db/db.js';
import type { NodeObserver } from '../../core/config/observer.js';
import { defaultNodeOptions, type NodeOptions } from '../../core/config/options.js';
import { JsStore } from '../../core/store/twin/js-store.js';
import { WasmStore } from '../../core/store/wasm-store.js';
import { type RunningNode, StrayClusterError, startNode } from '../../node/server/main.js';
import type { Env, Socket } from '../../shared/env/env.js';
import { type CrashMode, SimDisk, type SimDiskOptions } from '../../shared/env/sim-disk.js';
import { type Protocol, SimClient } from './client.js';
import { clientPlatform } from './client-platform.js';
import { SeededRandom } from './random.js';
import { type SimTls, withTls } from './tls.js';
import { type SimHost, World } from './world.js';

export type StoreKind = NodeOptions['store'];

/** The range of the time that a disk takes for a write, in ms. */
const diskDelayMs = [0.1, 0.5] as const;
const dataDir = '/data';
const port = 8080;

/** A member: a machine with its disk and, while it runs, a node process. */
export class SimNode {
  readonly id: number;
  readonly host: SimHost;
  readonly store: StoreKind;
  disk: SimDisk;
  /** The running node, set once it has started. */
  running: RunningNode | undefined;
  /** The error that stopped the node since its last start, if there was one. */
  failure: string | undefined;
  /** The log of the node, from all its starts. */
  readonly lines: string[] = [];
  /** TLS settings from the node's next start on. If undefined, the cluster's `tlsOf` applies. */
  tls: SimTls | undefined;
  /** The range of the time that the disk takes for a write, in ms. The time is random for each write. */
  diskDelayMs: readonly [number, number] = diskDelayMs;
  readonly #slowdowns = new Set<readonly [number, number]>();

  constructor(id: number, host: SimHost, store: StoreKind) {
    this.id = id;
    this.host = host;
    this.store = store;
    this.disk = new SimDisk(this.diskOptions);
  }

  /**
   * Makes each disk write take `min` to `max` ms, until the returned function is called. Slowdowns may overlap and end
   * in any order; the newest one applies.
   */
  slowDisk(min: number, max: number): () => void {
    const slowdown = [min, max] as const;
    this.#slowdowns.add(slowdown);
    return () => void this.#slowdowns.delete(slowdown);
  }

  get #writeMs(): readonly [number, number] {
    let delayRange = this.diskDelayMs;
    for (const slowdown of this.#slowdowns) delayRange = slowdown;
    return delayRange;
  }

  /** Options for a disk in this machine, which connect it to the clock and the random numbers of the world. */
  get diskOptions(): SimDiskOptions {
    const { world } = this.host;
    const { random } = world;
    return {
      schedule: (callback) => void this.host.timers.after(random.between(...this.#writeMs), callback),
      random: () => random.float(),
      struck: (what) => world.strike(what),
    };
  }
}

const withOptionalTls = (env: Env, tls: SimTls | undefined): Env =>
  tls ? { ...env, network: withTls(env.network, tls) } : env;

const noDisk = (): SimDisk => new SimDisk({ schedule: () => {}, random: () => 0 });

const areNodes = (nodes: unknown): boolean => Array.isArray(nodes) && nodes.every((node) => node instanceof SimNode);

export interface SimDbOptions extends DbOptions {
  readonly nodes?: readonly SimNode[];
  readonly host?: SimHost;
}

export class SimCluster {
  readonly world: World;
  readonly nodes: SimNode[] = [];
  readonly clients: SimHost;
  onLine: (node: SimNode, level: string, text: string) => void = () => {};
  /** Gets the warnings of the clients from `db`. */
  onWarning = (text: string): void => process.emitWarning(text, 'DistributedWarning');
  /** Called when a node has stopped because of an error. */
  onFailure: (node: SimNode) => void = () => {};
  /** Returns options for a single node, which take precedence over those of all nodes. */
  optionsOf: (node: SimNode) => Partial<NodeOptions> = () => ({});
  /** Creates an observer for a node at each of its starts. */
  observe: ((node: SimNode) => NodeObserver) | undefined;
  /** Seeded random numbers for the test program. */
  readonly random: SeededRandom;
  readonly #options: Partial<NodeOptions>;
  readonly #clientEnv: Env;
  /** Returns the TLS settings for nodes that have none of their own. */
  tlsOf: (node: SimNode) => SimTls | undefined = () => undefined;
  /** TLS settings for new client connections; undefined disables TLS. */
  clientTls: SimTls | undefined;
  /** For each node, a function that ends the wait for its start: a killed process never finishes starting. */
  readonly #endStart = new Map<SimNode, () => void>();

  /** Creates a member for each of `stores`. `options` apply to all nodes, and take precedence over the defaults. */
  constructor(seed: number | string, stores: readonly StoreKind[], options: Partial<NodeOptions> = {}) {
    this.world = new World(seed);
    this.random = new SeededRandom(`${seed}/program`);
    this.#options = options;
    this.clients = this.world.addHost('clients');
    this.#clientEnv = this.clients.env(noDisk());
    stores.forEach((store, position) => {
      const id = position + 1;
      this.nodes.push(new SimNode(id, this.world.addHost(`node${id}`), store));
    });
  }

  get peers(): { id: number; address: string }[] {
    return this.nodes.map(({ id }) => ({ id, address: `node${id}:${port}` }));
  }

  /** The simulated time since the world began, in ms. */
  get now(): number {
    return this.world.now;
  }

  /** Waits for `ms` of simulated time. */
  async sleep(ms: number): Promise<void> {
    await this.world.play(() => false, ms);
  }

  /**
   * Waits until the condition holds, and checks it after each event. Throws if it does not hold within `deadlineMs`.
   */
  async until(condition: () => boolean, deadlineMs = 30_000): Promise<void> {
    if (!(await this.world.play(condition, deadlineMs)))
      throw new Error(`the condition did not hold within ${deadlineMs} ms`);
  }

  /** Waits for a leader and returns its node. */
  async leader(deadlineMs = 30_000): Promise<SimNode> {
    const end = this.now + deadlineMs;
    while (this.now < end) {
      for (const node of this.nodes) {
        if (node.host.state !== 'running') continue;
        const reply = await this.ask(node, 'STATUS', deadlineMs);
        if (reply?.includes('"role":"leader"')) return node;
      }
      await this.sleep(50);
    }
    throw new Error(`no node leads after ${deadlineMs} ms`);
  }

  node(id: number): SimNode {
    const node = this.nodes[id - 1];
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  /** Starts the node process on a running machine. `options` apply only to this start. */
  start(node: SimNode, options: Partial<NodeOptions> = {}): void {
    const { life } = node.host;
    node.failure = undefined;
    node.running = undefined;
    const onNodeError = async (error: unknown): Promise<void> => {
      markStarted();
      if (node.host.life !== life) return;
      // Restart a node that has left a cluster that it bootstrapped by mistake, as src/cli/serve/node.ts does.
      if (error instanceof StrayClusterError) {
        this.#logLine(node, life, 'warn', error.message);
        await node.running?.stop();
        if (node.host.life === life) this.start(node, options);
        return;
      }
      node.failure = error instanceof Error ? (error.stack ?? '') : String(error);
      this.onFailure(node);
    };
    const observer = this.observe?.(node);
    let isStarting = true;
    const markStarted = (): void => {
      if (isStarting) this.world.unsettled--;
      isStarting = false;
    };
    this.world.unsettled++;
    this.#endStart.set(node, markStarted);
    const env = withOptionalTls(node.host.env(node.disk), node.tls ?? this.tlsOf(node));
    const nodeOptions: NodeOptions = {
      ...defaultNodeOptions,
      id: node.id,
      host: node.host.name,
      dataDir,
      peers: this.nodes.length > 1 ? this.peers : undefined,
      store: node.store,
      segmentBytes: 1_048_576,
      log: (level, text) => this.#logLine(node, life, level, text),
      ...(observer ? { observer } : {}),
      ...this.#options,
      ...this.optionsOf(node),
      ...options,
    };
    // Pass the store in. Otherwise the node would `import()` it, which takes real time under a loader like Yarn's.
    const Store = nodeOptions.store === 'js' ? JsStore : WasmStore;
    startNode(env, { ...nodeOptions, makeStore: nodeOptions.makeStore ?? ((settings) => new Store(settings)) }).then(
      (running) => {
        markStarted();
        if (node.host.life === life) node.running = running;
        return running.failed.then(onNodeError);
      },
      onNodeError,
    );
  }

  #logLine(node: SimNode, life: number, level: string, text: string): void {
    if (node.host.life !== life) return;
    node.lines.push(`${this.world.now.toFixed(1)} ${level} ${text}`);
    this.onLine(node, level, text);
  }

  startAll(): void {
    for (const node of this.nodes) this.start(node);
  }

  /** Kills the process. With `drop` or `tear`, the machine also loses power, and all or some unsynced data. */
  crash(node: SimNode, mode: CrashMode): void {
    this.forget(node);
    node.running = undefined;
    if (mode === 'kill') node.host.kill();
    else node.host.powerOff();
    node.disk.crash(mode);
  }

  /** Stops counting a node as starting (`World.unsettled`), after its process has died. */
  forget(node: SimNode): void {
    this.#endStart.get(node)?.();
    this.#endStart.delete(node);
  }

  /** Kills the process (kill -9). Its unsynced writes are in the page cache, and survive. */
  kill(node: SimNode): void {
    this.crash(node, 'kill');
  }

  /** Cuts the power of the machine, which loses some of the unsynced data. */
  powerOff(node: SimNode): void {
    this.crash(node, 'tear');
  }

  /** Cuts all connections between these nodes and the others, until `heal`. */
  partition(...nodes: readonly SimNode[]): void {
    if (!areNodes(nodes))
      throw new TypeError('partition takes nodes, such as cluster.node(1); for hosts, use world.network.partition');
    const others = this.nodes.filter((node) => !nodes.includes(node));
    this.world.network.partition(
      nodes.map(({ host }) => host),
      others.map(({ host }) => host),
    );
  }

  /** Ends all partitions. */
  heal(): void {
    this.world.network.heal();
  }

  /** Starts a node again after `kill` or `powerOff`. */
  restart(node: SimNode): void {
    node.host.restart();
    this.start(node);
  }

  /** Throws if a node has failed. */
  assertHealthy(): void {
    for (const node of this.nodes) if (node.failure) throw new Error(`node ${node.id} failed: ${node.failure}`);
  }

  /**
   * Creates a client like the one from `connect`. `nodes` are its initial addresses (default: all). `host` is its
   * machine, which a test can pause or cut off (default: the shared client host).
   */
  db({ nodes = this.nodes, host, ...options }: SimDbOptions = {}): Db {
    if (!areNodes(nodes) || nodes.length === 0)
      throw new TypeError('nodes must be an array of one or more nodes, such as [cluster.node(1)]');
    if (host !== undefined && host?.world !== this.world)
      throw new TypeError("host must be a host, such as cluster.world.addHost('app')");
    const env = host?.env(noDisk()) ?? this.#clientEnv;
    const warn = (text: string): void => this.onWarning(text);
    const platform = { ...clientPlatform(this.world, () => withOptionalTls(env, this.clientTls)), warn };
    const addresses = nodes.map((node) => ({ host: node.host.name, port }));
    return new Db(startEngine('db', { platform, addresses }, options));
  }

  /** Opens a client connection to a node. */
  client(node: SimNode, protocol?: Protocol): SimClient {
    return this.connect(node.host.name, protocol);
  }

  /** Opens a connection to a node, for a client that speaks neither the line protocol nor RESP. */
  dial({ host }: SimNode): Socket {
    return withOptionalTls(this.#clientEnv, this.clientTls).network.dial(host.name, port, () => {});
  }

  /** Opens a client connection from the node's own machine. */
  localClient({ host, disk }: SimNode, protocol?: Protocol): SimClient {
    return this.connect(host.name, protocol, host.env(disk));
  }

  /** Opens a client connection to a host by its name. `from`: the machine of the client. */
  connect(host: string, protocol?: Protocol, from = this.#clientEnv): SimClient {
    return new SimClient(
      withOptionalTls(from, this.clientTls),
      (condition, deadlineMs) => this.world.play(condition, deadlineMs),
      host,
      port,
      protocol,
    );
  }

  /** Sends one command on a new connection. Returns undefined if the connection breaks before the reply. */
  async ask(node: SimNode, line: string, deadlineMs = 20_000): Promise<string | undefined> {
    const client = this.client(node);
    try {
      return await client.ask(line, deadlineMs);
    } finally {
      client.close();
    }
  }

  async status(node: SimNode): Promise<{ role: string; applied: number; stateHash: string; commit: number }> {
    return JSON.parse((await this.ask(node, 'STATUS')) ?? '{}');
  }
}
