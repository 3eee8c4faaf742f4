import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Link } from '../../../src/apps/ui/link.js';
import { Queues } from '../../../src/apps/ui/queues.js';
import { readScheduledJobs } from '../../../src/apps/ui/schedules.js';
import { Streams } from '../../../src/apps/ui/streams.js';
import { parseAddress } from '../../../src/client/address.js';
import { at, db, eventually, go, health, page, region, send, served, shows, textOf } from './browser.js';
import { queueWith } from './bullmq.js';

describe('Queues', () => {
  const hourMs = 3_600_000;
  const node = (): string => at.split(',')[0]!;
  const aged = (hours: number, more = {}) => ({ timestamp: Date.now() - hours * hourMs, ...more });

  it('shows the backlog of each consumer group, also without BullMQ', async () => {
    const adds = [5, 3, 2].map((hours) => `XADD outbox ${aged(hours).timestamp} a 1`);
    await send(...adds, 'XADD plain * a 1', 'XGROUP CREATE outbox <img> 0', 'XGROUP CREATE outbox idle $');
    await send('XREADGROUP GROUP <img> a COUNT 1 STREAMS outbox >');
    await page.goto(served.url);
    await go('Queues');
    await shows(
      region('Queues'),
      /retry\s+outbox <img>\s+3 h\s+2\s+5 h\s+1\s+0\s+outbox idle\s+–\s+0\s+–\s+0\s+0\s+plain no group yet/i,
    );
    await send('XTRIM outbox MAXLEN 1');
    await shows(region('Queues'), /outbox <img>\s+2 h\s+1\s/);
    await send('DEL outbox plain');
    await shows(region('Queues'), 'No queue was found');
  });

  it('shows streams without a worker beside 25 that have one', async () => {
    const numbers = Array.from({ length: 25 }, (_, n) => n);
    await send(...numbers.map((n) => `XGROUP CREATE many/busy${n} g 0 MKSTREAM`));
    await page.goto(`${served.url}#queues?prefix=many/`);
    await shows(region('Queues'), 'many/busy24');
    await send(...numbers.map((n) => `XADD many/idle${n} * a 1`));
    await eventually(() => region('Queues').getByText('no group yet').count()).toBe(25);
    await send(...numbers.map((n) => `DEL many/busy${n} many/idle${n}`));
  });

  it('shows the dead letters of a worker until they are put back', async () => {
    await send('XADD other * sourceId mine', `XADD old ${aged(2).timestamp} a 1 sourceId 1-1`);
    for (let n = 0; n < 9; n++) await db.json.xadd('mail/jobs', { n });
    const deadLetter = { key: 'mail/dead', maxDeliveries: 1 };
    const options = { group: '<img>', concurrency: 9, claimAfterMs: 100, deadLetter, onError: () => {} };
    const worker = db.json.work('mail/jobs', options, () => Promise.reject(new Error('no route')));
    await page.goto(served.url);
    await go('Queues');
    await shows(region('Queues'), /Newest from\s+mail\/dead\s+9\s.*mail\/jobs <img>\s+old\s+1\s+2 h\s+–\s*$/is);
    await worker.close();
    await db.retryDeadLetters('mail/jobs', { from: 'mail/dead' });
    await shows(region('Queues'), /Newest from\s+old\s+1/i);
    await send('DEL other old mail/jobs mail/dead');
    await shows(region('Queues'), 'No queue was found');
  });

  it('counts waiting retries apart from the entries that workers hold', async () => {
    await send(`XADD retried ${aged(5).timestamp} a 1`, `XADD retried ${aged(4).timestamp} a 1`);
    const options = { group: 'g', backoff: { delayMs: hourMs }, onError: () => {} };
    const worker = db.work('retried', options, () => Promise.reject(new Error('no route')));
    await page.goto(`${served.url}#queues`);
    await shows(region('Queues'), /retried g\s+–\s+0\s+–\s+0\s+2\s*$/);
    await worker.close();
    await send(`XADD retried ${aged(3).timestamp} a 1`, 'XREADGROUP GROUP g z STREAMS retried >');
    await send(`XADD retried ${aged(2).timestamp} a 1`, 'XREADGROUP GROUP g a STREAMS retried >');
    await shows(region('Queues'), /retried g\s+–\s+0\s+3 h\s+2\s+2\s*$/);
    await send('DEL retried');
  });

  it.each(['text', 'JSON'])('shows the error of a dead letter that is stored as %s', async (format) => {
    const keys = format === 'JSON' ? db.json : db;
    await keys.xadd('failing', { a: '1' });
    const options = { group: 'g', deadLetter: { key: 'dead', maxDeliveries: 1, keepError: true }, onError: () => {} };
    const worker = keys.work('failing', options, () => Promise.reject(new Error('<img src="x" onerror=alert(1)>')));
    await page.goto(`${served.url}#queues`);
    await shows(region('Queues'), /dead\s+Error: <img src="x" onerror=alert\(1\)>\s+1\s.*failing g/s);
    await worker.close();
    await send('DEL failing dead');
  });

  it('shows the scheduled jobs of a stream that does not exist yet', async () => {
    await db.schedule('<b>', { é: '😀3:<img src=x>', none: '' }, { name: '<i>', delayMs: 3.25 * hourMs });
    await db.bytes.schedule(
      '<b>',
      { raw: Buffer.of(0xff, 0xc3), b: Buffer.from('1') },
      { name: 'late', at: new Date(aged(2).timestamp) },
    );
    await db.schedule('<b>', { a: 'x'.repeat(102_400) }, { name: 'large', at: new Date(2100, 0, 2, 3, 4, 5) });
    await page.goto(served.url);
    await go('Queues');
    await shows(region('Queues'), /Next due\s+<b>\s+3\s+2 h overdue/);
    await page.getByText('Next scheduled jobs of <b>').click();
    const jobs = region('Queues').getByRole('listitem');
    await shows(jobs.nth(0), /^late 2 h overdue.*raw: \\udcff\\udcc3\s+b: 1$/s);
    await shows(jobs.nth(1), /^<i> in 3 h.*é: 😀3:<img src=x>\s+none: empty$/s);
    await shows(jobs.nth(2), /^large in .* 2 Jan 2100, 03:04:05.*100 KiB in all$/s);
    await page.setViewportSize({ width: 360, height: 740 });
    await eventually(() => page.evaluate('document.documentElement.scrollWidth')).toBe(360);
    for (const name of ['<i>', 'late', 'large']) await db.unschedule('<b>', name);
    await shows(region('Queues'), 'No queue was found');
  });

  it('names the missing key of scheduled jobs, and tolerates damaged ones', async () => {
    await send('ZADD a(due) inf lost', 'HSET b(scheduled) cut 1:f9:v odd 1:f whole 1:f1:v', 'SET c(due) 1');
    await page.goto(`${served.url}#queues`);
    await shows(region('Queues'), /a\(scheduled\) is missing.\s+1\s+–.*b\(due\) is missing.\s+3\s+–\s+Next/s);
    for (const key of ['a', 'b']) await page.getByText(`Next scheduled jobs of ${key}`).click();
    for (const name of ['lost', 'cut', 'odd']) await shows(region('Queues'), new RegExp(`${name} –\\s+Its fields are`));
    await shows(region('Queues'), /whole –\s+f: v/);
    await send('DEL a(due) b(scheduled) c(due)');
    await shows(region('Queues'), 'No queue was found');
  });

  it('reads no more for many scheduled jobs than for a few', async () => {
    const link = new Link(parseAddress(node()));
    onTestFinished(() => link.close());
    const read = vi.spyOn(link, 'read');
    const costs = [];
    for (const length of [20, 500]) {
      await Promise.all(
        Array.from({ length }, (_, n) => db.schedule('many', { a: '1' }, { name: `${n}`, delayMs: hourMs })),
      );
      expect((await new Streams().list(link, 'many')).schedules).toMatchObject([{ count: length }]);
      expect(await readScheduledJobs(link, 'many')).toHaveLength(10);
      costs.push(JSON.stringify(read.mock.settledResults).split(',').length);
      read.mockClear();
    }
    expect(costs[1]).toBe(costs[0]);
    await send('DEL many(due) many(scheduled)');
  });

  it('the view appears only once BullMQ keys exist, and counts each queue’s jobs by state', async () => {
    await send('HSET user:1:meta a 1', 'SET user:2:meta 1');
    expect(await served.post('queues', { prefix: '' })).toEqual({ queues: [], isComplete: true, isCut: false });
    await page.goto(served.url);
    await health('Healthy');
    expect(await textOf(page.getByRole('navigation'))).not.toContain('Queues');
    const worker = (await queueWith(node(), 'mail', [{}, {}, {}, aged(3), {}, { delay: hourMs }])).worker();
    await (await worker.getNextJob('t')).moveToCompleted('', 't', false);
    await (await worker.getNextJob('t')).moveToFailed(new Error('<img src=x onerror=alert(1)>\nno route'), 't', false);
    await worker.getNextJob('t');
    const priorities = [{ priority: 1 }, aged(5, { priority: 7 }), { priority: 7 }, { priority: 9 }];
    const { queue } = await queueWith(node(), '<img>', priorities, { prefix: '{app}:jobs' });
    await queue.pause();
    await go('Locks');
    await go('Queues');
    await shows(
      region('Queues'),
      /bull:mail\s+3 h\s+2\s+0\s+1\s+1\s+0\s+1\s+1\s+\{app\}:jobs:<img> paused\s+5 h\s+0\s+4/,
    );
    await queue.obliterate({ force: true });
    await eventually(() => textOf(region('Queues'))).not.toContain('{app}');
    for (const width of [700, 360]) {
      await page.setViewportSize({ width, height: 740 });
      await eventually(() => page.evaluate('document.documentElement.scrollWidth')).toBe(width);
    }
    await region('Queues').getByRole('link').last().click();
    await shows(region('Key'), /bull:mail:failed.*1 member/s);
    await go('Queues');
    await page.getByText('Latest failed jobs of bull:mail').click();
    await shows(region('Queues'), '<img src=x onerror=alert(1)>\\nno route');
    await go('job #2');
    await shows(region('Key'), 'stacktrace');
  });

  it('needs no more reads for a large backlog than for a few jobs, in the chosen database', async () => {
    const link = new Link({ ...parseAddress(node()), database: 5 });
    onTestFinished(() => link.close());
    const read = vi.spyOn(link, 'read');
    const costs = [];
    await (await queueWith(node(), 'nightly', [aged(26, { delay: 24 * hourMs })], { db: 5 })).queue.promoteJobs();
    for (const length of [40, 200]) {
      await queueWith(
        node(),
        'a',
        Array.from({ length }, (_, n) => ({ priority: n % 3 })),
        { prefix: 'a:b', db: 5 },
      );
      const { queues } = await new Queues().list(link, '');
      expect(queues.map(({ base, oldestMs }) => `${base} ${Math.floor(oldestMs! / hourMs)}`)).toEqual([
        'a:b:a: 0',
        'bull:nightly: 2',
      ]);
      const replies = read.mock.settledResults.map(({ value }) => JSON.stringify(value));
      costs.push({ commands: replies.length, words: replies.join().split(',').length });
      read.mockClear();
    }
    expect(costs[1]).toEqual(costs[0]);
  });
});
