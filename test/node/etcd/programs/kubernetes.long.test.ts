/** Kubernetes' API server. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { issue, makeCa } from '../../../../src/cli/admin/certificates.js';
import { freePort } from '../../../support/cluster.js';
import { throughFaults } from '../support/members.js';
import { background, flagsOf, installed, whileRunning } from '../support/programs.js';
import { workplace } from '../support/workplace.js';

interface Answer {
  readonly code?: number;
  readonly metadata: { readonly name: string; readonly resourceVersion: string; readonly continue?: string };
  readonly items: readonly Answer[];
}

const configMaps = '/api/v1/namespaces/default/configmaps';

async function startApiServer(addresses: readonly string[], cwd: string) {
  const port = await freePort();
  const ca = await makeCa('Kubernetes', 1);
  const { cert, key } = await issue(ca, { name: 'API server', names: ['127.0.0.1'], days: 1 });
  const files = { 'server.pem': cert, 'server.key': key, 'tokens.csv': 'secret,test,test,system:masters\n' };
  for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, name), content);
  const flags = flagsOf({
    'etcd-servers': addresses.map((address) => `http://${address}`).join(','),
    'etcd-compaction-interval': '20s',
    'bind-address': '127.0.0.1',
    'advertise-address': '127.0.0.1',
    'endpoint-reconciler-type': 'none',
    'secure-port': port,
    'tls-cert-file': 'server.pem',
    'tls-private-key-file': 'server.key',
    'token-auth-file': 'tokens.csv',
    'authorization-mode': 'RBAC',
    'service-account-issuer': `https://127.0.0.1:${port}`,
    'service-account-key-file': 'server.pem',
    'service-account-signing-key-file': 'server.key',
    'service-cluster-ip-range': '10.96.0.0/24',
  });
  const server = background([join(installed('kubernetes'), 'kube-apiserver'), ...flags], cwd);
  async function send(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const headers = { authorization: 'Bearer secret', 'content-type': 'application/json' };
    const sent = request(`https://127.0.0.1:${port}${path}`, { method, headers, ca: ca.cert });
    return (await once(sent.end(body && JSON.stringify(body)), 'response'))[0];
  }
  /** Repeats a request until the server answers it with one of these statuses. */
  const call = (statuses: readonly number[], method: string, path: string, body?: object) =>
    whileRunning(server, `${method} ${path}`, async () => {
      const response = await send(method, `${path}${path.includes('?') ? '&' : '?'}timeout=5s`, body);
      const answer = await text(response);
      if (!statuses.includes(response.statusCode!)) throw new Error(answer);
      return (answer.startsWith('{') ? JSON.parse(answer) : {}) as Answer;
    });
  await call([200], 'GET', '/readyz');
  await call([200], 'GET', '/api/v1/namespaces/default');
  return { server, send, call };
}

it('creates, updates, lists, watches and compacts through faults', async () => {
  installed('kubernetes');
  const { members, addresses, cwd, run } = await workplace();
  const { server, send, call } = await startApiServer(addresses, cwd);
  const first = (await call([200], 'GET', configMaps)).metadata.resourceVersion;
  const watch = await send('GET', `${configMaps}?watch=1&resourceVersion=${first}`);
  onTestFinished(() => void watch.destroy());
  const events: string[] = [];
  createInterface({ input: watch.on('error', () => {}) }).on('line', (line) => {
    const { type, object } = JSON.parse(line) as { type: string; object: Answer };
    events.push(`${type} ${object.metadata.name}`);
  });

  async function listInPages(): Promise<string[]> {
    const names: string[] = [];
    for (let next: string | undefined = ''; next !== undefined; ) {
      const page: Answer = await call([200, 410], 'GET', `${configMaps}?limit=2&continue=${next}`);
      // A compaction has overtaken the pages.
      if (page.code === 410) return await listInPages();
      names.push(...page.items.map(({ metadata }) => metadata.name));
      next = page.metadata.continue;
    }
    return names;
  }

  const kept: string[] = [];
  const expected: string[] = [];
  await throughFaults(members, async () => {
    const name = `map-${kept.length}`;
    kept.push(name);
    // A request that has timed out may have succeeded, and its repetition then meets a conflict.
    await call([201, 409], 'POST', configMaps, { metadata: { name } });
    const { metadata } = await call([200], 'GET', `${configMaps}/${name}`);
    await call([200, 409], 'PUT', `${configMaps}/${name}`, { metadata, data: { state: 'new' } });
    await call([409], 'PUT', `${configMaps}/${name}`, { metadata, data: { state: 'stale' } });
    expect(await listInPages()).toEqual(kept);
    expected.push(`ADDED ${name}`, `MODIFIED ${name}`);
    await whileRunning(server, 'the watch has both events', () => events.length >= expected.length);
    expect(events).toEqual(expected);
  });
  await call([200], 'DELETE', configMaps);
  expect(await listInPages()).toEqual([]);
  await whileRunning(server, 'the server compacts', async () =>
    (await run(`etcdctl get compact_rev_key --rev ${first} 2>&1 || true`)).includes('has been compacted'),
  );
  await call([200], 'GET', '/readyz');
});
