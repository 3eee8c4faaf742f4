/**
 * The table of Redis commands: one row holds all that is known about a command, apart from its implementation.
 * redis-row.ts explains the columns. The kernel's codes, permission checks, COMMAND and each HELP derive from it.
 * The rows of collections and other families are in redis-rows/.
 *
 * Groups, versions and the names of arguments are those of Redis, because programs read them. The summaries are this
 * program's own. COMMAND lists the commands in the order of the rows.
 */

import { allKeys, countedKeys, keyRange, oneKey, secondKey } from './redis-keys.js';
import { cost, groupOf, help, type RedisCommand, sub } from './redis-row.js';
import { bitRows } from './redis-rows/bits.js';
import { lockRows, revisionRows } from './redis-rows/coordination.js';
import { geoRows } from './redis-rows/geo.js';
import { hashRows } from './redis-rows/hashes.js';
import { historyRows } from './redis-rows/history.js';
import { listRows } from './redis-rows/lists.js';
import { otherRows } from './redis-rows/others.js';
import { setRows } from './redis-rows/sets.js';
import { sortedSetRows } from './redis-rows/sorted-sets.js';
import { streamRows } from './redis-rows/streams.js';

const connection = groupOf('connection', 'connection');
const string = groupOf('string', 'string');
const generic = groupOf('generic', 'keyspace');
const transactions = groupOf('transactions', 'transaction');
const scripting = groupOf('scripting', 'scripting');
const pubsub = groupOf('pubsub');
const server = groupOf('server');
const cluster = groupOf('cluster');
const sentinel = groupOf('sentinel');

// Common sets of flags.
const anytimeFlags = 'loading stale';
const noScriptFlags = 'noscript loading stale';
const admin = 'admin noscript loading stale';
const beforeLogin = 'noscript loading stale fast no_auth allow_busy';
const multiFlags = 'noscript loading stale fast allow_busy';
const subscriberFlags = 'pubsub noscript loading stale';
const pubsubFlags = 'pubsub loading stale';
const sentinelFlags = 'admin loading stale';
const slowLogFlags = 'admin loading stale';
const scriptFlags = 'noscript stale skip_monitor no_mandatory_keys movablekeys';

const onAllNodes = 'request_policy:all_nodes response_policy:all_succeeded';
const onAllShards = 'request_policy:all_shards response_policy:all_succeeded';
const pairs = keyRange(1, -1, 2);

const { fixed, keys, bytes, varies } = cost;
const names = 'O(N) for N names';
const clients = 'O(N) for N clients';
const users = 'O(N) for N users';
const members = 'O(N) for N members';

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
const filterUsage = '[FILTERBY filterby(MODULE module-name|ACLCAT category|PATTERN pattern)]';

