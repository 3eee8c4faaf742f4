#!/usr/bin/env node
/**
 * `node tools/screenshot.mjs`, in a built clone, makes docs/ui.png: it starts a cluster in a temporary directory, and
 * in Chromium starts the demo load and kills the leader. CHROMIUM names the browser if it is not Debian's. The page
 * uses the fonts Inter and JetBrains Mono where they are installed.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { chromium } from 'playwright-core';

const inRepository = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

async function addressOf(program) {
  for await (const line of createInterface({ input: program.stdout })) {
    const url = /http:\S+/.exec(line)?.[0];
    if (url) return url;
  }
  throw new Error('the cluster did not start');
}

async function photograph(browser, url) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 760 } });
  await page.goto(url);
  await page.getByRole('button', { name: 'Start the load' }).click();
  // The plots need some history on both sides of the election.
  await page.waitForTimeout(20_000);
  await page.getByRole('button', { name: 'Kill the leader' }).click();
  await page.getByText('took over from').first().waitFor();
  await page.waitForTimeout(7_000);
  await page.getByRole('heading', { level: 1 }).click();
  await page.screenshot({ path: inRepository('docs/ui.png') });
}

const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium';
const browser = await chromium.launch({ executablePath, args: ['--disable-lcd-text'] }).catch((error) => {
  console.error(`screenshot: ${error.message.split('\n')[0]}; install Chromium, or set CHROMIUM to its path`);
  process.exit(1);
});
const folder = mkdtempSync(join(tmpdir(), 'distributed-screenshot-'));
const args = ['up', '--ui', '--ports', (await freePorts(3)).join(','), '--data-dir', folder];
const cluster = spawn(process.execPath, [inRepository('dist/cli/main.js'), ...args], {
  stdio: ['ignore', 'pipe', 'inherit'],
});
const ended = once(cluster, 'exit');
try {
  await photograph(browser, await addressOf(cluster));
  console.log('screenshot: wrote docs/ui.png');
} finally {
  await browser.close();
  cluster.kill();
  await ended;
  rmSync(folder, { recursive: true, force: true });
}
