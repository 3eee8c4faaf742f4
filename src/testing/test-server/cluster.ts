/**
 * The nodes of one test server, and what a test does to them.
 *
 * Invariant: a node's port stays bound until the server stops, also while the node is dead. Otherwise the system could
 * give it to another test's server, and the clients of this test would write there.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { newClient } from '../../execution/executor/client.js';
import type { RestServer } from '../../node/rest/rest.js';
import { defaultNodeOptions, type NodeRuntime, startRuntime } from '../../node/server/main.js';
import type { Env, Listener } from '../../shared/env/env.js';
import { realEnv } from '../../shared/env/real.js';
import { memoryDisk, type SimDisk } from '../../shared/env/sim-disk.js';
import { clientKey, databaseOf } from '../../shared/protocol/databases.js';
import { LOCAL_USER } from '../../shared/protocol/local-admin.js';
import { inMemory } from './in-memory.js';
import type { Settings } from './messages.js';
import { NodeProcess } from './process.js';

const host = '127.0.0.1';
/** A call that waits for the nodes fails after this time. */
const maxWaitMs = 60_000;

/** The state that survives a node's restarts, and its latest process. */
interface Machine {
  readonly id: number;
  readonly listener: Listener;
  readonly restListener: Listener | undefined;
  readonly disk: SimDisk;
  process?: NodeProcess;
  runtime?: NodeRuntime;
  rest?: RestServer;
}

export class TestCluster {
  isStopped = false;
  readonly #machines: Machine[] = [];
  readonly #env: Env = realEnv();
  #wallShiftMs = 0;
  #memoryLimitBytes: number | undefined;

  get addresses(): string[] {
    return this.#machines.map(({ listener }) => `${host}:${listener.port}`);
  }

  get restUrls(): string[] {
    return this.#machines.flatMap(({ restListener }) => (restListener ? `http://${host}:${restListener.port}` : []));
  }

