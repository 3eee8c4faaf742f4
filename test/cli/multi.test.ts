/** MULTI, EXEC and DISCARD in the piped CLI. */
import { describe, expect, it, onTestFinished } from 'vitest';
import { resolveAlias } from '../../src/cli/shell/multi.js';
import { FakeNode } from './fake-node.js';
import { fakeNode, ScriptRun } from './script-run.js';

describe('MULTI in the CLI', () => {
  it('commits on EXEC, rolls back on DISCARD, and explains MULTI only once', async () => {
    const { node, map } = await fakeNode();
    const run = new ScriptRun(node);
    expect(await run.end('MULTI\nSET a 1\nDISCARD\n  multi\nSET b 2\nGET b\n"Exec"\n')).toBe(0);
    expect(run.replies).toEqual(['OK', 'OK', 'OK', 'OK', 'OK', '"2"', 'OK']);
    expect([...map]).toEqual([['b', '2']]);
    expect(run.stderr.match(/MULTI is sent as BEGIN/g)).toHaveLength(1);
  });

  it.each([
    ['the node refuses', 'HSET', 'ERR syntax'],
    ['the CLI refuses', 'REPLIES RAW', 'ERR unsupported'],
    ['the session refuses', 'SEQ 1 SET c 1', 'ERR session'],
  ])('rolls back at EXEC after a command that %s, and commits the next transaction', async (_, line, refusal) => {
    const { node, map } = await fakeNode();
    const run = new ScriptRun(node);
    expect(await run.end(`MULTI\nSET a 1\n${line}\nEXEC\nMULTI\nSET b 2\nEXEC\n`)).toBe(1);
    expect(run.replies).toEqual(['OK', 'OK', refusal, 'ERR aborted', 'OK', 'OK', 'OK']);
    expect([...map]).toEqual([['b', '2']]);
  });

  it('recognizes only complete command names, even before CR LF', () => {
    const sent = ['exec\r', 'MULTIPLY', 'GET multi'].map((line) => resolveAlias(Buffer.from(line))?.line.toString());
    expect(sent).toEqual(['COMMIT\r', undefined, undefined]);
  });

  it('an error does not abort the transaction if it precedes MULTI', async () => {
    const { node, map } = await fakeNode();
    await new ScriptRun(node).end('HSET\nMULTI\nSET a 1\nEXEC\n');
    expect([...map.keys()]).toEqual(['a']);
  });

  it.each(['MULTI', 'MULTI now'])('sends no write after a refused %s', async (multi) => {
    const { node, map } = await fakeNode();
    node.script = (line) => (line.startsWith('BEGIN') ? 'ERR syntax refused' : undefined);
    const run = new ScriptRun(node);
    expect(await run.end(`${multi}\nSET a 1\nEXEC\nSET b 2\n`)).toBe(1);
    expect(run.replies).toEqual(['ERR syntax', 'ERR aborted', 'ERR aborted', 'OK']);
    expect([...map.keys()]).toEqual(['b']);
  });

  it.each([
    ['before EXEC', 'SET a', 'die', ['OK', 'ERR aborted', 'ERR aborted'], []],
    ['after EXEC has committed', 'COMMIT', 'late', ['OK', 'OK', 'OK'], ['a']],
  ] as const)('reports the outcome if the node dies %s', async (_, text, fault, replies, keys) => {
    const map = new Map<string, string>();
    const state = { map, sessions: new Map() };
    const nodes = [await new FakeNode(state).start(), await new FakeNode(state).start()] as const;
    for (const node of nodes) onTestFinished(() => node.kill());
    nodes[0].members = nodes;
    nodes[0].script = (line) => (line.includes(text) ? fault : undefined);
    const run = new ScriptRun(nodes[0]);
    await run.end('MULTI\nSET a 1\nEXEC\n');
    expect([run.replies, [...map.keys()]]).toEqual([replies, keys]);
  });
});
