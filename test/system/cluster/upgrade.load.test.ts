/** Programs of the last release, on nodes that have been upgraded. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Cluster, program, runProgram } from '../../support/cluster.js';
import { buildLastRelease } from '../../support/released.js';

const script = [
  '# a comment\n\nFLUSHALL\nMSET a 1 b 2\r\nHSET\th\tf\tv',
  'SET quoted "x y"\nKEYS *',
  'BEGIN\nINCR a -1\nRPUSH list x\nGET a\nCOMMIT',
  'BEGIN\nSET a 9\nROLLBACK',
  'BEGIN\nSET a 9\nCOMMIT IFVALUE b 0',
  'MULTI\nINCR b\nEXEC\nMULTI\nINCR b\nDISCARD',
  ...Array.from({ length: 200 }, (_, n) => `BEGIN\nINCR a\nSET k${n} ${'x'.repeat(1_000)}\nCOMMIT`),
  'MGET a b\nCOUNT k\nQUIT\nSET a 0',
].join('\n');

it('a piped script without errors gives the same output and exit code as in the last release', async () => {
  const released = await buildLastRelease();
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  const run = (path: string) => runProgram(['cli', cluster.nodes[0]!.address], { input: script, program: path });
  const expected = await run(join(released, 'dist/cli/main.js'));
  expect(expected.code).toBe(0);
  expect(await run(program)).toEqual(expected);
});
