/**
 * Clusters that serve etcd's API: ours, or a real etcd. With `ETCD_CONTROL=1` the tests take etcd in our place, which
 * shows that they expect nothing that etcd does not do.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster, freePort, hangMs, removeDirectory, temporaryDirectory, until } from '../../../support/cluster.js';
import { Process } from '../../../system/deploy/programs.js';
import { flagsOf, installed } from './programs.js';

export const isControl = process.env.ETCD_CONTROL === '1';

export interface Member {
  /** The host and port of etcd's API. */
  readonly address: string;
  start(): Promise<void>;
  kill(): Promise<unknown>;
  terminate(): Promise<unknown>;
  pause(): void;
  resume(): void;
}

export interface Members {
  readonly all: readonly Member[];
  /** Undefined for etcd. */
  readonly ours?: Cluster;
  leader(): Promise<Member>;
  stop(): Promise<void>;
}

const urlOf = (port: number): string => `http://127.0.0.1:${port}`;

export const addressesOf = ({ all }: Members): string[] => all.map(({ address }) => address);

async function freePorts(count: number): Promise<number[]> {
  return await Promise.all(Array.from({ length: count }, freePort));
}

class EtcdMember implements Member {
  readonly address: string;
  readonly #command: readonly string[];
  readonly #directory: string;
  #process: Process | undefined;

  constructor(port: number, command: readonly string[], directory: string) {
    this.address = `127.0.0.1:${port}`;
    this.#command = command;
    this.#directory = directory;
  }

  async start(): Promise<void> {
    this.#process = new Process(this.#command, { cwd: this.#directory, env: {} });
    await until('etcd is healthy', hangMs, async () => (await this.#get('/health')).includes('"true"'));
  }

  async #get(path: string): Promise<string> {
    return await (await fetch(`http://${this.address}${path}`, { signal: AbortSignal.timeout(2_000) })).text();
  }

  async leads(): Promise<boolean> {
    return (await this.#get('/metrics').catch(() => '')).includes('\netcd_server_is_leader 1');
  }

  async kill(): Promise<void> {
    await this.#process?.kill();
  }

  async terminate(): Promise<void> {
    this.#process!.child.kill('SIGTERM');
    await this.#process!.exited;
  }

  pause(): void {
    this.#process!.child.kill('SIGSTOP');
  }

  resume(): void {
    this.#process!.child.kill('SIGCONT');
  }
}

export async function startEtcd(size: number): Promise<Members> {
  const etcd = join(installed('etcd'), 'etcd');
  const directory = temporaryDirectory();
  const ports = await freePorts(size);
  const peers = (await freePorts(size)).map(urlOf);
  const all = ports.map((port, i) => {
    const flags = flagsOf({
      name: `member-${i}`,
      'listen-client-urls': urlOf(port),
      'advertise-client-urls': urlOf(port),
      'listen-peer-urls': peers[i]!,
      'initial-advertise-peer-urls': peers[i]!,
      'experimental-watch-progress-notify-interval': '5s',
      'initial-cluster': peers.map((url, other) => `member-${other}=${url}`).join(','),
    });
    return new EtcdMember(port, [etcd, ...flags], directory);
  });
  await Promise.all(all.map((member) => member.start()));
  return {
    all,
    leader: () =>
      until('etcd has one leader', hangMs, async () => {
        const leads = await Promise.all(all.map((member) => member.leads()));
        return leads.filter(Boolean).length === 1 && all[leads.indexOf(true)];
      }),
    async stop() {
      await Promise.all(all.map((member) => member.kill()));
      removeDirectory(directory);
    },
  };
}

async function startOurs(steady: boolean): Promise<Members> {
  const ports = await freePorts(3);
  const args = (id: number) => flagsOf({ 'etcd-port': ports[id - 1]!, 'etcd-url': urlOf(ports[id - 1]!) });
  const ours = await Cluster.start({ args, steady });
  await until('the nodes have declared the history', hangMs, async () =>
    (await ours.statuses()).every((status) => 'history' in status),
  );
  await ours.settled();
  const all = ours.nodes.map(
    (node, i): Member => ({
      address: `127.0.0.1:${ports[i]}`,
      start: () => node.start(),
      kill: () => node.kill(),
      terminate: () => node.terminate(),
      pause: () => node.pause(),
      resume: () => node.resume(),
    }),
  );
  return { all, ours, leader: async () => all[(await ours.leader()).id - 1]!, stop: () => ours.stop() };
}

/** Three members that elect another leader when one fails. */
export const startMembers = (): Promise<Members> => (isControl ? startEtcd(3) : startOurs(false));

/** A cluster that keeps its leader on a busy machine. */
export const startSteadyMembers = (): Promise<Members> => (isControl ? startEtcd(1) : startOurs(true));

export type Phase = 'start' | 'killed leader' | 'frozen leader' | 'thawed leader' | 'rolling restart';

/** Kills all members, starts the first one, and the others a minute later. */
export async function outage({ all }: Members): Promise<void> {
  await Promise.all(all.map((member) => member.kill()));
  await Promise.all(all.map((member, i) => sleep(i === 0 ? 0 : 60_000).then(() => member.start())));
}

/** Calls `check` at the start, during each fault, and after each step of a rolling restart. */
export async function throughFaults(members: Members, check: (phase: Phase) => Promise<void>): Promise<void> {
  async function checkIn(phase: Phase): Promise<void> {
    try {
      await check(phase);
    } catch (error) {
      if (error instanceof Error) error.message = `${phase}: ${error.message}`;
      throw error;
    }
  }
  await checkIn('start');
  const killed = await members.leader();
  await killed.kill();
  await checkIn('killed leader');
  await killed.start();
  const frozen = await members.leader();
  frozen.pause();
  await checkIn('frozen leader');
  frozen.resume();
  await checkIn('thawed leader');
  for (const member of members.all) {
    await member.terminate();
    await member.start();
    await checkIn('rolling restart');
  }
}
