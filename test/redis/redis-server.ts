/** A real `redis-server` that this process starts, with the settings that a node has. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { request } from './fixtures.js';
import { RespConnection, type Server } from './play.js';

const missing = 'redis-server was not found. Install Redis 7.0; on Debian: apt-get install redis-server';

export const settings = { save: '', appendonly: 'yes', databases: 16, maxmemory: 256 * 1024 ** 2 };

/** Does something with a server that accepts connections on this port. */
export async function withRedis<T>(port: number, use: (server: Server, version: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'redis-server-'));
  const options = { port, bind: '127.0.0.1', dir: folder, ...settings };
  const args = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
  const server = spawn('redis-server', args, { cwd: folder, stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(server, 'close').catch(() => {});
  try {
    let said = '';
    await new Promise<void>((resolve, reject) => {
      server.once('error', () => reject(new Error(missing)));
      server.once('exit', () => reject(new Error(`redis-server did not start: ${said}`)));
      server.stdout.setEncoding('utf8').on('data', (text: string) => {
        said += text;
        if (said.includes('Ready to accept connections')) resolve();
      });
    });
    return await use({ port, empty: () => flush(port) }, /version=([\d.]+)/.exec(said)![1]!);
  } finally {
    server.kill();
    await ended;
    rmSync(folder, { recursive: true });
  }
}

async function flush(port: number): Promise<void> {
  const connection = new RespConnection(port);
  connection.send(request('FLUSHALL'));
  await connection.reply();
  connection.close();
}
