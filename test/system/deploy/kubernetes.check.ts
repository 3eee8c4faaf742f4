/** The chart on a real control plane. The commands are those of docs/deploying.md, word for word and in its order. */
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { issue } from '../../../src/cli/admin/certificates.js';
import { Client } from '../../../src/client/client.js';
import { freePort, temporaryDirectory, until } from '../../support/cluster.js';
import { root } from '../../support/sources.js';
import { ControlPlane } from './control-plane.js';
import { Kubelet, type Running } from './kubelet.js';
import { documented, find, installProgram, pathWith, shell, writeScript } from './programs.js';

const folder = temporaryDirectory();
const [bin, cwd, pods] = ['bin', 'clone', 'pods'].map((name) => join(folder, name)) as [string, string, string];
const plane = new ControlPlane(folder);
const service = 'db.default.svc.cluster.local';
const password = 'the password of app';
const timeoutMs = 240_000;
let kubelet: Kubelet;
let port: number;

/** Every call of kubectl and helm names the test's own kubeconfig. Only the ports differ from the chart's defaults. */
function installTools(httpPort: number): void {
  const own = `--kubeconfig '${plane.kubeconfig}'`;
  const exec = `[ "$1" = exec ] && shift && exec node '${join(root, 'test/system/deploy/exec.mjs')}' '${pods}' "$@"`;
  writeScript(join(bin, 'kubectl'), `${exec}\nexec '${find('kubectl')}' ${own} "$@"`);
  const ports = `[ "$1" = install ] && set -- "$@" --set port=${port},httpPort=${httpPort}`;
  writeScript(join(bin, 'helm'), `${ports}\nexec '${find('helm')}' ${own} "$@"`);
  installProgram(bin);
}

/** Fails as soon as a pod does, because a command may wait for that pod forever. */
async function run(script: string): Promise<string> {
  const place = { cwd, env: { PATH: pathWith(bin), HOME: folder } };
  let isDone = false;
  const output = shell(script.replaceAll(':8080', `:${port}`), place, `${password}\n`).finally(() => {
    isDone = true;
  });
  output.catch(() => {});
  await until(script, timeoutMs, () => isDone || kubelet.faults.length > 0);
  expect(kubelet.faults).toEqual([]);
  return await output;
}

const follow = (heading: string): Promise<string> => run(documented(heading).join(''));

const nodes = (): Running[] => [...kubelet.pods.values()].filter(({ pod }) => /^db-\d$/.test(pod.metadata.name));
const uids = (): string[] => nodes().map(({ pod }) => pod.metadata.uid);

async function clusterStatus(): Promise<{ readonly cluster: string; readonly voters: readonly number[] }> {
  const status = JSON.parse(await run('kubectl exec db-1 -- distributed cluster status --json'));
  const members: readonly { id: number; kind: string }[] = status.members;
  return { cluster: status.cluster, voters: members.filter(({ kind }) => kind === 'voter').map(({ id }) => id) };
}

function connectTo(host: string, login: object = { user: 'app', password }): Promise<Client> {
  const tls = { ca: readFileSync(join(cwd, 'certs/ca.pem')), serverName: service };
  return Client.connect({ host, port, tls, ...login }, 30_000);
}

/** The keys whose writes were acknowledged. Each is its own value. */
let acknowledged: string[] = [];
let written = 0;

/** Writes through the client Service, and connects again after each error. */
async function write(signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const hosts = kubelet.hosts[service] ?? [];
    const host = hosts[written++ % hosts.length];
    const client = host === undefined ? undefined : await connectTo(host).catch(() => undefined);
    while (client && !signal.aborted) {
      const key = `app:${written++}`;
      if (!(await client.set(key, key).catch(() => false))) break;
      acknowledged.push(key);
      await sleep(10);
    }
    client?.close();
    await sleep(100);
  }
}

/** Runs `action` while clients write, from before it begins until after it ends. */
async function underLoad(action: () => Promise<unknown>): Promise<void> {
  const load = new AbortController();
  const writers = [1, 2, 3, 4].map(() => write(load.signal));
  const progress = (from = acknowledged.length) => until('writes', timeoutMs, () => acknowledged.length > from + 50);
  try {
    await progress();
    await action();
    await progress();
  } finally {
    load.abort();
    await Promise.all(writers);
  }
}

