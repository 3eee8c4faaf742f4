import { expect, it, onTestFinished } from 'vitest';
import { runLoad } from '../../../src/apps/bench/load.js';
import { root } from '../../support/sources.js';

// The servers are programs beside the built file.
const built: typeof import('../../../src/apps/bench/local-cluster.js') = await import(
  `${root}/dist/apps/bench/local-cluster.js`
);
const load = { pipeline: 1, readRatio: 0, valueSize: 100, keys: 10, seconds: 0.2, warmupSeconds: 0, preload: false };

it('the bare server speaks TLS', async () => {
  const { targets, stop } = await built.startBare(await built.freePorts(1), { tls: true });
  onTestFinished(stop);
  expect(targets[0]!.tls?.ca).toContain('CERTIFICATE');
  const { firstErrors, sent } = await runLoad({ ...load, targets, clients: 1 });
  expect(firstErrors).toEqual([]);
  expect(sent.sets).toBeGreaterThan(0);
});
