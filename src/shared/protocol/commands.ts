/**
 * The command tables: the only place that defines commands, those of the line protocol here and those of RESP in
 * redis-commands.ts. The kernel and its TypeScript twin get names, arities and texts from them (as a blob of bytes).
 * HELP, the CLI's completion and hints, and the table in docs/reference/commands.md use them as well.
 *
 * A command's code and a message's number are positions in these tables, and scripts/numbers.mjs generates the kernel's
 * constants from them. They are internal to one build: neither the log nor a message between peers holds them.
 */
import type { Need } from './needs.js';

/** How the store executes a command. */
export const CommandClass = {
  /** The command goes through the log. */
  write: 1,
  /** The command needs a read barrier (ReadIndex), or a place in an entry of the log. */
  read: 2,
  /** The reply is known at once. */
  constant: 3,
  /** The command waits until the connection has no unanswered command, and then runs alone. */
  barrier: 4,
} as const;
export type CommandClass = (typeof CommandClass)[keyof typeof CommandClass];

export interface Command {
  readonly code: number;
  /** Upper case, at most 8 bytes. */
  readonly name: string;
  readonly class: CommandClass;
  /** The minimum and maximum number of arguments after the name. A `max` of 0xffff means unlimited. */
  readonly min: number;
  readonly max: number;
  /** Whether the command is allowed between BEGIN and COMMIT. */
  readonly inTransaction: boolean;
  /** Whether the command may follow SEQ: it changes data, and not only the connection. */
  readonly takesSequence: boolean;
  /** The permission that the user needs (needs.ts). */
  readonly needs: Need;
  readonly keys: (typeof keyPositions)[number];
  /** Whether only the kernel has the command. A node with `--store js` refuses it. */
  readonly kernelOnly?: true;
  /** The arguments as HELP shows them. */
  readonly usage: string;
  /** One sentence. */
  readonly summary: string;
  /** The forms that the reply can have. */
  readonly replies: string;
}

/** Which arguments are keys, and so get the prefix of their database (assembly/front/key-mapping.ts). */
export const keyPositions = ['none', 'first', 'second', 'all', 'pairs', 'clauses', 'bounds', 'prefixAndAfter'] as const;

export const unlimitedArgs = 0xffff;
const { write, read, constant, barrier } = CommandClass;

/** A table row, without derived fields. By default a command that needs `read` is a read, and any other a write. */
type Row = Omit<Command, 'code' | 'min' | 'max' | 'takesSequence' | DefaultedField> &
  Partial<Pick<Command, DefaultedField>>;
type DefaultedField = 'usage' | 'inTransaction' | 'class';

/** The clauses of ATOMIC, each with its arguments. assembly/front/line/atomic.ts encodes all but IFHELD. */
export const atomicClauses = {
  conditions: ['IFHELD name id', 'IFVALUE key value', 'IFREV key revision', 'IFEXISTS key'],
  effects: [
    'SET key value',
    'SETPX key value ms',
    'SETKEEP key value',
    'DEL key',
    'PEXPIRE key ms',
    'PERSIST key',
    'STAMP key suffix ms',
  ],
} as const;
const clauseUsage = `Conditions: ${atomicClauses.conditions.join(', ')}. Then writes: ${atomicClauses.effects.join(', ')}`;

