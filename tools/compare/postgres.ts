/** PostgreSQL with our durability: a primary that answers when one of its two standbys has the commit on disk. */
import { execFileSync } from 'node:child_process';
import { chownSync } from 'node:fs';
import { Program, type Service, serve } from '../../src/apps/bench/program.js';
import { pathOf } from './programs.js';

export const POSTGRES_USER = 'bench';
const UNPRIVILEGED = 65_534;
const isRoot = process.getuid?.() === 0;

/** Builds a command line that drops root privileges, because PostgreSQL refuses to run as root. */
function commandOf(name: string, args: readonly string[]): [string, readonly string[]] {
  const drop = [`--reuid=${UNPRIVILEGED}`, `--regid=${UNPRIVILEGED}`, '--clear-groups'];
  return isRoot ? ['setpriv', [...drop, pathOf(name), ...args]] : [pathOf(name), args];
}

export async function startPostgres([primary, ...standbys]: readonly number[]): Promise<Service> {
  const service = await serve([primary!], async (directory) => {
    const run = (name: string, ...args: readonly string[]) =>
      execFileSync(...commandOf(name, ['--no-sync', '-U', POSTGRES_USER, ...args]), { cwd: directory, stdio: 'pipe' });
    const start = (port: number) => {
      const settings = ['--synchronous_standby_names=ANY 1 (*)', '--shared_buffers=512MB'];
      const args = ['-D', `${port}`, '-h', '127.0.0.1', '-p', `${port}`, '-k', '', ...settings];
      return Program.start(...commandOf('postgres', args), directory, 'ready to accept');
    };
    if (isRoot) chownSync(directory, UNPRIVILEGED, UNPRIVILEGED);
    run('initdb', '-D', `${primary}`, '--auth=trust', '--no-locale', '--encoding=UTF8');
    const programs = [await start(primary!)];
    for (const port of standbys) {
      run('pg_basebackup', '-D', `${port}`, '-h', '127.0.0.1', '-p', `${primary}`, '-R', '--checkpoint=fast');
      programs.push(await start(port));
    }
    return programs;
  });
  // Each connection has a process of its own, so the CPU time and memory of these three would mislead.
  return { ...service, pids: [] };
}
