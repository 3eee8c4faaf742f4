#!/usr/bin/env node
/**
 * `node tools/screenshot.mjs`, in a built clone, makes the manual's pictures of the web page, from a cluster in a
 * temporary directory. CHROMIUM names the browser if it is not Debian's. The page uses
 * the fonts Inter and JetBrains Mono where they are installed.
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
import { connect, defineTable, PermanentError, unchecked } from '../dist/client/client.js';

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

async function addExamples(db) {
  const indexes = { unique: { slot: ['room', 'day'] }, indexes: { byUser: ['userId', 'day'] } };
  const bookings = db.table(defineTable('app/bookings', { schema: unchecked(), ...indexes }));
  for (let n = 1; n <= 8; n++) {
    const place = { room: ['blue', 'green', 'red'][n % 3], day: `2027-03-0${n}` };
    await bookings.insert({ id: `b${n}`, userId: `u${1 + (n % 4)}`, ...place, seats: 2 * n, isPaid: n % 3 > 0 });
    await db.schedule('mail/jobs', { booking: `b${n}` }, { name: `reminder:b${n}`, delayMs: n * 3_600_000 });
  }
  await db.xadd('mail/jobs', { booking: 'b1' });
  const deadLetter = { key: 'mail/dead', maxDeliveries: 3, keepError: true };
  const fail = () => Promise.reject(new PermanentError('no such mailbox'));
  const worker = db.work('mail/jobs', { group: 'mailers', deadLetter, onError: () => void worker.close() }, fail);
  await worker.closed;
  for (let n = 2; n <= 8; n++) await db.xadd('mail/jobs', { booking: `b${n}` });
  await db.close();
}

async function photographViews(browser, url) {
  const page = await browser.newPage({ viewport: { width: 1000, height: 620 } });
  await page.goto(url);
  await page.getByRole('navigation').getByText('Tables').click();
  await page.getByText('app/bookings').first().click();
  await page.getByText('2027-03-08').waitFor();
  await page.screenshot({ path: inRepository('docs/images/ui-tables.png') });
  await page.getByRole('navigation').getByText('Queues').click();
  await page.getByText('no such mailbox').waitFor();
  await page.screenshot({ path: inRepository('docs/images/ui-queues.png') });
}

const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium';
const browser = await chromium.launch({ executablePath, args: ['--disable-lcd-text'] }).catch((error) => {
  console.error(`screenshot: ${error.message.split('\n')[0]}; install Chromium, or set CHROMIUM to its path`);
  process.exit(1);
});
const folder = mkdtempSync(join(tmpdir(), 'distributed-screenshot-'));
const ports = await freePorts(3);
const args = ['up', '--ui', '--ports', ports.join(','), '--data-dir', folder];
const cluster = spawn(process.execPath, [inRepository('dist/cli/main.js'), ...args], {
  stdio: ['ignore', 'pipe', 'inherit'],
});
const ended = once(cluster, 'exit');
try {
  const url = await addressOf(cluster);
  await addExamples(connect(`127.0.0.1:${ports[0]}`));
  await photographViews(browser, url);
  await photograph(browser, url);
  console.log('screenshot: wrote docs/ui.png and docs/images/ui-*.png');
} finally {
  await browser.close();
  cluster.kill();
  await ended;
  rmSync(folder, { recursive: true, force: true });
}
