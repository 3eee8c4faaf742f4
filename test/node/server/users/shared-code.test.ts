/** Who may change the functions and scripts that other users run. */
import { expect, it } from 'vitest';
import { clusterWithUsers } from './support.js';

const changes = [
  'FUNCTION LOAD REPLACE x',
  'FUNCTION DELETE x',
  'FUNCTION RESTORE x',
  'FUNCTION FLUSH',
  'SCRIPT FLUSH',
];

it('changing shared code needs write access to all keys, or a rule that names the command', async () => {
  const { setRules, pipeline } = await clusterWithUsers();
  const allowed = async (rules: string): Promise<string> => {
    await setRules(rules);
    const results = [];
    for (const protocol of ['resp', 'line'] as const) {
      const replies = await pipeline(protocol, ...changes);
      results.push(replies.map((reply) => Number(!/NOPERM|ERR denied/.test(reply))).join(''));
    }
    const [, queued] = await pipeline('resp', 'MULTI', changes[0]!);
    expect([results[1], queued!.includes('QUEUED')], rules).toEqual([results[0], results[0]![0] === '1']);
    return results[0]!;
  };
  for (const [rules, expected] of [
    ['%R~config/* +@all -@admin', '00000'],
    ['~app:* +@all', '00000'],
    ['%R~* +@all', '00000'],
    ['~app:* +@all +@slow', '00000'],
    ['~app:* +function -function +@slow +@all', '00000'],
    ['~app:* +function -@write +@slow', '00000'],
    ['~* +@all -@write', '00001'],
    ['%W~* +@all', '11111'],
    ['~app:* +@connection +@transaction +function|load', '10000'],
    ['~app:* +@all +function +script|flush', '11111'],
  ] as const)
    expect(await allowed(`+@transaction ${rules}`), rules).toBe(expected);
});