/** The commands that the kernel runs, in the order of their codes. */
const kernelRows = [
  connection('ping', -1, 'fast', 'connection')
    .tips('request_policy:all_shards response_policy:all_succeeded')
    .docs('1.0.0', fixed, '[message]', 'Returns PONG, or the message'),
  connection('echo', 2, 'loading stale fast', 'connection').docs('1.0.0', fixed, 'message', 'Returns the message'),
  connection('quit', -1, beforeLogin, 'nothing').docs('1.0.0', fixed, '', 'Ends the connection'),
  connection('reset', 1, beforeLogin, 'nothing')
    .with({ forSubscribers: true })
    .docs('6.2.0', fixed, '', 'Makes the connection as a new one'),
  connection('select', 2, 'loading stale fast', 'connection').docs('1.0.0', fixed, 'index', 'Selects a database'),
  string('get', 2, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('1.0.0', fixed, 'key', 'Returns the value of a key'),
  string('set', -3, 'write denyoom', 'set')
    .keys(oneKey, 'RW access update variable_flags', 'With GET it reads the key too')
    .history(
      ['2.6.12', 'Takes EX, PX, NX and XX'],
      ['6.0.0', 'Takes KEEPTTL'],
      ['6.2.0', 'Takes GET, EXAT and PXAT'],
      ['7.0.0', 'Takes NX beside GET'],
      ['8.4.0', 'Takes IFEQ and IFNE'],
    )
    .docs('1.0.0', fixed, `key value ${setCondition} [GET@6.2.0] ${setExpiration}`, 'Sets a key'),
  string('setex', 4, 'write denyoom', 'write')
    .keys(oneKey, 'OW update')
    .docs('2.0.0', fixed, 'key seconds value', 'Sets a key that expires'),
  string('psetex', 4, 'write denyoom', 'write')
    .keys(oneKey, 'OW update')
    .docs('2.6.0', fixed, 'key milliseconds value', 'Sets a key that expires'),
  string('setnx', 3, 'write denyoom fast', 'write')
    .keys(oneKey, 'OW insert')
    .docs('1.0.0', fixed, 'key value', 'Sets a key that does not exist'),
  string('getset', 3, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .with({ successor: ['6.2.0', '`SET key value GET`'] })
    .docs('1.0.0', fixed, 'key value', 'Sets a key, and answers the value before'),
  string('getdel', 2, 'write fast', 'update')
    .keys(oneKey, 'RW access delete')
    .docs('6.2.0', fixed, 'key', 'Deletes a key, and answers its value'),
  string('getex', -2, 'write fast', 'update')
    .keys(oneKey, 'RW access update', 'It may change when the key expires')
    .docs('6.2.0', fixed, `key ${getExpiration}`, 'Returns the value of a key, and sets when it expires'),
  string('mget', -2, 'readonly fast', 'read')
    .keys(allKeys, 'RO access')
    .tips('request_policy:multi_shard')
    .docs('1.0.0', keys, 'key...', 'Returns the values of keys, of one moment'),
  string('mset', -3, 'write denyoom', 'write')
    .keys(pairs, 'OW update')
    .tips('request_policy:multi_shard response_policy:all_succeeded')
    .docs('1.0.1', keys, 'key_value(key value)...', 'Sets keys in one step'),
  string('msetnx', -3, 'write denyoom', 'write')
    .keys(pairs, 'OW insert')
    .tips('request_policy:multi_shard response_policy:agg_min')
    .docs('1.0.1', keys, 'key_value(key value)...', 'Sets keys in one step, if none exists'),
  string('strlen', 2, 'readonly fast', 'read')
    .keys(oneKey, 'RO')
    .docs('2.2.0', fixed, 'key', 'Returns the length of a value'),
  string('getrange', 4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .docs('2.4.0', bytes, 'key start end', 'Returns a part of a value'),
  string('substr', 4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .with({ successor: ['2.0.0', '`GETRANGE`'] })
    .docs('1.0.0', bytes, 'key start end', 'Returns a part of a value'),
  string('incr', 2, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('1.0.0', fixed, 'key', 'Adds 1 to an integer'),
  string('decr', 2, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('1.0.0', fixed, 'key', 'Subtracts 1 from an integer'),
  string('incrby', 3, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('1.0.0', fixed, 'key increment', 'Adds to an integer'),
  string('decrby', 3, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('1.0.0', fixed, 'key decrement', 'Subtracts from an integer'),
  string('delex', -2, 'write fast', 'update')
    .keys(oneKey, 'RW delete variable_flags')
    .docs('8.4.0', fixed, 'key [condition(IFEQ ifeq-value|IFNE ifne-value)]', 'Deletes a key, depending on its value'),
  generic('del', -2, 'write', 'write')
    .keys(allKeys, 'RM delete')
    .tips('request_policy:multi_shard response_policy:agg_sum')
    .docs('1.0.0', keys, 'key...', 'Deletes keys'),
  generic('unlink', -2, 'write fast', 'write')
    .keys(allKeys, 'RM delete')
    .tips('request_policy:multi_shard response_policy:agg_sum')
    .docs('4.0.0', keys, 'key...', 'Deletes keys'),
  generic('exists', -2, 'readonly fast', 'read')
    .keys(allKeys, 'RO')
    .tips('request_policy:multi_shard response_policy:agg_sum')
    .history(['3.0.3', 'Takes several keys'])
    .docs('1.0.0', keys, 'key...', 'Counts which of the keys exist'),
  generic('touch', -2, 'readonly fast', 'read')
    .keys(allKeys, 'RO')
    .tips('request_policy:multi_shard response_policy:agg_sum')
    .docs('3.2.1', keys, 'key...', 'Counts which of the keys exist'),
  generic('type', 2, 'readonly fast', 'read')
    .keys(oneKey, 'RO')
    .docs('1.0.0', fixed, 'key', 'Returns the type of a key'),
  generic('ttl', 2, 'readonly fast', 'read')
    .with({ showsTime: true })
    .keys(oneKey, 'RO access')
    .tips('nondeterministic_output')
    .history(['2.8.0', 'Returns -2 for an absent key'])
    .docs('1.0.0', fixed, 'key', 'Returns the seconds after which a key expires'),
  generic('pttl', 2, 'readonly fast', 'read')
    .with({ showsTime: true })
    .keys(oneKey, 'RO access')
    .tips('nondeterministic_output')
    .history(['2.8.0', 'Returns -2 for an absent key'])
    .docs('2.6.0', fixed, 'key', 'Returns the milliseconds after which a key expires'),
  generic('persist', 2, 'write fast', 'write')
    .keys(oneKey, 'RW update')
    .docs('2.2.0', fixed, 'key', 'Makes a key stay'),
  generic('expire', -3, 'write fast', 'write')
    .keys(oneKey, 'RW update')
    .history(['7.0.0', 'Takes a condition'])
    .docs('1.0.0', fixed, `key seconds ${ifDeadline}`, 'Sets after which time a key expires'),
  generic('pexpire', -3, 'write fast', 'write')
    .keys(oneKey, 'RW update')
    .history(['7.0.0', 'Takes a condition'])
    .docs('2.6.0', fixed, `key milliseconds ${ifDeadline}`, 'Sets after which time a key expires'),
  generic('expireat', -3, 'write fast', 'write')
    .keys(oneKey, 'RW update')
    .history(['7.0.0', 'Takes a condition'])
    .docs('1.2.0', fixed, `key unix-time-seconds ${ifDeadline}`, 'Sets when a key expires'),
  generic('pexpireat', -3, 'write fast', 'write')
    .keys(oneKey, 'RW update')
    .history(['7.0.0', 'Takes a condition'])
    .docs('2.6.0', fixed, `key unix-time-milliseconds ${ifDeadline}`, 'Sets when a key expires'),
  server('dbsize', 1, 'readonly fast', 'find')
    .with({ categories: ['keyspace'] })
    .tips('request_policy:all_shards response_policy:agg_sum')
    .docs('1.0.0', fixed, '', 'Counts the keys'),
  transactions('multi', 1, multiFlags, 'transaction').docs('1.2.0', fixed, '', 'Queues the commands up to EXEC'),
  transactions('exec', 1, 'noscript loading stale skip_slowlog', 'transaction').docs(
    '1.2.0',
    varies,
    '',
    'Carries out the queued commands as one step',
  ),
  transactions('discard', 1, multiFlags, 'transaction').docs('2.0.0', fixed, '', 'Forgets the queued commands'),
  transactions('watch', -2, multiFlags, 'read')
    .keys(allKeys, 'RO')
    .docs('2.2.0', keys, 'key...', 'Lets EXEC do nothing if one of the keys changes before it'),
  transactions('unwatch', 1, multiFlags, 'transaction').docs('2.2.0', fixed, '', 'Forgets the watched keys'),
  generic('expiretime', 2, 'readonly fast', 'read')
    .with({ showsTime: true })
    .keys(oneKey, 'RO access')
    .docs('7.0.0', fixed, 'key', 'Returns when a key expires, in seconds since 1970'),
  generic('pexpiretime', 2, 'readonly fast', 'read')
    .with({ showsTime: true })
    .keys(oneKey, 'RO access')
    .docs('7.0.0', fixed, 'key', 'Returns when a key expires, in milliseconds since 1970'),
  ...revisionRows,
];

/** The commands that the kernel passes on to TypeScript code. */
const nodeRows = [
  string('incrbyfloat', 3, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .with({ runs: 'executor' })
    .docs('2.6.0', fixed, 'key increment<double>', 'Adds to a number'),
  generic('rename', 3, 'write', 'move')
    .keys(oneKey, 'RW access delete')
    .keys(secondKey, 'OW update')
    .with({ runs: 'executor' })
    .docs('1.0.0', fixed, 'key newkey', 'Renames a key'),
  generic('renamenx', 3, 'write fast', 'move')
    .keys(oneKey, 'RW access delete')
    .keys(secondKey, 'OW insert')
    .with({ runs: 'executor' })
    .history(['3.2.0', 'Both names may be the same'])
    .docs('1.0.0', fixed, 'key newkey', 'Renames a key, if the new name is free'),
  generic('copy', -3, 'write denyoom', 'copy')
    .keys(oneKey, 'RO access')
    .keys(secondKey, 'OW update')
    .with({ runs: 'executor' })
    .docs('6.2.0', bytes, 'source destination [DB destination-db] [REPLACE]', 'Copies a key'),
  generic('move', 3, 'write fast', 'update')
    .keys(oneKey, 'RW access update')
    .with({ runs: 'executor' })
    .docs('1.0.0', fixed, 'key db<integer>', 'Moves a key to another database'),
  server('swapdb', 3, 'write fast', 'flush')
    .with({ categories: ['keyspace', 'dangerous'], runs: 'executor' })
    .docs('4.0.0', keys, 'index1<integer> index2<integer>', 'Swaps the keys of two databases'),
  generic('keys', 2, 'readonly', 'find')
    .with({ categories: ['keyspace', 'dangerous'], runs: 'executor' })
    .tips('request_policy:all_shards nondeterministic_output_order')
    .docs('1.0.0', keys, 'pattern', 'Returns all keys that match'),
  generic('scan', -2, 'readonly', 'find')
    .with({ runs: 'executor' })
    .tips('nondeterministic_output request_policy:special')
    .history(['6.0.0', 'Takes TYPE'])
    .docs('2.8.0', keys, scanUsage, 'Returns some keys, and where to go on'),
  generic('randomkey', 1, 'readonly', 'find')
    .with({ runs: 'executor' })
    .tips('request_policy:all_shards nondeterministic_output')
    .docs('1.0.0', fixed, '', 'Returns any key'),
  pubsub('subscribe', -2, subscriberFlags, 'subscribe')
    .with({ forSubscribers: true })
    .docs('2.0.0', names, 'channel...', 'Receives the messages of channels'),
  pubsub('psubscribe', -2, subscriberFlags, 'subscribe')
    .with({ forSubscribers: true })
    .docs('2.0.0', names, 'pattern(pattern)...', 'Receives the messages of all channels that match'),
  pubsub('ssubscribe', -2, subscriberFlags, 'subscribe')
    .keys(allKeys, 'not_key')
    .with({ forSubscribers: true })
    .docs('7.0.0', names, 'shardchannel...', 'Receives the messages of shard channels'),
  pubsub('unsubscribe', -1, subscriberFlags, 'pubsub')
    .with({ forSubscribers: true })
    .docs('2.0.0', names, '[channel...]', 'Ends subscriptions'),
  pubsub('punsubscribe', -1, subscriberFlags, 'pubsub')
    .with({ forSubscribers: true })
    .docs('2.0.0', names, '[pattern...]', 'Ends subscriptions'),
  pubsub('sunsubscribe', -1, subscriberFlags, 'pubsub')
    .keys(allKeys, 'not_key')
    .with({ forSubscribers: true })
    .docs('7.0.0', names, '[shardchannel...]', 'Ends subscriptions'),
  pubsub('publish', 3, 'pubsub loading stale fast', 'publish').docs(
    '2.0.0',
    clients,
    'channel message',
    'Sends a message to the subscribers on all nodes',
  ),
  pubsub('spublish', 3, 'pubsub loading stale fast', 'publish')
    .keys(oneKey, 'not_key')
    .docs('7.0.0', clients, 'shardchannel message', 'Sends a message to the subscribers on all nodes'),
  pubsub('pubsub', -2, pubsubFlags, 'pubsub')
    .subcommands(
      sub('channels', -2, pubsubFlags).docs('2.8.0', names, '[pattern]', 'Returns the channels that have subscribers'),
      sub('numsub', -2, pubsubFlags).docs('2.8.0', names, '[channel...]', 'Counts the subscribers of channels'),
      sub('numpat', 2, pubsubFlags).docs('2.8.0', fixed, '', 'Counts the patterns that have subscribers'),
      sub('shardchannels', -2, pubsubFlags).docs(
        '7.0.0',
        names,
        '[pattern]',
        'Returns the shard channels that have subscribers',
      ),
      sub('shardnumsub', -2, pubsubFlags).docs(
        '7.0.0',
        names,
        '[shardchannel...]',
        'Counts the subscribers of shard channels',
      ),
      help('6.2.0'),
    )
    .docs('2.8.0', varies, '', 'Describes the subscriptions on all nodes'),
  scripting('eval', -3, scriptFlags, 'script')
    .keys(countedKeys(2), 'RW access update', 'A script may read and write each key')
    .with({ runs: 'executor' })
    .docs('2.6.0', varies, 'script numkeys [key...] [arg...]', 'Runs a script in Lua as one step'),
  scripting('evalsha', -3, scriptFlags, 'script')
    .keys(countedKeys(2), 'RW access update')
    .with({ runs: 'executor' })
    .docs('2.6.0', varies, 'sha1 numkeys [key...] [arg...]', 'Runs a script that the cluster knows'),
  scripting('eval_ro', -3, `readonly ${scriptFlags}`, 'script')
    .keys(countedKeys(2), 'RO access', 'A script may read each key')
    .with({ runs: 'executor' })
    .docs('7.0.0', varies, 'script numkeys [key...] [arg...]', 'Runs a script that only reads'),
  scripting('evalsha_ro', -3, `readonly ${scriptFlags}`, 'script')
    .keys(countedKeys(2), 'RO access')
    .with({ runs: 'executor' })
    .docs('7.0.0', varies, 'sha1 numkeys [key...] [arg...]', 'Runs a known script that only reads'),
  scripting('script', -2, 'noscript', 'scripting')
    .subcommands(
      sub('load', 3, 'noscript stale')
        .tips('request_policy:all_nodes response_policy:all_succeeded')
        .docs('2.6.0', bytes, 'script', 'Loads a script on all nodes'),
      sub('exists', -3, 'noscript')
        .tips('request_policy:all_shards response_policy:agg_logical_and')
        .docs('2.6.0', names, 'sha1...', 'Returns which of the scripts the cluster knows'),
      sub('show', 3, 'noscript').docs('8.0.0', bytes, 'sha1', 'Returns the source of a script, as in Valkey'),
      sub('flush', -2, 'noscript', 'scripts')
        .tips('request_policy:all_nodes response_policy:all_succeeded')
        .history(['6.2.0', 'Takes ASYNC and SYNC'])
        .docs('2.6.0', names, '[async(ASYNC|SYNC)@6.2.0]', 'Makes all nodes forget their scripts'),
      sub('kill', 2, 'noscript allow_busy')
        .tips('request_policy:all_shards response_policy:one_succeeded')
        .docs('2.6.0', fixed, '', 'Ends the long scripts of all nodes'),
      help('5.0.0'),
    )
    .docs('2.6.0', varies, '', 'Manages the scripts of the cluster'),
  scripting('fcall', -3, scriptFlags, 'script')
    .keys(countedKeys(2), 'RW access update', 'A function may read and write each key')
    .with({ runs: 'executor' })
    .docs('7.0.0', varies, 'function numkeys [key...] [arg...]', 'Runs a function of a library as one step'),
  scripting('fcall_ro', -3, `readonly ${scriptFlags}`, 'script')
    .keys(countedKeys(2), 'RO access', 'A function may read each key')
    .with({ runs: 'executor' })
    .docs('7.0.0', varies, 'function numkeys [key...] [arg...]', 'Runs a function that only reads'),
  scripting('function', -2, 'noscript', 'scripting')
    .subcommands(
      sub('load', -3, 'write denyoom noscript', 'functions')
        .tips(onAllShards)
        .docs('7.0.0', bytes, '[REPLACE] function-code', 'Adds a library on all nodes'),
      sub('delete', 3, 'write noscript', 'functions')
        .tips(onAllShards)
        .docs('7.0.0', fixed, 'library-name', 'Removes a library'),
      sub('list', -2, 'noscript')
        .tips('nondeterministic_output_order')
        .docs('7.0.0', names, '[LIBRARYNAME library-name-pattern] [WITHCODE]', 'Describes the libraries'),
      sub('stats', 2, 'noscript allow_busy')
        .tips('nondeterministic_output request_policy:all_shards response_policy:special')
        .docs('7.0.0', fixed, '', 'Counts the functions, and shows a long one that this node runs'),
      sub('kill', 2, 'noscript allow_busy')
        .tips('request_policy:all_shards response_policy:one_succeeded')
        .docs('7.0.0', fixed, '', 'Ends the long functions of all nodes'),
      sub('flush', -2, 'write noscript', 'functions')
        .tips(onAllShards)
        .docs('7.0.0', names, '[async(ASYNC|SYNC)]', 'Removes all libraries'),
      sub('dump', 2, 'noscript').docs('7.0.0', bytes, '', 'Returns all libraries in the format of RDB'),
      sub('restore', -3, 'write denyoom noscript', 'functions')
        .tips(onAllShards)
        .docs('7.0.0', bytes, 'serialized-value [policy(FLUSH|APPEND|REPLACE)]', 'Adds the libraries of a dump'),
      help('7.0.0'),
    )
    .docs('7.0.0', varies, '', 'Manages the function libraries of the cluster'),
  connection('hello', -1, beforeLogin, 'nothing')
    .history(['6.2.0', 'Needs no argument'])
    .docs('6.0.0', fixed, helloUsage, 'Selects the version of the protocol'),
  connection('auth', -2, beforeLogin, 'nothing')
    .history(['6.0.0', 'Takes a user'])
    .docs('1.0.0', fixed, '[username@6.0.0] password', 'Logs in on this connection'),
  server('acl', -2, admin, 'connection')
    .subcommands(
      sub('whoami', 2, noScriptFlags).docs('6.0.0', fixed, '', 'Returns the user of this connection'),
      sub('list', 2, admin, 'admin').docs('6.0.0', users, '', 'Returns all users with their rules'),
      sub('users', 2, admin, 'admin').docs('6.0.0', users, '', 'Returns the names of all users'),
      sub('getuser', 3, admin, 'admin')
        .history(['6.2.0', 'Shows channels'], ['7.0.0', 'Shows keys and channels as rules'])
        .docs('6.0.0', users, 'username', 'Describes the permissions of a user'),
      sub('setuser', -3, admin, 'admin')
        .history(['6.2.0', 'Takes channels'], ['7.0.0', 'Takes keys to read or to write only'])
        .docs('6.0.0', users, 'username [rule...]', 'Adds or changes a user'),
      sub('deluser', -3, admin, 'admin').docs('6.0.0', users, 'username...', 'Removes users'),
      sub('cat', -2, noScriptFlags).docs(
        '6.0.0',
        fixed,
        '[categoryname]',
        'Returns the categories, or the commands of one',
      ),
      sub('log', -2, admin, 'admin').docs(
        '6.0.0',
        cost.elements,
        '[operation(count|RESET)]',
        'Returns or clears the recent denials on this node',
      ),
      sub('genpass', -2, noScriptFlags).docs('6.0.0', fixed, '[bits]', 'Returns a random password'),
      help('6.0.0'),
    )
    .docs('6.0.0', varies, '', 'Describes users and their permissions, and changes them'),
  connection('client', -2, noScriptFlags, 'connection')
    .subcommands(
      sub('id', 2, noScriptFlags).docs('5.0.0', fixed, '', 'Returns the number of this connection'),
      sub('getname', 2, noScriptFlags).docs('2.6.9', fixed, '', 'Returns the name of this connection'),
      sub('setname', 3, noScriptFlags).docs('2.6.9', fixed, 'connection-name', 'Names this connection'),
      sub('setinfo', 4, noScriptFlags)
        .tips('request_policy:all_nodes response_policy:all_succeeded')
        .docs('7.2.0', fixed, 'attr(LIB-NAME libname|LIB-VER libver)', 'Notes the library of the client'),
      sub('info', 2, noScriptFlags)
        .tips('nondeterministic_output')
        .docs('6.2.0', fixed, '', 'Describes this connection'),
      sub('list', -2, admin, 'admin')
        .tips('nondeterministic_output')
        .history(
          ['2.8.12', 'Shows id'],
          ['5.0.0', 'Takes TYPE'],
          ['6.0.0', 'Shows user'],
          ['6.2.0', 'Takes ID, and shows laddr'],
          ['7.0.0', 'Shows resp'],
          ['7.0.3', 'Shows ssub'],
        )
        .docs('2.4.0', clients, listUsage, 'Describes the connections of this node, and the named ones of others'),
      sub('kill', -3, admin, 'admin')
        .history(
          ['2.8.12', 'Takes filters'],
          ['2.8.12', 'Takes ID'],
          ['3.2.0', 'Takes TYPE MASTER'],
          ['5.0.0', 'Takes TYPE REPLICA'],
          ['6.2.0', 'Takes LADDR'],
        )
        .docs('2.4.0', clients, killUsage, 'Ends connections of this node'),
      sub('unblock', -3, admin, 'admin').docs(
        '5.0.0',
        clients,
        'client-id [unblock-type(TIMEOUT|ERROR)]',
        'Ends the wait of a blocked client of this node',
      ),
      sub('no-evict', 3, admin).docs('7.0.0', fixed, 'enabled(ON|OFF)', 'Has no effect here'),
      sub('no-touch', 3, noScriptFlags).docs('7.2.0', fixed, 'enabled(ON|OFF)', 'Has no effect here'),
      sub('notices', 3, noScriptFlags).docs(
        '7.0.0',
        fixed,
        'enabled(ON|OFF)',
        'Tells a client of the line protocol when this node is slow; Redis has no such command',
      ),
      sub('tracking', -3, noScriptFlags).docs(
        '6.0.0',
        fixed,
        'status(ON|OFF) [REDIRECT client-id] [PREFIX prefix+] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]',
        'Reports changes of the keys that the client has read',
      ),
      sub('caching', 3, noScriptFlags).docs('6.0.0', fixed, 'mode(YES|NO)', 'Sets whether the next command is tracked'),
      sub('getredir', 2, noScriptFlags).docs(
        '6.0.0',
        fixed,
        '',
        'Returns the id of the client that gets invalidations',
      ),
      sub('trackinginfo', 2, noScriptFlags).docs('6.2.0', fixed, '', 'Returns the options of tracking'),
      sub('reply', 3, noScriptFlags).docs('3.2.0', fixed, 'on_off_skip(ON|OFF|SKIP)', 'Switches replies on or off'),
      help('5.0.0'),
    )
    .docs('2.4.0', varies, '', 'Describes connections, and ends them'),
  server('command', -1, anytimeFlags, 'connection')
    .with({ categories: ['connection'] })
    .tips('nondeterministic_output_order')
    .subcommands(
      sub('count', 2, anytimeFlags).docs('2.8.13', fixed, '', 'Counts the commands'),
      sub('list', -2, anytimeFlags)
        .tips('nondeterministic_output_order')
        .docs('7.0.0', names, filterUsage, 'Returns the names of commands'),
      sub('info', -2, anytimeFlags)
        .tips('nondeterministic_output_order')
        .history(['7.0.0', 'Needs no argument'])
        .docs('2.8.13', names, '[command-name...]', 'Returns arity, flags and keys of commands'),
      sub('docs', -2, anytimeFlags)
        .tips('nondeterministic_output_order')
        .docs('7.0.0', names, '[command-name...]', 'Returns the arguments of commands, and what they do'),
      sub('getkeys', -4, anytimeFlags).docs('2.8.13', names, '', 'Returns the keys in the command that follows'),
      help('5.0.0'),
    )
    .docs('2.8.13', names, '', 'Describes commands'),
  server('info', -1, anytimeFlags, 'connection')
    .with({ categories: ['dangerous'] })
    .tips('nondeterministic_output request_policy:all_shards response_policy:special')
    .history(['7.0.0', 'Takes several sections'])
    .docs('1.0.0', fixed, '[section...]', 'Describes this node'),
  server('config', -2, admin, 'admin')
    .subcommands(
      sub('get', -3, admin)
        .history(['7.0.0', 'Takes several patterns'])
        .docs('2.0.0', names, 'parameter(parameter)...', 'Returns the settings that match'),
      sub('set', -4, admin)
        .tips(onAllNodes)
        .history(['7.0.0', 'Takes several settings'])
        .docs('2.0.0', names, 'parameter_value(parameter value)...', "Changes the settings of this node's slow log"),
      sub('resetstat', 2, admin).docs('2.0.0', fixed, '', 'Resets the counters of INFO on this node'),
      help('5.0.0'),
    )
    .docs('2.0.0', varies, '', 'Returns and changes settings'),
  server('slowlog', -2, slowLogFlags, 'admin')
    .subcommands(
      sub('get', -2, slowLogFlags)
        .tips('request_policy:all_nodes nondeterministic_output')
        .history(['4.0.0', 'Shows the address and name of the client'])
        .docs('2.2.12', cost.elements, '[count]', 'Returns the latest slow requests of this node'),
      sub('len', 2, slowLogFlags)
        .tips('request_policy:all_nodes response_policy:agg_sum nondeterministic_output')
        .docs('2.2.12', fixed, '', 'Counts the entries of the slow log'),
      sub('reset', 2, slowLogFlags).tips(onAllNodes).docs('2.2.12', fixed, '', 'Empties the slow log'),
      sub('running', 2, slowLogFlags)
        .tips('nondeterministic_output')
        .docs('7.0.0', clients, '', 'Returns the long requests under way on all nodes; Redis has no such command'),
      help('6.2.0'),
    )
    .docs('2.2.12', varies, '', 'Reports slow requests'),
  server('latency', -2, admin, 'admin')
    .subcommands(
      sub('latest', 2, admin)
        .tips('nondeterministic_output request_policy:all_nodes response_policy:special')
        .docs('2.8.13', fixed, '', 'Returns the latest and the longest delay of each kind'),
      sub('reset', -2, admin).tips(onAllNodes).docs('2.8.13', fixed, '[event...]', 'Forgets delays'),
      help('2.8.13'),
    )
    .docs('2.8.13', varies, '', 'Reports latency spikes of this node'),
  server('module', -2, admin, 'admin')
    .subcommands(
      sub('list', 2, admin)
        .tips('nondeterministic_output_order')
        .docs('4.0.0', fixed, '', 'Returns an empty list: nodes load no modules'),
      help('5.0.0'),
    )
    .docs('4.0.0', varies, '', 'Lists the loaded modules'),
  server('monitor', 1, admin, 'admin').docs('1.0.0', fixed, '', 'Streams the commands that this node receives'),
  server('time', 1, 'loading stale fast', 'connection')
    .with({ showsTime: true })
    .tips('nondeterministic_output')
    .docs('2.6.0', fixed, '', 'Returns the time of day'),
  generic('wait', 3, 'noscript', 'connection')
    .with({ categories: ['connection'], forScripts: true })
    .tips('request_policy:all_shards response_policy:agg_min')
    .docs('3.0.0', fixed, 'numreplicas timeout', 'Returns at once: a majority has each acknowledged write'),
  generic('waitaof', 4, 'noscript', 'connection')
    .with({ categories: ['connection'], forScripts: true })
    .tips('request_policy:all_shards response_policy:agg_min')
    .docs('7.2.0', fixed, 'numlocal numreplicas timeout', 'Returns at once: acknowledged writes are on disks'),
  cluster('cluster', -2, 'stale', 'connection')
    .subcommands(
      sub('info', 2, 'stale')
        .tips('nondeterministic_output')
        .docs('3.0.0', fixed, '', 'Returns whether the cluster serves'),
      sub('slots', 2, 'stale')
        .with({ successor: ['7.0.0', '`CLUSTER SHARDS`'] })
        .tips('nondeterministic_output')
        .history(['4.0.0', 'Shows ids'], ['7.0.0', 'Has a place for other names of a member'])
        .docs('3.0.0', members, '', 'Returns the one range of slots, with all members'),
      sub('shards', 2, 'stale')
        .tips('nondeterministic_output')
        .docs('7.0.0', members, '', 'Returns the one shard, with all members'),
      sub('nodes', 2, 'stale')
        .tips('nondeterministic_output')
        .docs('3.0.0', members, '', 'Returns a line for each member'),
      sub('myid', 2, 'stale').docs('3.0.0', fixed, '', 'Returns the id of this node'),
      sub('keyslot', 3, 'stale').docs('3.0.0', bytes, 'key<string>', 'Returns the slot that clients compute for a key'),
      help('5.0.0'),
    )
    .docs('3.0.0', varies, '', 'Describes the members to clients of Redis Cluster'),
  cluster('readonly', 1, 'loading stale fast', 'connection')
    .with({ categories: ['connection'] })
    .docs('3.0.0', fixed, '', 'Allows reads, which every node does'),
  cluster('readwrite', 1, 'loading stale fast', 'connection')
    .with({ categories: ['connection'] })
    .docs('3.0.0', fixed, '', 'Ends READONLY'),
  cluster('asking', 1, 'fast', 'connection')
    .with({ categories: ['connection'] })
    .docs('3.0.0', fixed, '', 'Allows the next command, which every node does'),
  sentinel('sentinel', -2, 'admin stale', 'connection')
    .subcommands(
      sub('get-master-addr-by-name', 3, sentinelFlags).docs(
        '2.8.4',
        fixed,
        'master-name',
        'Returns the address of the leader',
      ),
      sub('master', 3, sentinelFlags).docs('2.8.4', fixed, 'master-name', 'Describes the leader'),
      sub('masters', 2, sentinelFlags).docs('2.8.4', fixed, '', 'Describes the leader, in a list'),
      sub('replicas', 3, sentinelFlags).docs('5.0.0', members, 'master-name', 'Describes the members that follow'),
      sub('slaves', 3, sentinelFlags).docs('2.8.4', members, 'master-name', 'Describes the members that follow'),
      sub('sentinels', 3, sentinelFlags).docs('2.8.4', members, 'master-name', 'Describes members as sentinels'),
      sub('ping', 2, sentinelFlags).docs('2.8.4', fixed, '', 'Returns OK'),
      help('6.2.0'),
    )
    .docs('2.8.4', varies, '', 'Describes the members to clients of Sentinel'),
  server('role', 1, 'noscript loading stale fast', 'connection').docs(
    '2.8.12',
    fixed,
    '',
    'Returns whether this node leads, and the other members',
  ),
];

const familyRows = [
  lockRows,
  historyRows,
  hashRows,
  listRows,
  setRows,
  sortedSetRows,
  geoRows,
  streamRows,
  bitRows,
  otherRows,
].flat();

/** Collection reads with a kernel fast path (assembly/front/reads/collections.ts). They get the highest codes. */
const kernelReads = 'hget hmget hgetall hlen hexists hstrlen llen scard sismember smembers zcard'.split(' ');
const codeOf = (name: string) => (kernelReads.includes(name) ? kernelRows.length + 1 + kernelReads.indexOf(name) : 0);

export const redisCommands: readonly RedisCommand[] = [
  ...kernelRows.map((row, at) => ({ ...row, code: at + 1, runs: 'kernel' as const })),
  ...nodeRows,
  ...familyRows.map((row) => ({ ...row, code: codeOf(row.name), runs: 'executor' as const })),
];

/** Commands and subcommands (`client|id`) by their names. */
export const redisRows: ReadonlyMap<string, RedisCommand> = new Map(
  redisCommands.flatMap((row) => [row, ...row.subcommands]).map((row) => [row.name, row]),
);
