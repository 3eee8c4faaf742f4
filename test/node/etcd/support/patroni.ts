/** Runs Patroni with a PostgreSQL server, and the settings of the guide. */
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { freePort } from '../../../support/cluster.js';
import { Process } from '../../../system/deploy/programs.js';
import { example } from './guide.js';
import { whileRunning } from './programs.js';
import type { workplace } from './workplace.js';

type Workplace = Pick<Awaited<ReturnType<typeof workplace>>, 'addresses' | 'cwd' | 'run'>;

interface State {
  readonly role: string;
  readonly state: string;
  readonly timeline: number;
  readonly pause?: boolean;
  readonly postmaster_start_time: string;
}

export const ttlSeconds = 30;

/** `login` has further lines for the section `etcd3`. `runningOn` is the port of a PostgreSQL that runs already. */
export async function startPatroni(
  { addresses, cwd, run }: Workplace,
  name: string,
  { login = '', runningOn = 0 } = {},
) {
  const api = `127.0.0.1:${await freePort()}`;
  const port = runningOn || (await freePort());
  const version = Math.max(...readdirSync('/usr/lib/postgresql').map(Number));
  const bin = `/usr/lib/postgresql/${version}/bin`;
  // The guide's settings end within `bootstrap.dcs`.
  const own = `
    ttl: ${ttlSeconds}
    loop_wait: 2
    retry_timeout: 10
  initdb: [no-sync, { auth: trust }]
scope: shop
name: ${name}
restapi: { listen: '${api}', connect_address: '${api}' }
postgresql:
  listen: 127.0.0.1:${port}
  connect_address: 127.0.0.1:${port}
  data_dir: ${cwd}/${name}
  pgpass: ${cwd}/${name}.pgpass
  bin_dir: ${bin}
  parameters: { unix_socket_directories: '', fsync: 'off' }
  basebackup: { checkpoint: fast }
  authentication: { superuser: { username: postgres }, replication: { username: replicator, password: secret } }`;
  writeFileSync(
    join(cwd, `${name}.yaml`),
    example('Patroni', 'yaml', addresses).replace('bootstrap:', `${login}$&`) + own,
  );
  // PostgreSQL refuses to run as root.
  const asPostgres = ['setpriv', '--reuid=postgres', '--regid=postgres', '--clear-groups'];
  const patroni = new Process([...asPostgres, 'patroni', `${name}.yaml`], { cwd, env: { PATH: '/usr/bin:/bin' } });
  let isKilled = false;
  /** Ends Patroni without letting it release its lease, and then its server. */
  async function kill(): Promise<void> {
    if (isKilled) return;
    isKilled = true;
    patroni.child.kill('SIGKILL');
    await run(`${asPostgres.join(' ')} ${bin}/pg_ctl stop --mode immediate --pgdata ${name} || true`);
    await patroni.exited;
  }
  onTestFinished(kill);
  const ask = async <T>(path: string, init?: RequestInit) =>
    (await (await fetch(`http://${api}${path}`, init)).json()) as T;
  const sql = (text: string) => run(`${bin}/psql -XAtq -h 127.0.0.1 -p ${port} -U postgres -c '${text}'`);
  const waitFor = <T>(what: string, attempt: () => Promise<T | false>) => whileRunning(patroni, what, attempt);
  const state = () => ask<State>('/patroni');
  const becomes = (role: RegExp) =>
    waitFor(`${name} is ${role}`, async () => {
      const now = await state();
      return now.state === 'running' && role.test(now.role) && now;
    });
  /** A server that stays keeps Patroni's outputs open, so this does not wait for their end. */
  async function terminate(): Promise<void> {
    patroni.child.kill('SIGTERM');
    await once(patroni.child, 'exit');
  }
  return { port, ask, sql, waitFor, state, becomes, kill, terminate, log: () => patroni.log };
}
