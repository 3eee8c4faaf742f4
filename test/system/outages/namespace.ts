/** A Linux namespace that a sleeping process holds, so that its mounts, links and rules cannot outlive the test. */
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { until, watchOver } from '../../support/cluster.js';

export function requireRoot(purpose: string): void {
  if (process.getuid?.() !== 0) throw new Error(`this test needs root on Linux, to ${purpose}; run it with sudo`);
}

/** Returns the output of a command, and throws if it fails. */
export const run = (...[command, ...args]: string[]): string => execFileSync(command!, args, { encoding: 'utf8' });

export async function createNamespace(kind: '--mount' | '--net') {
  // This reports the system's reason if it refuses.
  run('unshare', kind, 'true');
  const holder = spawn('unshare', [kind, 'sleep', 'infinity'], { stdio: 'ignore' });
  watchOver(holder);
  const pid = `${holder.pid}`;
  // Until it has become `sleep`, the holder may still be in our own namespace.
  await until('the namespace exists', 60_000, () => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'sleep\n');
  const within = ['nsenter', '--target', pid, kind];
  return { pid, within, run: (...args: string[]) => run(...within, ...args), close: () => void holder.kill('SIGKILL') };
}
export type Namespace = Awaited<ReturnType<typeof createNamespace>>;
