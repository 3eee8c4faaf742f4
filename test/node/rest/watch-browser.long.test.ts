/** The page of docs/guides/watch-over-http.md in Chromium, behind deploy/haproxy.cfg, while nodes fail. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type Browser, chromium } from 'playwright-core';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { Cluster, freePort, hangMs, Program, runProgram, until } from '../../support/cluster.js';
import { addGuideUser } from '../../support/guide-user.js';
import { read } from '../../support/sources.js';
import { startProxy } from '../../system/deploy/haproxy.js';
import type { Process } from '../../system/deploy/programs.js';
import { bearer, open } from './support.js';

const threePorts = async () => [await freePort(), await freePort(), await freePort()];
const [httpPorts, restPorts] = [await threePorts(), await threePorts()];
const [proxyPort, proxyRestPort, pagePort] = await threePorts();
let cluster: Cluster;
let proxy: Process;
let app: Program;
let browser: Browser;
let token: string;

beforeAll(async () => {
  const args = (id: number) => ['--http-port', `${httpPorts[id - 1]}`, '--rest-port', `${restPorts[id - 1]}`];
  cluster = await Cluster.start({ args: (id) => [...args(id), '--request-timeout', '2000'] });
  token = (await addGuideUser('watch-over-http', (await cluster.leader()).address)).DISTRIBUTED_TOKEN;
  const backends = cluster.nodes.map(({ address }, at) => ({ address, httpPort: httpPorts[at]! }));
  const withPorts = (config: string) => config.replace(/"node-(\d):\S+"/g, (_, id) => `127.0.0.1:${restPorts[id - 1]}`);
  const env = { DISTRIBUTED_REST_PORT: `${proxyRestPort}` };
  proxy = await startProxy(cluster.directory, proxyPort!, backends, withPorts, { env });
  const program = join(cluster.directory, 'app.mjs');
  writeFileSync(
    program,
    /```js\n(.*?)```/s.exec(read('docs/guides/watch-over-http.md'))![1]!.replace('3000', `${pagePort}`),
  );
  const url = `http://127.0.0.1:${proxyRestPort}`;
  app = new Program([], { program, env: { UPSTASH_REDIS_REST_URL: url, UPSTASH_REDIS_REST_TOKEN: token } });
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' });
});
afterAll(async () => {
  await browser?.close();
  await app?.finish(0);
  await proxy?.kill();
  await cluster?.stop();
});

it('EventSource ends with exactly the state of the prefix, through killed, frozen and stopped nodes', async () => {
  const db = connect(
    cluster.nodes.map(({ address }) => address),
    { timeoutMs: hangMs },
  );
  await Promise.all(Array.from({ length: 50 }, (_, n) => db.set(`config/${n}`, 'first')));
  // The proxy spreads the pages over the nodes, so each fault hits one.
  const pages = await Promise.all(cluster.nodes.map(() => browser.newPage()));
  for (const page of pages) await until('the page', hangMs, () => page.goto(`http://127.0.0.1:${pagePort}`));
  let writes = 0;
  const during = async (fault: () => Promise<unknown>): Promise<void> => {
    let isWriting = true;
    const writer = (async () => {
      for (const least = writes + 100; isWriting || writes < least; writes++)
        await db
          .atomic()
          .set(`config/${writes % 50}`, `é ${writes}`)
          .delete(`config/${(writes + 13) % 50}`)
          .set('secret', '1')
          .commit();
    })();
    await fault().finally(() => (isWriting = false));
    await writer;
    const expected: Record<string, string> = {};
    for await (const { key, value } of db.list('config/')) expected[key] = value;
    for (const page of pages)
      await expect
        .poll(async () => JSON.parse((await page.innerText('pre')) || '0'), { timeout: 60_000 })
        .toEqual(expected);
  };
  await during(async () => {});
  let leader = await cluster.leader();
  await during(() => leader.kill());
  await leader.start();
  leader = await cluster.leader();
  await during(async () => leader.pause());
  leader.resume();
  await during(async () => {
    for (const node of cluster.nodes) {
      await node.terminate();
      await node.start();
    }
  });
  await during(async () => {
    for (const node of cluster.nodes.slice(1)) await node.kill();
    // Without a majority, only EventSource gets an empty stream instead of an error.
    const ask = (accept: string) =>
      open(`http://127.0.0.1:${restPorts[0]}/watch/config/`, undefined, {
        method: 'GET',
        headers: { ...bearer(token).headers, accept },
      });
    const [plain, events] = await Promise.all([ask('*/*'), ask('text/event-stream')]);
    expect([plain.statusCode === 200, events.statusCode, await text(events)]).toEqual([
      false,
      200,
      expect.stringMatching(/^retry: 1000\n: .*(CLUSTERDOWN|TRYAGAIN|UNKNOWN)/),
    ]);
    await Promise.all(cluster.nodes.slice(1).map((node) => node.start()));
  });

  const refused = pages.map((page) =>
    page.waitForResponse((response) => response.status() === 401, { timeout: 60_000 }),
  );
  const { address } = await cluster.leader();
  expect(await runProgram(['user', 'rules', '--at', address, 'pages', 'resetpass'])).toMatchObject({ code: 0 });
  await db.set('config/late', 'unseen');
  await Promise.all(refused);
  for (const page of pages) expect(await page.innerText('pre')).not.toContain('unseen');
  await db.close();
}, 300_000);
