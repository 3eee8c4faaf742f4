/** The rows of the commands for hashes. */
import { oneKey } from '../redis-keys.js';
import { cost, groupOf, unordered, varying } from '../redis-row.js';

const hash = groupOf('hash', 'hash');

export const hashRows = [
  hash('hset', -4, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW update')
    .history(['4.0.0', 'Takes several fields'])
    .docs('2.0.0', cost.elements, 'key field_value(field value)...', 'Sets fields of a hash'),
  hash('hsetnx', 4, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .docs('2.0.0', cost.log, 'key field value', 'Sets a field that does not exist'),
  hash('hmset', -4, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW update')
    .with({ successor: ['4.0.0', '`HSET key field value ...`'] })
    .docs('2.0.0', cost.elements, 'key field_value(field value)...', 'Sets fields of a hash'),
  hash('hget', 3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('2.0.0', cost.log, 'key field', 'Returns the value of a field'),
  hash('hmget', -3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('2.0.0', cost.elements, 'key field...', 'Returns the values of fields'),
  hash('hgetall', 2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(unordered)
    .docs('2.0.0', cost.elements, 'key', 'Returns all fields with their values'),
  hash('hkeys', 2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(unordered)
    .docs('2.0.0', cost.elements, 'key', 'Returns all fields'),
  hash('hvals', 2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(unordered)
    .docs('2.0.0', cost.elements, 'key', 'Returns the values of all fields'),
  hash('hlen', 2, 'readonly fast', 'read').keys(oneKey, 'RO').docs('2.0.0', cost.fixed, 'key', 'Counts the fields'),
  hash('hexists', 3, 'readonly fast', 'read')
    .keys(oneKey, 'RO')
    .docs('2.0.0', cost.log, 'key field', 'Returns whether a field exists'),
  hash('hstrlen', 3, 'readonly fast', 'read')
    .keys(oneKey, 'RO')
    .docs('3.2.0', cost.log, 'key field', 'Returns the length of the value of a field'),
  hash('hdel', -3, 'write fast', 'write')
    .keys(oneKey, 'RW delete')
    .history(['2.4.0', 'Takes several fields'])
    .docs('2.0.0', cost.elements, 'key field...', 'Deletes fields'),
  hash('hgetdel', -5, 'write fast', 'update')
    .needsVersion(10)
    .keys(oneKey, 'RW access delete')
    .docs('8.0.0', cost.elements, 'key FIELDS fields(numfields field...)', 'Deletes fields, and answers their values'),
  hash('hincrby', 4, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('2.0.0', cost.log, 'key field increment', 'Adds to the integer in a field'),
  hash('hincrbyfloat', 4, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('2.6.0', cost.log, 'key field increment<double>', 'Adds to the number in a field'),
  hash('hrandfield', -2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varying)
    .docs('6.2.0', cost.elements, 'key [options(count [WITHVALUES])]', 'Returns random fields'),
  hash('hscan', -3, 'readonly', 'read')
    .needsVersion(10, (args) => args.length % 2 === 0)
    .keys(oneKey, 'RO access')
    .tips(varying)
    .docs(
      '2.8.0',
      cost.elements,
      'key cursor [MATCH pattern] [COUNT count] [NOVALUES]',
      'Returns some fields, and where to go on',
    ),
];
