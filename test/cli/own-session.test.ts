import { describe, expect, it } from 'vitest';
import { fakeNode, ScriptRun } from './script-run.js';

describe('a SEQ command typed by the user', () => {
  it.each([
    ['a mistyped SESSION', 'SESSION abc\n', ['ERR syntax']],
    ['a SESSION in a transaction', 'BEGIN\nSESSION\nROLLBACK\n', ['OK', 'ERR in-transaction', 'OK']],
  ])('does not run in the session of the CLI after %s', async (_, lines, replies) => {
    const { node } = await fakeNode();
    node.script = (line) => (line === 'SESSION abc' ? 'ERR syntax no number' : undefined);
    const run = new ScriptRun(node);
    const sequenced = 'SEQ 1 FROM 1 INCR n\n';
    await run.end(`SET a 1\n${lines}${sequenced}SESSION\n${sequenced}`);
    expect(run.replies).toEqual(['OK', ...replies, 'ERR session', '(integer) 101', '(integer) 1']);
  });
});
