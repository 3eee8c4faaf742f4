import { describe, expect, it } from 'vitest';
import { adviceFor } from '../../src/cli/shell/advice.js';
import { runProgram } from '../support/cluster.js';

describe('an unknown command', () => {
  it.each([
    ['hgetal h', 'did you mean HGETALL?'],
    ['INRC a', 'did you mean INCR?'],
    ['SUBSCIRBE news', 'did you mean SUBSCRIBE?'],
    ['START TRANSACTION', 'did you mean BEGIN?'],
    ['commit;', 'did you mean COMMIT? A command ends without a semicolon'],
    ['frobnicate', undefined],
    ['x', undefined],
  ])('at the prompt, %s gets the advice %s', (line, advice) => {
    expect(adviceFor(line, 'ERR syntax unknown command')).toBe(advice);
  });

  it.each([
    ['stauts', 'status'],
    ['help bakup', 'backup'],
    ['cluster remvoe', 'remove'],
  ])('distributed %s suggests %s', async (args, nearest) => {
    const { code, stderr } = await runProgram(args.split(' '));
    expect([code, stderr.toLowerCase()]).toEqual([2, expect.stringContaining(`did you mean ${nearest}?`)]);
  });
});
