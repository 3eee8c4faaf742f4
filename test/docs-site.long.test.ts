/** The website of `npm run docs`, in Chromium. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Browser, chromium } from 'playwright-core';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { freePort, hangMs, Program, until } from './support/cluster.js';
import { assertPackages } from './support/packages.js';
import { filesUnder, read, root } from './support/sources.js';

const base = '/manual/';
let server: Program;
let browser: Browser;
let url: string;

beforeAll(async () => {
  assertPackages('site');
  const args = ['--port', `${await freePort()}`, '--base', base];
  server = new Program(args, { program: join(root, 'site/main.mjs'), cwd: root });
  await until('the site is built', 4 * hangMs, () => server.stdout.includes('the manual is at') || !!server.exit);
  expect(server.exit, server.stderr).toBeUndefined();
  url = /the manual is at (\S+)/.exec(server.stdout)![1]!;
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' });
}, 5 * hangMs);

afterAll(async () => {
  server?.signal('SIGKILL');
  await browser?.close();
});

it('has no dead link, anchor or picture', () => {
  const pages = filesUnder('site/dist', '.html').filter((path) => !path.includes('/api/'));
  const links = pages.flatMap((page) =>
    (read(page).match(/(?<= (href|src)=")[^"]+/g) ?? []).map(
      (link) => new URL(link, page.replace('site/dist/', url)).href,
    ),
  );
  const ownLinks = [...new Set(links)].filter((link) => link.startsWith(new URL(url).origin));
  const dead = ownLinks.filter((link) => {
    const [path, anchor] = decodeURI(link).replace(url, 'site/dist/').split('#');
    const file = path!.replace(/\/$/, '/index.html');
    return !existsSync(join(root, file)) || (anchor && !read(file).includes(`id="${anchor}"`));
  });
  expect(ownLinks.length).toBeGreaterThan(500);
  expect(dead).toEqual([]);
});

it.each([390, 1280])('finds the answer to a question, and opens it, at a width of %i', async (width) => {
  const page = await browser.newPage({ viewport: { width, height: 800 } });
  page.setDefaultTimeout(hangMs);
  await page.goto(url, { waitUntil: 'networkidle' });
  await page.getByRole('button', { name: 'Search' }).click();
  await page.getByRole('searchbox').fill('Is there point-in-time recovery?');
  await page.locator('a.result').first().click();
  await page.waitForURL(/operating\/backup/);
  await page.getByRole('heading', { level: 1, name: 'Backups' }).waitFor();
  expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
});

it.each([
  ['compare and swap', 'faq.html#how-do-i-compare-and-swap-cas'],
  ['failover time', 'faq.html#what-is-the-failover-time-when-the-leader-fails'],
])('lists the answer first in a search for "%s"', async (question, answer) => {
  const page = await browser.newPage();
  page.setDefaultTimeout(hangMs);
  await page.goto(url, { waitUntil: 'networkidle' });
  await page.getByRole('button', { name: 'Search' }).click();
  await page.getByRole('searchbox').fill(question);
  expect(await page.locator('a.result').first().getAttribute('href')).toBe(`${base}docs/${answer}`);
});

it('has an API reference with the examples', async () => {
  const page = await browser.newPage();
  await page.goto(url);
  await page.getByRole('link', { name: 'API', exact: true }).click();
  await page.getByRole('link', { name: 'distributed/client' }).first().click();
  await page.getByRole('link', { name: 'connect', exact: true }).first().click();
  expect(await page.locator('pre').first().textContent()).toContain('await db.close()');
});
