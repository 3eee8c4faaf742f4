/** Requests over HTTP to a node without a majority. */
import { expect, it, onTestFinished } from 'vitest';
import { Cluster, freePort } from '../../support/cluster.js';
import { call } from './support.js';

it('a long pipeline fails after a single request timeout, instead of timing out once per batch', async () => {
  const restPort = await freePort();
  const args = ['--rest-port', `${restPort}`, '--request-timeout', '500ms'];
  const cluster = await Cluster.start({ idle: true, args });
  onTestFinished(() => cluster.stop());
  await cluster.node(1).start();
  const url = `http://127.0.0.1:${restPort}`;
  const pipeline = (command: string[]) => call(`${url}/pipeline`, Array(2_000).fill(command));
  const failures = Array(2_000).fill({ error: expect.stringMatching(/^CLUSTERDOWN .* nothing was done$/) });
  expect(await pipeline(['INCR', 'n'])).toEqual({ status: 200, body: failures });
  expect(await pipeline(['GET', 'n'])).toEqual({ status: 200, body: failures });
  // The node has seen only the first batch of each.
  expect((await call(url, ['INFO', 'errorstats'])).body.result).toContain('errorstat_CLUSTERDOWN:count=1024\r');
});
