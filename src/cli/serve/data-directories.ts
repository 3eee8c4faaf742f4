/** Reads the data directories of nodes before the nodes are started. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { CliError } from '../../apps/terminal/report.js';
import { readBootstrap } from '../../core/log/bootstrap-record.js';
import { readMeta } from '../../core/log/meta.js';
import type { BootstrapRecord } from '../../core/log/types.js';
import { crc32c } from '../../core/store/crc32c.js';
import { shellWord } from '../../shared/base/shell-word.js';
import { realDisk } from '../../shared/env/real-disk.js';

export const nodeDirOf = (dataDir: string, id: number): string => join(dataDir, `node-${id}`);

/**
 * The bootstrap record of the cluster that a data directory belongs to. Undefined if it belongs to none, or if it
 * cannot be read; the node reports that error itself when it starts.
 */
export function bootstrapIn(directory: string): BootstrapRecord | undefined {
  try {
    const disk = realDisk();
    const meta = readMeta(disk, directory, crc32c);
    return meta && readBootstrap({ disk, directory, identity: meta.identity, crc32c });
  } catch {
    return undefined;
  }
}

export const bootstrapOf = (dataDir: string, id: number) => bootstrapIn(nodeDirOf(dataDir, id));

/**
 * Whether the directory of the node holds writes that its cluster does not know. The node does not serve until the
 * operator has decided what to do with them (src/core/replica/membership/notes.ts).
 */
export const hasStrayWrites = (dataDir: string, id: number): boolean =>
  existsSync(join(nodeDirOf(dataDir, id), 'stray'));

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}

/** Ids of the nodes that have a directory under `dataDir`. */
function nodesIn(dataDir: string): number[] {
  const ids = namesIn(dataDir)
    .flatMap((name) => /^node-([1-9]\d*)$/.exec(name)?.[1] ?? [])
    .map(Number);
  return ids.sort((a, b) => a - b);
}

/** Whether `dataDir` has the directory of a node that belongs to a cluster. */
export const hasNodes = (dataDir: string): boolean => membersBeyond(dataDir, 0).length > 0;

/** Keeps `up` from starting a new cluster because its path lacks one level. */
export function refuseNestedCluster(dataDir: string): void {
  const found = !hasNodes(dataDir) && namesIn(dataDir).find((name) => hasNodes(join(dataDir, name)));
  if (!found) return;
  const inner = join(dataDir, found);
  const remedy = `to use it, pass --data-dir ${shellWord(inner)}; for a new cluster, pass another directory`;
  throw new CliError(`${dataDir} has no data, but ${inner} has that of a cluster; ${remedy}`, 2);
}

/** Ids above `count` of nodes that belong to a cluster. */
export function membersBeyond(dataDir: string, count: number): number[] {
  return nodesIn(dataDir).filter((id) => id > count && bootstrapOf(dataDir, id) !== undefined);
}

/** The id of the cluster that a data directory belongs to. Empty if it belongs to none. */
export const clusterIn = (directory: string): string =>
  Buffer.from(bootstrapIn(directory)?.clusterId ?? []).toString('hex');

/** The other nodes with a directory under `dataDir` that belong to the cluster of node `id`. */
export function localPeersOf(dataDir: string, id: number): number[] {
  const clusterOf = (node: number) => clusterIn(nodeDirOf(dataDir, node));
  const cluster = clusterOf(id);
  return cluster === '' ? [] : nodesIn(dataDir).filter((other) => other !== id && clusterOf(other) === cluster);
}

/** A node that is started without --data-dir keeps its state in `node-<id>` under this directory. */
export const defaultDataDir = 'data';

/** The nodes of `up` listen on this address. */
export const upHost = '127.0.0.1';

/**
 * Returns the default data directory of an `up` with `count` nodes, `data/up`. It is separate from `data/node-<id>`,
 * because `up` would add its nodes to a node that was started by itself, which then no longer serves alone. Earlier
 * versions of `up` used `data` too; such a cluster stays where it is. `notify` is told if nodes there are passed over.
 */
export function dataDirOfUp(count: number, notify: (text: string) => void, root = defaultDataDir): string {
  const upDirectory = join(root, 'up');
  if (existsSync(upDirectory)) return upDirectory;
  const ids = nodesIn(root);
  if (ids.some((id) => suitsUp(root, id, count))) return root;
  const directories = ids.map((id) => nodeDirOf(root, id)).join(', ');
  if (ids.length > 0)
    notify(
      `starting a new cluster in ${upDirectory}, apart from ${directories}; ` +
        `to use that data and add the missing nodes to its cluster, pass --data-dir ${shellWord(root)}`,
    );
  return upDirectory;
}

/**
 * Whether `up` may run the cluster of node `id` without being told to. A directory does not record which command made
 * it. So the cluster must have been bootstrapped as `up` does it, or already have every node that `up` would start.
 */
function suitsUp(dataDir: string, id: number, count: number): boolean {
  const initialMembers = bootstrapOf(dataDir, id)?.members;
  if (!initialMembers?.every(({ address }) => address.startsWith(`${upHost}:`))) return false;
  const initialIds = initialMembers.map((member) => member.id);
  const hasFirst = (ids: readonly number[], length: number) =>
    Array.from({ length }, (_, i) => i + 1).every((one) => ids.includes(one));
  if (initialIds.length >= 3 && hasFirst(initialIds, initialIds.length)) return true;
  return hasFirst([...initialIds, id, ...localPeersOf(dataDir, id)], count);
}
