/**
 * Plays every recorded case to a node, in RESP2 and RESP3: its replies are those of Redis, byte for byte. The file
 * `differences.txt` lists the cases in which they are not, and why. The list only shrinks: a listed case whose replies
 * are equal fails the test too.
 */
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster } from '../support/cluster.js';
import { type Case, fixtureFiles, isRight, listed, type Protocol, readCases, titleOf } from './fixtures.js';
import { play, type Server } from './play.js';
import { settings } from './redis-server.js';
import { allCommands } from './server.js';

let cluster: Cluster;
let server: Server;

beforeAll(async () => {
  // Some recorded times to live are right for less than half a second.
  const nodeArgs = ['--import', fileURLToPath(new URL('../support/slow-clock.mjs', import.meta.url))];
  cluster = await Cluster.start({
    size: 1,
    nodeArgs,
    args: ['--memory-limit', `${settings.maxmemory / 1024 ** 2}MiB`],
  });
  await allCommands(cluster.nodes[0]!);
  // The harness has kept a connection for STATUS.
  const client = await cluster.nodes[0]!.connect();
  await client.ask('CLIENT KILL TYPE normal SKIPME no');
  client.close();
  server = { port: cluster.nodes[0]!.port, empty };
});
afterAll(async () => {
  await cluster?.stop();
});

/** Leaves no connection open, which the cases would list or kill. */
async function empty(): Promise<void> {
  const client = await cluster.nodes[0]!.connect();
  const keys = await client.ask('KEYS');
  if (keys !== '[]') await client.ask(`DEL ${keys.slice(1, -1).replace(/","/g, '" "')}`);
  await client.ask('QUIT');
  client.close();
}

/** The first reply of a case that is not that of Redis. */
async function differenceOf(one: Case, protocol: Protocol): Promise<string | undefined> {
  try {
    const played = await play(one, server, protocol);
    for (const [i, step] of one.steps.entries()) {
      for (const [j, reply] of step.replies.entries()) {
        const got = played[i]![j]!;
        if (!isRight(got, reply, protocol))
          return `RESP${protocol}, ${step.text}: ${JSON.stringify(got)}, not ${JSON.stringify(reply[protocol])}`;
      }
    }
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

it.each(fixtureFiles())('%s: replies as Redis does', async (file) => {
  const wrong: string[] = [];
  const isEqual: string[] = [];
  for (const one of readCases(file).filter(({ steps }) => steps.length > 0)) {
    const title = `${file}: ${titleOf(one)}`;
    const difference = (await differenceOf(one, 2)) ?? (await differenceOf(one, 3));
    if (listed.has(title)) {
      if (difference === undefined) isEqual.push(title);
    } else if (difference !== undefined) wrong.push(`${title}\n    ${difference}`);
  }
  expect(wrong.join('\n'), 'cases that differ, and are not listed').toBe('');
  expect(isEqual, 'listed cases that are equal now: remove them from the list').toEqual([]);
});
