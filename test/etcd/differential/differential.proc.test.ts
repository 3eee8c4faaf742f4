/** One short sequence for the gate. differential.long.test.ts has the others. */
import { it, onTestFinished } from 'vitest';
import { Pair } from './pair.js';
import { runSequence } from './sequence.js';

it('answers a random sequence as etcd 3.5 does', async () => {
  const pair = await Pair.start();
  onTestFinished(() => pair.stop());
  await runSequence(pair, 0, 600);
});
