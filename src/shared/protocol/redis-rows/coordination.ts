/** The rows of the commands for revisions, locks and leases. Redis has no such commands. */
import { allKeys, keyRange, oneKey } from '../redis-keys.js';
import { cost, groupOf, varyingOutputTip } from '../redis-row.js';

const generic = groupOf('generic', 'keyspace');

/** The kernel runs these as it does on the line protocol, and replies with the same fields, as a map. */
export const revisionRows = [
  generic('changes', -4, 'readonly noscript blocking no_multi', 'changes')
    .tips(varyingOutputTip)
    .docs(
      '7.0.0',
      'O(N) for N changes of any key after the revision',
      '[NOVALUES] AFTER revision<string> [SKIP n<integer>] [WAIT milliseconds<integer>] [prefix<string>...]',
      'Returns the changes of keys with these prefixes; Redis has no such command',
    ),
  generic('entry', -2, 'readonly noscript no_multi', 'read')
    .keys(allKeys, 'RO access')
    .docs('7.0.0', cost.keys, 'key...', 'Returns values with their revisions and TTLs; Redis has no such command'),
  generic('range', -3, 'readonly noscript no_multi', 'range').docs(
    '7.0.0',
    cost.keys,
    'from<string> to<string> [LIMIT count] [REVERSE] [VALUES] [REVISIONS] [SIZES] [STALE] [FOLLOW prefix<string>]',
    'Lists a page of keys in order; Redis has no such command',
  ),
  generic('atomic', -3, 'write denyoom noscript no_multi', 'atomic').docs(
    '7.0.0',
    cost.keys,
    'clause<string>...',
    'Applies writes if all conditions hold; Redis has no such command',
  ),
];

/** ACQUIRE is not flagged `blocking`, because it writes before it waits. */
export const lockRows = [
  generic('acquire', -4, 'write denyoom noscript no_multi', 'update')
    .keys(oneKey, 'RW access update')
    .with({ reserve: 'locks' })
    .docs(
      '7.0.0',
      cost.fixed,
      'name<key> id<string> ttl<integer> [PERMITS count] [VALUE text<string>] [WAIT milliseconds] [WITHTOKEN]',
      'Takes a lock, or with WAIT a place in its queue; Redis has no such command',
    ),
  generic('lease', -5, 'write denyoom', 'update')
    .keys(oneKey, 'RW access update')
    .docs(
      '7.0.0',
      cost.fixed,
      'key value id<string> ttl<integer> [condition(NX|XX)]',
      'Sets a key that an id owns; Redis has no such command',
    ),
  generic('renew', -4, 'write', 'update')
    .keys(keyRange(3, -1), 'RW access update')
    .docs(
      '7.0.0',
      cost.keys,
      'id<string> ttl<integer> name<key>...',
      'Extends locks and leases of an id; Redis has no such command',
    ),
  generic('release', -3, 'write', 'update')
    .keys(keyRange(2, -1), 'RW access delete')
    .docs('7.0.0', cost.keys, 'id<string> name<key>...', 'Ends locks and leases of an id; Redis has no such command'),
  generic('lockinfo', -2, 'readonly noscript no_multi', 'read')
    .keys(oneKey, 'RO access')
    .docs(
      '7.0.0',
      'O(N) for N listed places',
      'name<key> [COUNT count] [BEFORE id<string>] [DETAILS] [STALE]',
      'Lists the holders and waiters of a lock in order; Redis has no such command',
    ),
  generic('ifheld', -3, 'write denyoom noscript no_multi', 'atomic').docs(
    '7.0.0',
    cost.keys,
    'name<string> id<string> [clause<string>...]',
    'Is short for ATOMIC IFHELD, which applies writes while an id has a lock or a lease; Redis has no such command',
  ),
];
