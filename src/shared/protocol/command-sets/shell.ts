/** Commands that the CLI displays, checks or explains alike. */
import { hashRows } from '../redis-rows/hashes.js';
import { sortedSetRows } from '../redis-rows/sorted-sets.js';
import { CommandSet } from './command-set.js';

export const hashCommands = new CommandSet(...hashRows.map(({ name }) => name));

export const sortedSetCommands = new CommandSet(...sortedSetRows.map(({ name }) => name));

export const blockingSortedSetPops = new CommandSet('bzpopmin', 'bzpopmax');

/** Pops that reply with a flat list if they take one member. */
export const sortedSetPops = new CommandSet('zpopmin', 'zpopmax', 'bzpopmin', 'bzpopmax');

/** Scans that return pairs. */
export const pairScans = new CommandSet('hscan', 'zscan');

/** Scans that return keys or members. */
export const nameScans = new CommandSet('scan', 'sscan');

/** Commands whose string replies are multi-line reports. */
export const reportCommands = new CommandSet('info', 'client', 'cluster', 'memory');

export const watchCommands = new CommandSet('watch', 'unwatch');

export const subscriptionCommands = new CommandSet(
  'subscribe',
  'psubscribe',
  'ssubscribe',
  'unsubscribe',
  'punsubscribe',
  'sunsubscribe',
);

/** Commands that take a password, a setting that may be one, or another command. */
export const takingPasswords = new CommandSet('auth', 'acl', 'command', 'config', 'hello', 'migrate', 'seq');
