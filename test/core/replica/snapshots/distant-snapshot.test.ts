import { expect, it } from 'vitest';
import { calm } from '../../../../src/testing/sim/network.js';
import { started, told } from '../../../support/snapshots.js';

const MIB = 1024 ** 2;

it.each([
  { megabytes: 40, bytesPerMs: 125_000, maxMs: 3_000 },
  { megabytes: 8, bytesPerMs: 1_250, maxMs: 8_000 },
])('a snapshot crosses a round trip of 150 ms in time: %j', async ({ megabytes, bytesPerMs, maxMs }) => {
  const cluster = await started('distant', ['wasm', 'wasm', 'wasm'], {
    snapshotLogBytes: megabytes * MIB,
    segmentBytes: MIB,
    electionMs: [1_500, 2_000],
  });
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  await cluster.sleep(2_000);
  cluster.kill(follower);
  for (let at = 0; at < 1.2 * megabytes; at++)
    expect(await cluster.ask(leader, `SET k${at % megabytes} ${'v'.repeat(1_000_000)}`)).toBe('OK');
  await cluster.sleep(5_000);
  const link = { ...calm, delayMs: [75, 75] as const, bytesPerMs, windowBytes: 6 * MIB };
  cluster.world.network.between(leader.host, follower.host, link);
  cluster.world.network.between(follower.host, leader.host, link);
  cluster.restart(follower);
  await cluster.until(() => told(follower, 'gets the snapshot').length > 0);
  const beganMs = cluster.now;
  await cluster.until(() => told(follower, 'snapshot').length > 1);
  expect(cluster.now - beganMs).toBeLessThan(maxMs);
});
