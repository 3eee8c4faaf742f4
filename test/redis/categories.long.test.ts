/**
 * The categories of every command and subcommand, against those of a real `redis-server`. For each category, one user
 * has only that category and one has all others. Redis tells by ACL DRYRUN what they may run. A node is sent
 * the command.
 */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { newUser, permissionsOf, type User } from '../../src/core/replica/users/record.js';
import { applyRules } from '../../src/core/replica/users/rules.js';
import { denialOf } from '../../src/execution/commands/commands.js';
import { bitsOfRule, commandsNamed, redisCategories } from '../../src/shared/protocol/command-rules.js';
import { redisRows } from '../../src/shared/protocol/redis-commands.js';
import { type RespValue, respValue } from '../../src/shared/protocol/resp-client.js';
import { Cluster, freePort } from '../support/cluster.js';
import { request } from './fixtures.js';
import { RespConnection } from './play.js';
import { withRedis } from './redis-server.js';

const rules = redisCategories.flatMap((name) => [`+@${name}`, `+@all -@${name}`]);

const aboutUsers = 'acl|users acl|list acl|getuser acl|setuser acl|deluser acl|log';
const harmlessAcl = 'acl|whoami acl|cat acl|genpass';
/** These need both of their categories. */
const changesLibraries = 'function|load function|restore function|delete function|flush';
const aboutNodes =
  'info time cluster|info cluster|slots cluster|shards cluster|nodes cluster|myid cluster|keyslot role';

/** Users of released programs rely on these, and clients for Sentinel on ROLE. */
const documented = {
  '+@read also allows': 'watch memory|stats',
  '+@all -@read does not allow': 'watch memory|stats',
  '+@transaction does not allow': 'watch',
  '+@all -@transaction also allows': 'watch',
  '+@write does not allow': `swapdb ${changesLibraries} flushdb flushall`,
  '+@scripting does not allow': changesLibraries,
  '+@connection also allows': `${harmlessAcl} ${aboutNodes}`,
  '+@connection does not allow': 'client|list client|kill client|unblock',
  '+@all -@connection does not allow': `${harmlessAcl} ${aboutUsers} ${aboutNodes}`,
  '+@admin does not allow': `${aboutUsers} client|list client|kill client|unblock client|no-evict role`,
  '+@all -@admin also allows': 'client|no-evict role',
  '+@dangerous does not allow': `keys ${aboutUsers} client|list client|kill client|unblock client|no-evict info role sort sort_ro restore restore-asking`,
  '+@all -@dangerous also allows': 'keys client|no-evict info role sort sort_ro restore restore-asking',
};

type Commands = readonly (readonly string[])[];

/** Sends commands on a new connection. */
async function askAll(port: number, commands: Commands): Promise<string[]> {
  const connection = new RespConnection(port);
  for (const words of commands) connection.send(request(...words));
  const replies: string[] = [];
  for (const _ of commands) replies.push(await connection.reply());
  connection.close();
  return replies;
}

const ask = async (port: number, ...commands: Commands): Promise<string> => (await askAll(port, commands)).at(-1)!;

/** The commands and subcommands of a server, by name, each with as few arguments as it takes. */
async function commandsOf(port: number): Promise<Map<string, readonly string[]>> {
  type Info = readonly [name: string, arity: number, ...RespValue[]];
  const all = respValue(await ask(port, ['COMMAND']))!.value as readonly Info[];
  const leaves = all.flatMap((info) => {
    const subcommands = info[9] as readonly Info[];
    return subcommands.length === 0 || info[1] === -1 ? [info, ...subcommands] : subcommands;
  });
  return new Map(
    leaves.map(([name, arity]) => {
      const words = name.split('|');
      return [
        name,
        [...words, ...Array<string>(Math.abs(arity) - words.length).fill(name.startsWith('b') ? '0.001' : '0')],
      ];
    }),
  );
}

