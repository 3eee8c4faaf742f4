/** `work`, `consume` and the blocking pops beside a BullMQ worker. Each works off a backlog on the same three nodes. */
import type { Address } from '../../../src/client/address.js';
import { connect, type Db } from '../../../src/client/client.js';
import { loadPackage } from '../programs.js';
import type { BullMq } from '../queues.js';
import { medianRateText } from '../text.js';
import { measureAlternately, type Scenario } from './scenario.js';

const loops = 32;
const itemsPerSecond = 3_200;
const data = { text: 'x'.repeat(100) };

interface Side {
  readonly title: string;
  /** Adds the backlog, and returns the function that works it off. */
  prepare(db: Db, count: number, address: Address): Promise<() => Promise<unknown>>;
}

const together = (count: number, work: () => Promise<unknown>) => Promise.all(Array.from({ length: count }, work));

const working = (title: string, add: (db: Db, name: string) => Promise<unknown>): Side => ({
  title,
  async prepare(db, count) {
    await Promise.all(Array.from({ length: count }, (_, n) => add(db, `${n}`)));
    let started = 0;
    return () => {
      const options = { group: 'workers', concurrency: loops, delete: true };
      const worker = db.json.work('jobs', options, () => void (++started === count && worker.close()));
      return worker.closed;
    };
  },
});

const consume: Side = {
  title: 'consume and xack',
  async prepare(db, count) {
    await together(count, () => db.json.xadd('jobs', { data }, { timeoutMs: 60_000 }));
    let started = loops;
    return () =>
      together(loops, async () => {
        for await (const { id } of db.json.consume('jobs', { group: 'workers' })) {
          await db.xack('jobs', 'workers', [id], { delete: true });
          if (++started > count) return;
        }
      });
  },
};

const popping = (title: string, pop: (db: Db) => Promise<unknown>): Side => ({
  title,
  async prepare(db, count) {
    await together(count, () => db.json.rpush('jobs', [data], { timeoutMs: 60_000 }));
    let started = 0;
    return () =>
      together(loops, async () => {
        while (++started <= count) await pop(db);
      });
  },
});

const bullmqWith = (title: string, delay: number): Side => ({
  title,
  async prepare(_, count, { host, port }) {
    const { Queue, Worker } = loadPackage<BullMq>('test/redis', 'bullmq');
    const connection = { host, port };
    const queue = new Queue('jobs', { connection });
    await queue.addBulk(
      Array.from({ length: count }, () => ({ name: 'job', data, opts: { removeOnComplete: true, delay } })),
    );
    await queue.close();
    const worker = new Worker('jobs', async () => 0, { connection, concurrency: loops, autorun: false });
    await worker.waitUntilReady();
    let completed = 0;
    return () =>
      new Promise((resolve, reject) => {
        worker.on('error', reject);
        worker.on('completed', () => ++completed === count && resolve(worker.close()));
        worker.run().catch(reject);
      });
  },
});

const bullmq = bullmqWith('BullMQ', 0);
const sides = [
  working('work', (db) => db.json.xadd('jobs', { data }, { timeoutMs: 60_000 })),
  working('work, scheduled jobs', (db, name) =>
    db.json.schedule('jobs', { data }, { name, delayMs: 1, timeoutMs: 60_000 }),
  ),
  consume,
  popping('blpop', (db) => db.json.blpop('jobs')),
  popping('blmove', (db) => db.json.blmove('jobs', 'taken', 'left', 'right')),
  bullmq,
  bullmqWith('BullMQ, delayed jobs', 1),
];

async function measureSide(address: Address, side: Side, count: number) {
  const db = connect(address);
  const logLength = async () => (await db.command<{ commit: number }>('STATUS')).commit;
  try {
    await db.command('FLUSHALL');
    const workOff = await side.prepare(db, count, address);
    const [logBefore, startMs] = [await logLength(), performance.now()];
    await workOff();
    return {
      rate: (1_000 * count) / (performance.now() - startMs),
      entries: ((await logLength()) - logBefore) / count,
    };
  } finally {
    await db.close();
  }
}

export const workers: Scenario = {
  name: 'workers',
  title: `Workers, ${loops} loops in one client`,
  programs: [],
  async measure(fleet, { rounds, seconds }) {
    const [address] = (await fleet.get('three')).service.targets;
    const count = Math.round(itemsPerSecond * seconds);
    const medians = await measureAlternately(sides, rounds, (side) => measureSide(address!, side, count));
    const rows = medians.map((one, i) => [
      sides[i]!.title,
      medianRateText(one, 'rate'),
      (one.rate / medians[sides.indexOf(bullmq)]!.rate).toFixed(2),
      one.entries.toFixed(2),
    ]);
    return [[['', 'items', 'ratio', 'log entries per item'], ...rows]];
  },
};
