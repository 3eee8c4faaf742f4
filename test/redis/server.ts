/** A cluster as a server that speaks RESP. */
import { versions } from '../../src/core/store/store.js';
import { hangMs, type NodePlace, until } from '../support/cluster.js';

/** A new cluster has all commands once its leader has seen that every member knows them. */
export async function allCommands(node: NodePlace): Promise<void> {
  const client = await node.connect();
  await until('a log that knows all commands', hangMs, async () => {
    return (await client.ask('PEXPIRE nothing 1')) === '(integer) 0';
  });
  client.close();
}

/** Resolves when collections work. */
export async function newestVersion(node: NodePlace): Promise<void> {
  await until('the newest data version', hangMs, async () => (await node.status()).version.active === versions.newest);
}
