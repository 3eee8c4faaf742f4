/** Contends for locks and works off jobs until it is killed:  mixed-client.mjs CLIENT_MODULE ADDRESSES */
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

const { connect } = await import(pathToFileURL(process.argv[2]).href);
const db = connect(process.argv[3]);
const release = db.work ? 'new' : 'old';
const ttlMs = 2_000;
const acquirers = {
  lock: () => db.lock('lock', { ttlMs }),
  semaphore: () => db.semaphore('semaphore', 3, { ttlMs }).acquire(),
  election: () => db.election('election', { ttlMs }).campaign('candidate'),
};

/** The fence makes the store's list a record of the lock's holders. */
async function hold(name) {
  const lock = await acquirers[name]();
  try {
    for (const step of ['enter', 'exit'])
      await db.rpush(`log/${name}`, [`${step} ${lock.token} ${release}`], { fence: lock });
  } finally {
    await lock.release();
  }
}

async function forever(step) {
  for (;;) await step().catch(() => {});
}

for (const name of Object.keys(acquirers)) for (const _ of [1, 2]) forever(() => hold(name));

const options = { group: 'g', claimAfterMs: 1_000, renewForMs: 60_000 };
const record = (tx, { fields }) => tx.rpush('done', [`${fields.n} ${release}`]);

async function consume() {
  for await (const job of db.consume('jobs', options)) {
    await sleep(50);
    await db.transaction(async (tx) => (await tx.xack('jobs', 'g', [job.id])) && record(tx, job));
  }
}

if (db.work)
  db.work('jobs', { ...options, concurrency: 3 }, (job) => sleep(50).then(() => job.commit((tx) => record(tx, job))));
else for (const _ of [1, 2, 3]) forever(consume);
