/**
 * tools/redis-record.mjs: plays all cases to a `redis-server` that it starts itself, and writes the replies into the
 * fixtures. A reply that differs from run to run stays as it was recorded first, so that a second recording changes
 * nothing. newer.txt needs Redis 8.4 or later as the first `redis-server` on the PATH, all other files need 7.0.
 *
 *     node tools/redis-record.mjs               all files that are for this server
 *     node tools/redis-record.mjs strings.txt   some
 */
import { type Case, fixtureFiles, isRight, type Reply, readCases, writeCases } from './fixtures.js';
import { type Played, play, type Server } from './play.js';
import { withRedis } from './redis-server.js';
import { withoutSentences } from './replies.js';

const port = 23_379;

export async function main(names: readonly string[]): Promise<void> {
  const count = await withRedis(port, async (redis, version) => {
    const fitting = fixtureFiles().filter((file) => isFor(file, version));
    const files = names.length > 0 ? names : fitting;
    if (files.length === 0 || files.some((file) => !fitting.includes(file)))
      throw new Error(`Redis ${version} records ${fitting.join(', ') || 'no file; install 7.0'}`);
    let cases = 0;
    for (const file of files) cases += await recordFile(file, redis);
    return cases;
  });
  console.log(`${count} cases recorded, each in RESP2 and RESP3`);
}

function isFor(file: string, version: string): boolean {
  return file === 'newer.txt' ? version.localeCompare('8.4', 'en', { numeric: true }) >= 0 : version.startsWith('7.0.');
}

async function recordFile(file: string, redis: Server): Promise<number> {
  const cases = readCases(file);
  const recorded: Case[] = [];
  for (const one of cases) recorded.push(one.steps.length > 0 ? await recordCase(one, redis) : one);
  writeCases(file, recorded);
  return cases.filter(({ steps }) => steps.length > 0).length;
}

async function recordCase(one: Case, redis: Server): Promise<Case> {
  const resp2 = await play(one, redis, 2);
  const resp3 = await play(one, redis, 3);
  const steps = one.steps.map((step, i) => ({
    ...step,
    replies: step.replies.map((reply, j) => renewed(one, reply, resp2[i]!, resp3[i]!, j)),
  }));
  return { ...one, steps };
}

function renewed(one: Case, old: Reply, resp2: Played, resp3: Played, j: number): Reply {
  const fresh: Reply = { 2: resp2[j]!, 3: resp3[j]!, like: old.like };
  if (old.like === undefined) return fresh;
  if (old.like === 'own sentences') return { ...fresh, 2: withoutSentences(fresh[2]), 3: withoutSentences(fresh[3]) };
  for (const protocol of [2, 3] as const) {
    if (!isRight(fresh[protocol], fresh, protocol))
      throw new Error(`${one.place}: "${old.like}" does not match ${JSON.stringify(fresh[protocol])}`);
  }
  const stays = isRight(fresh[2], old, 2) && isRight(old[2], old, 2) && isRight(old[3], old, 3);
  return stays && old[2] !== '' ? old : fresh;
}
