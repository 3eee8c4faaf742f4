/** Connections that the node ends: those that do not log in, and those that another client kills. */
import { describe, expect, it } from 'vitest';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import type { SimClient } from '../../../../src/testing/sim/client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

async function started(cluster: SimCluster): Promise<SimClient> {
  cluster.startAll();
  await cluster.leader();
  const admin = cluster.client(cluster.node(1), 'resp');
  expect(await admin.ask('ACL SETUSER app on >secret ~* +@all')).toBe('OK');
  expect(await admin.ask('AUTH app secret')).toBe('OK');
  return admin;
}

async function expectClosedIn(ms: number, cluster: SimCluster, client: SimClient): Promise<void> {
  await cluster.sleep(ms - 500);
  expect(client.closed).toBe(false);
  await cluster.sleep(1_000);
  expect(client.closed).toBe(true);
}

describe('a connection that has to log in', () => {
  it.each([
    ['nothing', ''],
    ['half a word', 'GE'],
    ['half a request of the cluster exchange', '@cluster {'],
    ['the first byte of a TLS hello', '\x16'],
    ['a command', 'PING\n'],
  ])('is closed 10 s after connecting if it sends %s', async (_, text) => {
    const cluster = new SimCluster('silent', ['wasm']);
    expect(await (await started(cluster)).ask('ACL SETUSER default off')).toBe('OK');
    const client = cluster.client(cluster.node(1));
    await cluster.sleep(5_000);
    client.sendRaw(Buffer.from(text));
    await expectClosedIn(5_000, cluster, client);
  });

  it('may stay idle as long as no login is required', async () => {
    const cluster = new SimCluster('open', ['wasm']);
    const admin = await started(cluster);
    const client = cluster.client(cluster.node(1));
    for (const rule of ['on', 'off', 'on']) {
      await cluster.sleep(5_000);
      expect(await admin.ask(`ACL SETUSER default ${rule}`)).toBe('OK');
    }
    await cluster.sleep(60_000);
    expect(await admin.ask('ACL SETUSER default off')).toBe('OK');
    await expectClosedIn(10_000, cluster, client);
  });

  it('an idle TLS connection is closed, before or after the handshake, unless its certificate names a user', async () => {
    const cluster = new SimCluster('encrypted', ['wasm']);
    const node = cluster.node(1);
    const tls = {
      dials: true,
      isRequired: true,
      asksClients: false,
      expires: Date.UTC(2100, 0),
      certificate: undefined,
    };
    node.tls = { ...tls, certificate: { holder: 'node 1', uris: ['distributed://node/1'], hosts: [] } };
    cluster.clientTls = tls;
    const admin = await started(cluster);
    cluster.clientTls = undefined;
    await expectClosedIn(10_000, cluster, cluster.client(node));
    expect(await admin.ask('ACL SETUSER default off')).toBe('OK');
    cluster.clientTls = { ...tls, certificate: { holder: 'app', uris: ['distributed://client/app'], hosts: [] } };
    const user = cluster.client(node);
    cluster.clientTls = tls;
    await expectClosedIn(10_000, cluster, cluster.client(node));
    expect(await user.ask('SET a 1')).toBe('OK');
  });
});

it.each([
  ['alone', ['CLIENT KILL TYPE normal']],
  ['in a transaction', ['MULTI', 'SET a 1', 'CLIENT KILL TYPE normal', 'EXEC']],
])('a client that is killed %s no longer counts as connected, even if it keeps its socket open', async (_, commands) => {
  const cluster = new SimCluster('killed', ['wasm']);
  const admin = await started(cluster);
  let hasFin = false;
  const victim = cluster.world.network.on(cluster.clients).dial('node1', 8080, () => {});
  const end = (): void => {
    hasFin = true;
  };
  victim.on({ data() {}, drain() {}, close() {}, end });
  victim.writeLatin1(respRequest(['PING']));
  await cluster.sleep(100);
  expect(await admin.ask('INFO clients')).toContain('connected_clients:2');
  for (const command of commands) await admin.ask(command);
  await cluster.until(() => hasFin, 1_000);
  expect(await admin.ask('INFO clients')).toContain('connected_clients:1');
  expect(await cluster.status(cluster.node(1))).toMatchObject({ connections: 2 });
});

describe('line protocol clients', () => {
  async function connected() {
    const cluster = new SimCluster('line', ['wasm']);
    const admin = await started(cluster);
    const client = cluster.client(cluster.node(1));
    for (const line of ['AUTH app secret', 'CLIENT SETNAME worker', 'SET a 1']) await client.ask(line);
    const [entry = '', id, addr] =
      /id=(\d+) addr=(\S+) \S+ fd=0 name=worker .*/.exec((await admin.ask('CLIENT LIST'))!) ?? [];
    return { cluster, admin, client, entry, id, addr };
  }

  it('appear in CLIENT LIST with their user and last command', async () => {
    expect((await connected()).entry).toContain(' cmd=set user=app ');
  });

  it.each(['ID', 'ADDR', 'USER', 'TYPE'] as const)('are closed by CLIENT KILL %s', async (filter) => {
    const { cluster, admin, client, id, addr } = await connected();
    const value = { ID: id, ADDR: addr, USER: 'app', TYPE: 'normal' }[filter];
    expect(await admin.ask(`CLIENT KILL ${filter} ${value}`)).toBe('(integer) 1');
    await cluster.until(() => client.closed);
  });

  it('cannot be the target of invalidation messages', async () => {
    const { admin, id } = await connected();
    expect(await admin.ask(`CLIENT TRACKING ON REDIRECT ${id}`)).toContain('does not exist');
  });

  it('are closed by CLIENT KILL MAXAGE only if they are old enough', async () => {
    const { cluster, admin, client } = await connected();
    await cluster.sleep(5_000);
    const young = cluster.client(cluster.node(1));
    await young.ask('PING');
    expect(await admin.ask('CLIENT KILL MAXAGE 0')).toContain('maxage should be greater than 0');
    expect(await admin.ask('CLIENT KILL MAXAGE x')).toContain('maxage is not an integer or out of range');
    expect(await admin.ask('CLIENT KILL MAXAGE 6')).toBe('(integer) 0');
    expect(await admin.ask('CLIENT KILL MAXAGE 5')).toBe('(integer) 1');
    await cluster.until(() => client.closed);
    expect(await young.ask('PING')).toBe('PONG');
  });
});
