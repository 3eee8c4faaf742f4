/** Commands over HTTP with real programs: the guide, Upstash's client, Chromium, and nodes with TLS and limits. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { chromium } from 'playwright-core';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { startNode } from '../../../src/node/embed/embed.js';
import { startTestServer } from '../../../src/testing/test-server/test-server.js';
import { caBelow, certificateOf, filesOf, issuer } from '../../support/certificates.js';
import { freePort, Program, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import { addGuideUser } from '../../support/guide-user.js';
import { assertPackages } from '../../support/packages.js';
import { read, root } from '../../support/sources.js';
import { run } from '../../testing/test-server/support.js';
import { call, failure, open, result } from './support.js';

const cwd = join(root, 'test/redis');
beforeAll(() => assertPackages('test/redis'));

async function started() {
  const server = await startTestServer({ rest: true });
  onTestFinished(server.stop);
  return server;
}

it('the examples of the HTTP guide run as written', async () => {
  const { restUrl, url } = await started();
  const { DISTRIBUTED_TOKEN: restToken } = await addGuideUser('http', url);
  const env = { PATH: process.env.PATH, UPSTASH_REDIS_REST_URL: restUrl, UPSTASH_REDIS_REST_TOKEN: restToken };
  const [shell, program] = read('docs/guides/http.md').match(/(?<=```(sh|js)\n).*?(?=```)/gs)!;
  expect((await run('sh', ['-ec', shell], { env })).stdout).toBe(shell.match(/(?<=^# ).*/gm)!.join(''));
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program!], { cwd, env });
  expect(stdout).toBe(program!.match(/(?<= \/\/ ).*\n/g)!.join(''));
});

it('each acknowledged INCR from 200 Upstash clients counts exactly once when the leader is killed', async () => {
  expect((await run(process.execPath, ['programs/upstash.mjs', '200', '4'], { cwd })).stdout).toBe('800\n');
});

it('a cross-origin web page can neither read nor write through the REST port', async () => {
  const { restUrl } = await started();
  const site = createServer((_, response) => response.end('a page')).listen(0, '127.0.0.1');
  onTestFinished(() => void site.close());
  await once(site, 'listening');
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium', timeout: 0 });
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  const statusOf = (url: string, mode: string) =>
    page.evaluate(`fetch('${url}', { mode: '${mode}', headers: { authorization: 'Bearer test' } })
      .then(({ status }) => status, () => 0)`);
  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}`, { timeout: 0 });
  for (const mode of ['cors', 'no-cors'])
    for (const query of ['', '?_token=test']) expect(await statusOf(`${restUrl}/set/a/1${query}`, mode)).toBe(0);
  // Chromium resolves this name to loopback, as after DNS rebinding.
  await page.goto(`${restUrl.replace('127.0.0.1', 'page.localhost')}/set/a/1`, { timeout: 0 });
  expect(await statusOf('/set/a/1', 'same-origin')).toBe(403);
  expect(await call(`${restUrl}/dbsize`)).toEqual(result(0));
});

it("the REST port uses the node's TLS settings and connection limit, and closes when the node stops", async () => {
  const restPort = await freePort();
  const tls = filesOf(issuer, await certificateOf(issuer, { names: ['127.0.0.1'] }));
  const node = await startNode({ dataDir: temporaryDirectory(), port: 0, restPort, tls, maxConnections: 4, log() {} });
  onTestFinished(() => node.stop());
  const [url, trusting] = [`https://127.0.0.1:${restPort}`, { ca: issuer.cert, agent: false }];
  const reusing = { ca: issuer.cert };
  await until('a write', 120_000, async () => (await call(`${url}/set/a/1`, '', reusing)).status === 200);
  const stream = await open(`${url}/subscribe/a`, '', reusing);
  expect(await call(url.replace('https', 'http'), ['PING'])).toEqual(failure(403, /TLS only/));
  const { cert, key } = await certificateOf(await caBelow(undefined, 'another'), {});
  expect(await call(url, ['PING'], { ...trusting, cert, key })).toEqual(failure(403, /certificate/));
  const statuses: unknown[] = [];
  for (let i = 0; i < 4; i++) statuses.push((await open(`${url}/subscribe/a`, '', trusting)).resume().statusCode);
  expect(statuses).toContain(503);
  const [events] = await Promise.all([text(stream), node.stop()]);
  expect(events).toContain('data: subscribe,a,1\n\n');
});

it('`up` opens the REST port, and reports when that port is in use', async () => {
  const [port, ...ports] = [await freePort(), await freePort(), await freePort(), await freePort()];
  const env = { DISTRIBUTED_REST_PORT: `${port}` };
  const up = new Program(['up', '--ports', `${ports}`, '--data-dir', temporaryDirectory()], { env });
  onTestFinished(async () => {
    up.signal('SIGTERM');
    await up.finish();
  });
  await until('the address', 120_000, () => up.stdout.includes(`commands over HTTP on 127.0.0.1:${port}\n`));
  await until('a write', 120_000, async () => (await call(`http://127.0.0.1:${port}/set/a/1`)).status === 200);
  const second = await runProgram(['--ephemeral', '--port', '0', '--rest-port', `${port}`], { deadlineMs: 120_000 });
  expect(second).toMatchObject({ code: 1, stderr: expect.stringContaining('choose another with --rest-port') });
});
