/**
 * Programs written for Redis log in to a cluster with TLS, where connections without a login may do nothing: clients
 * from npm (test/redis/package.json), `redis-cli`, and `openssl s_client` for the line protocol.
 */
import { execFile, spawn } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { assertPackages } from '../support/packages.js';
import '../support/encrypted.js';
import { sendAcl } from '../../src/cli/admin/user.js';
import { Cluster } from '../support/cluster.js';
import { root } from '../support/sources.js';
import { expectFailover, faults, javaScript } from './failover/documented.js';

const run = promisify(execFile);
const ca = process.env.DISTRIBUTED_TLS_CA!;
/** Its check needs no slow hash, so that many clients can log in at once. */
const token = '7'.repeat(64);
let cluster: Cluster;
let addresses: readonly string[];

const setUser = (...words: readonly string[]) =>
  sendAcl(
    cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port })),
    'SETUSER',
    ...words,
  );

beforeAll(async () => {
  assertPackages('test/redis');
  cluster = await Cluster.start();
  addresses = cluster.nodes.map(({ address }) => address);
  await setUser('app', 'on', '>secret', `>${token}`, '~app:*', '&app:*', '+@all', '-@dangerous');
});
afterAll(async () => cluster?.stop());

// The test asks the nodes for their leader as the user `default`.
it.each(faults)('the documented TLS client configurations keep working after the leader is %s', async (fault) => {
  const env = { CA: ca, PASSWORD: token };
  const { titles } = await expectFailover(cluster, fault, (nodes) => javaScript(fault, nodes, env));
  expect(titles).toEqual(
    expect.arrayContaining(['docs/operating/security.md db first', 'docs/reference/redis.md tlsRedis ioredis first']),
  );
});

/** Runs a program of the system with this input, which ends when the output says so. */
function talk(program: string, args: readonly string[], input: string, last: RegExp): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'pipe'] });
    let said = '';
    const hear = (text: string): void => {
      said += text;
      if (last.test(said)) child.stdin.end();
    };
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', hear);
    child.once('error', () =>
      reject(new Error(`${program} was not found; on Debian: apt-get install redis-tools openssl`)),
    );
    child.once('close', () => resolve(said));
    child.stdin.write(input);
  });
}

describe('with the default user disabled', () => {
  beforeAll(async () => void (await setUser('default', 'off')));

  it.each(['ioredis', 'ioredis-5', 'redis', 'redis-5', 'redis-4'])('%s logs in over TLS', async (name) => {
    const args = ['test/redis/programs/secure.mjs', name, ca, ...addresses];
    const { stderr } = await run(process.execPath, args, { cwd: root, timeout: 60_000 });
    expect(stderr).toBe('');
  });

  it('redis-cli logs in over TLS, and is limited to its permissions', async () => {
    const { port } = cluster.node(2);
    const at = ['-h', '127.0.0.1', '-p', String(port), '--tls', '--cacert', ca];
    const login = ['--user', 'app', '--pass', 'secret', '--no-auth-warning'];
    const said = await talk(
      'redis-cli',
      [...at, ...login],
      'SET app:cli 1\nINCR app:cli\nGET other\nACL WHOAMI\n',
      /app"?\n$/,
    );
    expect(said.trim().split(/\n+/)).toEqual(['OK', '2', expect.stringMatching(/^NOPERM /), 'app']);
    expect(await talk('redis-cli', at, 'GET app:cli\n', /NOAUTH/)).toMatch(/^NOAUTH Authentication required\./);
  });

  it('openssl s_client logs in over the line protocol, and is limited to its permissions', async () => {
    const args = ['s_client', '-quiet', '-verify_return_error', '-CAfile', ca, '-connect', addresses[2]!];
    const said = await talk(
      'openssl',
      args,
      'AUTH app secret\nSET app:line 1\nGET other\nQUIT\n',
      /OK\nOK\nERR .*\nOK\n/,
    );
    expect(said).toMatch(/^OK\nOK\nERR denied this user may not do that with one of the keys\nOK\n/m);
  });
});
