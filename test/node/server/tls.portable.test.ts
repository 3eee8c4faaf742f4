/** TLS between nodes and for their clients, in a simulated world (src/testing/sim/tls.ts). */

import { describe, expect, it } from 'vitest';
import { CertificateExpiry } from '../../../src/core/replica/health/certificate-expiry.js';
import { ClientCertificates } from '../../../src/core/replica/health/client-certificates.js';
import type { Network } from '../../../src/shared/env/env.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import type { SimCertificate, SimTls } from '../../../src/testing/sim/tls.js';
import { fake } from '../../support/fake.js';
import { admit } from '../../support/local-admin.js';
import { aloneOptions, joining, kinds } from '../../support/sim-clusters.js';

const ofNode = (id: number): SimCertificate => ({
  holder: `node ${id}`,
  uris: [`distributed://node/${id}`],
  hosts: [],
});
const ofHost = (host: string): SimCertificate => ({ holder: host, uris: [], hosts: [host] });
const ofClient: SimCertificate = { holder: 'app', uris: ['distributed://client/app'], hosts: [] };

const accept = { dials: false, isRequired: false, asksClients: false, expires: Date.UTC(2030, 0) };
const dial = { ...accept, dials: true };
const require = { ...dial, isRequired: true, asksClients: true };
const client: SimTls = { ...require, certificate: ofClient };

/** Three nodes with these certificates, or with those that were made for them. */
function three(seed: string, certificates: readonly (SimCertificate | undefined)[] = [1, 2, 3].map(ofNode)) {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm']);
  certificates.forEach((certificate, at) => {
    cluster.node(at + 1).tls = { ...require, certificate };
  });
  cluster.clientTls = client;
  return cluster;
}

const linesOf = (node: SimNode): string => node.lines.join('\n');

