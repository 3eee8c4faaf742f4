import { describe, expect, it } from 'vitest';
import { until } from '../support/cluster.js';
import { fakeNode, ScriptRun } from './script-run.js';

describe('a script that ends in a transaction', () => {
  it.each(['before', 'after'])('exits with 1 on QUIT if the input ends %s its reply', async (when) => {
    const run = new ScriptRun((await fakeNode()).node);
    run.input.write('BEGIN\nSET a 1\nQUIT\n');
    if (when === 'before') run.input.end();
    expect(await run.code).toBe(1);
    expect(run.stderr).toMatch(/^distributed: QUIT came in a transaction: it was rolled back.*\n$/);
  });

  it('exits with 1 without QUIT, even if the connection was lost meanwhile', async () => {
    const [{ node }, { node: other }] = [await fakeNode(), await fakeNode()];
    node.members = [node, other];
    const run = new ScriptRun(node);
    await run.write('BEGIN\nSET a 1\n', 2);
    node.kill();
    await until('the CLI has another node', 10_000, () => run.stderr.includes('connected to'));
    expect(await run.end()).toBe(1);
  });
});
