/** The processes of the soak test: keeps their logs, and checks their memory, their errors and their state. */
import { appendFileSync, readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterOptions, type NodePlace, unbundledProgram, until } from '../../support/cluster.js';
import { MIB, type Task, timeoutMs } from './task.js';

const memoryMiB = 512;
const container = `data:text/javascript,${encodeURIComponent(`process.constrainedMemory = () => ${memoryMiB * MIB}`)}`;
const spilling = new URL('../../support/spilling.mjs', import.meta.url).href;
/** Less than 32 MiB apart, so that writes wait for evictions instead of failing. */
export const limitsMiB = [80, 56] as const;
/** Without `g` and `$`, so that plain writes stay in the kernel. */
export const eventClasses = 'Exs';
export const clusterOptions = (restPorts: readonly number[]): ClusterOptions => ({
  idle: true,
  program: process.env.SOAK_SPILL ? unbundledProgram : undefined,
  nodeArgs: ['--import', container, ...(process.env.SOAK_SPILL ? ['--import', spilling] : [])],
  args: (id) => [
    ...['--log-format', 'json', '--memory-limit', `${limitsMiB[0]}MiB`, '--cache', 'cache/'],
    // A busy machine must not cause elections or timeouts outside fault windows.
    ...['--election', '1500-3000', '--request-timeout', '15s', '--rest-port', `${restPorts[id - 1]}`],
  ],
});

/** A linearizable read, which appends nothing to the log. */
async function read(node: NodePlace): Promise<boolean> {
  const client = await node.connect();
  const reply = Promise.race([client.ask('GET nothing'), sleep(10_000, '', { ref: false })]);
  return (await reply.finally(() => client.close())) === '(nil)';
}

export class Nodes {
  readonly #task: Task;
  readonly #all: readonly NodePlace[];

  constructor(task: Task) {
    this.#task = task;
    this.#all = task.scene.cluster.nodes;
  }

  start(node: NodePlace): void {
    const { child, exited } = node.spawn();
    node.up = true;
    createInterface(child.stderr!).on('line', (line) => {
      appendFileSync(`${node.directory}.log`, `${line}\n`);
      this.#task.expect('no error is logged', /^{.*"level":"(info|warn)"/.test(line), line);
    });
    void exited.then((exit) => this.#task.expect('none ends by itself', !node.up, { id: node.id, ...exit }));
  }

  async stop(node: NodePlace, how: 'kill' | 'terminate'): Promise<void> {
    this.#checkMemory(node);
    this.#task.scene.restarts.push(performance.now());
    node.up = false;
    if (how === 'kill') return node.kill();
    const exit = await node.terminate(timeoutMs);
    this.#task.expect('a clean stop exits with 0', exit.code === 0, { id: node.id, ...exit });
  }

  #checkMemory({ id, pid }: NodePlace): void {
    const peakMiB = Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;
    this.#task.peak('peak memory, MiB', peakMiB);
    this.#task.expect(`each stays within ${memoryMiB} MiB`, peakMiB <= memoryMiB, { id, peakMiB });
  }

  /** Resolves when the cluster can bear the next fault. */
  async healthy(): Promise<void> {
    for (const node of this.#all)
      await until(`node ${node.id} serves, and knows three voters`, timeoutMs, async () => {
        await sleep(100);
        if (!(await read(node))) return false;
        const { role, members } = await node.status();
        return role !== 'learner' && members.filter(({ voter }) => voter).length === this.#all.length;
      });
  }

  /** Notes the times in which no node answers a read. */
  watchOutages(): void {
    const { scene } = this.#task;
    scene.servedAt = performance.now();
    const watch = async (node: NodePlace): Promise<void> => {
      for (; scene.phase !== 'over'; await sleep(250)) {
        if (!(await read(node).catch(() => false))) continue;
        const [from, to] = [scene.servedAt, performance.now()];
        if (to - from > 500) scene.outages.push({ from, to });
        this.#task.peak('longest outage, ms', to - from);
        scene.servedAt = to;
      }
    };
    for (const node of this.#all) void watch(node);
  }

  async check(): Promise<void> {
    await this.#task.completes('each answers at the end', this.healthy());
    for (const node of this.#all) this.#checkMemory(node);
    const statuses = await this.#task.scene.cluster.settled(timeoutMs);
    const hashes = statuses.map(({ stateHash }) => stateHash);
    this.#task.expect('replicas agree', new Set(hashes).size === 1, hashes);
    this.#task.count('entries', statuses[0]!.applied);
    this.#task.count('terms', statuses[0]!.term);
  }
}
