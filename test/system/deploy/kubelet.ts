/**
 * Stands in for scheduler, kubelet and DNS. It runs the container of each pod as a process, with the command, arguments
 * and environment that the API server has for it, polls its probes, and reports its state.
 *
 * A volume is a directory, whose path replaces the mount path. Each pod gets a new loopback address, as it would get a
 * new address in a real cluster (network.cjs). A node that exits or fails its liveness probe is not restarted: that is
 * a failure of the test, and is listed in `faults`.
 */
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ApiError, type ControlPlane } from './control-plane.js';
import { networkOf, Process, pathWith } from './programs.js';

type Labels = Readonly<Record<string, string>>;

interface Metadata {
  readonly name: string;
  readonly uid: string;
  readonly labels: Labels;
  readonly deletionTimestamp?: string;
}

interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string };
  readonly periodSeconds: number;
  readonly timeoutSeconds: number;
  readonly failureThreshold: number;
}

interface Variable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: {
    readonly fieldRef?: { readonly fieldPath: string };
    readonly secretKeyRef?: { readonly name: string; readonly key: string };
  };
}

interface Container {
  readonly image: string;
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly workingDir?: string;
  readonly env?: readonly Variable[];
  readonly ports?: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
  readonly readinessProbe?: Probe;
  readonly livenessProbe?: Probe;
}

interface Volume {
  readonly name: string;
  readonly persistentVolumeClaim?: { readonly claimName: string };
  readonly secret?: { readonly secretName: string; readonly items?: readonly { key: string; path: string }[] };
}

interface Pod {
  readonly metadata: Metadata;
  readonly spec: {
    readonly containers: readonly [Container];
    readonly volumes: readonly Volume[];
    readonly restartPolicy: string;
    readonly terminationGracePeriodSeconds: number;
    readonly hostname?: string;
    readonly subdomain?: string;
  };
}

interface Service {
  readonly metadata: Metadata;
  readonly spec: { readonly selector?: Labels; readonly publishNotReadyAddresses?: boolean };
}

export interface Running {
  readonly pod: Pod;
  readonly address: string;
  readonly process: Process;
  isReady: boolean;
  isStopping: boolean;
  /** What the API server was told last. */
  reported?: string;
}

const api = '/api/v1/namespaces/default';
const domain = 'default.svc.cluster.local';

export class Kubelet {
  /** The pods that exist, by uid. */
  readonly pods = new Map<string, Running>();
  readonly faults: string[] = [];
  /** Pods that are not started for now, by name, as if no machine had the resources. */
  readonly unschedulable = new Set<string>();
  /** The addresses of each name. */
  hosts: Readonly<Record<string, readonly string[]>> = {};
  readonly #plane: ControlPlane;
  readonly #folder: string;
  readonly #bin: string;
  readonly #loop: Promise<void>;
  #started = 0;
  #isStopped = false;

  /** `bin` has the program `distributed`. */
  constructor(plane: ControlPlane, folder: string, bin: string) {
    this.#plane = plane;
    this.#folder = folder;
    this.#bin = bin;
    mkdirSync(folder);
    this.#loop = this.#run();
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      try {
        await this.#publishNames();
        for (const pod of await this.#list<Pod>('pods')) await this.#sync(pod).catch(unlessMissing);
      } catch (error) {
        this.faults.push(String(error));
      }
      await sleep(300);
    }
  }

  async #list<T>(kind: string): Promise<readonly T[]> {
    return (await this.#plane.call<{ items: T[] }>('GET', `${api}/${kind}`)).items;
  }

