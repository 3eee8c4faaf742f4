// Run this in several terminals. One process leads; end it, and the next one takes over.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, DistributedError } from 'distributed/client';

const db = connect(); // 127.0.0.1:8080, or what DISTRIBUTED_ADDRESSES says
const me = process.argv[2] ?? `process ${process.pid}`;
const election = db.election('scheduler', { ttlMs: 3_000 });

// Closing resigns if a majority answers. Otherwise, and after a crash, the term has to expire: 3 s.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => db.close());

async function report() {
  for await (const leader of election.observe()) console.log(`leader: ${leader?.value ?? 'none'}`);
}

async function lead() {
  const term = await election.campaign(me);
  console.log(`${me} leads with token ${term.token}`);
  try {
    while (term.held) {
      // The fence refuses this write if another process leads by now, even if this one has not noticed.
      await db.set('scheduler/last-run', `${me} at ${new Date().toISOString()}`, { fence: term });
      await sleep(1_000, undefined, { signal: term.signal });
    }
  } catch (error) {
    if (term.held) console.log(`${me} resigns: ${error}`);
    if (term.held) await sleep(1_000); // The cause, such as a full memory, may last: do not campaign again at once.
  } finally {
    console.log(`${me} no longer leads`);
    await election.resign().catch(() => {}); // If the cluster does not answer, the client goes on trying.
  }
}

void report();
try {
  for (;;) await lead();
} catch (error) {
  if (!(error instanceof DistributedError && error.code === 'closed')) throw error;
}
