/**
 * What `COMMAND DOCS` says of the commands of RESP. Groups, versions and the names of arguments are those of Redis,
 * because programs read them. Sentences are this program's own. redis-usage.ts explains the notation of arguments.
 */

// Complexities. The logarithm that the index of keys takes is not counted.
const fixed = 'O(1)';
const keys = 'O(N) for N keys';
const bytes = 'O(N) for N bytes';
const names = 'O(N) for N names';
const clients = 'O(N) for N clients';
const users = 'O(N) for N users';
const members = 'O(N) for N members';
const varies = 'That of what it runs';

const helloUsage = '[arguments(protover [AUTH username_password(username password)] [SETNAME clientname])]';
const listUsage = '[TYPE normal_master_replica_pubsub(NORMAL|MASTER|REPLICA|PUBSUB)@5.0.0] [ID id(client-id...)@6.2.0]';
const killUsage = `filter(ip:port!2.8.12|new-format([ID client-id@2.8.12]
  |[TYPE normal_master_slave_pubsub(NORMAL|MASTER@3.2.0|SLAVE|REPLICA@5.0.0|PUBSUB)@2.8.12]
  |[USER username]|[ADDR ip:port]|[LADDR ip:port@6.2.0]|[SKIPME yes/no])...)`;
const setCondition = '[condition(NX|XX|IFEQ ifeq-value@8.4.0|IFNE ifne-value@8.4.0)@2.6.12]';
const setExpiration = `[expiration(EX seconds@2.6.12|PX milliseconds@2.6.12
  |EXAT unix-time-seconds@6.2.0|PXAT unix-time-milliseconds@6.2.0|KEEPTTL@6.0.0)]`;
const getExpiration =
  '[expiration(EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|PERSIST)]';
const ifDeadline = '[condition(NX|XX|GT|LT)@7.0.0]';
const scanUsage = 'cursor [MATCH pattern] [COUNT count] [TYPE type@6.0.0]';
const flushUsage = '[async(ASYNC@4.0.0|SYNC@6.2.0)]';
const filterUsage = '[FILTERBY filterby(MODULE module-name|ACLCAT category|PATTERN pattern)]';

type Row = readonly [name: string, since: string, complexity: string, usage: string, summary: string];