/** The keys among these that a node lacks. */
async function missingOn({ address }: Running, keys: readonly string[]): Promise<string[]> {
  const client = await connectTo(address);
  try {
    const values: (Buffer | null)[] = [];
    for (let at = 0; at < keys.length; at += 500) values.push(...(await client.mget(...keys.slice(at, at + 500))));
    return keys.filter((key, at) => String(values[at]) !== key);
  } finally {
    client.close();
  }
}

/** These nodes are the voters, and each has every acknowledged write. */
async function expectIntact(voters: readonly number[]): Promise<void> {
  const areReady = () => nodes().length === voters.length && nodes().every(({ isReady }) => isReady);
  await until(`${voters.length} pods are ready`, timeoutMs, areReady);
  expect((await clusterStatus()).voters).toEqual(voters);
  for (const node of nodes())
    expect(await until('a node answers', timeoutMs, () => missingOn(node, acknowledged))).toEqual([]);
}

/** The fewest nodes that ran while `action` did. */
async function minRunningDuring(action: () => Promise<unknown>): Promise<number> {
  const count = () => nodes().filter(({ isStopping }) => !isStopping).length;
  let min = count();
  const watch = setInterval(() => {
    min = Math.min(min, count());
  }, 50);
  await action().finally(() => clearInterval(watch));
  return min;
}

/** Stops these pods, and leaves their successors Pending until `kubelet.unschedulable` is cleared. */
async function takeDown(...names: readonly string[]): Promise<void> {
  for (const name of names) kubelet.unschedulable.add(name);
  await run(`kubectl delete pod ${names.join(' ')}`);
}

const upgrade = (values: string): string => `helm upgrade db deploy/helm --reuse-values --set ${values}`;

beforeAll(async () => {
  port = await freePort();
  installTools(await freePort());
  mkdirSync(cwd);
  symlinkSync(join(root, 'deploy'), join(cwd, 'deploy'));
  await plane.start();
  kubelet = new Kubelet(plane, pods, bin);
  await run('kubectl label namespace default pod-security.kubernetes.io/enforce=restricted');
});

afterEach(({ task }) => {
  if (task.result?.state === 'fail')
    for (const { pod, process } of kubelet.pods.values()) console.log(pod.metadata.name, process.log.slice(-4_000));
  else expect(kubelet.faults).toEqual([]);
});

afterAll(async () => {
  await kubelet?.stop();
  await plane.stop();
});