  async #publishNames(): Promise<void> {
    const hosts: Record<string, string[]> = {};
    for (const { metadata, spec } of await this.#list<Service>('services')) {
      const name = `${metadata.name}.${domain}`;
      const isSelected = ({ pod }: Running) =>
        spec.selector && Object.entries(spec.selector).every(([key, value]) => pod.metadata.labels[key] === value);
      const selected = [...this.pods.values()].filter(isSelected);
      const published = selected.filter((one) => spec.publishNotReadyAddresses || (one.isReady && !one.isStopping));
      hosts[name] = published.map(({ address }) => address);
      for (const { pod, address } of published)
        if (pod.spec.subdomain === metadata.name) hosts[`${pod.spec.hostname}.${name}`] = [address];
    }
    this.hosts = hosts;
    writeFileSync(join(this.#folder, 'hosts.new'), JSON.stringify(hosts));
    renameSync(join(this.#folder, 'hosts.new'), join(this.#folder, 'hosts'));
  }

  async #sync(pod: Pod): Promise<void> {
    const { name, uid, deletionTimestamp } = pod.metadata;
    const running = this.pods.get(uid);
    if (!running) return deletionTimestamp || this.unschedulable.has(name) ? undefined : this.#start(pod);
    const { process } = running;
    if (deletionTimestamp && !running.isStopping) {
      running.isStopping = true;
      process.child.kill('SIGTERM');
      setTimeout(() => process.child.kill('SIGKILL'), pod.spec.terminationGracePeriodSeconds * 1_000).unref();
    }
    await this.#report(running);
    if (!running.isStopping || process.code === undefined) return;
    this.pods.delete(uid);
    rmSync(join(this.#folder, `${name}.json`));
    await this.#plane.call('DELETE', `${api}/pods/${name}`, { gracePeriodSeconds: 0, preconditions: { uid } });
  }

  async #report(running: Running): Promise<void> {
    const { code } = running.process;
    const phase = code === undefined ? 'Running' : code === 0 ? 'Succeeded' : 'Failed';
    const ready = running.isReady && code === undefined ? 'True' : 'False';
    if (running.reported === phase + ready) return;
    const conditions = [{ type: 'Ready', status: ready, lastTransitionTime: new Date().toISOString() }];
    await this.#plane.call('PATCH', `${api}/pods/${running.pod.metadata.name}/status`, {
      status: { phase, conditions },
    });
    running.reported = phase + ready;
  }

  async #start(pod: Pod): Promise<void> {
    const { name, uid } = pod.metadata;
    const [container] = pod.spec.containers;
    const mounts: [string, string][] = [];
    for (const { name, mountPath } of container.volumeMounts)
      mounts.push([mountPath, await this.#mount(uid, pod.spec.volumes.find((volume) => volume.name === name)!)]);
    const mounted = (word: string) =>
      mounts.reduce((text, [inside, outside]) => text.replaceAll(inside, outside), word);
    const variables: Record<string, string> = {};
    const expanded = (word: string) => mounted(word.replace(/\$\((\w+)\)/g, (all, name) => variables[name] ?? all));
    for (const variable of container.env ?? [])
      variables[variable.name] = variable.valueFrom ? await this.#valueOf(pod, variable) : expanded(variable.value!);
    // Only a pod that is bound to a machine gets time to stop.
    await this.#plane.call('POST', `${api}/pods/${name}/binding`, { metadata: { name }, target: { name: 'local' } });

    const address = `127.0.9.${++this.#started}`;
    const env = { ...variables, ...networkOf(address, join(this.#folder, 'hosts')), PATH: pathWith(this.#bin) };
    const place = { cwd: container.workingDir ? mounted(container.workingDir) : this.#folder, env };
    writeFileSync(join(this.#folder, `${name}.json`), JSON.stringify({ ...place, mounts }));
    const words = [...(container.command ?? ['distributed']), ...(container.args ?? [])].map(expanded);
    const process = new Process(words, place);
    const running = { pod, address, process, isReady: !container.readinessProbe, isStopping: false };
    this.pods.set(uid, running);
    this.#supervise(running);
  }

  #supervise(running: Running): void {
    const { pod, process } = running;
    const [{ readinessProbe, livenessProbe }] = pod.spec.containers;
    const fault = (what: string) => this.faults.push(`${pod.metadata.name} ${what}:\n${process.log.slice(-3_000)}`);
    void poll(running, readinessProbe, (isGood) => {
      running.isReady = isGood;
    });
    void poll(running, livenessProbe, (isGood) => isGood || fault('failed its liveness probe'));
    void process.exited.then((code) => {
      const isExpected = running.isStopping
        ? code === 0 || !livenessProbe
        : code === 0 && pod.spec.restartPolicy === 'Never';
      if (!isExpected && !this.#isStopped) fault(`exited with ${code}`);
    });
  }

  /** A claim binds on first use. Its directory is named by its uid, so a claim that was deleted comes back empty. */
  async #mount(podUid: string, { name, persistentVolumeClaim: claim, secret }: Volume): Promise<string> {
    const path = `${api}/persistentvolumeclaims/${claim?.claimName}`;
    const found = claim && (await this.#plane.call<{ metadata: Metadata }>('GET', path)).metadata;
    if (found?.deletionTimestamp) throw new ApiError(409, `${found.name} is being deleted`);
    if (found) await this.#plane.call('PATCH', `${path}/status`, { status: { phase: 'Bound' } });
    const folder = join(this.#folder, found?.uid ?? podUid + name);
    mkdirSync(folder, { recursive: true });
    if (secret) {
      const data = await this.#secret(secret.secretName);
      for (const { key, path } of secret.items ?? Object.keys(data).map((key) => ({ key, path: key })))
        writeFileSync(join(folder, path), atob(data[key]!));
    }
    return folder;
  }

  async #secret(name: string): Promise<Labels> {
    return (await this.#plane.call<{ data: Labels }>('GET', `${api}/secrets/${name}`)).data;
  }

  async #valueOf({ metadata }: Pod, { name, valueFrom }: Variable): Promise<string> {
    const { secretKeyRef: secret, fieldRef: field } = valueFrom!;
    if (secret) return atob((await this.#secret(secret.name))[secret.key]!);
    const label = /^metadata\.labels\['(.*)'\]$/.exec(field?.fieldPath ?? '')?.[1];
    if (label === undefined) throw new Error(`this kubelet does not know the source of ${name}`);
    return metadata.labels[label] ?? '';
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
    await Promise.all([...this.pods.values()].map(({ process }) => process.kill()));
  }
}

/** A pod waits for its Secrets and claims, and may be gone or replaced since it was listed. */
function unlessMissing(error: unknown): void {
  if (!(error instanceof ApiError && [404, 409].includes(error.status))) throw error;
}

/** Reports each success, and each failure from the threshold on. */
async function poll(running: Running, probe: Probe | undefined, report: (isGood: boolean) => void): Promise<void> {
  if (!probe) return;
  const port = running.pod.spec.containers[0].ports?.find(({ name }) => name === probe.httpGet.port)?.containerPort;
  const url = `http://${running.address}:${port}${probe.httpGet.path}`;
  const ask = async (): Promise<boolean> => {
    const response = await fetch(url, { signal: AbortSignal.timeout(probe.timeoutSeconds * 1_000) });
    await response.text();
    return response.ok;
  };
  for (let failures = 0; running.process.code === undefined; ) {
    failures = (await ask().catch(() => false)) ? 0 : failures + 1;
    if (failures === 0 || failures >= probe.failureThreshold) report(failures === 0);
    await sleep(probe.periodSeconds * 1_000, undefined, { ref: false });
  }
}