const groups: Readonly<Record<string, readonly Row[]>> = {
  connection: [
    ['ping', '1.0.0', fixed, '[message]', 'Answers PONG, or the message'],
    ['echo', '1.0.0', fixed, 'message', 'Answers the message'],
    ['quit', '1.0.0', fixed, '', 'Ends the connection'],
    ['reset', '6.2.0', fixed, '', 'Makes the connection as a new one'],
    ['select', '1.0.0', fixed, 'index', 'Selects the one database'],
    ['hello', '6.0.0', fixed, helloUsage, 'Selects the version of the protocol'],
    ['auth', '1.0.0', fixed, '[username@6.0.0] password', 'Logs in on this connection'],
    ['client', '2.4.0', varies, '', 'Tells about connections, and ends them'],
    ['client|id', '5.0.0', fixed, '', 'Answers the number of this connection'],
    ['client|getname', '2.6.9', fixed, '', 'Answers the name of this connection'],
    ['client|setname', '2.6.9', fixed, 'connection-name', 'Names this connection'],
    ['client|setinfo', '7.2.0', fixed, 'attr(LIB-NAME libname|LIB-VER libver)', 'Notes the library of the client'],
    ['client|info', '6.2.0', fixed, '', 'Tells about this connection'],
    ['client|list', '2.4.0', clients, listUsage, 'Tells about the connections of this node'],
    ['client|kill', '2.4.0', clients, killUsage, 'Ends connections of this node'],
    ['client|no-evict', '7.0.0', fixed, 'enabled(ON|OFF)', 'Has no effect here'],
    ['client|no-touch', '7.2.0', fixed, 'enabled(ON|OFF)', 'Has no effect here'],
    ['client|tracking', '6.0.0', fixed, 'OFF', 'Has no effect: tracking is always off'],
    ['client|reply', '3.2.0', fixed, 'ON', 'Has no effect: replies are always on'],
    ['client|help', '5.0.0', fixed, '', 'Lists the subcommands'],
  ],
  string: [
    ['get', '1.0.0', fixed, 'key', 'Answers the value of a key'],
    ['set', '1.0.0', fixed, `key value ${setCondition} [GET@6.2.0] ${setExpiration}`, 'Sets a key'],
    ['setex', '2.0.0', fixed, 'key seconds value', 'Sets a key that expires'],
    ['psetex', '2.6.0', fixed, 'key milliseconds value', 'Sets a key that expires'],
    ['setnx', '1.0.0', fixed, 'key value', 'Sets a key that does not exist'],
    ['getset', '1.0.0', fixed, 'key value', 'Sets a key, and answers the value before'],
    ['getdel', '6.2.0', fixed, 'key', 'Deletes a key, and answers its value'],
    ['getex', '6.2.0', fixed, `key ${getExpiration}`, 'Answers the value of a key, and sets when it expires'],
    ['mget', '1.0.0', keys, 'key...', 'Answers the values of keys, of one moment'],
    ['mset', '1.0.1', keys, 'key_value(key value)...', 'Sets keys in one step'],
    ['msetnx', '1.0.1', keys, 'key_value(key value)...', 'Sets keys in one step, if none exists'],
    ['append', '2.0.0', bytes, 'key value', 'Appends to the value of a key'],
    ['strlen', '2.2.0', fixed, 'key', 'Answers the length of a value'],
    ['getrange', '2.4.0', bytes, 'key start end', 'Answers a part of a value'],
    ['substr', '1.0.0', bytes, 'key start end', 'Answers a part of a value'],
    ['setrange', '2.2.0', bytes, 'key offset value', 'Overwrites a part of a value'],
    ['incr', '1.0.0', fixed, 'key', 'Adds 1 to an integer'],
    ['decr', '1.0.0', fixed, 'key', 'Subtracts 1 from an integer'],
    ['incrby', '1.0.0', fixed, 'key increment', 'Adds to an integer'],
    ['decrby', '1.0.0', fixed, 'key decrement', 'Subtracts from an integer'],
    ['incrbyfloat', '2.6.0', fixed, 'key increment', 'Adds to a number'],
    [
      'delex',
      '8.4.0',
      fixed,
      'key [condition(IFEQ ifeq-value|IFNE ifne-value)]',
      'Deletes a key, depending on its value',
    ],
  ],
  generic: [
    ['del', '1.0.0', keys, 'key...', 'Deletes keys'],
    ['unlink', '4.0.0', keys, 'key...', 'Deletes keys'],
    ['exists', '1.0.0', keys, 'key...', 'Counts which of the keys exist'],
    ['touch', '3.2.1', keys, 'key...', 'Counts which of the keys exist'],
    ['type', '1.0.0', fixed, 'key', 'Answers string, or none'],
    ['ttl', '1.0.0', fixed, 'key', 'Answers the seconds after which a key expires'],
    ['pttl', '2.6.0', fixed, 'key', 'Answers the milliseconds after which a key expires'],
    ['expiretime', '7.0.0', fixed, 'key', 'Answers when a key expires, in seconds since 1970'],
    ['pexpiretime', '7.0.0', fixed, 'key', 'Answers when a key expires, in milliseconds since 1970'],
    ['persist', '2.2.0', fixed, 'key', 'Makes a key stay'],
    ['expire', '1.0.0', fixed, `key seconds ${ifDeadline}`, 'Sets after which time a key expires'],
    ['pexpire', '2.6.0', fixed, `key milliseconds ${ifDeadline}`, 'Sets after which time a key expires'],
    ['expireat', '1.2.0', fixed, `key unix-time-seconds ${ifDeadline}`, 'Sets when a key expires'],
    ['pexpireat', '2.6.0', fixed, `key unix-time-milliseconds ${ifDeadline}`, 'Sets when a key expires'],
    ['rename', '1.0.0', fixed, 'key newkey', 'Renames a key'],
    ['renamenx', '1.0.0', fixed, 'key newkey', 'Renames a key, if the new name is free'],
    ['copy', '6.2.0', bytes, 'source destination [DB destination-db] [REPLACE]', 'Copies a key'],
    ['keys', '1.0.0', keys, 'pattern', 'Answers all keys that match'],
    ['scan', '2.8.0', keys, scanUsage, 'Answers some keys, and where to go on'],
    ['randomkey', '1.0.0', fixed, '', 'Answers any key'],
    ['wait', '3.0.0', fixed, 'numreplicas timeout', 'Answers at once: a majority has each acknowledged write'],
  ],
  transactions: [
    ['multi', '1.2.0', fixed, '', 'Queues the commands up to EXEC'],
    ['exec', '1.2.0', varies, '', 'Carries out the queued commands as one step'],
    ['discard', '2.0.0', fixed, '', 'Forgets the queued commands'],
    ['watch', '2.2.0', keys, 'key...', 'Lets EXEC do nothing if one of the keys changes before it'],
    ['unwatch', '2.2.0', fixed, '', 'Forgets the watched keys'],
  ],
  scripting: [
    ['eval', '2.6.0', varies, 'script numkeys [key...] [arg...]', 'Runs a script in Lua as one step'],
    ['evalsha', '2.6.0', varies, 'sha1 numkeys [key...] [arg...]', 'Runs a script that the cluster knows'],
    ['eval_ro', '7.0.0', varies, 'script numkeys [key...] [arg...]', 'Runs a script that only reads'],
    ['evalsha_ro', '7.0.0', varies, 'sha1 numkeys [key...] [arg...]', 'Runs a known script that only reads'],
    ['script', '2.6.0', varies, '', 'Tells all nodes of a script, or to forget all'],
    ['script|load', '2.6.0', bytes, 'script', 'Tells all nodes of a script'],
    ['script|exists', '2.6.0', names, 'sha1...', 'Answers which of the scripts the cluster knows'],
    ['script|flush', '2.6.0', names, '[async(ASYNC|SYNC)@6.2.0]', 'Makes all nodes forget their scripts'],
    ['script|kill', '2.6.0', fixed, '', 'Ends the long scripts that run on this node'],
    ['script|help', '5.0.0', fixed, '', 'Lists the subcommands'],
  ],
  pubsub: [
    ['subscribe', '2.0.0', names, 'channel...', 'Receives the messages of channels'],
    ['psubscribe', '2.0.0', names, 'pattern(pattern)...', 'Receives the messages of all channels that match'],
    ['ssubscribe', '7.0.0', names, 'shardchannel...', 'Receives the messages of shard channels'],
    ['unsubscribe', '2.0.0', names, '[channel...]', 'Ends subscriptions'],
    ['punsubscribe', '2.0.0', names, '[pattern...]', 'Ends subscriptions'],
    ['sunsubscribe', '7.0.0', names, '[shardchannel...]', 'Ends subscriptions'],
    ['publish', '2.0.0', clients, 'channel message', 'Sends a message to the subscribers on all nodes'],
    ['spublish', '7.0.0', clients, 'shardchannel message', 'Sends a message to the subscribers on all nodes'],
    ['pubsub', '2.8.0', varies, '', 'Tells of the subscriptions on all nodes'],
    ['pubsub|channels', '2.8.0', names, '[pattern]', 'Answers the channels that have subscribers'],
    ['pubsub|numsub', '2.8.0', names, '[channel...]', 'Counts the subscribers of channels'],
    ['pubsub|numpat', '2.8.0', fixed, '', 'Counts the patterns that have subscribers'],
    ['pubsub|shardchannels', '7.0.0', names, '[pattern]', 'Answers the shard channels that have subscribers'],
    ['pubsub|shardnumsub', '7.0.0', names, '[shardchannel...]', 'Counts the subscribers of shard channels'],
    ['pubsub|help', '6.2.0', fixed, '', 'Lists the subcommands'],
  ],
  server: [
    ['dbsize', '1.0.0', fixed, '', 'Counts the keys'],
    ['flushdb', '1.0.0', fixed, flushUsage, 'Deletes all keys'],
    ['flushall', '1.0.0', fixed, flushUsage, 'Deletes all keys'],
    ['acl', '6.0.0', varies, '', 'Tells of users and their rights, and changes them'],
    ['acl|whoami', '6.0.0', fixed, '', 'Answers the user of this connection'],
    ['acl|list', '6.0.0', users, '', 'Answers all users with their rules'],
    ['acl|users', '6.0.0', users, '', 'Answers the names of all users'],
    ['acl|getuser', '6.0.0', users, 'username', 'Tells of the rights of a user'],
    ['acl|setuser', '6.0.0', users, 'username [rule...]', 'Adds or changes a user'],
    ['acl|deluser', '6.0.0', users, 'username...', 'Removes users'],
    ['acl|cat', '6.0.0', fixed, '[categoryname]', 'Answers the categories, or the commands of one'],
    ['acl|genpass', '6.0.0', fixed, '[bits]', 'Answers a random password'],
    ['acl|help', '6.0.0', fixed, '', 'Lists the subcommands'],
    ['command', '2.8.13', names, '', 'Tells of commands'],
    ['command|count', '2.8.13', fixed, '', 'Counts the commands'],
    ['command|list', '7.0.0', names, filterUsage, 'Answers the names of commands'],
    ['command|info', '2.8.13', names, '[command-name...]', 'Answers arity, flags and keys of commands'],
    ['command|docs', '7.0.0', names, '[command-name...]', 'Answers the arguments of commands, and what they do'],
    ['command|getkeys', '2.8.13', names, '', 'Answers the keys in the command that follows'],
    ['command|help', '5.0.0', fixed, '', 'Lists the subcommands'],
    ['info', '1.0.0', fixed, '[section...]', 'Tells about this node'],
    ['config', '2.0.0', varies, '', 'Answers settings'],
    ['config|get', '2.0.0', names, 'parameter(parameter)...', 'Answers the settings that match'],
    ['config|help', '5.0.0', fixed, '', 'Lists the subcommands'],
    ['role', '2.8.12', fixed, '', 'Tells whether this node leads, and of the other members'],
    ['time', '2.6.0', fixed, '', 'Answers the time of day'],
  ],
  cluster: [
    ['cluster', '3.0.0', varies, '', 'Tells clients for Redis Cluster of the members'],
    ['cluster|info', '3.0.0', fixed, '', 'Tells whether the cluster serves'],
    ['cluster|slots', '3.0.0', members, '', 'Answers the one range of slots, with all members'],
    ['cluster|shards', '7.0.0', members, '', 'Answers the one shard, with all members'],
    ['cluster|nodes', '3.0.0', members, '', 'Answers a line for each member'],
    ['cluster|myid', '3.0.0', fixed, '', 'Answers the id of this node'],
    ['cluster|keyslot', '3.0.0', bytes, 'key', 'Answers the slot that clients compute for a key'],
    ['cluster|help', '5.0.0', fixed, '', 'Lists the subcommands'],
    ['readonly', '3.0.0', fixed, '', 'Allows reads, which every node does'],
    ['readwrite', '3.0.0', fixed, '', 'Ends READONLY'],
    ['asking', '3.0.0', fixed, '', 'Allows the next command, which every node does'],
  ],
  sentinel: [
    ['sentinel', '2.8.4', varies, '', 'Tells clients for Sentinel of the members'],
    ['sentinel|get-master-addr-by-name', '2.8.4', fixed, 'master-name', 'Answers the address of the leader'],
    ['sentinel|master', '2.8.4', fixed, 'master-name', 'Tells of the leader'],
    ['sentinel|masters', '2.8.4', fixed, '', 'Tells of the leader, in a list'],
    ['sentinel|replicas', '5.0.0', members, 'master-name', 'Tells of the members that follow'],
    ['sentinel|slaves', '2.8.4', members, 'master-name', 'Tells of the members that follow'],
    ['sentinel|sentinels', '2.8.4', members, 'master-name', 'Tells of members as sentinels'],
    ['sentinel|ping', '2.8.4', fixed, '', 'Answers OK'],
    ['sentinel|help', '6.2.0', fixed, '', 'Lists the subcommands'],
  ],
};

