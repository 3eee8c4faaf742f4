/** Backups, restores and recoveries on the machines of a simulated cluster. */
import { expect } from 'vitest';
import type { NodeObserver } from '../../../../src/core/config/observer.js';
import { readWhole } from '../../../../src/core/log/files.js';
import { encodeBackup } from '../../../../src/core/replica/backup/file.js';
import { decodeBackup } from '../../../../src/core/replica/backup/transfer.js';
import { versionIn } from '../../../../src/core/replica/membership/versions.js';
import { type RestoreOptions, restoreBackup } from '../../../../src/core/replica/restore/from-backup.js';
import { type RecoverOptions, recoverDataDir } from '../../../../src/core/replica/restore/from-directory.js';
import type { Store } from '../../../../src/core/store/store.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import type { Env } from '../../../../src/shared/env/env.js';
import type { SimDisk } from '../../../../src/shared/env/sim-disk.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { kinds, statusOf, wipe } from '../../../support/sim-clusters.js';

export const dataDir = '/data';
const stores = new WeakMap<SimNode, Store>();

export const observerOf = (node: SimNode): NodeObserver => ({
  began: () => {},
  received: () => {},
  ready: () => {},
  saved: () => {},
  persisted: () => {},
  installed: () => {},
  applied: (store) => void stores.set(node, store),
});

/** Bootstrapped with --peers, unless `prepare` gives other flags. It has the key `begun`. */
export async function running(seed: string, size = 3, prepare = (_: SimCluster) => {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, kinds.slice(0, size), { segmentBytes: 65_536 });
  cluster.observe = observerOf;
  prepare(cluster);
  cluster.startAll();
  expect(await cluster.ask(cluster.node(1), 'SET begun 1')).toBe('OK');
  await cluster.sleep(2_000);
  return cluster;
}

/** The bytes of a backup of what the node has applied. */
export async function backupOf(cluster: SimCluster, node: SimNode): Promise<Uint8Array> {
  const id = (await statusOf(cluster, node)).cluster!;
  const store = stores.get(node)!;
  const state = store.snapshotBegin();
  const chunks: Uint8Array[] = [];
  for (let chunk = store.snapshotNext(4_096); chunk; chunk = store.snapshotNext(4_096)) chunks.push(chunk);
  store.snapshotEnd();
  const header = { dataVersion: versionIn(store), dateMs: node.host.clock.wall(), cluster: id, state };
  const pieces: Uint8Array[] = [];
  for await (const piece of encodeBackup({ header, chunks })) pieces.push(piece);
  return Buffer.concat(pieces);
}

/** Ends the process, if there is one, and leaves the machine running. */
export function stop(cluster: SimCluster, ...nodes: readonly SimNode[]): void {
  for (const node of nodes) {
    if (node.host.up) cluster.kill(node);
    node.host.restart();
  }
}

/** The node is down, and its directory is lost. Returns the disk that it had. */
export function lose(cluster: SimCluster, node: SimNode): SimDisk {
  const { disk } = node;
  stop(cluster, node);
  wipe(node);
  return disk;
}

/** Runs a command on a machine. Resolves with undefined if the machine crashes first. */
async function run<T>(cluster: SimCluster, node: SimNode, command: (env: Env) => Promise<T>): Promise<T | undefined> {
  const { life } = node.host;
  let isOver = false;
  const result = command(node.host.env(node.disk));
  const end = (): void => {
    isOver = true;
  };
  result.then(end, end);
  cluster.world.unsettled++;
  await cluster.until(() => isOver || node.host.life !== life);
  cluster.world.unsettled--;
  if (node.host.life !== life) return undefined;
  // A new process, with other random numbers.
  stop(cluster, node);
  return await result;
}

const optionsOf = (node: SimNode) => ({
  dataDir,
  segmentBytes: 65_536,
  ...(node.store === 'js'
    ? { makeStore: (options: ConstructorParameters<typeof JsStore>[0]) => new JsStore(options) }
    : {}),
});

export function restore(cluster: SimCluster, node: SimNode, backup: Uint8Array, options: Partial<RestoreOptions> = {}) {
  const name = 'the backup';
  const open = async () => ({ ...(await decodeBackup([backup], name)), name });
  return run(cluster, node, (env) => restoreBackup(env, { ...optionsOf(node), open, id: node.id, ...options }));
}

export function recover(cluster: SimCluster, node: SimNode, options: Partial<RecoverOptions> = {}) {
  return run(cluster, node, (env) => recoverDataDir(env, { ...optionsOf(node), confirm: () => {}, ...options }));
}

/** The files of a directory that a node's log consists of, with their bytes. */
export function filesIn(disk: SimDisk, folder = dataDir): Record<string, string> {
  const names = disk.list(folder).filter((name) => /^(meta|founding|vote-\d|wal-.*seg|snapshot-.*snap)$/.test(name));
  return Object.fromEntries(
    names.map((name) => [name, Buffer.from(readWhole(disk, `${folder}/${name}`)!).toString('hex')]),
  );
}

export async function revisionAt(cluster: SimCluster, node: SimNode): Promise<number> {
  return (JSON.parse((await cluster.ask(node, 'STATUS'))!) as { revision: number }).revision;
}
