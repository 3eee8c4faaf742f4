/** The rows of the commands for bits and HyperLogLogs, which are strings. */

import { allKeys, keyRange, oneKey, secondKey } from '../redis-keys.js';
import { cost, groupOf } from '../redis-row.js';

const bitmap = groupOf('bitmap', 'bitmap');
const hyperloglog = groupOf('hyperloglog', 'hyperloglog');

const bitfieldUsage = `key [operation(GET encoding_offset(encoding offset)|write([OVERFLOW wrap_sat_fail(WRAP|SAT|
  FAIL)] write_operation(SET encoding_offset_value(encoding offset value<integer>)|INCRBY
  encoding_offset_increment(encoding offset increment))))...]`;

export const bitRows = [
  bitmap('getbit', 3, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('2.2.0', cost.fixed, 'key offset', 'Returns a bit of a value'),
  bitmap('setbit', 4, 'write denyoom', 'update')
    .keys(oneKey, 'RW access update')
    .docs('2.2.0', cost.fixed, 'key offset value<integer>', 'Sets a bit of a value, and answers the old one'),
  bitmap('bitcount', -2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(['7.0.0', 'Takes BYTE and BIT'])
    .docs('2.6.0', cost.bytes, 'key [index(start end [index_unit(BYTE|BIT)@7.0.0])]', 'Counts the bits that are set'),
  bitmap('bitpos', -3, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(['7.0.0', 'Takes BYTE and BIT'])
    .docs(
      '2.8.7',
      cost.bytes,
      'key bit<integer> [index(start [end_index(end [index_unit(BYTE|BIT)@7.0.0])])]',
      'Finds the first bit that is 0, or 1',
    ),
  bitmap('bitop', -4, 'write denyoom', 'store')
    .keys(secondKey, 'OW update')
    .keys(keyRange(3, -1), 'RO access')
    .docs(
      '2.6.0',
      cost.bytes,
      'operation destkey<key> key...',
      'Stores AND, OR, XOR, NOT, DIFF, DIFF1, ANDOR or ONE of values',
    ),
  bitmap('bitfield', -2, 'write denyoom', 'update')
    .keys(oneKey, 'RW access update variable_flags', 'It only reads if all its operations are GET')
    .docs('3.2.0', cost.bytes, bitfieldUsage, 'Reads and changes integers of any width in a value'),
  bitmap('bitfield_ro', -2, 'readonly fast', 'read')
    .keys(oneKey, 'RO access')
    .docs('6.0.0', cost.bytes, 'key [GET encoding_offset(encoding offset)+]', 'Reads integers of any width in a value'),
  hyperloglog('pfadd', -2, 'write denyoom fast', 'write')
    .keys(oneKey, 'RW insert')
    .docs('2.8.9', cost.elements, 'key [element...]', 'Adds elements to a HyperLogLog'),
  hyperloglog('pfcount', -2, 'readonly', 'read')
    .keys(allKeys, 'RW access', 'Redis may write its cached count')
    .docs('2.8.9', cost.keys, 'key...', 'Estimates the number of distinct elements'),
  hyperloglog('pfmerge', -2, 'write denyoom', 'merge')
    .keys(oneKey, 'RW access insert')
    .keys(keyRange(2, -1), 'RO access')
    .docs('2.8.9', cost.keys, 'destkey<key> sourcekey<key>...', 'Merges HyperLogLogs into the first one'),
];
