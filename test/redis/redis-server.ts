/** A real `redis-server` that this process starts. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { watchOver } from '../support/cluster.js';
import { request } from './fixtures.js';
import { RespConnection, type Server } from './play.js';

const missing = 'redis-server was not found. Install Redis 7.0; on Debian: apt-get install redis-server';

export const settings = { save: '', appendonly: 'yes', databases: 16, maxmemory: 256 * 1024 ** 2 };

interface RedisProcess {
  readonly child: ChildProcess;
  readonly version: string;
  stop(): Promise<void>;
}

/** Starts a server on loopback that saves nothing by itself. Resolves when it accepts connections. */
export async function spawnRedis(
  port: number,
  directory: string,
  args: readonly string[] = [],
  { program = 'redis-server', env = process.env } = {},
): Promise<RedisProcess> {
  const flags = ['--bind', '127.0.0.1', '--port', `${port}`, '--save', '', ...args];
  const child = spawn(program, flags, { cwd: directory, env, stdio: ['ignore', 'pipe', 'inherit'] });
  await once(child, 'spawn').catch((cause) => Promise.reject(new Error(missing, { cause })));
  watchOver(child);
  const ended = once(child, 'close');
  let log = '';
  await new Promise<void>((resolve, reject) => {
    child.once('close', () => reject(new Error(`${program} did not start: ${log}`)));
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      log += text;
      if (log.includes('Ready to accept connections')) resolve();
    });
  });
  const stop = async (): Promise<void> => {
    child.kill();
    await ended;
  };
  return { child, version: /version=([\d.]+)/.exec(log)![1]!, stop };
}

/** Does something with a server on this port that has the settings of a node. */
export async function withRedis<T>(port: number, use: (server: Server, version: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'redis-server-'));
  const args = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, String(value)]);
  let redis: RedisProcess | undefined;
  try {
    redis = await spawnRedis(port, folder, args);
    return await use({ port, empty: () => flush(port) }, redis.version);
  } finally {
    await redis?.stop();
    rmSync(folder, { recursive: true });
  }
}

async function flush(port: number): Promise<void> {
  const connection = new RespConnection(port);
  connection.send(request('FLUSHALL'));
  await connection.reply();
  connection.close();
}
