import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { parseAddress } from '../../src/client/address.js';
import { Link } from '../../src/ui/link.js';
import { Queues } from '../../src/ui/queues.js';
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
    await shows(region('Queues'), /Pending\s+outbox <img>\s+3 h\s+2\s+5 h\s+1\s+outbox idle\s+–\s+0\s+–\s+0\s*$/i);
    await send('XTRIM outbox MAXLEN 1');
    await shows(region('Queues'), /outbox <img>\s+2 h\s+1\s/);
    await send('DEL outbox plain');
    await shows(region('Queues'), 'No queue was found');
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