/** The line-protocol commands, in the order of their codes. */
const rows: readonly Row[] = [
  {
    name: 'PING',
    keys: 'none',
    needs: 'connection',
    class: constant,
    usage: '[text]',
    summary: 'Replies PONG, or the text, from this node alone.',
    replies: 'PONG, or "text"',
  },
  {
    name: 'SET',
    keys: 'first',
    needs: 'set',
    usage: 'key value [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] [NX|XX|IFEQ old] [GET]',
    summary:
      'Sets a key, optionally with a TTL. NX requires that the key is absent, XX that it exists, ' +
      'and IFEQ that it has the value old.',
    replies: 'OK, or (nil) if the condition did not hold; with GET, the previous value or (nil)',
  },
  {
    name: 'GET',
    keys: 'first',
    needs: 'read',
    usage: 'key [STALE]',
    summary: 'Reads a key. STALE needs no leader, but may return an old value.',
    replies: '"value", or (nil); with STALE {"revision":41,"value":"..."}, where a missing value is null',
  },
  {
    name: 'DEL',
    keys: 'all',
    needs: 'write',
    usage: 'key [key ...]',
    summary: 'Deletes keys atomically.',
    replies: '(integer) the number deleted',
  },
  {
    name: 'EXISTS',
    keys: 'all',
    needs: 'read',
    usage: 'key [key ...]',
    summary: 'Counts which of the keys exist.',
    replies: '(integer) how many',
  },
  {
    name: 'MGET',
    keys: 'all',
    needs: 'read',
    usage: 'key [key ...]',
    summary: 'Reads several keys from one snapshot.',
    replies: '["value",null], null for no such key',
  },
  {
    name: 'INCR',
    keys: 'first',
    needs: 'update',
    usage: 'key [by] [PX ms]',
    summary: 'Adds to a 64-bit integer; an absent key counts as 0. PX sets a TTL only on a new key.',
    replies: '(integer) the new value',
  },
  {
    name: 'CAS',
    keys: 'first',
    needs: 'update',
    usage: 'key expected new',
    summary: 'Sets a key if it has the expected value, and keeps its TTL.',
    replies: 'OK, or (nil) if not',
  },
  {
    name: 'KEYS',
    keys: 'prefixAndAfter',
    needs: 'list',
    class: barrier,
    usage: '[prefix] [AFTER key] [LIMIT n]',
    summary: 'Lists keys with a prefix (not a pattern) in byte order, by default 1,000. AFTER continues after a key.',
    replies: '["key", ...]',
  },
  {
    name: 'COUNT',
    keys: 'first',
    needs: 'list',
    class: read,
    usage: '[prefix]',
    summary: 'Counts all keys, or those with a prefix.',
    replies: '(integer) how many',
  },
  {
    name: 'BEGIN',
    keys: 'none',
    needs: 'transaction',
    class: barrier,
    inTransaction: false,
    summary: 'Begins a transaction, which reads a snapshot and writes at COMMIT.',
    replies: 'OK',
  },
  {
    name: 'COMMIT',
    keys: 'second',
    needs: 'commit',
    class: write,
    usage: '[IFVALUE key value] [WITH count arg ...]',
    summary:
      'Commits the transaction and the writes after WITH atomically. IFVALUE requires that the key has this value.',
    replies:
      'OK, or the replies of the writes after WITH; ERR conflict if a key it depended on has changed; (nil) if IFVALUE did not hold',
  },
  {
    name: 'ROLLBACK',
    keys: 'none',
    needs: 'transaction',
    class: constant,
    summary: 'Discards the transaction.',
    replies: 'OK',
  },
  {
    name: 'STATUS',
    keys: 'none',
    needs: 'connection',
    class: barrier,
    summary: "Returns this node's status.",
    replies: '{"id":1,"role":"leader", ...}',
  },
  {
    name: 'MEMBERS',
    keys: 'none',
    needs: 'connection',
    class: barrier,
    summary: 'Lists the members of the cluster.',
    replies: '[{"id":1,"address":"127.0.0.1:8080","voter":true}, ...]',
  },
  {
    name: 'HELP',
    keys: 'none',
    needs: 'nothing',
    class: constant,
    usage: '[command]',
    summary: 'Lists the commands, or explains one.',
    replies: '["line", ...]',
  },
  {
    name: 'QUIT',
    keys: 'none',
    needs: 'nothing',
    class: barrier,
    summary: 'Replies OK, then closes the connection.',
    replies: 'OK',
  },
  {
    name: 'TTL',
    keys: 'first',
    needs: 'read',
    usage: 'key',
    summary: 'Returns the TTL in seconds, rounded up.',
    replies: '(integer) seconds; -1 without a TTL, -2 for a missing key',
  },
  {
    name: 'PTTL',
    keys: 'first',
    needs: 'read',
    usage: 'key',
    summary: 'Returns the TTL in milliseconds.',
    replies: '(integer) milliseconds; -1 without a TTL, -2 for a missing key',
  },
  {
    name: 'PERSIST',
    keys: 'first',
    needs: 'write',
    usage: 'key',
    summary: 'Removes the TTL.',
    replies: '(integer) 1, or 0 if the key or TTL is missing',
  },
  {
    name: 'SESSION',
    keys: 'none',
    needs: 'connection',
    class: write,
    inTransaction: false,
    usage: '[n|CLOSE]',
    summary: 'Opens a retry session for SEQ, resumes session n, or closes the session.',
    replies: '(integer) its number; with n or CLOSE, OK or ERR session if it is unknown',
  },
  {
    name: 'SEQ',
    keys: 'none',
    needs: 'connection',
    class: write,
    usage: 'n [FROM m] [ORDERED] command ...',
    summary:
      'Applies a write or COMMIT once, even if resent. FROM is the lowest unanswered number. ORDERED requires that n - 1 has run.',
    replies: 'what the command replied the first time',
  },
  {
    name: 'METRICS',
    keys: 'none',
    needs: 'connection',
    class: barrier,
    summary: 'Returns the metrics of this node, as Prometheus gets them.',
    replies: '{"distributed_node_id":1,"distributed_is_leader":1, ...}',
  },
  {
    name: 'EXPIRE',
    keys: 'first',
    needs: 'write',
    kernelOnly: true,
    usage: 'key seconds [NX|XX] [GT|LT]',
    summary:
      'Sets a TTL in seconds; 0 or less deletes the key. NX requires no TTL, and XX an existing one. ' +
      'GT only extends the TTL, and LT only shortens it.',
    replies: '(integer) 1, or 0 for a missing key or failed condition',
  },
  {
    name: 'PEXPIRE',
    keys: 'first',
    needs: 'write',
    kernelOnly: true,
    usage: 'key milliseconds [NX|XX] [GT|LT]',
    summary: 'Works like EXPIRE, in milliseconds.',
    replies: '(integer) 1, or 0 for a missing key or failed condition',
  },
  {
    name: 'DELEX',
    keys: 'first',
    needs: 'update',
    kernelOnly: true,
    usage: 'key [IFEQ value]',
    summary: 'Deletes a key; with IFEQ only if it has this value.',
    replies: '(integer) 1, or 0 if nothing was deleted',
  },
  {
    name: 'RANGE',
    keys: 'bounds',
    needs: 'range',
    class: read,
    kernelOnly: true,
    usage: 'from to [LIMIT n] [REVERSE] [VALUES] [REVISIONS] [SIZES] [STALE] [FOLLOW prefix] [TABS key]',
    summary: 'Lists a page of keys between from (inclusive) and to (exclusive; "" means no end).',
    replies:
      '{"revision":41,"keys":["key", ...],"next":"key"}; with VALUES "entries":[["key","value"], ...]; with REVISIONS ["key","value",40,-1], as for ENTRY; with SIZES ["key",64]; next: where the next page begins, or null',
  },
  {
    name: 'AUTH',
    keys: 'none',
    needs: 'nothing',
    class: barrier,
    inTransaction: false,
    kernelOnly: true,
    usage: 'user password',
    summary: 'Logs in on this connection.',
    replies: 'OK, or ERR denied',
  },
  {
    name: 'ENTRY',
    keys: 'all',
    needs: 'read',
    kernelOnly: true,
    usage: 'key [key ...]',
    summary: 'Reads keys from one snapshot, with their revisions and TTLs in milliseconds.',
    replies: '{"revision":41,"entries":[["value",40,-1],null]}; -1 for no TTL, null for no such key',
  },
  {
    name: 'ATOMIC',
    keys: 'clauses',
    needs: 'atomic',
    inTransaction: false,
    kernelOnly: true,
    usage: 'clause ...',
    summary: `Writes if all conditions hold. ${clauseUsage}.`,
    replies: '{"revision":42,"deleted":0}, or {"failed":0}: the position of the first condition that did not hold',
  },
  {
    name: 'REPLIES',
    keys: 'none',
    needs: 'nothing',
    class: barrier,
    kernelOnly: true,
    usage: 'RAW|JSON',
    summary: 'With RAW, strings in replies on this connection escape only quote, backslash, LF and CR.',
    replies: 'OK',
  },
  {
    name: 'CHANGES',
    // CHANGES leaves the client's prefixes unmapped, and strips the database prefix from changed keys instead.
    keys: 'none',
    needs: 'changes',
    class: barrier,
    inTransaction: false,
    kernelOnly: true,
    usage: '[NOVALUES] AFTER revision [SKIP n] [WAIT ms] [prefix ...]',
    summary: 'Lists the changes under these prefixes after a revision or NOW. WAIT waits for a change.',
    replies: '{"revision":44,"changes":[["set","key","value",42], ...]}; continue from its revision and any "skip"',
  },
];

