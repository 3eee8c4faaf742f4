/** The servers that a benchmark starts on this machine. All of them end with this process. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import type { Address } from '../../client/address.js';

const START_MS = 20_000;
const STOP_MS = 10_000;
const OUTPUT_TAIL_CHARS = 2_000;

export interface Service {
  readonly targets: readonly Address[];
  readonly pids: readonly number[];
  readonly directory: string;
  stop(): Promise<void>;
}

/** Child processes to kill and directories to remove on exit. */
const runningChildren = new Set<ChildProcess>();
const directories = new Set<string>();
const remove = (directory: string) => rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
process.once('exit', () => {
  for (const child of runningChildren) child.kill('SIGKILL');
  for (const directory of directories) remove(directory);
});

/** Environment variables with the address and credentials of the user's own cluster. */
const clusterVariables = /^DISTRIBUTED_(HOST|JOIN|PEERS|USER|PASSWORD|TOKEN|TLS|TLS_.*)$/;

/** Returns the environment for child programs: this process's environment without `clusterVariables`. */
export function childEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !clusterVariables.test(name)));
}

export class Program {
  readonly #name: string;
  readonly #child: ChildProcess;
  /** The tail of the program's output. */
  #output = '';

  private constructor(command: string, args: readonly string[], directory: string) {
    this.#name = basename(command);
    // The IPC channel makes our own child programs exit even if this process is killed.
    this.#child = spawn(command, args, {
      cwd: directory,
      env: childEnvironment(),
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.#child.on('error', () => {});
    runningChildren.add(this.#child);
  }

  /** Starts the program and waits until it prints that it is ready. */
  static async start(command: string, args: readonly string[], directory: string, readyText: string): Promise<Program> {
    const program = new Program(command, args, directory);
    try {
      await program.#waitForOutput(readyText);
    } catch (error) {
      await program.stop();
      throw error;
    }
    return program;
  }

  get pid(): number {
    return this.#child.pid!;
  }

  async #waitForOutput(readyText: string): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    const failure = await new Promise<string | undefined>((resolve) => {
      for (const stream of [this.#child.stdout!, this.#child.stderr!]) {
        stream.setEncoding('utf8').on('data', (text: string) => {
          this.#output = (this.#output + text).slice(-OUTPUT_TAIL_CHARS);
          if (this.#output.includes(readyText)) resolve(undefined);
        });
      }
      this.#child.once('error', ({ message }) => resolve(message));
      this.#child.once('close', (code, signal) => resolve(`it ended (${signal ?? code})`));
      timer = setTimeout(() => resolve('it was not ready in time'), START_MS);
    });
    clearTimeout(timer);
    if (failure !== undefined) throw new Error(`${this.#name} did not start: ${failure}\n${this.#output}`.trim());
  }

  async stop(): Promise<void> {
    const child = this.#child;
    runningChildren.delete(child);
    if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const ended = new Promise((resolve) => child.once('exit', resolve));
    child.kill('SIGTERM');
    const timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS);
    await ended;
    clearTimeout(timer);
  }
}

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'distributed-bench-'));
  directories.add(directory);
  return directory;
}

/** Gives `use` a new directory, which is removed afterwards. */
export async function withDirectory<T>(use: (directory: string) => Promise<T>): Promise<T> {
  const directory = newDirectory();
  return use(directory).finally(() => remove(directory));
}

/** Starts programs that listen on `ports`, in a temporary directory that is removed when they are stopped. */
export async function serve(
  ports: readonly number[],
  start: (directory: string) => Promise<readonly Program[]>,
): Promise<Service> {
  const directory = newDirectory();
  const programs = await start(directory);
  return {
    targets: ports.map((port) => ({ host: '127.0.0.1', port })),
    pids: programs.map(({ pid }) => pid),
    directory,
    stop: async () => {
      await Promise.all(programs.map((program) => program.stop()));
      directories.delete(directory);
      remove(directory);
    },
  };
}
