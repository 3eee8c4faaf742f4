/** Commands of the source server that an import treats alike. */
import { CommandSet } from './command-set.js';

/** Only replicas and the nodes of a Redis Cluster send these. */
export const internalCommands = new CommandSet('psync', 'sync', 'replconf', 'restore-asking');

/** Writes of newer servers that the command table lacks. */
export const foreignWrites = new CommandSet('delifeq', 'increx', 'xnack');

/** Replicated commands that name no key. */
export const keylessCommands = new CommandSet('select', 'swapdb', 'flushall', 'flushdb');

/** A server replicates the expiry of a key as one of these. */
export const keyDeletions = new CommandSet('del', 'unlink');

/** The same, with the expiry of a hash field. */
export const replicatedExpiries = new CommandSet('del', 'unlink', 'hdel');

/** Writes that take the option AGGREGATE. */
export const aggregatingStores = new CommandSet('zunionstore', 'zinterstore');
