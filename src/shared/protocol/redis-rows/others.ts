/** The rows of APPEND, SETRANGE, the flushes, MSETEX, LCS, SORT, OBJECT, MEMORY, DUMP and RESTORE. */
import { countedKeys, keyRange, oneKey, secondKey, sortPatterns, sortStore } from '../redis-keys.js';
import { cost, groupOf, help, sub, varyingOutputTip } from '../redis-row.js';

const string = groupOf('string', 'string');
const sorts = groupOf('generic', 'set', 'sortedset', 'list', 'dangerous');
const generic = groupOf('generic', 'keyspace');
const dangerous = groupOf('generic', 'keyspace', 'dangerous');
const server = groupOf('server');

const sortUsage = `key [BY pattern] [LIMIT offset_count(offset count)] [GET pattern+] [order(ASC|DESC)]
  [ALPHA#sorting] [STORE destination]`;

const restoreRow = (row: ReturnType<typeof dangerous>, since: string, summary: string) =>
  row
    .keys(oneKey, 'OW update')
    .history(['3.0.0', 'Takes REPLACE'], ['5.0.0', 'Takes ABSTTL'], ['5.0.0', 'Takes IDLETIME and FREQ'])
    .docs(
      since,
      cost.sorting,
      `key ttl<integer> serialized-value<string> [REPLACE@3.0.0] [ABSTTL@5.0.0] [IDLETIME seconds@5.0.0]
        [FREQ frequency<integer>@5.0.0]`,
      summary,
    );

const flushUsage = '[async(ASYNC@4.0.0|SYNC@6.2.0)]';

export const otherRows = [
  string('append', 3, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .docs('2.0.0', cost.bytes, 'key value', 'Appends to the value of a key'),
  string('setrange', 4, 'write denyoom', 'write')
    .keys(oneKey, 'RW update')
    .docs('2.2.0', cost.bytes, 'key offset value', 'Overwrites a part of a value'),
  server('flushdb', -1, 'write', 'flush')
    .with({ categories: ['keyspace', 'dangerous'] })
    .tips('request_policy:all_shards response_policy:all_succeeded')
    .history(['4.0.0', 'Takes ASYNC'], ['6.2.0', 'Takes SYNC'])
    .docs('1.0.0', cost.fixed, flushUsage, 'Deletes all keys of the database'),
  server('flushall', -1, 'write', 'flush')
    .with({ categories: ['keyspace', 'dangerous'] })
    .tips('request_policy:all_shards response_policy:all_succeeded')
    .history(['4.0.0', 'Takes ASYNC'], ['6.2.0', 'Takes SYNC'])
    .docs('1.0.0', cost.fixed, flushUsage, 'Deletes all keys'),
  string('msetex', -4, 'write denyoom movablekeys', 'write')
    .keys(countedKeys(1, 2), 'OW update')
    .tips('request_policy:multi_shard response_policy:all_succeeded')
    .docs(
      '8.4.0',
      cost.keys,
      `numkeys data(key value)... [condition(NX|XX)]
        [expiration(EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL)]`,
      'Sets keys and their deadline in one step',
    ),
  string('lcs', -3, 'readonly', 'read')
    .keys(keyRange(1, 2), 'RO access')
    .docs(
      '7.0.0',
      'O(N*M) for values of N and M bytes',
      'key1<key> key2<key> [LEN] [IDX] [MINMATCHLEN len<integer>] [WITHMATCHLEN]',
      'Finds the longest common subsequence of two values',
    ),
  sorts('sort', -2, 'write denyoom movablekeys', 'sort')
    .keys(oneKey, 'RO access')
    .keys(sortPatterns, 'RO access', 'The patterns of BY and GET name more keys')
    .keys(sortStore, 'OW update', 'The key after STORE')
    .docs('1.0.0', cost.sorting, sortUsage, 'Sorts a list, set or sorted set, and can store the result'),
  sorts('sort_ro', -2, 'readonly movablekeys', 'read')
    .keys(oneKey, 'RO access')
    .keys(sortPatterns, 'RO access', 'The patterns of BY and GET name more keys')
    .docs(
      '7.0.0',
      cost.sorting,
      'key [BY pattern] [LIMIT offset_count(offset count)] [GET pattern+] [order(ASC|DESC)] [ALPHA#sorting]',
      'Sorts a list, set or sorted set',
    ),
  generic('object', -2, 'readonly', 'read')
    .keys(secondKey, 'RO')
    .subcommands(
      sub('encoding', 3, 'readonly')
        .keys(secondKey, 'RO')
        .tips(varyingOutputTip)
        .docs('2.2.3', cost.fixed, 'key', 'Returns the name of the encoding'),
      sub('refcount', 3, 'readonly')
        .keys(secondKey, 'RO')
        .tips(varyingOutputTip)
        .docs('2.2.3', cost.fixed, 'key', 'Returns 1: keys share no values'),
      sub('idletime', 3, 'readonly')
        .keys(secondKey, 'RO')
        .tips(varyingOutputTip)
        .docs('2.2.3', cost.fixed, 'key', 'Returns 0: reads leave no trace'),
      sub('freq', 3, 'readonly')
        .keys(secondKey, 'RO')
        .tips(varyingOutputTip)
        .docs('4.0.0', cost.fixed, 'key', 'Refuses: uses are not counted for each key'),
      help('6.2.0'),
    )
    .docs('2.2.3', cost.varies, '', 'Describes how a key is stored'),
  server('memory', -2, 'readonly', 'read')
    .keys(secondKey, 'RO')
    .subcommands(
      sub('usage', -3, 'readonly')
        .keys(secondKey, 'RO')
        .docs('4.0.0', cost.elements, 'key [SAMPLES count]', 'Estimates the bytes that a key takes'),
      sub('stats', 2, '')
        .tips('nondeterministic_output request_policy:all_shards response_policy:special')
        .docs('4.0.0', cost.fixed, '', 'Reports the memory of this node'),
      help('4.0.0'),
    )
    .docs('4.0.0', cost.varies, '', 'Reports the use of memory'),
  generic('dump', 2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .docs('2.6.0', cost.elements, 'key', 'Serializes a value in the format of Redis'),
  restoreRow(dangerous('restore', -4, 'write denyoom', 'write'), '2.6.0', 'Creates a key from the reply of DUMP'),
  restoreRow(
    groupOf('server', 'keyspace', 'dangerous')('restore-asking', -4, 'write denyoom asking', 'write'),
    '3.0.0',
    'RESTORE, as the MIGRATE of a Redis Cluster sends it',
  ),
];