/** How many arguments a usage allows: `key value [EX s|PX ms]` takes 2 to 4. */
function arityOf(usage: string): Pick<Command, 'min' | 'max'> {
  const parts = (usage.match(/\[.*?\]|[\w|]+/g) ?? []).map((part) =>
    part.split('|').map((one) => one.split(' ').length),
  );
  const min = usage.replace(/\[.*?\]/g, '').match(/[\w|]+/g)?.length ?? 0;
  return {
    min,
    max: usage.includes('...') ? unlimitedArgs : parts.reduce((sum, lengths) => sum + Math.max(...lengths), 0),
  };
}

export const commands: readonly Command[] = rows.map((row, at) => {
  const { needs, class: kind = needs === 'read' ? read : write, usage = '', inTransaction = true } = row;
  const takesSequence = kind === write && needs !== 'connection';
  return { ...row, class: kind, code: at + 1, usage, inTransaction, takesSequence, ...arityOf(usage) };
});

const sequencedCommands = commands.filter(({ takesSequence }) => takesSequence).map(({ name }) => name);

/**
 * The reply texts. \x01 is replaced by a client's argument as a JSON string (truncated to 64 bytes plus ...), and \x02
 * by a decimal number.
 */
export const messages = {
  ok: 'OK',
  nil: '(nil)',
  pong: 'PONG',
  emptyLine: 'ERR syntax empty line; a line is one command, HELP lists them',
  unknownCommand: 'ERR syntax unknown command \x01; HELP lists the commands',
  unterminatedQuote: 'ERR syntax a word that begins with a double quote must end with one',
  afterQuote: 'ERR syntax a closing quote must be followed by a blank or the end of the line',
  badEscape: 'ERR syntax bad escape in a quoted word; use \\" \\\\ \\/ \\b \\f \\n \\r \\t \\uXXXX',
  cutLine: 'ERR syntax the last line has no newline at its end, so it was not run',
  keyTooLong: 'ERR too-large key of \x02 bytes; the limit is {maxKey}',
  valueTooLong: 'ERR too-large value of \x02 bytes; the limit is {maxValue}; only a plain SET takes more',
  lineTooLong: 'ERR too-large line of more than {maxLine} bytes; closing the connection',
  replyTooLong:
    'ERR too-large reply of more than {maxReply} bytes; read fewer keys at a time, or a long value in parts with GETRANGE',
  transactionTooLarge: 'ERR too-large transaction of more than {maxTransaction} bytes; split it into smaller ones',
  setOption:
    'ERR syntax SET takes EX seconds or PX milliseconds, and NX, XX or IFEQ value, once each after the value, not \x01',
  setTime: 'ERR syntax SET takes EX 1 to 10000000000 seconds or PX 1 to 10000000000000 milliseconds, not \x01',
  getOption: 'ERR syntax GET takes STALE after the key, not \x01',
  byNotInteger: 'ERR not-an-integer INCR takes a 64-bit integer, not \x01',
  keysLimit:
    'ERR syntax KEYS takes AFTER and a key, and LIMIT and a number from 1 to 1000000, after the prefix, not \x01',
  notInteger: 'ERR not-an-integer the value of the key is not a 64-bit integer',
  overflow: 'ERR overflow the result does not fit in 64 bits; the value is unchanged',
  noTransaction: 'ERR no-transaction \x01 without BEGIN',
  inTransaction: 'ERR in-transaction a transaction is open already; COMMIT or ROLLBACK it first',
  notInTransaction: 'ERR in-transaction \x01 cannot be used between BEGIN and COMMIT',
  conflict: 'ERR conflict key \x01 has changed since BEGIN; nothing was written',
  transactionExpired: 'ERR aborted the transaction was idle for too long and was rolled back; begin it again',
  outOfMemory:
    'ERR out-of-memory the memory limit is reached; see what holds the memory with: distributed status; ' +
    'raise the limit with: distributed cluster memory-limit SIZE; or let keys be evicted: distributed cache add PREFIX',
  tooManyKeys:
    'ERR out-of-memory there are too many keys, and a higher memory limit does not help; delete keys, ' +
    'or let them be evicted: distributed cache add PREFIX',
  noLeader: 'ERR no-leader no leader answered within the time-out; nothing was done',
  readTimeout: 'ERR timeout no majority answered within the time-out; nothing was done',
  writeTimeout: 'UNKNOWN timeout no majority answered within the time-out; the write may still take effect',
  stopping: 'ERR stopping this node is stopping; nothing was done',
  /** Start of the reply to GET STALE. The value and a closing brace follow. */
  staleReply: '{"revision":\x02,"value":',
  stoppingUnknown: 'UNKNOWN stopping this node is stopping; the write may still take effect',
  readLost: 'ERR lost this node has caught up by a snapshot; nothing was done, ask again',
  writeLost: 'UNKNOWN lost this node has caught up by a snapshot; the write was decided, its answer is lost',
  replyLost: 'UNKNOWN lost the command was carried out before; its reply was too long for the session to keep',
  diskFull:
    'ERR disk-full the disk of this node, or those of a majority, have no room; nothing was done: free some space, or delete keys',
  sessionNumber: 'ERR syntax SESSION takes the number of a session, not \x01',
  seqNumber: 'ERR syntax SEQ takes a number from 1 on, and FROM one that is not above it, not \x01',
  seqCommand: `ERR syntax SEQ stands before ${sequencedCommands.slice(0, -1).join(', ')} or ${sequencedCommands.at(-1)}, not \x01`,
  seqInTransaction: 'ERR in-transaction between BEGIN and COMMIT only the COMMIT takes SEQ',
  noSession: 'ERR session SEQ needs a session on this connection: SESSION begins one, SESSION n goes on with it',
  sessionUnknown: 'ERR session number \x02 is unknown or has expired; nothing was done now',
  sessionAnswered: 'ERR session sequence \x02 was said to be answered, and is forgotten; nothing was done now',
  sessionWindow:
    'ERR session sequence \x02 is 256 or more above the lowest unanswered one, see FROM; nothing was done now',
  fenced: 'ERR aborted the transaction was gone before its COMMIT; nothing was written, begin it again',
  inputLost: 'ERR out-of-memory this node has no memory for what its clients send; closing the connection',
  requestsFull: 'ERR out-of-memory this node has no memory for more requests now; nothing was done, try again later',
  transactionBroken:
    'ERR aborted this node ran short of memory and rolled back the transaction, which was idle longest; begin it again',
  valueGrown: 'ERR too-large the value would have more than {maxValue} bytes; it is unchanged',
  valuesCarried:
    'ERR too-large commands that arrived together move more than 16 MiB of stored values; nothing was done, try again',
  kernelOnly:
    'ERR unsupported this node runs with --store js, which does not have \x01; ask a node without that option',
  expireTime:
    'ERR syntax EXPIRE takes up to 10000000000 seconds and PEXPIRE up to 10000000000000 milliseconds, not \x01',
  expireCondition: 'ERR syntax EXPIRE and PEXPIRE take NX, XX, GT or LT after the time, or XX with GT or LT, not \x01',
  incrOption: 'ERR syntax INCR takes PX and 1 to 10000000000000 milliseconds at the end, not \x01',
  delexOption: 'ERR syntax DELEX takes IFEQ and a value after the key, not \x01',
  rangeOption:
    'ERR syntax RANGE takes LIMIT and a number from 1 to 1000000, REVERSE, VALUES, REVISIONS, SIZES, STALE, ' +
    'FOLLOW and a prefix, and TABS and a key after the two keys, not \x01',
  /** Start of the reply to RANGE. The list, `pageNext`, a key and a closing brace follow. */
  pageKeys: '{"revision":\x02,"keys":',
  pageEntries: '{"revision":\x02,"entries":',
  pageNext: ',"next":',
  rangesTooLarge: 'ERR too-large a transaction that writes can list 1000000 keys in all; list fewer, or outside it',
  changesOption:
    'ERR syntax CHANGES takes AFTER and a revision or NOW, SKIP and a number, WAIT and 0 to 60000 milliseconds, and prefixes, in this order, not \x01',
  tooManyPrefixes: 'ERR too-large CHANGES takes at most 100000 prefixes; use shorter ones that cover several',
  compacted:
    'ERR compacted this node has only the changes after revision \x02; ask another node, or read the keys again and go on from their revision',
  mayNotWatch: 'ERR denied this user may not read all keys with these prefixes',
  notLoggedIn: 'ERR denied log in first: AUTH user password',
  mayNotRun: 'ERR denied this user may not run \x01',
  mayNotUseKey: 'ERR denied this user may not do that with one of the keys',
  permissionsChanged:
    'ERR aborted the rights of this user have changed, and the transaction was rolled back; begin it again',
  mayNotList:
    'ERR denied this user may not read all of these keys; list those of a prefix that it may read, such as KEYS app:',
  overloaded: 'ERR timeout this node has more to do than it can do in time; nothing was done, try again later',
  notLoaded:
    'ERR no-leader this node has restarted, and loads its data once a leader says what is committed; ask another node, or try again later',
  /** Start of the reply to a successful ATOMIC. `atomicDeleted` follows. */
  atomicWritten: '{"revision":\x02',
  atomicDeleted: ',"deleted":\x02}',
  atomicFailed: '{"failed":\x02}',
  atomicClause: 'ERR syntax \x01 is no clause of ATOMIC, or lacks arguments; HELP ATOMIC lists the clauses',
  atomicOrder: 'ERR syntax ATOMIC takes its conditions before its effects, but \x01 follows an effect',
  atomicRevision: 'ERR syntax IFREV takes a revision from 0, for an absent key, to 9007199254740991, not \x01',
  atomicTime: 'ERR syntax ATOMIC takes 1 to 10000000000000 milliseconds, and in STAMP 0 for no deadline, not \x01',
  atomicTooLarge: 'ERR too-large ATOMIC of more than {maxTransaction} bytes; nothing was done, use fewer clauses',
  sessionOrder:
    'ERR order the sequence before \x02 has no answer yet; nothing was done now: send that one first, or skip it with FROM',
  nothingToClose: 'ERR session this connection has no session to close; SESSION n goes on with one',
  repliesOption: 'ERR syntax REPLIES takes RAW or JSON, not \x01',
  mayNotUseChannel: 'ERR denied this user may not use this channel',
  wrongType: 'ERR wrong-type the key holds another type of value than this command works on; TYPE names it',
  valueLost: 'UNKNOWN lost the command was carried out; this node had no memory for the large value in its reply',
  /** The transaction's first error follows. */
  transactionFailed: 'ERR aborted COMMIT rolled the transaction back, because a command failed: ',
  beginRefused:
    'ERR aborted BEGIN was refused, so nothing was done; that holds until COMMIT, ROLLBACK or the next BEGIN',
  finalWritesTooLarge:
    'ERR too-large COMMIT takes 1000 arguments of up to {maxValue} bytes after WITH; nothing was written, send the writes before COMMIT',
  rangeFollow: 'ERR syntax RANGE takes FOLLOW only with a prefix and VALUES alone, and outside a transaction',
  rangeTabs:
    'ERR syntax RANGE takes TABS only with a key and FOLLOW, on the line protocol after REPLIES RAW; ' +
    'omit it for the usual reply',
  rangeSizes: 'ERR syntax RANGE takes SIZES only without VALUES and REVISIONS, and outside a transaction',
  enablingDatabases: 'ERR timeout databases are being enabled, and this key begins with seven bytes 0xff; try again',
  notReached:
    'ERR compacted this cluster has only reached revision \x02; yours is from another one, so read the keys again and go on from their revision',
  atomicHeld: 'ERR syntax IFHELD must be the first clause of ATOMIC',
  singleQuotes:
    'ERR syntax single quotes do not group words; use double quotes, also around a word that begins with one',
} as const;
export type MessageName = keyof typeof messages;
export const messageNames = Object.keys(messages) as MessageName[];

/** `ERR syntax usage: SET key value [NX|XX]`: the reply to a wrong number of arguments. */
export function usageError(command: Command): string {
  return `ERR syntax usage: ${signature(command)}`;
}

/** The command with its arguments: `SET key value [NX|XX]`. */
export function signature(command: Pick<Command, 'name' | 'usage'>): string {
  return command.usage === '' ? command.name : `${command.name} ${command.usage}`;
}
