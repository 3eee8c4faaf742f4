/** What the piped CLI does after an error reply, with and without --bail, against a real node. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { Cluster, runProgram } from '../support/cluster.js';
import type { LineClient } from '../support/line-client.js';

let cluster: Cluster;
let other: LineClient;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  other = await cluster.nodes[0]!.connect();
});
beforeEach(() => other.askAll(['MSET alice 100 bob x']));
afterAll(async () => {
  other.close();
  await cluster.stop();
});

/** Runs a script. `replies` has the first two words of each reply, and `alice` the balance afterwards. */
async function run(input: string, ...flags: string[]) {
  const { code, stdout, stderr } = await runProgram(['cli', cluster.nodes[0]!.address, ...flags], { input });
  const [alice] = await other.askAll(['GET alice']);
  return { code, replies: stdout.match(/^\S+(?: \S+)?/gm), stderr, alice: Number(JSON.parse(alice!)) };
}

const transfer = 'BEGIN\nINCR alice -10\nINCR bob 10\n';

describe('without --bail', () => {
  it('rolls back at COMMIT after an error, names the command, and goes on', async () => {
    const script = `${transfer}COMMIT\nINCR bob\nBEGIN\nINCR alice\nCOMMIT\n`;
    const { code, stdout, stderr } = await runProgram(['cli', cluster.nodes[0]!.address], { input: script });
    expect([code, stderr]).toEqual([1, '']);
    const [, , , commit, , ...next] = stdout.split('\n');
    expect(commit).toBe('ERR aborted COMMIT rolled the transaction back, because this command failed: INCR bob 10');
    expect(next).toEqual(['OK', '(integer) 101', 'OK', '']);
  });

  it.each([
    ['a COMMIT that is read long after the error', `${transfer}${`SET c ${'x'.repeat(200)}\n`.repeat(10_000)}COMMIT\n`],
    ['a COMMIT with a condition', `${transfer}COMMIT IFVALUE bob x\n`],
    ['a usage error', 'BEGIN\nINCR alice -10\nINCR bob 1 0\nCOMMIT\n'],
    ['a refused subscription', 'BEGIN\nINCR alice -10\nSUBSCRIBE news\nCOMMIT\n'],
    ['a line that is too long', `BEGIN\nINCR alice -10\nSET a ${'x'.repeat(9_000_000)}\nCOMMIT\n`],
  ])('commits nothing of a transaction with %s', async (_, script) => {
    const { code, replies, alice } = await run(script);
    expect([code, replies!.at(-1), alice]).toEqual([1, 'ERR aborted', 100]);
  });

  it('ends at a mistyped command, and rolls its transaction back', async () => {
    expect(await run('BEGIN\nINCR alice -10\nINRC bob 10\nCOMMIT\n')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/in line 3, .*; the transaction was rolled back\n$/),
      alice: 100,
    });
  });
});

describe('with --bail', () => {
  it.each(['\n', '\r'])('rolls back at the first error and names its line, with the line ending %j', async (end) => {
    expect(await run(`# transfer\n${transfer}COMMIT\nSET alice 0\n`.replaceAll('\n', end), '--bail')).toEqual({
      code: 1,
      replies: ['OK', '(integer) 90', 'ERR not-an-integer'],
      stderr: 'distributed: stopped at the error in line 4; the transaction was rolled back\n',
      alice: 100,
    });
  });

  it.each([
    ['a failed write', 'INCR bob'],
    ['a refused subscription', 'SUBSCRIBE'],
    ['a line that is too long', `SET a ${'x'.repeat(9_000_000)}`],
  ])('keeps earlier writes and sends nothing after %s', async (_, line) => {
    expect(await run(`INCR alice\n${line}\nSET alice 0\n`, '--bail')).toMatchObject({
      code: 1,
      stderr: 'distributed: stopped at the error in line 2\n',
      alice: 101,
    });
  });

  it('runs a script of many chunks to its unterminated last line', async () => {
    const script = `BEGIN\n${`INCR alice\n#${'-'.repeat(2_000)}\n`.repeat(200)}COMMIT`;
    expect(await run(script, '--bail')).toMatchObject({ code: 0, stderr: '', alice: 300 });
  });

  it.each(['', 'QUIT\nCOMMIT\n'])('fails if an open transaction is followed by %j', async (rest) => {
    expect(await run(`BEGIN\nINCR alice\n${rest}`, '--bail')).toMatchObject({ code: 1, alice: 100 });
  });
});
