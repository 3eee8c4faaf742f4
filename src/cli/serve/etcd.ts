/** The part of `distributed up --etcd` that follows the start of the nodes. */

import { announce, printNotice } from '../../apps/terminal/report.js';
import type { Address } from '../../client/address.js';
import { declarations, type StoredDeclaration } from '../../client/history/pages.js';
import { withCluster } from '../verbs/cluster.js';
import { upHost } from './data-directories.js';

const isOfAllKeys = ({ database, prefix }: StoredDeclaration): boolean => database === 0 && prefix.length === 0;

/** Prints the endpoints. The nodes declare a history of all keys only in a cluster that has never had one. */
export async function prepareEtcd(at: readonly Address[], etcdPorts: readonly number[]): Promise<void> {
  const histories = await withCluster({ at }, (core) => declarations(core.read.bind(core))).catch(() => []);
  if (histories.length > 0 && !histories.some(isOfAllKeys))
    printNotice("etcd's API serves only the prefixes that have a history; for all keys: distributed history add --all");
  announce(`etcd's API on ${etcdPorts.map((port) => `${upHost}:${port}`).join(',')}`);
}
