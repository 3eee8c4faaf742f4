/** Finds and runs the programs that check deploy/, and the commands of docs/deploying.md. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { watchOver } from '../../support/cluster.js';
import { read, root } from '../../support/sources.js';

const conda = (name: string): string => `micromamba install -c conda-forge ${name}`;
const installations = {
  etcd: 'apt-get install etcd-server',
  'systemd-analyze': 'apt-get install systemd',
  'kube-apiserver': conda('kubernetes-server'),
  'kube-controller-manager': conda('kubernetes-server'),
  kubectl: conda('kubernetes-client'),
  helm: conda('kubernetes-helm'),
  'docker-compose': conda('docker-compose'),
};

/** The path of a program. Throws if it is missing, with the command that installs it. */
export function find(name: keyof typeof installations): string {
  const found = (process.env.PATH ?? '')
    .split(delimiter)
    .map((folder) => join(folder, name))
    .find((path) => existsSync(path));
  if (found === undefined) throw new Error(`${name} is not on PATH; install it with: ${installations[name]}`);
  return found;
}

/** A PATH with these directories first, and this Node.js. */
export const pathWith = (...folders: readonly string[]): string =>
  [...folders, dirname(process.execPath), process.env.PATH].join(delimiter);

export function writeScript(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `#!/bin/sh\n${text}\n`, { mode: 0o755 });
}

/** Puts this clone's program into `bin`, as `distributed` and as `npx distributed`. */
export function installProgram(bin: string): void {
  writeScript(join(bin, 'distributed'), `exec node '${join(root, 'scripts/distributed.mjs')}' "$@"`);
  writeScript(join(bin, 'npx'), '[ "$1" = --no ] && shift 2; exec "$@"');
}

export interface Place {
  readonly cwd: string;
  /** The whole environment. Nothing is inherited, so no setting leads to a cluster of the user. */
  readonly env: NodeJS.ProcessEnv;
}

/** A process that ends with the tests at the latest. */
export class Process {
  readonly child: ChildProcess;
  readonly exited: Promise<number>;
  code: number | undefined;
  stdout = '';
  /** The end of both outputs. */
  log = '';

  constructor([command, ...args]: readonly string[], place: Place, input = '') {
    this.child = spawn(command!, args, { cwd: place.cwd, env: place.env });
    watchOver(this.child);
    const note = (text: string | Error): void => {
      this.log = (this.log + text).slice(-20_000);
    };
    for (const output of [this.child.stdout!, this.child.stderr!]) output.setEncoding('utf8').on('data', note);
    this.child.stdout!.on('data', (text: string) => {
      this.stdout += text;
    });
    this.child.on('error', note);
    this.child.stdin!.on('error', () => {}).end(input);
    this.exited = new Promise((resolve) => {
      this.child.once('close', (code) => {
        this.code = code ?? 128;
        resolve(this.code);
      });
    });
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.exited;
  }
}

/** Runs a script, and resolves with its standard output. Rejects at the first command that fails. */
export async function shell(script: string, place: Place, input = ''): Promise<string> {
  const run = new Process(['bash', '--norc', '-e', '-o', 'pipefail', '-c', script], place, input);
  if ((await run.exited) !== 0) throw new Error(`exit code ${run.code} of:\n${script}\n${run.log}`);
  return run.stdout;
}

/** The blocks of commands under a heading of docs/deploying.md. */
export function documented(heading: string): readonly string[] {
  const section = read('docs/deploying.md')
    .split(/^#+ /m)
    .find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`docs/deploying.md has no heading "${heading}"`);
  return [...section.matchAll(/^```sh\n([\s\S]*?)^```/gm)].map(([, block]) => block!);
}

/** The variables that give a process the network of a container: see network.cjs. */
export const networkOf = (address: string, hostsFile: string): Record<string, string> => ({
  NODE_OPTIONS: `--require "${join(root, 'test/system/deploy/network.cjs')}"`,
  CONTAINER_ADDRESS: address,
  CONTAINER_HOSTS: hostsFile,
});
