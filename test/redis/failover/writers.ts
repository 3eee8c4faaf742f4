/** Runs load.mjs, in which Redis clients write continuously. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { root } from '../../support/sources.js';

/** What load.mjs prints of a client at its end. */
interface Told {
  readonly title: string;
  /** Additions that were acknowledged, that may have happened, and that the counter shows. */
  readonly acknowledged: number;
  readonly counted: number;
  readonly count: number;
  readonly lost: readonly number[];
}

/** A program whose clients write until `end`. */
export class Load {
  readonly #program;
  readonly #lines;

  constructor(titles: readonly string[], addresses: readonly string[]) {
    const args = ['test/redis/failover/load.mjs', titles.join(','), ...addresses];
    this.#program = spawn(process.execPath, args, { cwd: root, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#lines = createInterface({ input: this.#program.stdout })[Symbol.asyncIterator]();
  }

  /** Resolves when each client has made a new write. */
  async wentOn(): Promise<readonly (readonly [title: string, ms: number])[]> {
    this.#program.stdin.write('\n');
    return JSON.parse((await this.#lines.next()).value!);
  }

  async end(): Promise<readonly Told[]> {
    this.#program.stdin.end();
    return JSON.parse((await this.#lines.next()).value!);
  }

  kill(): void {
    this.#program.kill('SIGKILL');
  }
}

export const programs = [
  [
    ...['ioredis', 'ioredis-5'].flatMap((name) => [`${name} single`, `${name} sentinels`, `${name} cluster`]),
    ...['redis cluster', 'redis sentinels', 'redis-5 cluster', 'redis-5 sentinels', 'redis-4 cluster'],
    ...['@valkey/valkey-glide cluster', 'redis cluster connect-redis', 'redis cluster @keyv/redis'],
    ...['ioredis sentinels rate-limiter-flexible', 'ioredis sentinels redlock'],
  ],
  ['ioredis sentinels @socket.io/redis-adapter'],
];
