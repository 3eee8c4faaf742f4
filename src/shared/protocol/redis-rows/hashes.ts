/** The rows of the commands for hashes. */

import { oneKey } from '../redis-keys.js';
import { cost, groupOf, unorderedOutputTip, varyingOutputTip } from '../redis-row.js';

const hash = groupOf('hash', 'hash');

const fields = 'FIELDS fields(numfields field...)';
const times = 'EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds';

const fieldExpireRow = (name: string, time: string, summary: string) =>
  hash(name, -6, 'write fast', 'write')
    .keys(oneKey, 'RW update')
    .docs('7.4.0', cost.elements, `key ${time} [condition(NX|XX|GT|LT)] ${fields}`, summary);

const fieldTtlRow = (name: string, summary: string, tips = '') =>
  hash(name, -5, 'readonly fast', 'read')
    .with({ showsTime: true })
    .keys(oneKey, 'RO access')
    .tips(tips)
    .docs('7.4.0', cost.elements, `key ${fields}`, summary);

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
    .tips(unorderedOutputTip)
    .docs('2.0.0', cost.elements, 'key', 'Returns all fields with their values'),
  hash('hkeys', 2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(unorderedOutputTip)
    .docs('2.0.0', cost.elements, 'key', 'Returns all fields'),
  hash('hvals', 2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(unorderedOutputTip)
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
    .keys(oneKey, 'RW access delete')
    .docs('8.0.0', cost.elements, `key ${fields}`, 'Deletes fields, and answers their values'),
  hash('hincrby', 4, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('2.0.0', cost.log, 'key field increment', 'Adds to the integer in a field'),
  hash('hincrbyfloat', 4, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('2.6.0', cost.log, 'key field increment<double>', 'Adds to the number in a field'),
  hash('hrandfield', -2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .docs('6.2.0', cost.elements, 'key [options(count [WITHVALUES])]', 'Returns random fields'),
  hash('hscan', -3, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .docs(
      '2.8.0',
      cost.elements,
      'key cursor [MATCH pattern] [COUNT count] [NOVALUES]',
      'Returns some fields, and where to go on',
    ),
  fieldExpireRow('hexpire', 'seconds', 'Lets fields expire after some seconds'),
  fieldExpireRow('hpexpire', 'milliseconds', 'Lets fields expire after some milliseconds'),
  fieldExpireRow('hexpireat', 'unix-time-seconds', 'Lets fields expire at a date in seconds'),
  fieldExpireRow('hpexpireat', 'unix-time-milliseconds', 'Lets fields expire at a date in milliseconds'),
  fieldTtlRow('httl', 'Returns the seconds that fields have left', varyingOutputTip),
  fieldTtlRow('hpttl', 'Returns the milliseconds that fields have left', varyingOutputTip),
  fieldTtlRow('hexpiretime', 'Returns the dates at which fields expire, in seconds'),
  fieldTtlRow('hpexpiretime', 'Returns the dates at which fields expire, in milliseconds'),
  hash('hpersist', -5, 'write fast', 'write')
    .keys(oneKey, 'RW update')
    .docs('7.4.0', cost.elements, `key ${fields}`, 'Keeps fields from expiring'),
  hash('hgetex', -5, 'write fast', 'update')
    .keys(oneKey, 'RW access update', 'It may change when the fields expire')
    .docs(
      '8.0.0',
      cost.elements,
      `key [expiration(${times}|PERSIST)] ${fields}`,
      'Returns the values of fields, and sets when they expire',
    ),
  hash('hsetex', -6, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW update')
    .docs(
      '8.0.0',
      cost.elements,
      `key [condition(FNX|FXX)] [expiration(${times}|KEEPTTL)] FIELDS fields(numfields data(field value)...)`,
      'Sets fields, and when they expire',
    ),
];