it('ACL categories allow the same commands as in Redis, except for the documented differences', async () => {
  const cluster = await Cluster.start({ size: 1 });
  const { port } = cluster.node(1);
  const differences: Record<string, string> = {};
  try {
    await withRedis(await freePort(), async (redis) => {
      const theirs = await commandsOf(redis.port);
      const common = [...(await commandsOf(port))].filter(([name]) => theirs.has(name) && !name.endsWith('|help'));
      expect(common.length).toBeGreaterThan(100);
      const dryRuns = common.map(([name]) => ['ACL', 'DRYRUN', 'u', ...theirs.get(name)!]);
      for (const rule of rules) {
        const user = ['ACL', 'SETUSER', 'u', 'reset', 'on', 'nopass', '~*', '&*', ...rule.split(' ')];
        expect([await ask(port, user), await ask(redis.port, user)]).toEqual(['+OK\r\n', '+OK\r\n']);
        const [ofRedis, ofNode] = await Promise.all([
          askAll(redis.port, dryRuns),
          Promise.all(common.map(([, words]) => ask(port, ['AUTH', 'u', 'any'], words))),
        ]);
        for (const [i, [name]] of common.entries()) {
          const [there, here] = [ofRedis[i] === '+OK\r\n', !ofNode[i]!.startsWith('-NOPERM')];
          const key = `${rule} ${here ? 'also allows' : 'does not allow'}`;
          if (here !== there) differences[key] = `${differences[key] ?? ''} ${name}`.trim();
        }
      }
    });
  } finally {
    await cluster.stop();
  }
  expect(differences).toEqual(documented);
});

it('accepts a deny rule for every Redis command and subcommand', async () => {
  await withRedis(await freePort(), async ({ port }) => {
    const names = respValue(await ask(port, ['COMMAND', 'LIST']))!.value as readonly string[];
    expect(names).toContain('config|rewrite');
    expect(names.filter((name) => typeof applyRules(newUser('u'), [`-${name}`]) === 'string')).toEqual([]);
  });
});

it('a command that Redis denies stays denied under random rule lists', async () => {
  const groups = ['acl', 'client', 'function', 'cluster', 'memory', 'config', 'script', 'command'];
  const names = [...groups, ...Object.values(documented).flatMap((list) => list.split(' '))];
  const categories = redisCategories.map((name) => `@${name}`);
  const basic = categories.filter((name) => bitsOfRule(`+${name}`) !== undefined);
  const name = fc.oneof(...[names, categories, basic, basic].map((list) => fc.constantFrom(...list)));
  const rule = fc.tuple(fc.constantFrom('+', '-'), name).map((parts) => parts.join(''));
  const lists = fc.sample(fc.array(rule, { minLength: 2, maxLength: 6 }), { seed: 1, numRuns: 1_000 });
  const undone: string[] = [];
  let checked = 0;
  await withRedis(await freePort(), async ({ port }) => {
    const commands = [...(await commandsOf(port))].filter(([name]) => redisRows.has(name));
    for (const list of lists) {
      const rules = ['reset', 'on', '~*', '&*', '+@all', ...list];
      // Basic categories have their documented differences, so only other rules count as denials.
      const denials = list.filter((rule) => rule[0] === '-' && bitsOfRule(rule) === undefined);
      const denied = commands.filter(([name]) => denials.some((rule) => commandsNamed(rule.slice(1))!.includes(name)));
      const isAllowedByName = (name: string) =>
        list.some((rule) => rule[0] === '+' && commandsNamed(rule.slice(1))!.includes(name));
      const dryRuns = denied.map(([, words]) => ['ACL', 'DRYRUN', 'u', ...words]);
      const [created, ...ofRedis] = await askAll(port, [['ACL', 'SETUSER', 'u', ...rules], ...dryRuns]);
      expect(created).toBe('+OK\r\n');
      const permissions = permissionsOf(applyRules(newUser('u'), rules) as User);
      for (const [i, [name, words]] of denied.entries()) {
        if (ofRedis[i] === '+OK\r\n' || (isAllowedByName(name) && hasDocumentedDifference(name, list))) continue;
        checked++;
        if (!denialOf(permissions, words)) undone.push(`${list.join(' ')}: ${name}`);
      }
    }
  });
  expect(undone).toEqual([]);
  expect(checked).toBeGreaterThan(5_000);
});

/** Whether the rules remove a basic category that contains the command only in Redis. */
const hasDocumentedDifference = (name: string, rules: readonly string[]): boolean =>
  rules.some((rule) => (documented as Record<string, string>)[`+@all ${rule} also allows`]?.split(' ').includes(name));
