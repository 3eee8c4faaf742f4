import { describe, expect, it, onTestFinished } from 'vitest';
import { intendedKindOf } from '../../src/cli/shell/transaction.js';
import { PseudoTerminal } from './pseudo-terminal.js';
import { fakeNode, ScriptRun } from './script-run.js';

/** A node that refuses the first line with BEGIN. */
async function refusing(reply = 'ERR no-leader none'): ReturnType<typeof fakeNode> {
  const fake = await fakeNode();
  fake.node.script = (line) => {
    if (!line.startsWith('BEGIN')) return undefined;
    fake.node.script = () => undefined;
    return reply;
  };
  return fake;
}

describe('a script whose BEGIN is refused', () => {
  it.each([
    ['BEGIN', 'ERR no-leader', 'COMMIT'],
    ['BEGIN', 'ERR no-leader', 'ROLLBACK'],
    ['BEGIN TRANSACTION', 'ERR syntax', 'COMMIT'],
  ])('runs no command of the transaction: %s, %s, %s', async (begin, refusal, end) => {
    const { node, map } = await refusing(`${refusal} why`);
    const run = new ScriptRun(node);
    await run.write(`${begin}\nSET a 1\n`, 2);
    expect(await run.end(`GET a\nPING\nSET b 2\n${end}\nSET c 3\n`)).toBe(1);
    const aborted = 'ERR aborted';
    expect(run.replies).toEqual([refusal, aborted, aborted, 'PONG', aborted, end === 'COMMIT' ? aborted : 'OK', 'OK']);
    expect([...map.keys()]).toEqual(['c']);
  });

  it('starts a new transaction at the next BEGIN', async () => {
    const { node, map } = await refusing();
    await new ScriptRun(node).end('BEGIN\nSET a 1\nBEGIN\nSET b 2\nCOMMIT\n');
    expect([...map.keys()]).toEqual(['b']);
  });

  it.each(['BEGIN;', 'BEGN', 'MULTI;', 'START TRANSACTION;'])('ends at %s', async (begin) => {
    const { node, map } = await fakeNode();
    const run = new ScriptRun(node);
    expect(await run.end(`${begin}\nSET a 1\nROLLBACK\nSET b 2\n`)).toBe(1);
    expect([run.replies, map.size]).toEqual([['ERR syntax'], 0]);
  });

  it('a nested BEGIN fails the open transaction', async () => {
    const { node, map } = await fakeNode();
    await new ScriptRun(node).end('BEGIN\nSET a 1\nBEGIN\nSET b 2\nCOMMIT\n');
    expect(map.size).toBe(0);
  });

  it('runs no command of the transaction, even if it has waited for the refusal', async () => {
    const { node, map } = await refusing();
    const run = new ScriptRun(node);
    await run.write('BEGIN\n', 1);
    await run.end('SET a 1\nROLLBACK\nSET b 2\n');
    expect(run.replies).toEqual(['ERR no-leader', 'ERR aborted', 'OK', 'OK']);
    expect([...map.keys()]).toEqual(['b']);
  });
});

it.each([
  ...['BEGN', 'bgein', 'MUTLI', 'START TRANSACTION;'].map((line) => [line, true] as const),
  ...['STATS', 'LOGIN', 'LOGIN ada', 'start node 4', 'start', 'TX', 'SETT a 1'].map((line) => [line, false] as const),
])('whether %s counts as a mistyped BEGIN: %s', (line, isBegin) => {
  expect(intendedKindOf(Buffer.from(line)) === 'begin').toBe(isBegin);
});

it('at the prompt, commands after a refused BEGIN do not run until ROLLBACK', async () => {
  const { node, map } = await fakeNode();
  node.script = (line) => (line === 'BEGIN' ? 'ERR denied no' : undefined);
  const terminal = new PseudoTerminal(['cli', node.address], { DISTRIBUTED_HISTORY: '' });
  onTestFinished(() => terminal.kill());
  await terminal.shows('>');
  terminal.type('BEGIN\r');
  await terminal.shows('ERR denied no\n(failed)>');
  terminal.type('SET a 1\rROLLBACK\r');
  await terminal.shows('OK\n>');
  terminal.type('SET b 2\r');
  await terminal.shows('SET b 2\nOK\n>');
  expect([...map.keys()]).toEqual(['b']);
});