describe('the chart', () => {
  it('refuses values that cannot work, and the API server accepts the optional ones', async () => {
    await run('helm lint --strict deploy/helm --set image=x');
    await expect(run('helm template db deploy/helm')).rejects.toThrow('build deploy/Dockerfile');
    const render = 'helm template db deploy/helm --set image=x,';
    await expect(run(`${render}replicas=2`)).rejects.toThrow('replicas must be at least 3');
    await expect(run(`${render}backup.keep=0`)).rejects.toThrow('backup.keep must be at least 1');
    await expect(run(`${render}archive.location=/srv`)).rejects.toThrow('archive.location must be like s3://');
    await run('kubectl create serviceaccount s3');
    const optional = [
      'archive.location=s3://b/p,archive.recipients[0]=age1,archive.secret=s3,archive.serviceAccountName=s3',
      'maxDataVersion=13,etcdPort=2379',
      'maintenance=2,backup.enabled=false,storage.className=fast,extraArgs[0]=--read=lease,podAnnotations.a=b',
      'imagePullSecrets[0].name=pull,nodeSelector.disk=ssd,tolerations[0].operator=Exists',
      'affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey=zone',
    ];
    await run(`${render}'${optional.join(',')}' | kubectl create --dry-run=server --validate=strict -f -`);
  });

  it('installs three nodes that serve only users', async () => {
    await follow('Install');
    await expectIntact([1, 2, 3]);
    const stranger = await connectTo(nodes()[0]!.address, {});
    await expect(stranger.get('app:1')).rejects.toThrow(/log in/);
    stranger.close();
  });

  it('lets a drain evict one node, and not a second one', async () => {
    await run("kubectl wait --for=jsonpath='{.status.disruptionsAllowed}'=1 --timeout=4m pdb/db");
    const evict = (name: string) =>
      plane.call('POST', `/api/v1/namespaces/default/pods/${name}/eviction`, {
        apiVersion: 'policy/v1',
        kind: 'Eviction',
        metadata: { name },
      });
    const before = uids();
    await evict('db-3');
    await expect(evict('db-2')).rejects.toThrow('disruption budget');
    await until('db-3 is replaced', timeoutMs, () => uids().some((uid) => !before.includes(uid)));
    await expectIntact([1, 2, 3]);
  });

  it('saves backups under load', () => underLoad(() => follow('Backups')));

  it('replaces one pod at a time in an update, and loses no write', async () => {
    const before = uids();
    expect(await minRunningDuring(() => underLoad(() => follow('Update')))).toBe(2);
    expect(uids().filter((uid) => before.includes(uid))).toEqual([]);
    await expectIntact([1, 2, 3]);
  });

  it('refuses an update while node 1 is down, and keeps the majority while that node is repaired', async () => {
    await takeDown('db-1');
    await expect(run(upgrade('image=other'))).rejects.toThrow('would leave 1 of 3 nodes. Not ready: db-1.');
    await expect(run(upgrade('podAnnotations.a=b'))).rejects.toThrow('would leave 1 of 3 nodes');
    await run(upgrade('backup.keep=13'));
    const [hold, ...rest] = documented('Update with an unready node')[0]!.split('\n');
    const repair = async () => {
      await run(`${hold}\n${rest[0]}`);
      kubelet.unschedulable.clear();
      await run(rest.slice(1).join('\n'));
    };
    expect(await minRunningDuring(() => underLoad(repair))).toBe(2);
    const memory = await run("kubectl get pod db-1 db-2 db-3 -o jsonpath='{..limits.memory}'");
    expect(memory).toBe('2Gi 2Gi 2Gi');
    await expectIntact([1, 2, 3]);
  });

  it('accepts an update after an earlier one whose first pod never started', async () => {
    kubelet.unschedulable.add('db-3');
    await run(upgrade('image=wrong'));
    await until('db-3 has stopped', timeoutMs, () => nodes().length === 2);
    await run(upgrade('image=right'));
    const image = () => run("kubectl get pod db-3 -o jsonpath='{.spec.containers[0].image}'");
    await until('db-3 is replaced', timeoutMs, async () => (await image()) === 'right');
    kubelet.unschedulable.clear();
    await run('kubectl rollout status statefulset/db');
    await expectIntact([1, 2, 3]);
  });

  it('scales to five without a restart, and loses no write', async () => {
    const before = uids();
    await underLoad(() => follow('Scale up'));
    await expectIntact([1, 2, 3, 4, 5]);
    expect(uids()).toEqual(expect.arrayContaining(before));
  });

  it('lets an upgrade stop two of five members, and not three', async () => {
    const attempt = (values: string) => run(`${upgrade(values)} --dry-run=server`);
    await expect(attempt('replicas=3,image=other')).rejects.toThrow(
      'would leave 2 of 5 nodes. Still members: db-4, db-5.',
    );
    await takeDown('db-1');
    await attempt('image=other');
    await expect(attempt('replicas=3')).rejects.toThrow('would leave 2 of 5 nodes');
    await takeDown('db-2');
    await expect(attempt('image=other')).rejects.toThrow('Not ready: db-1, db-2.');
    await attempt('maintenance=1');
    kubelet.unschedulable.clear();
    await expectIntact([1, 2, 3, 4, 5]);
  });

  it('scales down to three without losing a write, and removed members stay running but unready until the scale-down', async () => {
    const lines = documented('Scale down')[0]!.split('\n');
    await underLoad(async () => {
      await run(lines.slice(0, 2).join('\n'));
      const removed = nodes().filter(({ pod }) => pod.metadata.name > 'db-3');
      const stays = ({ isReady, process }: Running) => !isReady && process.log.includes('node.stays-removed');
      await until('the removed members are unready', timeoutMs, () => removed.every(stays));
      expect(removed.map(({ process }) => process.code)).toEqual([undefined, undefined]);
      await run(lines.slice(2).join('\n'));
    });
    await expectIntact([1, 2, 3]);
  });

  it('readmits a removed id after an invitation', async () => {
    const [down, invite] = documented('Scale down');
    await run(invite + documented('Scale up')[0]!.replace('replicas=5', 'replicas=4'));
    await expectIntact([1, 2, 3, 4]);
    await run(down!.replace(/.* remove 5\n/, '').replace(' data-db-5', ''));
    await expectIntact([1, 2, 3]);
  });

  it('replaces a lost volume, and loses no write', async () => {
    const claim = () => run("kubectl get pvc data-db-2 -o jsonpath='{.metadata.uid}'");
    const before = await claim();
    await underLoad(() => follow('Replace a volume'));
    await expectIntact([1, 2, 3]);
    expect(await claim()).not.toBe(before);
  });

  it("restores every write acknowledged before the CronJob's backup, and keeps the newest backup", async () => {
    await run('helm upgrade db deploy/helm --reuse-values --set backup.keep=1');
    let saved: string[] = [];
    await underLoad(() => {
      saved = [...acknowledged];
      return run(documented('Backups')[1]!);
    });
    const last = acknowledged.slice(-1);
    const { cluster } = await clusterStatus();
    const output = await follow('Restore');
    expect(output.match(/^\d{8}T\d{6}Z\.backup$/gm)).toHaveLength(1);
    acknowledged = saved;
    await expectIntact([1, 2, 3]);
    expect(await missingOn(nodes()[0]!, last)).toEqual(last);
    expect((await clusterStatus()).cluster).not.toBe(cluster);
  });

  it('recovers from the volume of node 3', async () => {
    await underLoad(async () => {});
    await expectIntact([1, 2, 3]);
    await follow('Recover');
    await expectIntact([1, 2, 3]);
  });

  it('accepts a Secret with one certificate for all pods', async () => {
    const [cert, key] = ['pem', 'key'].map((ending) => readFileSync(join(cwd, `certs/ca.${ending}`), 'utf8'));
    const names = ['*.db-peers.default.svc.cluster.local', service];
    const shared = await issue({ cert: cert!, key: key! }, { name: 'db', names, days: 1 });
    const stringData = { 'ca.crt': cert, 'tls.crt': shared.cert, 'tls.key': shared.key };
    await plane.call('POST', '/api/v1/namespaces/default/secrets', { metadata: { name: 'shared' }, stringData });
    const values = 'tls.secret=shared,tls.ca=ca.crt,tls.cert=tls.crt,tls.key=tls.key';
    await run(documented('Update')[0]!.replace(/image=\S+/, values) + documented('Backups')[1]);
    await expectIntact([1, 2, 3]);
  });

  it('keeps all volumes when it is uninstalled', async () => {
    await run('helm uninstall db');
    await until('the pods are gone', timeoutMs, () => nodes().length === 0);
    const claims = await run("kubectl get pvc -o jsonpath='{.items[*].metadata.name}'");
    expect(claims).toBe('data-db-1 data-db-2 data-db-3 db-backups');
  });

  it('upgrades a release of chart 0.1.0, with its values and its Pending claim, and loses no write', async () => {
    await run(`git -C '${root}' archive --prefix=released/ 1a0d523:deploy/helm | tar x`);
    await run('kubectl delete pvc db-backups && helm install db released --set image=x');
    await expectIntact([1, 2, 3]);
    await takeDown('db-2');
    await expect(run(upgrade('image=x'))).rejects.toThrow('Not ready: db-2.');
    await run(`${upgrade('manualUpdate=true')} --server-side=false`);
    kubelet.unschedulable.clear();
    await run('kubectl wait --for=condition=ready --timeout=4m pod/db-2');
    const update = () => run(`${upgrade('manualUpdate=false')} --wait`);
    expect(await minRunningDuring(() => underLoad(update))).toBe(2);
    await expectIntact([1, 2, 3]);
  });
});
