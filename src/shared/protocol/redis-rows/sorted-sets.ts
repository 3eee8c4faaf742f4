/** The rows of the commands for sorted sets. */

import { countedKeys, keyRange, oneKey, secondKey } from '../redis-keys.js';
import { cost, groupOf, varyingOutputTip } from '../redis-row.js';

const sortedSet = groupOf('sorted-set', 'sortedset');

const zaddUsage = `key [condition(NX|XX)@3.0.2] [comparison(GT|LT)@6.2.0] [CH#change@3.0.2]
  [INCR#increment@3.0.2] score_member(score<double> member)...`;
const zrangeUsage = `key start<string> stop [sortby(BYSCORE|BYLEX)@6.2.0] [REV@6.2.0] [LIMIT offset_count(offset
  count)@6.2.0] [WITHSCORES]`;

export const sortedSetRows = [
  sortedSet('zadd', -4, 'write denyoom fast', 'score')
    .keys(oneKey, 'RW update')
    .history(['2.4.0', 'Takes several members'], ['3.0.2', 'Takes XX, NX, CH and INCR'], ['6.2.0', 'Takes GT and LT'])
    .docs('1.2.0', cost.elements, zaddUsage, 'Adds members, or sets their scores'),
  sortedSet('zincrby', 4, 'write denyoom fast', 'update')
    .keys(oneKey, 'RW access update')
    .docs('1.2.0', cost.log, 'key increment member', 'Adds to the score of a member'),
  sortedSet('zrem', -3, 'write fast', 'write')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW delete')
    .history(['2.4.0', 'Takes several members'])
    .docs('1.2.0', cost.elements, 'key member...', 'Removes members'),
  sortedSet('zcard', 2, 'readonly fast', 'read')
    .keys(oneKey, 'RO')
    .docs('1.2.0', cost.fixed, 'key', 'Counts the members'),
  sortedSet('zscore', 3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('1.2.0', cost.log, 'key member', 'Returns the score of a member'),
  sortedSet('zmscore', -3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('6.2.0', cost.elements, 'key member...', 'Returns the scores of members'),
  sortedSet('zrank', -3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .history(['7.2.0', 'Takes WITHSCORE'])
    .docs('2.0.0', cost.log, 'key member [WITHSCORE]', 'Returns the rank of a member, from the lowest score'),
  sortedSet('zrevrank', -3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .history(['7.2.0', 'Takes WITHSCORE'])
    .docs('2.0.0', cost.log, 'key member [WITHSCORE]', 'Returns the rank of a member, from the highest score'),
  sortedSet('zcount', 4, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('2.0.0', cost.log, 'key min<double> max<double>', 'Counts the members in a range of scores'),
  sortedSet('zlexcount', 4, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('2.8.9', cost.log, 'key min max', 'Counts the members in a range of names'),
  sortedSet('zrange', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(['6.2.0', 'Takes REV, BYSCORE, BYLEX and LIMIT'])
    .docs('1.2.0', cost.elements, zrangeUsage, 'Returns a range of members'),
  sortedSet('zrangestore', -5, 'write denyoom', 'store')
    .keys(oneKey, 'OW update')
    .keys(secondKey, 'RO access')
    .docs(
      '6.2.0',
      cost.elements,
      'dst<key> src<key> min max [sortby(BYSCORE|BYLEX)] [REV] [LIMIT offset_count(offset count)]',
      'Stores the result of ZRANGE',
    ),
  sortedSet('zrevrange', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .with({ successor: ['6.2.0', '`ZRANGE REV`'] })
    .docs('1.2.0', cost.elements, 'key start stop<integer> [WITHSCORES]', 'Returns a range of ranks, in reverse'),
  sortedSet('zrangebyscore', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(['2.0.0', 'Takes WITHSCORES'])
    .with({ successor: ['6.2.0', '`ZRANGE BYSCORE`'] })
    .docs(
      '1.0.5',
      cost.elements,
      'key min<double> max<double> [WITHSCORES@2.0.0] [LIMIT offset_count(offset count)]',
      'Returns a range of scores',
    ),
  sortedSet('zrevrangebyscore', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(['2.1.6', 'Takes exclusive bounds'])
    .with({ successor: ['6.2.0', '`ZRANGE BYSCORE REV`'] })
    .docs(
      '2.2.0',
      cost.elements,
      'key max<double> min<double> [WITHSCORES] [LIMIT offset_count(offset count)]',
      'Returns a range of scores, in reverse',
    ),
  sortedSet('zrangebylex', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .with({ successor: ['6.2.0', '`ZRANGE BYLEX`'] })
    .docs('2.8.9', cost.elements, 'key min max [LIMIT offset_count(offset count)]', 'Returns a range of names'),
  sortedSet('zrevrangebylex', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .with({ successor: ['6.2.0', '`ZRANGE BYLEX REV`'] })
    .docs(
      '2.8.9',
      cost.elements,
      'key max min [LIMIT offset_count(offset count)]',
      'Returns a range of names, in reverse',
    ),
  sortedSet('zremrangebyrank', 4, 'write', 'write')
    .keys(oneKey, 'RW delete')
    .docs('2.0.0', cost.elements, 'key start stop<integer>', 'Removes a range of ranks'),
  sortedSet('zremrangebyscore', 4, 'write', 'write')
    .keys(oneKey, 'RW delete')
    .docs('1.2.0', cost.elements, 'key min<double> max<double>', 'Removes a range of scores'),
  sortedSet('zremrangebylex', 4, 'write', 'write')
    .keys(oneKey, 'RW delete')
    .docs('2.8.9', cost.elements, 'key min max', 'Removes a range of names'),
  sortedSet('zrandmember', -2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .docs('6.2.0', cost.elements, 'key [options(count [WITHSCORES])]', 'Returns random members'),
  sortedSet('zscan', -3, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .docs(
      '2.8.0',
      cost.elements,
      'key cursor [MATCH pattern] [COUNT count]',
      'Returns some members, and where to go on',
    ),
  sortedSet('zpopmin', -2, 'write fast', 'update')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .docs('5.0.0', cost.elements, 'key [count]', 'Removes and answers the members with the lowest scores'),
  sortedSet('zpopmax', -2, 'write fast', 'update')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .docs('5.0.0', cost.elements, 'key [count]', 'Removes and answers the members with the highest scores'),
  sortedSet('zmpop', -4, 'write movablekeys', 'update')
    .with({ reserve: 'consumers' })
    .keys(countedKeys(1), 'RW access delete')
    .docs(
      '7.0.0',
      cost.elements,
      'numkeys key... where(MIN|MAX) [COUNT count]',
      'Pops from the first sorted set that has members',
    ),
  sortedSet('bzpopmin', -3, 'write noscript blocking fast', 'update')
    .with({ forScripts: true })
    .keys(keyRange(1, -2), 'RW access delete')
    .history(['6.0.0', 'Takes fractions of a second'])
    .docs('5.0.0', cost.keys, 'key... timeout<double>', 'As ZPOPMIN, but waits for a member'),
  sortedSet('bzpopmax', -3, 'write noscript blocking fast', 'update')
    .with({ forScripts: true })
    .keys(keyRange(1, -2), 'RW access delete')
    .history(['6.0.0', 'Takes fractions of a second'])
    .docs('5.0.0', cost.keys, 'key... timeout<double>', 'As ZPOPMAX, but waits for a member'),
  sortedSet('bzmpop', -5, 'write blocking movablekeys', 'update')
    .keys(countedKeys(2), 'RW access delete')
    .docs(
      '7.0.0',
      cost.elements,
      'timeout<double> numkeys key... where(MIN|MAX) [COUNT count]',
      'As ZMPOP, but waits for a member',
    ),
  sortedSet('zunion', -3, 'readonly movablekeys', 'read')
    .keys(countedKeys(1), 'RO access')
    .docs(
      '6.2.0',
      cost.elements,
      'numkeys key... [WEIGHTS weight<integer>...] [AGGREGATE aggregate(SUM|MIN|MAX)] [WITHSCORES]',
      'Returns the union of sorted sets',
    ),
  sortedSet('zinter', -3, 'readonly movablekeys', 'read')
    .keys(countedKeys(1), 'RO access')
    .docs(
      '6.2.0',
      cost.elements,
      'numkeys key... [WEIGHTS weight<integer>...] [AGGREGATE aggregate(SUM|MIN|MAX)] [WITHSCORES]',
      'Returns the intersection of sorted sets',
    ),
  sortedSet('zdiff', -3, 'readonly movablekeys', 'read')
    .keys(countedKeys(1), 'RO access')
    .docs(
      '6.2.0',
      cost.elements,
      'numkeys key... [WITHSCORES]',
      'Returns the members that only the first sorted set has',
    ),
  sortedSet('zintercard', -3, 'readonly movablekeys', 'read')
    .keys(countedKeys(1), 'RO access')
    .docs('7.0.0', cost.elements, 'numkeys key... [LIMIT limit<integer>]', 'Counts the members of the intersection'),
  sortedSet('zunionstore', -4, 'write denyoom movablekeys', 'store')
    .keys(oneKey, 'OW update')
    .keys(countedKeys(2), 'RO access')
    .docs(
      '2.0.0',
      cost.elements,
      'destination numkeys key... [WEIGHTS weight<integer>...] [AGGREGATE aggregate(SUM|MIN|MAX)]',
      'Stores the result of ZUNION',
    ),
  sortedSet('zinterstore', -4, 'write denyoom movablekeys', 'store')
    .keys(oneKey, 'OW update')
    .keys(countedKeys(2), 'RO access')
    .docs(
      '2.0.0',
      cost.elements,
      'destination numkeys key... [WEIGHTS weight<integer>...] [AGGREGATE aggregate(SUM|MIN|MAX)]',
      'Stores the result of ZINTER',
    ),
  sortedSet('zdiffstore', -4, 'write denyoom movablekeys', 'store')
    .keys(oneKey, 'OW update')
    .keys(countedKeys(2), 'RO access')
    .docs('6.2.0', cost.elements, 'destination numkeys key...', 'Stores the result of ZDIFF'),
];
