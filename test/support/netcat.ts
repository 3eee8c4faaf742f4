/**
 * `nc -N`: sends its input, then FIN, prints what it receives, and ends when the other side has closed. Uses the
 * system's own program if that knows `-N`, otherwise a socket.
 */
import { spawn, spawnSync } from 'node:child_process';
import { exchange } from './line-client.js';

const isInstalled = (): boolean => {
  const { stdout, stderr } = spawnSync('nc', ['-h'], { encoding: 'utf8', input: '' });
  return /^\s+-N\s+Shutdown/m.test(`${stdout ?? ''}${stderr ?? ''}`);
};

export function netcat(port: number, input: string): Promise<string> {
  return isInstalled() && !process.env.DISTRIBUTED_TLS_CA ? bySystem(port, input) : bySocket(port, input);
}

function bySystem(port: number, input: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn('nc', ['-N', '127.0.0.1', String(port)], { stdio: ['pipe', 'pipe', 'inherit'] });
    let text = '';
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      text += chunk;
    });
    child.once('error', reject);
    child.once('close', () => resolve(text));
    child.stdin.end(input);
  });
}

async function bySocket(port: number, input: string): Promise<string> {
  const { text, endedByServer } = await exchange(port, [input]);
  if (!endedByServer) throw new Error(`the node has not closed the connection after ${JSON.stringify(text)}`);
  return text;
}
