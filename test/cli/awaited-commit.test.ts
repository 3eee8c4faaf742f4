/** Which senders on a pipe may commit after an error: only those that have awaited every reply. */
import { describe, expect, it } from 'vitest';
import { fakeNode, ScriptRun } from './script-run.js';

describe('COMMIT after an error', () => {
  it.each([
    ['each line', ['BEGIN', 'SET a 1', 'HSET', 'COMMIT'], true],
    ['each line of the transaction', ['PING\nPING', 'BEGIN', 'SET a 1', 'HSET', 'COMMIT\nPING'], true],
    ['only the lines after BEGIN', ['PING\nBEGIN', 'SET a 1', 'HSET', 'COMMIT'], false],
    ['only the error', ['BEGIN\nSET a 1', 'HSET', 'COMMIT'], false],
    ['all but an error of the node', ['BEGIN', 'SET a 1', 'HSET\nCOMMIT'], false],
    ['all but an error of the CLI', ['BEGIN', 'SET a 1', 'REPLIES RAW\nCOMMIT'], false],
  ])('of a sender that awaits %s', async (_, chunks, commits) => {
    const { node, map } = await fakeNode();
    const run = new ScriptRun(node);
    for (const chunk of chunks) await run.write(`${chunk}\n`, run.replies.length + chunk.split('\n').length);
    expect(await run.end()).toBe(1);
    expect(map.has('a')).toBe(commits);
    expect(run.replies.includes('ERR aborted')).toBe(!commits);
    expect(run.stderr.includes('COMMIT committed a transaction in which a command had failed')).toBe(commits);
  });
});
