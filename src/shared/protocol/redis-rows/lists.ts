/** The rows of the commands for lists. */
import { countedKeys, keyRange, oneKey, secondKey } from '../redis-keys.js';
import { cost, groupOf } from '../redis-row.js';

const list = groupOf('list', 'list');

export const listRows = [
  list('lpush', -3, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .history(['2.4.0', 'Takes several elements'])
    .docs('1.0.0', cost.elements, 'key element...', 'Adds elements at the head of a list'),
  list('rpush', -3, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .history(['2.4.0', 'Takes several elements'])
    .docs('1.0.0', cost.elements, 'key element...', 'Adds elements at the tail of a list'),
  list('lpushx', -3, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .history(['4.0.0', 'Takes several elements'])
    .docs('2.2.0', cost.elements, 'key element...', 'Adds elements at the head of a list that exists'),
  list('rpushx', -3, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .history(['4.0.0', 'Takes several elements'])
    .docs('2.2.0', cost.elements, 'key element...', 'Adds elements at the tail of a list that exists'),
  list('lpop', -2, 'write fast', 'update')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .history(['6.2.0', 'Takes a count'])
    .docs('1.0.0', cost.elements, 'key [count@6.2.0]', 'Removes and answers the first elements'),
  list('rpop', -2, 'write fast', 'update')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .history(['6.2.0', 'Takes a count'])
    .docs('1.0.0', cost.elements, 'key [count@6.2.0]', 'Removes and answers the last elements'),
  list('lmpop', -4, 'write movablekeys', 'update')
    .with({ reserve: 'consumers' })
    .keys(countedKeys(1), 'RW access delete')
    .docs(
      '7.0.0',
      cost.elements,
      'numkeys key... where(LEFT|RIGHT) [COUNT count]',
      'Pops from the first list that has elements',
    ),
  list('lmove', 5, 'write denyoom', 'move')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .keys(secondKey, 'RW insert')
    .docs(
      '6.2.0',
      cost.log,
      'source destination wherefrom(LEFT|RIGHT) whereto(LEFT|RIGHT)',
      'Moves an element from one list to another',
    ),
  list('rpoplpush', 3, 'write denyoom', 'move')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .keys(secondKey, 'RW insert')
    .with({ successor: ['6.2.0', '`LMOVE RIGHT LEFT`'] })
    .docs('1.2.0', cost.log, 'source destination', 'Moves the last element to the head of another list'),
  list('llen', 2, 'readonly fast', 'read').keys(oneKey, 'RO').docs('1.0.0', cost.fixed, 'key', 'Counts the elements'),
  list('lindex', 3, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .docs('1.0.0', cost.log, 'key index', 'Returns the element at an index'),
  list('lrange', 4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .docs('1.0.0', cost.elements, 'key start stop<integer>', 'Returns a range of elements'),
  list('lpos', -3, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .docs(
      '6.0.6',
      cost.elements,
      'key element [RANK rank<integer>] [COUNT num-matches] [MAXLEN len<integer>]',
      'Returns the indexes of an element',
    ),
  list('lset', 4, 'write denyoom', 'write')
    .keys(oneKey, 'RW update')
    .docs('1.0.0', cost.log, 'key index element', 'Replaces the element at an index'),
  list('linsert', 5, 'write denyoom', 'write')
    .keys(oneKey, 'RW insert')
    .docs('2.2.0', cost.elements, 'key where(BEFORE|AFTER) pivot element', 'Inserts an element beside another'),
  list('lrem', 4, 'write', 'write')
    .with({ reserve: 'consumers' })
    .keys(oneKey, 'RW delete')
    .docs('1.0.0', cost.elements, 'key count element', 'Removes elements that have a value'),
  list('ltrim', 4, 'write', 'write')
    .keys(oneKey, 'RW delete')
    .docs('1.0.0', cost.elements, 'key start stop<integer>', 'Keeps only a range of elements'),
  list('blpop', -3, 'write noscript blocking', 'update')
    .with({ forScripts: true })
    .keys(keyRange(1, -2), 'RW access delete')
    .history(['6.0.0', 'Takes fractions of a second'])
    .docs('2.0.0', cost.keys, 'key... timeout<double>', 'As LPOP, but waits for an element'),
  list('brpop', -3, 'write noscript blocking', 'update')
    .with({ forScripts: true })
    .keys(keyRange(1, -2), 'RW access delete')
    .history(['6.0.0', 'Takes fractions of a second'])
    .docs('2.0.0', cost.keys, 'key... timeout<double>', 'As RPOP, but waits for an element'),
  list('blmpop', -5, 'write blocking movablekeys', 'update')
    .keys(countedKeys(2), 'RW access delete')
    .docs(
      '7.0.0',
      cost.elements,
      'timeout<double> numkeys key... where(LEFT|RIGHT) [COUNT count]',
      'As LMPOP, but waits for an element',
    ),
  list('blmove', 6, 'write denyoom noscript blocking', 'move')
    .with({ forScripts: true, reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .keys(secondKey, 'RW insert')
    .docs(
      '6.2.0',
      cost.log,
      'source destination wherefrom(LEFT|RIGHT) whereto(LEFT|RIGHT) timeout<double>',
      'As LMOVE, but waits for an element',
    ),
  list('brpoplpush', 4, 'write denyoom noscript blocking', 'move')
    .with({ forScripts: true, reserve: 'consumers' })
    .keys(oneKey, 'RW access delete')
    .keys(secondKey, 'RW insert')
    .history(['6.0.0', 'Takes fractions of a second'])
    .with({ successor: ['6.2.0', '`BLMOVE RIGHT LEFT`'] })
    .docs('2.2.0', cost.log, 'source destination timeout<double>', 'As RPOPLPUSH, but waits for an element'),
];
