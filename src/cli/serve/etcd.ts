/** The part of `distributed up --etcd` that follows the start of the nodes. */

import { announce, printNotice } from '../../apps/terminal/report.js';
import type { Address } from '../../client/address.js';
import { Db } from '../../client/db/db.js';
import { declarations } from '../../client/history/pages.js';
import { withCluster } from '../verbs/cluster.js';
import { upHost } from './data-directories.js';

/** Declares a history of all keys of database 0, unless it has one, and prints the endpoints. */
export async function prepareEtcd(at: readonly Address[], etcdPorts: readonly number[]): Promise<void> {
  try {
    await withCluster({ at }, async (core) => {
      const histories = await declarations(core.read.bind(core));
      // A second declaration would reset the limits of the first.
      if (!histories.some(({ database, prefix }) => database === 0 && prefix.length === 0))
        await new Db(core).history.add('', {});
    });
  } catch (error) {
    const remedy = "declare the prefix of etcd's keys with: distributed history add PREFIX";
    const [cause] = (error as Error).message.split(';');
    printNotice(`etcd's API serves only keys with a history, and all keys cannot have one (${cause}); ${remedy}`);
  }
  announce(`etcd's API on ${etcdPorts.map((port) => `${upHost}:${port}`).join(',')}`);
}
