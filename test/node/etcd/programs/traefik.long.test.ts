/** Traefik, with its routes in etcd's keys. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { freePort } from '../../../support/cluster.js';
import { example } from '../support/guide.js';
import { throughFaults } from '../support/members.js';
import { background, installed, whileRunning } from '../support/programs.js';
import { workplace } from '../support/workplace.js';

it("follows its routes through faults, with the guide's settings", async () => {
  const program = join(installed('traefik'), 'traefik');
  const { members, addresses, cwd, run, runUntilDone } = await workplace();
  const port = await freePort();
  const shopPort = await freePort();
  const shop = createServer((_, response) => response.end('shop')).listen(shopPort, '127.0.0.1');
  onTestFinished(() => void shop.close());
  await once(shop, 'listening');
  const own = `
global: { checkNewVersion: false, sendAnonymousUsage: false }
entryPoints: { web: { address: '127.0.0.1:${port}' } }`;
  writeFileSync(join(cwd, 'traefik.yaml'), example('Traefik', 'yaml', addresses) + own);
  const traefik = background([program, '--configFile=traefik.yaml'], cwd);
  const get = async (path: string) => await (await fetch(`http://127.0.0.1:${port}${path}`)).text();
  const routes = (path: string) => whileRunning(traefik, `${path} is routed`, async () => (await get(path)) === 'shop');
  await run(example('Traefik', 'sh', addresses).replace(':3000', `:${shopPort}`));
  await routes('/shop');
  let count = 0;
  await throughFaults(members, async (phase) => {
    const router = 'traefik/http/routers/moving';
    await runUntilDone(`etcdctl put ${router}/service shop; etcdctl put ${router}/rule 'Path(\`/${++count}\`)'`);
    expect(await get('/shop')).toBe('shop');
    // Traefik sets no keep-alive, so a watch on the frozen member waits for it.
    if (phase === 'frozen leader') return;
    await routes(`/${count}`);
    expect(await get(`/${count - 1}`)).toContain('404');
  });
});
