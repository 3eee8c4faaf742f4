/**
 * A real Redis, a cluster and the importer between them. FOLLOW_REDIS names another server program than
 * `redis-server`, such as that of Redis 8 or Valkey.
 */

import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { expect, onTestFinished } from 'vitest';
import { POSITION_KEY } from '../../../../src/apps/transfer/position.js';
import { Failure, type RespValue, respRequest, respValue } from '../../../../src/shared/protocol/resp-client.js';
import { RespConnection } from '../../../redis/play.js';
import { spawnRedis } from '../../../redis/redis-server.js';
import { Cluster, freePort, hangMs, Program, runProgram, temporaryDirectory, until } from '../../../support/cluster.js';
import { runOnTerminal } from '../terminal.js';

export type Args = readonly (string | number)[];

export class Client {
  readonly port: number;
  readonly #connection: RespConnection;
  #last: Promise<unknown> = Promise.resolve();

  constructor(port: number) {
    this.port = port;
    this.#connection = new RespConnection(port);
    onTestFinished(() => this.close());
  }

  /** Errors are among the replies. */
  all(commands: readonly Args[]): Promise<RespValue[]> {
    const replies = this.#last.then(async () => {
      this.#connection.send(Buffer.from(commands.map((args) => respRequest(args.map(String))).join(''), 'latin1'));
      const values: RespValue[] = [];
      for (const _ of commands) values.push(respValue(await this.#connection.reply())!.value);
      return values;
    });
    this.#last = replies;
    return replies;
  }

  async call<T = RespValue>(...args: Args): Promise<T> {
    const [reply] = await this.all([args]);
    if (reply instanceof Failure) throw new Error(`${args[0]}: ${reply.text}`);
    return reply as T;
  }

  async info(field: string): Promise<string | undefined> {
    return new RegExp(`^${field}:(.*)`, 'm').exec(await this.call('INFO', 'ALL'))?.[1];
  }

  close(): void {
    this.#connection.close();
  }
}

export const startRedis = async (...args: string[]): Promise<Client> => startRedisAt(await freePort(), ...args);

/** Ends Redis as a crash would. */
export async function killRedis(redis: Client): Promise<void> {
  const server = servers.get(redis.port)!;
  server.kill('SIGKILL');
  await once(server, 'exit');
}

const servers = new Map<number, ChildProcess>();

export async function startRedisAt(port: number, ...args: string[]): Promise<Client> {
  const settings = '--repl-diskless-sync-delay 0 --repl-backlog-size 256mb'.split(' ');
  const { child: server } = await spawnRedis(port, temporaryDirectory(), [...settings, ...args], {
    program: process.env.FOLLOW_REDIS,
    // SORT ALPHA follows the locale in Redis, and compares bytes here.
    env: { ...process.env, LC_ALL: 'C' },
  });
  servers.set(port, server);
  onTestFinished(() => void server.kill('SIGKILL'));
  return new Client(port);
}

export async function startCluster(size: number, ...args: string[]): Promise<Cluster> {
  const cluster = await Cluster.start({ size, args });
  onTestFinished(() => cluster.stop());
  return cluster;
}

export const withEvents = ['--notify-keyspace-events', 'EA'];

export async function start(...redisArgs: string[]) {
  const [cluster, redis] = await Promise.all([startCluster(1), startRedis(...redisArgs)]);
  const migration = new Migration(cluster, redis);
  return { cluster, redis, migration, target: await migration.target() };
}

export const refusal = (text: string | RegExp) => ({ code: 1, stderr: expect.stringMatching(text) });

export class Migration {
  readonly #cluster: Cluster;
  readonly #redis: Client;
  readonly #args: readonly string[];

  constructor(cluster: Cluster, redis: Client, source = [`redis://127.0.0.1:${redis.port}`]) {
    this.#cluster = cluster;
    this.#redis = redis;
    this.#args = ['import', ...source, '--at', cluster.nodes.map(({ address }) => address).join(',')];
  }

  run(...flags: string[]) {
    return runProgram([...this.#args, ...flags]);
  }

  /** Runs the import on a terminal, and types the answer. */
  onTerminal(answer: string, ...flags: string[]) {
    return runOnTerminal([...this.#args, ...flags], answer);
  }

  start(...flags: string[]): Program {
    const program = new Program([...this.#args, '--follow', ...flags]);
    onTestFinished(() => program.signal('SIGKILL'));
    return program;
  }

  /** Resolves when the first copy is complete. */
  async follow(...flags: string[]): Promise<Program> {
    const program = this.start(...flags);
    await until('the import follows', hangMs, () => program.stderr.includes('now following') || !!program.exit);
    if (program.exit) throw new Error(program.stderr);
    return program;
  }

  /** Resolves with the report. */
  async finish(...flags: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.run('--finish', ...flags);
    if (code !== 0) throw new Error(stderr);
    return stdout;
  }

  async target(): Promise<Client> {
    return new Client((await this.#cluster.leader()).port);
  }

  /** Waits until a write that Redis takes now has arrived. */
  async caughtUp(program: Program): Promise<void> {
    const mark = `${Math.random()}`;
    await until('the import catches up', hangMs, async () => {
      // Random commands may flush or swap the lower databases.
      await this.#redis.all([
        ['SELECT', 9],
        ['SET', 'mark', mark],
        ['SELECT', 0],
      ]);
      const target = await this.target();
      const [, found] = await target
        .all([
          ['SELECT', 9],
          ['GET', 'mark'],
        ])
        .finally(() => target.close());
      return found === mark || !!program.exit;
    });
    if (program.exit) throw new Error(program.stderr);
  }

  async position(): Promise<string | null> {
    return (await this.target()).call('GET', POSITION_KEY);
  }
}
