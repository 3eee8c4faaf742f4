/** The rows in src/shared/protocol/redis-rows/ against a real `redis-server`: COMMAND INFO, DOCS and GETKEYS. */
import { expect, it } from 'vitest';
import { encode, type Reply } from '../../src/execution/commands/replies/reply.js';
import { command } from '../../src/node/server/commands/help.js';
import { redisCommands } from '../../src/shared/protocol/redis-commands.js';
import { freePort } from '../support/cluster.js';
import { fake } from '../support/fake.js';
import { request } from './fixtures.js';
import { RespConnection } from './play.js';
import { withRedis } from './redis-server.js';
import { elementsOf, withoutSentences } from './replies.js';

/** These have a last option that Redis 7.0 lacks. */
const extended = ['hscan', 'zrank', 'zrevrank'];
/** Their COMMAND INFO is in cases/newer.txt. */
const newer = ['hgetdel', 'msetex', 'xdelex', 'xackdel', ...extended];
const firstOfFamilies = redisCommands.findIndex(({ name }) => name === 'hset');
const rows = redisCommands
  .filter(({ group, since }) => group !== 'hash' || since < '7.4')
  .filter(({ name }, at) => (at >= firstOfFamilies && !newer.includes(name)) || name === 'move' || name === 'swapdb')
  .flatMap((row) => (row.subcommands.length > 0 ? row.subcommands : [row]));

/** As nested arrays. Complexities are this program's own, and only keys name their key specification. */
function treeOf(reply: string): unknown {
  const elements = elementsOf(reply);
  if (elements.length === 0) return reply.trim().split('\r\n').at(-1);
  const all = elements.map(treeOf);
  const left = all[all.indexOf('type') + 1] === 'pattern' ? 'key_spec_index' : 'complexity';
  return all.filter((_, i) => all[i] !== left && all[i - 1] !== left);
}

const withKeys = `
ZUNIONSTORE d 2 a b WEIGHTS 1 2; ZUNION 3 a b; ZUNION x a; ZUNION 0 a; LMPOP 2 a b LEFT; BLMPOP 0 1 a LEFT; BLPOP a b 0
XREAD COUNT 1 STREAMS a b 0 0; XREADGROUP GROUP streams c STREAMS a >; XREAD COUNT 1 a; XGROUP CREATE a g $
XGROUP NO a; OBJECT HELP x; BITOP AND d a b; LCS a b; SORT a; SORT a BY store GET store LIMIT 0 1 STORE d STORE e
SORT_RO a BY b; PFMERGE d a; LMOVE a b LEFT LEFT; MEMORY USAGE a; EVAL s 0 a; EVAL s 2 a; EVAL s 1 a b
GEORADIUS a 0 0 1 m; GEORADIUS a 0 0 1 m COUNT 1 STORE d; GEORADIUSBYMEMBER a store 1 m STOREDIST d`;

it('the command table matches the COMMAND replies of Redis', async () => {
  expect(rows.length).toBeGreaterThan(130);
  const questions = [
    ...rows.flatMap(({ name }) => [`INFO ${name}`, `DOCS ${name}`]),
    ...['tracking', 'caching', 'getredir', 'trackinginfo', 'reply'].map((name) => `INFO client|${name}`),
    ...withKeys
      .trim()
      .split(/; |\n/)
      .map((text) => `GETKEYS ${text}`),
  ];
  await withRedis(await freePort(), async ({ port }) => {
    const connection = new RespConnection(port);
    for (const question of questions) {
      const words = ['COMMAND', ...question.split(' ')];
      connection.send(request(...words));
      const ours = encode(command(fake({ args: words })) as Reply, false);
      expect.soft(treeOf(withoutSentences(ours)), question).toEqual(treeOf(withoutSentences(await connection.reply())));
    }
    for (const name of extended) {
      const args = ['COMMAND', 'DOCS', name];
      connection.send(request(...args));
      const replies = [encode(command(fake({ args })) as Reply, false), await connection.reply()];
      const [ours, theirs] = replies.map((reply) => (treeOf(withoutSentences(reply)) as unknown[][][])[1]!);
      expect([...ours!.slice(0, 6), 'arguments', ours!.at(-1)!.slice(0, -1)], name).toEqual(theirs);
    }
    connection.close();
  });
});