  get hasRedisClients(): boolean {
    return this.#runningNodes.some(({ node }) =>
      [...node.connections.clients()].some(({ protocol }) => protocol !== 'line'),
    );
  }

  async start({ nodes, caches, rest, memoryLimitBytes }: Settings): Promise<void> {
    this.#memoryLimitBytes = memoryLimitBytes;
    try {
      for (let id = 1; id <= nodes; id++) await this.#addMachine(id, rest);
      for (const machine of this.#machines) await this.#boot(machine, caches);
      await this.#until(() =>
        this.#runningNodes.every(({ replica, links }) => replica.raft && links.up.length === nodes - 1),
      );
      // Campaign at once instead of waiting for the first election timeout.
      const { replica } = this.#runningNodes[0]!;
      if (replica.raft!.term === 0) replica.consensus.raftForInput()!.campaign();
      replica.wake();
      await this.#commit(({ node }) => node.caches.list.length === new Set(caches).size);
    } catch (error) {
      this.stop();
      throw error;
    }
  }

  async #addMachine(id: number, hasRest: boolean): Promise<void> {
    let machine: Machine | undefined;
    const listen = async (): Promise<Listener> => {
      const listener: Listener = await this.#env.network.listen(host, 0, (socket) =>
        machine?.process ? machine.process.accept(listener.port, socket) : socket.destroy(),
      );
      return listener;
    };
    machine = {
      id,
      disk: memoryDisk((callback) => machine!.process!.env.timers.defer(callback)),
      listener: await listen(),
      restListener: hasRest ? await listen() : undefined,
    };
    this.#machines.push(machine);
  }

  async #boot(machine: Machine, caches: readonly string[] = []): Promise<void> {
    const { id, disk, listener, restListener } = machine;
    const clock = { ...this.#env.clock, wall: () => this.#env.clock.wall() + this.#wallShiftMs };
    const peers = this.addresses.map((address, at) => ({ id: at + 1, address }));
    const process = new NodeProcess({ ...this.#env, clock, disk });
    machine.process = process;
    const options = inMemory({
      ...defaultNodeOptions,
      ...(peers.length > 1 ? { peers } : { staysAlone: true }),
      id,
      caches,
      memoryLimitBytes: this.#memoryLimitBytes ?? defaultNodeOptions.memoryLimitBytes,
      host,
      port: listener.port,
      ...(restListener && { restPort: restListener.port }),
      log: () => {},
    });
    machine.runtime = await startRuntime(process.env, options);
    if (restListener)
      machine.rest = await (await import('../../node/rest/rest.js')).RestServer.open(machine.runtime, false);
  }

  async reset(): Promise<void> {
    const administrator = newClient(0, `${host}:0`, 0, 'resp', { user: LOCAL_USER, isProved: true });
    const { node } = await this.#leader();
    this.#wallShiftMs = 0;
    const reply = await node.execute(administrator, [{ args: ['flushall'] }]);
    if (reply !== '+OK\r\n') throw new Error(`the test server could not delete its keys: ${reply.slice(1).trim()}`);
    const before = node.replica.store.stats().revision;
    for (const { prefix } of node.histories) {
      const keys = { prefix: btoa(clientKey(prefix)) || undefined, database: databaseOf(prefix) || undefined };
      const line = `@cluster ${JSON.stringify({ request: 'history', action: 'trim', before, ...keys })}`;
      const answer = await new Promise<string>((resolve) => node.answerRequest(line, resolve));
      if (answer !== '{"done":true}') throw new Error(`the test server could not empty a history: ${answer}`);
    }
  }

  /** Advances log time and the wall clock. The monotonic clock, which drives Raft ticks and timeouts, is unchanged. */
  async advanceTime(ms: number): Promise<void> {
    // Compute the target only once, so that a retry under a new leader does not advance the time twice.
    let target: number | undefined;
    const wallShiftMs = this.#wallShiftMs + ms;
    await this.#commit(({ replica: { consensus, raft } }) => {
      target ??= consensus.logTime.now(raft!.term) + ms;
      // Retry if a long request has frozen log time. Both clocks must move together, or dates would give wrong TTLs.
      if (!consensus.logTime.skipTo(raft!.term, target)) return false;
      this.#wallShiftMs = wallShiftMs;
      return true;
    });
    // Wait until the leader has deleted expired hash fields. Until then they count in HLEN and keep their key alive.
    await this.#commit(({ node }) => node.executor.fieldExpiry.isSettledAt(target!));
  }

  /** Kills or freezes the leader, and resolves with its address. */
  async haltLeader(how: 'kill' | 'freeze'): Promise<string> {
    const { options, address } = await this.#leader();
    const { process, disk, rest } = this.#machines[options.id - 1]!;
    process![how]();
    if (how === 'kill') {
      disk.crash('kill');
      rest?.destroy();
    }
    return address;
  }

  async restart(): Promise<void> {
    for (const machine of this.#machines) {
      if (machine.process!.state === 'killed') await this.#boot(machine);
      else machine.process!.resume();
    }
    await this.#commit();
  }

  stop(): void {
    this.isStopped = true;
    for (const { process, listener, restListener, rest } of this.#machines.splice(0)) {
      process?.kill();
      listener.close();
      restListener?.close();
      rest?.destroy();
    }
  }

  get #runningNodes(): NodeRuntime[] {
    return this.#machines.flatMap(({ process, runtime }) => (process?.state === 'running' ? runtime! : []));
  }

  /** The leader, if all running nodes follow it. */
  get #agreedLeader(): NodeRuntime | undefined {
    const running = this.#runningNodes;
    return running.find(({ options }) => running.every(({ replica }) => replica.raft?.leader === options.id));
  }

  #leader(): Promise<NodeRuntime> {
    return this.#until(() => this.#agreedLeader);
  }

  /** Resolves when all running nodes have applied a new entry, which a leader appends once `prepare` returns true. */
  async #commit(prepare = (_leader: NodeRuntime) => true): Promise<void> {
    let [term, index] = [0, 0];
    await this.#until(() => {
      const leader = this.#agreedLeader;
      if (!leader) return false;
      const { consensus, raft } = leader.replica;
      if (raft!.term === term) return this.#runningNodes.every(({ store }) => store.applied >= index);
      const proposed = prepare(leader) ? consensus.proposeEmpty() : undefined;
      if (proposed !== undefined) [term, index] = [raft!.term, proposed];
      return false;
    });
  }

  /** Polls `find` until it has a result. Fails at once if no majority is running. */
  async #until<T>(find: () => T | false | undefined): Promise<T> {
    const [running, all] = [this.#runningNodes, this.#machines.length];
    if (2 * running.length <= all)
      throw new Error(
        `the test server has no leader with ${running.length} of ${all} nodes running; call restart() first`,
      );
    for (const deadline = performance.now() + maxWaitMs; performance.now() < deadline; await sleep(1)) {
      const failed = running.find(({ stopping }) => stopping);
      if (failed) throw new Error(`a node of the test server has stopped: ${(await failed.failed).message}`);
      const found = find();
      if (found) return found;
    }
    throw new Error(`the nodes of the test server have committed nothing for ${maxWaitMs / 1000} s`);
  }
}
