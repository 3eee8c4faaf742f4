/** The rows of the commands for sets. */
import { allKeys, countedKeys, keyRange, oneKey, secondKey } from '../redis-keys.js';
import { cost, groupOf, unorderedOutputTip, varyingOutputTip } from '../redis-row.js';

const set = groupOf('set', 'set');

export const setRows = [
  set('sadd', -3, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .history(['2.4.0', 'Takes several members'])
    .docs('1.0.0', cost.elements, 'key member...', 'Adds members to a set'),
  set('srem', -3, 'write fast', 'write')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW delete')
    .history(['2.4.0', 'Takes several members'])
    .docs('1.0.0', cost.elements, 'key member...', 'Removes members'),
  set('spop', -2, 'write fast', 'update')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .tips(varyingOutputTip)
    .history(['3.2.0', 'Takes a count'])
    .docs('1.0.0', cost.elements, 'key [count@3.2.0]', 'Removes and answers random members'),
  set('smove', 4, 'write fast', 'move')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .keys(secondKey, 'RW insert')
    .docs('1.0.0', cost.log, 'source destination member', 'Moves a member from one set to another'),
  set('scard', 2, 'readonly fast', 'read').keys(oneKey, 'RO').docs('1.0.0', cost.fixed, 'key', 'Counts the members'),
  set('sismember', 3, 'readonly fast', 'read')
    .keys(oneKey, 'RO')
    .docs('1.0.0', cost.log, 'key member', 'Returns whether a set has a member'),
  set('smismember', -3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('6.2.0', cost.elements, 'key member...', 'Returns which of the members a set has'),
  set('smembers', 2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(unorderedOutputTip)
    .docs('1.0.0', cost.elements, 'key', 'Returns all members'),
  set('srandmember', -2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .history(['2.6.0', 'Takes a count'])
    .docs('1.0.0', cost.elements, 'key [count@2.6.0]', 'Returns random members'),
  set('sscan', -3, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .tips(varyingOutputTip)
    .docs(
      '2.8.0',
      cost.elements,
      'key cursor [MATCH pattern] [COUNT count]',
      'Returns some members, and where to go on',
    ),
  set('sunion', -2, 'readonly', 'read')
    .keys(allKeys, 'RO access')
    .tips(unorderedOutputTip)
    .docs('1.0.0', cost.elements, 'key...', 'Returns the union of sets'),
  set('sinter', -2, 'readonly', 'read')
    .keys(allKeys, 'RO access')
    .tips(unorderedOutputTip)
    .docs('1.0.0', cost.elements, 'key...', 'Returns the intersection of sets'),
  set('sdiff', -2, 'readonly', 'read')
    .keys(allKeys, 'RO access')
    .tips(unorderedOutputTip)
    .docs('1.0.0', cost.elements, 'key...', 'Returns the members that only the first set has'),
  set('sintercard', -3, 'readonly movablekeys', 'read')
    .keys(countedKeys(1), 'RO access')
    .docs('7.0.0', cost.elements, 'numkeys key... [LIMIT limit<integer>]', 'Counts the members of the intersection'),
  set('sunionstore', -3, 'write denyoom', 'store')
    .keys(oneKey, 'OW update')
    .keys(keyRange(2, -1), 'RO access')
    .docs('1.0.0', cost.elements, 'destination key...', 'Stores the result of SUNION'),
  set('sinterstore', -3, 'write denyoom', 'store')
    .keys(oneKey, 'RW update')
    .keys(keyRange(2, -1), 'RO access')
    .docs('1.0.0', cost.elements, 'destination key...', 'Stores the result of SINTER'),
  set('sdiffstore', -3, 'write denyoom', 'store')
    .keys(oneKey, 'OW update')
    .keys(keyRange(2, -1), 'RO access')
    .docs('1.0.0', cost.elements, 'destination key...', 'Stores the result of SDIFF'),
];