type Change = readonly [version: string, text: string];

/** What commands have gained in later versions of Redis. */
const histories: Readonly<Record<string, readonly Change[]>> = {
  set: [
    ['2.6.12', 'Takes EX, PX, NX and XX'],
    ['6.0.0', 'Takes KEEPTTL'],
    ['6.2.0', 'Takes GET, EXAT and PXAT'],
    ['7.0.0', 'Takes NX beside GET'],
    ['8.4.0', 'Takes IFEQ and IFNE'],
  ],
  exists: [['3.0.3', 'Takes several keys']],
  ttl: [['2.8.0', 'Answers -2 for an absent key']],
  pttl: [['2.8.0', 'Answers -2 for an absent key']],
  expire: [['7.0.0', 'Takes a condition']],
  pexpire: [['7.0.0', 'Takes a condition']],
  expireat: [['7.0.0', 'Takes a condition']],
  pexpireat: [['7.0.0', 'Takes a condition']],
  flushdb: [
    ['4.0.0', 'Takes ASYNC'],
    ['6.2.0', 'Takes SYNC'],
  ],
  flushall: [
    ['4.0.0', 'Takes ASYNC'],
    ['6.2.0', 'Takes SYNC'],
  ],
  renamenx: [['3.2.0', 'Both names may be the same']],
  scan: [['6.0.0', 'Takes TYPE']],
  hello: [['6.2.0', 'Needs no argument']],
  auth: [['6.0.0', 'Takes a user']],
  info: [['7.0.0', 'Takes several sections']],
  'script|flush': [['6.2.0', 'Takes ASYNC and SYNC']],
  'acl|getuser': [
    ['6.2.0', 'Shows channels'],
    ['7.0.0', 'Shows keys and channels as rules'],
  ],
  'acl|setuser': [
    ['6.2.0', 'Takes channels'],
    ['7.0.0', 'Takes keys to read or to write only'],
  ],
  'client|kill': [
    ['2.8.12', 'Takes filters'],
    ['2.8.12', 'Takes ID'],
    ['3.2.0', 'Takes TYPE MASTER'],
    ['5.0.0', 'Takes TYPE REPLICA'],
    ['6.2.0', 'Takes LADDR'],
  ],
  'client|list': [
    ['2.8.12', 'Shows id'],
    ['5.0.0', 'Takes TYPE'],
    ['6.0.0', 'Shows user'],
    ['6.2.0', 'Takes ID, and shows laddr'],
    ['7.0.0', 'Shows resp'],
    ['7.0.3', 'Shows ssub'],
  ],
  'command|info': [['7.0.0', 'Needs no argument']],
  'config|get': [['7.0.0', 'Takes several patterns']],
  'cluster|slots': [
    ['4.0.0', 'Shows ids'],
    ['7.0.0', 'Has a place for other names of a member'],
  ],
};

/** Commands that Redis has deprecated, and what it recommends instead. */
const successors: Readonly<Record<string, Change>> = {
  getset: ['6.2.0', '`SET key value GET`'],
  substr: ['2.0.0', '`GETRANGE`'],
  'cluster|slots': ['7.0.0', '`CLUSTER SHARDS`'],
};

export interface RedisHelp {
  readonly group: string;
  /** The version of Redis that brought the command. */
  readonly since: string;
  readonly complexity: string;
  readonly usage: string;
  readonly summary: string;
  readonly history: readonly Change[] | undefined;
  readonly successor: Change | undefined;
}

/** By the names of commands and of subcommands (`client|id`), in lower case. */
export const redisHelp: ReadonlyMap<string, RedisHelp> = new Map(
  Object.entries(groups).flatMap(([group, rows]) =>
    rows.map(([name, since, complexity, usage, summary]) => [
      name,
      { group, since, complexity, usage, summary, history: histories[name], successor: successors[name] },
    ]),
  ),
);
