import { expect, it } from 'vitest';
import { fakeNode, ScriptRun } from './script-run.js';

it('the CLI refuses REPLIES RAW locally, and keeps the replies in order', async () => {
  const { node } = await fakeNode();
  node.script = (line) => (/^replies/i.test(line) ? 'OK' : undefined);
  const run = new ScriptRun(node);
  expect(await run.end('PING\nreplies "raw"\nREPLIES JSON\n')).toBe(1);
  expect(run.replies).toEqual(['PONG', 'ERR unsupported', 'OK']);
});
