/** The rows of the commands on history. Redis has no such commands. Both check the access to keys when they run. */
import { groupOf, varyingOutputTip } from '../redis-row.js';

const generic = groupOf('generic', 'keyspace');

export const historyRows = [
  generic('history', -2, 'readonly noscript no_multi', 'find')
    .with({ showsTime: true })
    .tips(varyingOutputTip)
    .docs(
      '7.0.0',
      'O(N) for N returned changes or keys',
      'verb(LIST|KEY|RANGE|CHANGES|DIFF|PLAN|DATE|WHEN|LEASED) [argument<string>...]',
      'Reads the versions of keys under a declared prefix; Redis has no such command',
    ),
  generic('revert', -4, 'write noscript no_multi', 'revert').docs(
    '7.0.0',
    'O(N) for N keys that have a history',
    'from<string> to<string> revision<integer> [IFUNCHANGED revision<integer>] [TIME ms<integer>] [SKIPUNKEPT] [DROPINDEXES names<string>]',
    'Makes keys what they were at a revision; Redis has no such command',
  ),
];
