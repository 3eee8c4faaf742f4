/** What 1,000 simultaneous logins cost. Their duration depends on the processor, so the targets are relative. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { median } from '../../../src/apps/bench/statistics.js';
import {
  disconnectAll,
  passwordOf,
  reconnect,
  reconnectElsewhere,
  tokenOf,
  useCluster,
} from '../cluster/login-storm.js';
import { report } from './measure.js';

useCluster({ nodeArgs: ['--import', new URL('scrypt-probe.mjs', import.meta.url).href], ipc: true });

it('1,000 clients of 20 users reconnect with TLS', async () => {
  const { replies, node } = await reconnect(passwordOf, 1_000);
  expect(replies).toEqual(['OK\n']);
  node.run!.child.send('count');
  const [checks] = await once(node.run!.child, 'message');
  // Each user needs one check. The 100 connections that guess passwords may add fewer than half as many.
  expect(checks).toBeGreaterThanOrEqual(20);
  report('password checks until 1,000 clients of 20 users have reconnected', checks, 30);
});

it('1,000 clients with tokens of their own reconnect with TLS', async () => {
  const bare = fork(new URL('bare-tls-server.mjs', import.meta.url), { execArgv: [] });
  onTestFinished(() => void bare.kill());
  const [port] = await once(bare, 'message');
  const bareMs: number[] = [];
  const nodeMs: number[] = [];
  // A single round is too noisy, so the figure is a median.
  for (let round = 0; round < 7; round++) {
    const ofBare = await reconnectElsewhere(port);
    const ofNode = await reconnect(tokenOf, 1_000);
    expect([ofBare.replies, ofNode.replies]).toEqual([['OK\n'], ['OK\n']]);
    bareMs.push(ofBare.ms);
    nodeMs.push(ofNode.ms);
    disconnectAll();
  }
  report('1,000 clients with tokens reconnect, relative to a bare TLS server', median(nodeMs) / median(bareMs), 1.5);
});
