/** The rows of the commands for streams. */

import { oneKey, secondKey, streamKeys } from '../redis-keys.js';
import { cost, groupOf, help, sub, varyingOutputTip } from '../redis-row.js';

const stream = groupOf('stream', 'stream');

const xaddUsage = `key [NOMKSTREAM@6.2.0] [trim(strategy(MAXLEN|MINID@6.2.0) [operator(=#equal|
  ~#approximately)] threshold [LIMIT count@6.2.0])] id_or_auto(*#auto_id|id) field_value(field value)...`;
const deletionUsage = '[condition(KEEPREF|DELREF|ACKED)] IDS ids(numids id...)';
const xtrimUsage = `key trim(strategy(MAXLEN|MINID@6.2.0) [operator(=#equal|~#approximately)] threshold [LIMIT
  count@6.2.0])`;
const xsetidUsage = `key last-id<string> [ENTRIESADDED entries_added<integer>@7.0.0] [MAXDELETEDID
  max_deleted_entry_id@7.0.0]`;
const xreadgroupUsage = `GROUP group_consumer(group consumer) [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS
  streams(key... id...)`;
const xclaimUsage = `key group consumer min-idle-time id... [IDLE ms<integer>] [TIME unix-time-milliseconds]
  [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]`;

export const streamRows = [
  stream('xadd', -5, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW update', 'It may trim the stream too')
    .tips(varyingOutputTip)
    .history(['6.2.0', 'Takes NOMKSTREAM, MINID and LIMIT'], ['7.0.0', 'Takes an id like 5-*'])
    .docs('5.0.0', cost.log, xaddUsage, 'Appends an entry to a stream'),
  stream('xlen', 2, 'readonly fast', 'read').keys(oneKey, 'RO').docs('5.0.0', cost.fixed, 'key', 'Counts the entries'),
  stream('xrange', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(['6.2.0', 'Takes exclusive bounds'])
    .docs('5.0.0', cost.elements, 'key start<string> end<string> [COUNT count]', 'Returns a range of entries'),
  stream('xrevrange', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(['6.2.0', 'Takes exclusive bounds'])
    .docs(
      '5.0.0',
      cost.elements,
      'key end<string> start<string> [COUNT count]',
      'Returns a range of entries, in reverse',
    ),
  stream('xread', -4, 'readonly blocking movablekeys', 'read')
    .keys(streamKeys(1), 'RO access')
    .docs(
      '5.0.0',
      cost.elements,
      '[COUNT count] [BLOCK milliseconds] STREAMS streams(key... id...)',
      'Returns the entries after an id, and can wait for them',
    ),
  stream('xdel', -3, 'write fast', 'write')
    .keys(oneKey, 'RW delete')
    .docs('5.0.0', cost.elements, 'key id...', 'Deletes entries'),
  stream('xdelex', -5, 'write fast', 'write')
    .keys(oneKey, 'RW delete')
    .docs('8.2.0', cost.elements, `key ${deletionUsage}`, 'Deletes entries, with regard to consumer groups'),
  stream('xtrim', -4, 'write', 'write')
    .keys(oneKey, 'RW delete')
    .tips(varyingOutputTip)
    .history(['6.2.0', 'Takes MINID and LIMIT'])
    .docs('5.0.0', cost.elements, xtrimUsage, 'Deletes the oldest entries'),
  stream('xsetid', -3, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW update')
    .history(['7.0.0', 'Takes ENTRIESADDED and MAXDELETEDID'])
    .docs('5.0.0', cost.fixed, xsetidUsage, 'Sets the last id of a stream'),
  stream('xreadgroup', -7, 'write blocking movablekeys', 'update')
    .with({ showsTime: true, reserve: 'consumers' })
    .keys(streamKeys(4), 'RO access')
    .docs('5.0.0', cost.elements, xreadgroupUsage, 'As XREAD, for a consumer of a group'),
  stream('xack', -4, 'write fast', 'write')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW update')
    .docs('5.0.0', cost.elements, 'key group id...', 'Acknowledges pending entries'),
  stream('xackdel', -6, 'write fast', 'write')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW update delete')
    .docs('8.2.0', cost.elements, `key group ${deletionUsage}`, 'Acknowledges pending entries, and deletes them'),
  stream('xpending', -3, 'readonly', 'read')
    .with({ showsTime: true })
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .history(['6.2.0', 'Takes IDLE and exclusive bounds'])
    .docs(
      '5.0.0',
      cost.elements,
      'key group [filters([IDLE min-idle-time<integer>@6.2.0] start<string> end<string> count [consumer])]',
      'Returns the entries that a group has not acknowledged',
    ),
  stream('xclaim', -6, 'write fast', 'update')
    .with({ reserve: 'claims' })
    .keys(oneKey, 'RW update')
    .tips(varyingOutputTip)
    .docs('5.0.0', cost.elements, xclaimUsage, 'Gives pending entries to another consumer'),
  stream('xautoclaim', -6, 'write fast', 'update')
    .with({ reserve: 'claims' })
    .keys(oneKey, 'RW delete')
    .tips(varyingOutputTip)
    .history(['7.0.0', 'Shows deleted entries'])
    .docs(
      '6.2.0',
      cost.elements,
      'key group consumer min-idle-time start<string> [COUNT count] [JUSTID]',
      'Finds idle pending entries, and claims them',
    ),
  stream('xgroup', -2, 'write', 'write')
    .keys(secondKey, 'RW update')
    .subcommands(
      sub('create', -5, 'write denyoom')
        .keys(secondKey, 'RW insert')
        .history(['7.0.0', 'Takes ENTRIESREAD'])
        .docs(
          '5.0.0',
          cost.log,
          'key groupname id(id|$#new_id) [MKSTREAM] [ENTRIESREAD entries_read<integer>]',
          'Adds a group',
        ),
      sub('setid', -5, 'write')
        .keys(secondKey, 'RW update')
        .history(['7.0.0', 'Takes ENTRIESREAD'])
        .docs(
          '5.0.0',
          cost.log,
          'key groupname id(id|$#new_id) [ENTRIESREAD entries_read<integer>]',
          'Sets the last id that a group has read',
        ),
      sub('destroy', 4, 'write')
        .keys(secondKey, 'RW delete')
        .docs('5.0.0', cost.elements, 'key groupname', 'Removes a group'),
      sub('createconsumer', 5, 'write denyoom')
        .keys(secondKey, 'RW insert')
        .docs('6.2.0', cost.log, 'key groupname consumername', 'Adds a consumer to a group'),
      sub('delconsumer', 5, 'write')
        .keys(secondKey, 'RW delete')
        .docs('5.0.0', cost.elements, 'key groupname consumername', 'Removes a consumer and its pending entries'),
      help('5.0.0'),
    )
    .docs('5.0.0', cost.varies, '', 'Changes the consumer groups of a stream'),
  stream('xinfo', -2, 'readonly', 'read')
    .with({ showsTime: true })
    .keys(secondKey, 'RO')
    .subcommands(
      sub('stream', -3, 'readonly')
        .keys(secondKey, 'RO access')
        .history(['6.0.0', 'Takes FULL'], ['7.0.0', 'Shows the counters of entries'])
        .docs('5.0.0', cost.elements, 'key [FULL full([COUNT count])]', 'Describes a stream'),
      sub('groups', 3, 'readonly')
        .keys(secondKey, 'RO access')
        .history(['7.0.0', 'Shows entries-read and lag'])
        .docs('5.0.0', cost.elements, 'key', 'Describes the groups of a stream'),
      sub('consumers', 4, 'readonly')
        .keys(secondKey, 'RO access')
        .tips(varyingOutputTip)
        .docs('5.0.0', cost.elements, 'key groupname', 'Describes the consumers of a group'),
      help('5.0.0'),
    )
    .docs('5.0.0', cost.varies, '', 'Describes a stream'),
];
