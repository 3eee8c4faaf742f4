import { type Browser, chromium, type Dialog, type Locator, type Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect } from 'vitest';
import { Client, connect } from '../../../src/client/client.js';
import { freePort, removeDirectory, temporaryDirectory, until } from '../../support/cluster.js';
import { Served, slowElections } from './served.js';

const deadlineMs = 60_000;
export let folder: string;
export let at: string;
export let served: Served;
export let db: ReturnType<typeof connect>;
let browser: Browser;
export let page: Page;
/** Exceptions, dialogs, breaches of the CSP, and requests to other servers. */
let incidents: string[];
let onDialog: ((dialog: Dialog) => void) | undefined;

beforeAll(async () => {
  folder = temporaryDirectory();
  const ports = [await freePort(), await freePort(), await freePort()];
  at = ports.map((port) => `127.0.0.1:${port}`).join(',');
  served = await Served.start(['up', '--ui', '--ports', ports.join(','), '--data-dir', folder], slowElections);
  db = connect(at);
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' });
});

afterAll(async () => {
  await browser?.close();
  await db?.close();
  await served?.stop();
  removeDirectory(folder);
});

beforeEach(async () => {
  page = await browser.newPage({ viewport: { width: 1280, height: 760 }, reducedMotion: 'reduce' });
  page.setDefaultTimeout(deadlineMs);
  incidents = [];
  onDialog = undefined;
  page.on('pageerror', (error) => incidents.push(error.message));
  page.on('dialog', (dialog) => {
    if (onDialog) return onDialog(dialog);
    incidents.push(`a dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  page.on('console', (message) => /Content.Security.Policy/i.test(message.text()) && incidents.push(message.text()));
  page.on('request', (sent) => {
    if (!sent.isNavigationRequest() && new URL(sent.url()).origin !== new URL(page.url()).origin)
      incidents.push(sent.url());
  });
});

afterEach(async () => {
  await page.close();
  expect(incidents).toEqual([]);
});

export const region = (name: string): Locator => page.getByRole('region', { name, exact: true });
export const button = (name: string): Locator => page.getByRole('button', { name, exact: true });
export const field = (name: string): Locator => page.getByRole('textbox', { name, exact: true });
export const member = (id: number): Locator => page.getByRole('listitem', { name: `Node ${id}` });
export const alerts = (): Locator => page.getByRole('alert');
export const textOf = async (locator: Locator): Promise<string> => (await locator.allInnerTexts()).join('\n');
export const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: deadlineMs });
export const shows = (locator: Locator, text: string | RegExp) => eventually(() => textOf(locator)).toMatch(text);
export const health = (word: string) => shows(page.getByRole('banner'), word);
export const go = (view: string) => page.getByRole('link', { name: view }).click();
export const figure = async (label: string): Promise<number> =>
  Number((await page.locator(`dt:text-is("${label}") + dd`).innerText()).replaceAll(',', ''));

/** Does something that makes the page ask one question, answers it, and returns the question. */
export async function answering(accepts: boolean, act: () => Promise<unknown>): Promise<string> {
  const question = new Promise<string>((resolve) => {
    onDialog = (dialog) => {
      onDialog = undefined;
      resolve((accepts ? dialog.accept() : dialog.dismiss()).then(() => dialog.message()));
    };
  });
  await act();
  return await question;
}

export async function leader(): Promise<number> {
  const headline = () => textOf(page.getByRole('heading', { level: 1 }));
  return Number(
    await until('a leader is shown', deadlineMs, async () => /Node (\d) leads/.exec(await headline())?.[1]),
  );
}

export async function browse(prefix: string, url = served.url): Promise<void> {
  await page.goto(`${url}#keys`);
  await field('Prefix').fill(prefix);
}

export async function run(line: string, reply: string | RegExp): Promise<void> {
  const count = await page.locator('.entry').count();
  await field('Command').fill(line);
  await page.keyboard.press('Enter');
  await shows(page.locator('.entry').nth(count).locator('.reply'), reply);
}

/** Runs commands on node 1, and returns their replies. */
export async function send(...lines: string[]): Promise<string[]> {
  const client = await Client.connect(at.split(',')[0]!);
  const replies = [];
  for (const line of lines) replies.push(await client.line(line));
  await client.close();
  return replies;
}
