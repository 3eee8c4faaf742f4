/** Commands that the executor and the client treat alike. */
import { CommandSet } from './command-set.js';

/** Commands that run a script or a function. */
export const scriptCalls = new CommandSet('eval', 'eval_ro', 'evalsha', 'evalsha_ro', 'fcall', 'fcall_ro');

export const callsByDigest = new CommandSet('evalsha', 'evalsha_ro');

export const functionCalls = new CommandSet('fcall', 'fcall_ro');

/** Commands that read the store's history, which lacks the writes of their own round. */
export const historyReaders = new CommandSet('history');

/** Commands that run only on a thread, with their range reserved. */
export const reverts = new CommandSet('revert');

/** Commands that need their revision, which a thread cannot know. */
export const revisionReaders = new CommandSet('acquire', 'lockinfo', 'ifheld', 'history');

/** Commands that need read permission, but reply with no stored data. */
export const leaseCommands = new CommandSet('lease', 'renew', 'release');

/** The commands for locks and leases. */
export const lockCommands = new CommandSet('acquire', 'lockinfo', ...leaseCommands.names);

/** Reads whose long reply is sent in parts, without a thread. */
export const streamedReads = new CommandSet('get', 'mget');

/** Commands that write only if they name a destination. */
export const storingReads = new CommandSet('sort', 'georadius', 'georadiusbymember');

/** In a transaction, these reply `QUEUED`, so that concurrent ones do not conflict. */
export const appends = new CommandSet('lpush', 'rpush', 'xadd');

/** Commands that never depend on the ids that a stream has just generated. */
export const independentOfNewIds = new CommandSet('xack', 'type', 'expireat', 'pexpireat');

/** Commands that give fields of a hash a date at which they expire. */
export const fieldDateWrites = new CommandSet('hexpireat', 'hpexpireat');

/** Writes whose reply is a number or a status, and which may therefore follow `COMMIT … WITH`. */
export const finalWrites = new CommandSet(
  'set',
  'del',
  'incrby',
  'pexpire',
  'hset',
  'hdel',
  'hincrby',
  'lpush',
  'rpush',
  'lrem',
  'ltrim',
  'sadd',
  'srem',
  'zadd',
  'zincrby',
  'zrem',
  'xadd',
  'xack',
);

/** The final writes that stand for commands of the line protocol. */
export const kernelFinalWrites = new CommandSet('set', 'del', 'incrby', 'pexpire');

/** Blocking commands, by the place of their timeout. */
export const popsWithTimeoutLast = new CommandSet('blpop', 'brpop', 'bzpopmin', 'bzpopmax', 'blmove', 'brpoplpush');

export const popsWithTimeoutFirst = new CommandSet('blmpop', 'bzmpop');

export const streamReads = new CommandSet('xread', 'xreadgroup');