describe('a cluster with TLS', () => {
  it("every node serves a client only if the client's certificate names a user", async () => {
    const cluster = three('serves');
    cluster.startAll();
    await admit(cluster, cluster.node(1), 'app');
    expect(await cluster.ask(cluster.node(1), 'SET a 1')).toBe('OK');
    expect(await cluster.ask(cluster.node(2), 'GET a')).toBe('"1"');
    const refusals: (string | undefined)[] = [];
    for (const tls of [
      undefined,
      { ...client, certificate: undefined },
      { ...client, certificate: { ...ofClient, fault: 'has expired' } },
      { ...client, certificate: { ...ofClient, uris: ['distributed://client/other'] } },
    ]) {
      cluster.clientTls = tls;
      refusals.push(await cluster.ask(cluster.node(3), 'GET a'));
    }
    expect(refusals).toEqual([
      expect.stringMatching(/^ERR protocol this node takes connections with TLS only/),
      'ERR denied log in first: AUTH user password',
      'ERR protocol the certificate of this client has expired',
      'ERR denied log in first: AUTH user password',
    ]);
    expect(linesOf(cluster.node(3))).toMatch(/a client at clients was refused: .* with TLS only/);
    expect(linesOf(cluster.node(3))).toMatch(/a client at clients was refused: .* has expired/);
    cluster.assertHealthy();
  });

  it('serves Redis clients too, including commands that run in the executor', async () => {
    const cluster = three('redis');
    cluster.startAll();
    await admit(cluster, cluster.node(1), 'app');
    const ask = (line: string) => cluster.client(cluster.node(1), 'resp').ask(line);
    while ((await ask('PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
    expect([await ask('SET a 1'), await ask('INCRBYFLOAT a 0.5'), await ask('KEYS *')]).toEqual([
      'OK',
      '"1.5"',
      '["\\"a\\""]',
    ]);
    cluster.assertHealthy();
  });

  it("accepts certificates issued for its members' host names", async () => {
    const cluster = three('hosts', ['node1', 'node2', 'node3'].map(ofHost));
    cluster.startAll();
    await admit(cluster, cluster.node(1), 'app');
    expect(await cluster.ask(cluster.node(2), 'SET a 1')).toBe('OK');
    cluster.assertHealthy();
  });

  it.each([
    ['of another node', ofNode(3), 'the certificate of node 3 is not for node 2 at node2'],
    ['of another host', ofHost('elsewhere'), 'the certificate of elsewhere is not for node 2 at node2'],
    ['of a client', ofClient, 'the certificate of app is not for node 2 at node2'],
    ['that has expired', { ...ofNode(2), fault: 'has expired' }, 'the certificate of node 2 has expired'],
    ['that is missing', undefined, 'node 2 shows no certificate'],
  ])('refuses a peer link for a certificate %s', async (_, certificate, reason) => {
    const cluster = three(`wrong ${reason}`, [ofNode(1), certificate, ofNode(3)]);
    cluster.startAll();
    const [one, two, three_] = cluster.nodes as [SimNode, SimNode, SimNode];
    await cluster.until(() =>
      [one, three_].every((node) => linesOf(node).includes(`refused node 2 at node2:8080: ${reason}`)),
    );
    await cluster.until(() => linesOf(two).includes(reason));
    await cluster.sleep(5_000);
    expect(linesOf(one)).not.toContain('linked to node 2');
  });

  it('refuses a node without TLS, and both nodes log the reason', async () => {
    const cluster = three('plain');
    cluster.node(2).tls = undefined;
    cluster.startAll();
    await cluster.until(() => linesOf(cluster.node(2)).includes('this node links with TLS only'));
    expect(linesOf(cluster.node(1))).toMatch(/refused node 2 at node2:8080: this node links with TLS only/);
  });

  it('admits a node that joins with a certificate', async () => {
    const cluster = new SimCluster('joins', kinds);
    for (const node of cluster.nodes) node.tls = { ...require, certificate: ofNode(node.id) };
    cluster.clientTls = client;
    cluster.start(cluster.node(1), aloneOptions);
    await admit(cluster, cluster.node(1), 'app');
    expect(await cluster.ask(cluster.node(1), 'SET a 1')).toBe('OK');
    cluster.start(cluster.node(2), joining(1));
    await cluster.until(() => cluster.node(2).running !== undefined);
    // Until it has the users, it serves none.
    await cluster.sleep(1_000);
    expect(await cluster.ask(cluster.node(2), 'GET a')).toBe('"1"');
    // An address at which another certificate answers is not asked.
    cluster.node(1).tls = { ...require, certificate: ofClient };
    cluster.kill(cluster.node(1));
    cluster.restart(cluster.node(1));
    cluster.start(cluster.node(3), joining(1));
    await cluster.until(() => linesOf(cluster.node(3)).includes('the certificate of app is not for a node at node1'));
  });
});

describe('the certificate of a node', () => {
  it("STATUS shows the certificate's expiry date", async () => {
    const cluster = three('expires');
    cluster.startAll();
    await admit(cluster, cluster.node(1), 'app');
    expect(await cluster.status(cluster.node(1))).toMatchObject({ certificateExpires: '2030-01-01T00:00:00.000Z' });
  });

  it('causes a daily warning from four weeks before it expires', () => {
    const dayMs = 86_400_000;
    const network = fake<Network>({ tls: { expires: 100 * dayMs } });
    let now = 0;
    const lines: string[] = [];
    const clock = { monotonic: () => now, wall: () => now, elapsed: () => 0, boot: () => undefined, cpu: () => 0 };
    const expiry = new CertificateExpiry({ clock, network }, (_, text) => lines.push(text));
    for (; now < 102 * dayMs; now += dayMs / 4) expiry.tick();
    expect(lines).toHaveLength(30);
    expect(lines[0]).toBe(
      'the certificate of this node expires on 1970-04-11T00:00:00.000Z; replace its files, which the node reads again by itself',
    );
    expect(lines[29]).toContain('expired on 1970-04-11');
  });

  it('the expiry warning names the CA if the CA certificate expires first', () => {
    const network = fake<Network>({ tls: { expires: 1_000, expiringAuthority: 'company' } });
    const lines: string[] = [];
    const clock = { monotonic: () => 0, wall: () => 0, elapsed: () => 0, boot: () => undefined, cpu: () => 0 };
    new CertificateExpiry({ clock, network }, (_, text) => lines.push(text)).tick();
    expect(lines).toEqual([expect.stringMatching(/^the certificate of company, a CA of this node, expires/)]);
  });
});

/** Adds 1 to a counter again and again, each time exactly once, through whichever node answers. */
class Counter {
  readonly #cluster: SimCluster;
  added = 0;
  #isOver = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  async run(session: string): Promise<void> {
    for (let sequence = 1; !this.#isOver; sequence++) {
      while (!(await this.#add(session, sequence))) await this.#cluster.sleep(20);
      this.added++;
    }
  }

  async #add(session: string, sequence: number): Promise<boolean> {
    const node = this.#cluster.nodes[Math.floor(this.#cluster.random.float() * 3)]!;
    if (node.host.state !== 'running') return false;
    const connection = this.#cluster.client(node);
    try {
      if ((await connection.ask(`SESSION ${session}`)) !== 'OK') return false;
      return (await connection.ask(`SEQ ${sequence} INCR counter`))?.startsWith('(integer) ') === true;
    } finally {
      connection.close();
    }
  }

  stop(): void {
    this.#isOver = true;
  }
}

describe('a running cluster', () => {
  it('migrates to TLS in three rolling restarts without losing or repeating a write', async () => {
    const cluster = new SimCluster('migration', ['wasm', 'wasm', 'wasm']);
    cluster.startAll();
    const session = (await cluster.ask(cluster.node(1), 'SESSION'))!.replace('(integer) ', '');
    const counter = new Counter(cluster);
    const running = counter.run(session);
    for (const policy of [accept, dial, require]) {
      for (const node of cluster.nodes) {
        await cluster.leader();
        node.tls = { ...policy, certificate: ofNode(node.id) };
        cluster.kill(node);
        cluster.restart(node);
        const { added } = counter;
        await cluster.until(() => node.running !== undefined && counter.added > added + 5);
      }
      // Clients use TLS once every node accepts it.
      cluster.clientTls = client;
    }
    counter.stop();
    await running;
    expect(counter.added).toBeGreaterThan(45);
    expect(await cluster.ask(cluster.node(2), 'GET counter')).toBe(`"${counter.added}"`);
    // A client without a certificate is served at no moment, also while a node does not know the users yet.
    const [node] = cluster.nodes as [SimNode];
    cluster.kill(node);
    cluster.restart(node);
    cluster.clientTls = { ...client, certificate: undefined };
    const early = cluster.client(node);
    const replies: (string | undefined)[] = [];
    for (let i = 0; i < 50; i++) {
      replies.push(await early.ask('GET counter'), await cluster.ask(node, 'GET counter'));
      await cluster.sleep(50);
    }
    expect(replies.filter((reply) => reply?.startsWith('"'))).toEqual([]);
    cluster.clientTls = client;
    expect(await cluster.ask(node, 'GET counter')).toBe(`"${counter.added}"`);
    cluster.assertHealthy();
  });
});

it('a client with a certificate can resume its session even if it connected before the node knew its user', async () => {
  const cluster = new SimCluster('late user', ['wasm']);
  const node = cluster.node(1);
  node.tls = { ...require, asksClients: false, certificate: ofNode(1) };
  cluster.clientTls = client;
  cluster.startAll();
  await cluster.leader();
  const early = cluster.client(node);
  expect(await early.ask('SET a 1')).toBe('OK');
  await admit(cluster, node, 'app');
  const session = /\d+/.exec((await cluster.ask(node, 'SESSION'))!)![0];
  expect(await early.ask(`SESSION ${session}`)).toBe('OK');
  cluster.clientTls = { ...client, certificate: undefined };
  expect(await cluster.ask(node, `SESSION ${session}`)).toMatch(/^ERR session /);
});

describe('the certificate of a client', () => {
  const dayMs = 86_400_000;

  it('a certificate that expires soon is logged once and counted in a metric', async () => {
    const cluster = three('client expires');
    const node = cluster.node(1);
    cluster.startAll();
    await admit(cluster, node, 'app');
    expect(node.running!.metrics().distributed_expiring_client_certificates).toBe(0);
    cluster.clientTls = { ...client, certificate: { ...ofClient, expires: Date.UTC(2025, 0, 20) } };
    for (const key of ['a', 'b']) expect(await cluster.ask(node, `SET ${key} 1`)).toBe('OK');
    expect(node.lines.filter((line) => line.includes('expires on'))).toEqual([
      expect.stringMatching(/warn the certificate "app" of the client at clients:\d+ expires on 2025-01-20/),
    ]);
    expect(node.running!.metrics().distributed_expiring_client_certificates).toBe(1);
  });

  it.each([
    [365, 28],
    [8, 2],
  ])('a certificate valid for %i days causes a daily warning in its last %i days while its client stays connected', (days, warnings) => {
    let now = 0;
    const lines: string[] = [];
    const clock = { monotonic: () => now, wall: () => now, elapsed: () => 0, boot: () => undefined, cpu: () => 0 };
    const certificates = new ClientCertificates(clock, (_, text) => lines.push(text));
    const certificate = { ...ofClient, begins: 0, expires: days * dayMs, isOfNodes: true, isFor: () => false };
    const socket = { remote: 'app:1', encryption: { certificate, fault: undefined } };
    for (; now < days * dayMs; now += dayMs / 24) certificates.tick([{ socket }]);
    expect([lines.length, certificates.expiring]).toEqual([warnings, 1]);
    now += 2 * dayMs;
    certificates.tick([]);
    expect(certificates.expiring).toBe(0);
  });
});
