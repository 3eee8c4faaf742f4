/** A contender of languages.load.test.ts:  mixed-client.mjs KIND CLIENT_MODULE ADDRESSES */
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

const [kind, module, addresses] = process.argv.slice(2);
const { connect } = await import(pathToFileURL(module).href);
const db = connect(addresses);

async function contend(name, permits) {
  const semaphore = db.semaphore(`mixed/${name}`, permits, { ttlMs: 4_000 });
  const work = async (lock) => {
    await db.set(`mixed/entered/${name}/${kind}`, `${lock.token}`, { fence: lock });
    await sleep(10);
  };
  for (;;)
    await semaphore.withPermit(work).catch((error) => {
      if (!['lock-lost', 'unreachable', 'timeout'].includes(error.code)) throw error;
    });
}

await Promise.all([contend('lock', 1), contend('lock', 1), contend('semaphore', 3), contend('semaphore', 3)]);
