/** Three machines, as network namespaces with real TCP between them, and the faults that one of them can get. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Program } from '../../../src/apps/bench/program.js';
import { packageFile } from '../../../src/shared/env/package-files.js';
import { compiled } from '../delay/delay.js';

export const ids = [1, 2, 3] as const;
const clientId = 4;
export const run = promisify(execFile);

export class Machines {
  readonly #subnet: number;
  readonly #directory: string;
  /** The router, and then a process for each namespace. Each ends with its standard input. */
  readonly #helpers: ChildProcess[] = [];
  readonly #servers = new Map<number, Program>();

  constructor(subnet: number, directory: string) {
    this.#subnet = subnet;
    this.#directory = directory;
  }

  hostOf(id: number): string {
    return `10.${this.#subnet}.0.${id}`;
  }

  async start(commandOf: (id: number) => readonly string[], readyText: string): Promise<void> {
    const device = (id: number) => `tun${this.#subnet}-${id}`;
    const setUp = (id: number) =>
      `ip link set lo up && ip address add ${this.hostOf(id)}/24 dev ${device(id)} && ip link set ${device(id)} up`;
    const namespace = (id: number) => `--net=/proc/${this.#helpers[id]!.pid}/ns/net`;
    const router = fileURLToPath(packageFile('tools/compare/slow-members/router.py'));
    await this.#startHelper('python3', router, `${this.#subnet}`);
    await run('sh', ['-c', setUp(clientId)]);
    for (const id of ids) {
      await this.#startHelper('unshare', '--net', 'sh', '-c', 'echo && exec cat');
      await run('ip', ['link', 'set', device(id), 'netns', `${this.#helpers[id]!.pid}`]);
      await run('nsenter', [namespace(id), 'sh', '-c', setUp(id)]);
    }
    const startServer = async (id: number) => {
      const args = [namespace(id), compiled('slow-disk', this.#directory), this.#diskFile(id), ...commandOf(id)];
      this.#servers.set(id, await Program.start('nsenter', args, this.#directory, readyText));
    };
    await Promise.all(ids.map(startServer));
  }

  async #startHelper(command: string, ...args: readonly string[]): Promise<void> {
    const helper = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#helpers.push(helper);
    const [output] = await Promise.race([once(helper.stdout, 'data'), once(helper, 'exit')]);
    if (!Buffer.isBuffer(output)) throw new Error(`${command} has ended; this benchmark needs root and /dev/net/tun`);
  }

  #diskFile(id: number): string {
    return join(this.#directory, `disk-${id}`);
  }

  setDisk(id: number, delayMs: number): void {
    writeFileSync(this.#diskFile(id), `${delayMs * 1_000}`);
  }

  setNetwork(id: number, delayMs: number, isCut = false): void {
    this.#helpers[0]!.stdin!.write(`${id} ${delayMs} ${Number(isCut)}\n`);
  }

  signal(id: number, signal: NodeJS.Signals): void {
    process.kill(this.#servers.get(id)!.pid, signal);
  }

  async stop(): Promise<void> {
    for (const id of this.#servers.keys()) this.signal(id, 'SIGKILL');
    await Promise.all([...this.#servers.values()].map((server) => server.stop()));
    for (const helper of this.#helpers) helper.kill();
  }
}

export interface Fault {
  readonly title: string;
  readonly hitsLeader: boolean;
  set(machines: Machines, id: number, isOn: boolean): void;
  /** For a fault that comes and goes: how long it is on, and then off. */
  readonly cycleMs?: readonly [number, number];
}

const late: Fault['set'] = (machines, id, isOn) => machines.setNetwork(id, isOn ? 200 : 0);
const cut: Fault['set'] = (machines, id, isOn) => machines.setNetwork(id, 0, isOn);
const frozen: Fault['set'] = (machines, id, isOn) => machines.signal(id, isOn ? 'SIGSTOP' : 'SIGCONT');
const disk =
  (ms: number): Fault['set'] =>
  (machines, id, isOn) =>
    machines.setDisk(id, isOn ? ms : 0);

export const faults: readonly Fault[] = [
  { title: "the leader's packets are 200 ms late", hitsLeader: true, set: late },
  { title: "a follower's packets are 200 ms late", hitsLeader: false, set: late },
  { title: 'the leader gets 10 % of the CPU time', hitsLeader: true, set: frozen, cycleMs: [270, 30] },
  { title: 'a follower gets 10 % of the CPU time', hitsLeader: false, set: frozen, cycleMs: [270, 30] },
  { title: 'the leader gets 5 % of the CPU time', hitsLeader: true, set: frozen, cycleMs: [950, 50] },
  { title: "the leader's links are down 30 % of each second", hitsLeader: true, set: cut, cycleMs: [300, 700] },
  { title: "a follower's links are down 30 % of each second", hitsLeader: false, set: cut, cycleMs: [300, 700] },
  { title: "a follower's disk takes 1 s", hitsLeader: false, set: disk(1_000) },
  // This outlasts the measurement.
  { title: "a follower's disk hangs", hitsLeader: false, set: disk(22_000) },
];

/** Returns the function that ends the fault. */
export function inject({ set, cycleMs }: Fault, machines: Machines, id: number): () => void {
  let timer: NodeJS.Timeout | undefined;
  const toggle = (isOn: boolean): void => {
    set(machines, id, isOn);
    if (cycleMs) timer = setTimeout(toggle, cycleMs[isOn ? 0 : 1], !isOn);
  };
  toggle(true);
  return () => {
    clearTimeout(timer);
    set(machines, id, false);
  };
}
