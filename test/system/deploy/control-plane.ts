/** A real Kubernetes control plane on loopback: etcd, the API server and the controllers that the chart relies on. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { issue, makeCa } from '../../../src/cli/admin/certificates.js';
import { freePort, until } from '../../support/cluster.js';
import { find, Process } from './programs.js';

const controllers = 'statefulset,job,cronjob,disruption,garbagecollector,serviceaccount,pvc-protection';

export class ApiError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export class ControlPlane {
  readonly kubeconfig: string;
  readonly #folder: string;
  readonly #token = randomBytes(16).toString('hex');
  readonly #processes: Process[] = [];
  #ca = '';
  #server = '';

  constructor(folder: string) {
    this.#folder = folder;
    this.kubeconfig = join(folder, 'kubeconfig');
  }

  async start(): Promise<void> {
    const [port, etcdPort, peerPort] = [await freePort(), await freePort(), await freePort()];
    const [etcd, peer] = [`http://127.0.0.1:${etcdPort}`, `http://127.0.0.1:${peerPort}`];
    this.#server = `https://127.0.0.1:${port}`;
    await this.#writeCredentials();
    this.#run('etcd', {
      'data-dir': 'etcd',
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': `default=${peer}`,
    });
    this.#run('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'endpoint-reconciler-type': 'none',
      'secure-port': port,
      'tls-cert-file': 'server.pem',
      'tls-private-key-file': 'server.key',
      'token-auth-file': 'tokens.csv',
      'authorization-mode': 'RBAC',
      'service-account-issuer': this.#server,
      'service-account-key-file': 'server.pem',
      'service-account-signing-key-file': 'server.key',
      'service-cluster-ip-range': '10.96.0.0/24',
    });
    // The controllers wait only 10 s for a healthy API server, and then exit.
    await this.#answers('/healthz');
    const { kubeconfig } = this;
    this.#run('kube-controller-manager', { kubeconfig, controllers, 'secure-port': 0, 'leader-elect': 'false' });
    await this.#answers('/api/v1/namespaces/default/serviceaccounts/default');
  }

  async #writeCredentials(): Promise<void> {
    const ca = await makeCa('Kubernetes', 1);
    const { cert, key } = await issue(ca, { name: 'API server', names: ['127.0.0.1'], days: 1 });
    this.#ca = ca.cert;
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'test', cluster: { server: this.#server, 'certificate-authority-data': btoa(this.#ca) } }],
      users: [{ name: 'test', user: { token: this.#token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    };
    const files = {
      'server.pem': cert,
      'server.key': key,
      'tokens.csv': `${this.#token},test,test,system:masters\n`,
      kubeconfig: JSON.stringify(config),
    };
    for (const [name, content] of Object.entries(files))
      writeFileSync(join(this.#folder, name), content, { mode: 0o600 });
  }

  #run(name: Parameters<typeof find>[0], flags: Readonly<Record<string, string | number>>): void {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    this.#processes.push(new Process([find(name), ...args], { cwd: this.#folder, env: {} }));
  }

  async #answers(path: string): Promise<void> {
    const ended = () => this.#processes.find(({ code }) => code !== undefined);
    await until(`the API server has ${path}`, 240_000, () => ended() ?? this.call('GET', path));
    if (ended()) throw new Error(`the control plane has stopped:\n${ended()?.log.slice(-2_000)}`);
  }

  /** Rejects with an ApiError if the server refuses. */
  call<T>(method: string, path: string, body?: object): Promise<T> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const content = body ? JSON.stringify(body) : '';
    const headers = {
      authorization: `Bearer ${this.#token}`,
      'content-type': type,
      'content-length': Buffer.byteLength(content),
    };
    return new Promise((resolve, reject) => {
      request(this.#server + path, { method, headers, ca: this.#ca }, (response) => {
        const { statusCode: status = 0 } = response;
        const parse = (answer: string) => {
          if (status >= 300) throw new ApiError(status, answer);
          return response.headers['content-type'] === 'application/json' ? JSON.parse(answer) : answer;
        };
        text(response).then(parse).then(resolve, reject);
      })
        .on('error', reject)
        .end(content);
    });
  }

  async stop(): Promise<void> {
    await Promise.all(this.#processes.map((one) => one.kill()));
  }
}
