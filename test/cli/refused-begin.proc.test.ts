import { closeSync, openSync, writeSync } from 'node:fs';
import { devNull } from 'node:os';
import { Writable } from 'node:stream';
import { describe, expect, it, onTestFinished } from 'vitest';
import { resemblesBegin } from '../../src/cli/shell/transaction.js';
import { until } from '../support/cluster.js';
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
    expect(run.replies).toEqual([refusal, aborted, aborted, 'PONG', aborted, 'ERR no-transaction', 'OK']);
    expect([...map.keys()]).toEqual(['c']);
  });

  it('starts a new transaction at the next BEGIN', async () => {
    const { node, map } = await refusing();
    await new ScriptRun(node).end('BEGIN\nSET a 1\nBEGIN\nSET b 2\nCOMMIT\n');
    expect([...map.keys()]).toEqual(['b']);
  });

  it.each(['BEGIN;', 'BEGN', 'MULTI;', "'BEGIN'", 'START TRANSACTION;'])('ends at %s', async (begin) => {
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

  it('runs no command of the transaction if only part of the next line has arrived', async () => {
    const { node, map } = await refusing();
    const run = new ScriptRun(node);
    await run.write('BEGIN\nSE', 1);
    await run.end('T a 1\nROLLBACK\n');
    expect(map.size).toBe(0);
  });

  it('runs no later command of the transaction if no program reads the replies', async () => {
    const { node, map } = await refusing();
    const fd = openSync(devNull, 'w');
    onTestFinished(() => closeSync(fd));
    let written = 0;
    const output = new Writable({
      write(chunk: Buffer, _encoding, done) {
        written += writeSync(fd, chunk);
        done();
      },
    });
    const run = new ScriptRun(node, { output: Object.assign(output, { fd }) });
    run.input.write('BEGIN\n');
    await until('BEGIN is refused', 10_000, () => written > 0);
    await run.end('SET a 1\nROLLBACK\n');
    expect(map.size).toBe(0);
  });
});

it.each([
  ...['BEGN', 'bgein', 'BEG', 'MUTLI', 'START TRANSACTION;', 'strat transaction', 'TXN'].map(
    (line) => [line, true] as const,
  ),
  ...['STATS', 'LOGIN ada', 'SETT a 1'].map((line) => [line, false] as const),
])('whether %s counts as a mistyped BEGIN: %s', (line, isBegin) => {
  expect(resemblesBegin(Buffer.from(line))).toBe(isBegin);
});

describe('a client that waits for the reply to a refused BEGIN', () => {
  it('may continue without a transaction', async () => {
    const { node } = await refusing();
    const run = new ScriptRun(node);
    await run.write('BEGIN\n', 1);
    await run.end('SET a 1\n');
    expect(run.replies).toEqual(['ERR no-leader', 'OK']);
  });

  it('at the prompt, typed commands still run, but a pasted transaction does not', async () => {
    const { node, map } = await fakeNode();
    node.script = (line) => (line === 'BEGIN' ? 'ERR denied no' : undefined);
    const terminal = new PseudoTerminal(['cli', node.address], { DISTRIBUTED_HISTORY: '' });
    onTestFinished(() => terminal.kill());
    await terminal.shows('>');
    terminal.type('BEGIN\r');
    await terminal.shows('ERR denied no\n>');
    terminal.type('SET a 1\rBEGIN\rSET b 2\rCOMMIT\r');
    await terminal.shows('COMMIT without BEGIN\n>');
    expect([...map.keys()]).toEqual(['a']);
  });
});
