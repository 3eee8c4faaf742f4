/** Rules for single commands and exact names. The cases for each path are generated from the command tables. */
import fc from 'fast-check';
import { beforeAll, describe, expect, it } from 'vitest';
import { formatUsers, newUser, permissionsOf, type User } from '../../../../src/core/replica/users/record.js';
import { applyRules, describeUser } from '../../../../src/core/replica/users/rules.js';
import { atomicClauses, commands } from '../../../../src/shared/protocol/commands.js';
import { redisLineCommands } from '../../../../src/shared/protocol/line-commands.js';
import { sampleCommands } from '../../../support/sample-commands.js';
import { clusterWithUsers } from './support.js';

const denial = /NOPERM |ERR denied|can't run this command/;
const library = `#!lua name=calls\nredis.register_function('call', function(_, args) return redis.pcall(unpack(args)) end)`;
const script = 'EVAL return(redis.pcall(unpack(ARGV))) 0';

let users: Awaited<ReturnType<typeof clusterWithUsers>>;
beforeAll(async () => {
  users = await clusterWithUsers();
});

/** The paths on which the user may run a command, and those on which it is denied. */
async function outcomesOf({ name, args }: (typeof sampleCommands)[number]) {
  const { cluster, node, pipeline } = users;
  const command = args.join(' ');
  // This begins a run for the executor, which the next command joins if it can.
  const first = name === 'hset' ? 'SADD s m' : 'HSET h f v';
  const replies: Record<string, string[]> = {
    alone: await pipeline('resp', command),
    pipelined: await pipeline('resp', first, command),
    multi: await pipeline('resp', 'MULTI', command, 'EXEC'),
    pipelinedMulti: await pipeline('resp', first, 'MULTI', command, 'EXEC'),
    script: await pipeline('resp', `${script} ${command}`),
  };
  if (redisLineCommands.has(args[0]!)) {
    replies.line = await pipeline('line', command);
    replies.pipelinedLine = await pipeline('line', first, command);
    replies.sequenced = await pipeline('line', `SEQ 1 ${command}`);
  }
  expect(await cluster.ask(node, `FUNCTION LOAD REPLACE ${JSON.stringify(library)}`)).toBe('"calls"');
  replies.function = await pipeline('resp', `FCALL call 0 ${command}`);
  const paths = Object.keys(replies);
  const denied = paths.filter((path) => denial.test(replies[path]!.join()));
  return { denied, allowed: paths.filter((path) => !denied.includes(path)) };
}

describe('every command and subcommand', () => {
  it('is denied on every execution path by an ACL rule that removes only that command', async () => {
    expect(sampleCommands.length).toBeGreaterThan(300);
    for (const sample of sampleCommands) {
      await users.setRules(`~* &* +@all -${sample.name}`);
      expect((await outcomesOf(sample)).allowed, sample.name).toEqual([]);
      expect((await users.pipeline('resp', sample.args.join(' ')))[0]).toContain(`run the '${sample.name}' command`);
    }
  });

  it('is allowed on every execution path by an ACL rule that adds only that command', { tags: ['slow'] }, async () => {
    for (const sample of sampleCommands) {
      // REVERT reads a range of values, too.
      const rule = sample.name === 'revert' ? 'revert +scan +get' : sample.name;
      await users.setRules(`~* &* +${rule}`);
      expect((await users.pipeline('resp', sample.args.join(' ')))[0], sample.name).not.toMatch(denial);
      await users.setRules(`~* &* +@connection +hset +sadd +multi +exec +eval +fcall +${rule}`);
      expect((await outcomesOf(sample)).denied, sample.name).toEqual([]);
    }
  });
});

describe("the line protocol's own commands", () => {
  /** From docs/reference/permissions.md. Other commands follow the rule with their own name. */
  const renamed = `CAS=set COUNT=dbsize RANGE=scan ENTRY=get BEGIN=multi COMMIT=exec ROLLBACK=discard METRICS=info
    IFHELD=get IFVALUE=get IFREV=get IFEXISTS=exists SETPX=set SETKEEP=set STAMP=set`;
  const ruleOf = (name: string) => new RegExp(`\\b${name}=(\\w+)`).exec(renamed)?.[1] ?? name.toLowerCase();
  const cases = [
    ...commands
      .filter(({ name, needs }) => needs !== 'nothing' && !/^(STATUS|MEMBERS|SESSION|SEQ|ATOMIC)$/.test(name))
      .map(({ name, min }) => [name + ' 1'.repeat(min), ruleOf(name)]),
    ...Object.values(atomicClauses)
      .flat()
      .map((usage) => [`ATOMIC ${usage.replace(/ \w+/g, ' 1')}`, ruleOf(usage.split(' ')[0]!)]),
    ['INCR n 2', 'incrby'],
    ['GET k STALE', 'get'],
    ['RANGE a b VALUES', 'get', '+scan'],
    ['RANGE a b revisions', 'get', '+scan'],
    ['COMMIT IFVALUE k v', 'get', '+exec'],
    ['CHANGES AFTER NOW k', 'changes'],
  ];

  it.each(cases)('%s is governed by the ACL rule for %s', async (...[command, rule, more = '+ping']) => {
    const paths = [[command!], ['HSET h f v', command!], ['BEGIN', command!], [`SEQ 1 ${command}`]];
    await users.setRules(`~* &* +@all -${rule}`);
    for (const path of paths) expect((await users.pipeline('line', ...path)).at(-1)).toMatch(denial);
    await users.setRules(`~* +@connection +hset +multi ${more} +${rule}`);
    for (const path of paths) expect((await users.pipeline('line', ...path)).at(-1)).not.toMatch(denial);
  });
});

it.each([
  ['ENTRY k', 'get'],
  ['RANGE a b', 'scan'],
  ['RANGE a b VALUES', 'get', '+scan'],
  ['ATOMIC SET k v', 'set'],
  ['ATOMIC IFREV k 0', 'get'],
  ['ACQUIRE k id 100', 'set'],
  ['LEASE k v id 100', 'set'],
  ['RENEW id 100 k', 'pexpire'],
  ['RELEASE id k', 'del -delex'],
  ['LOCKINFO k', 'get'],
])('%s on RESP is governed by the ACL rule for %s', async (...[command, rule, more = '+ping']) => {
  await users.setRules(`~* +@all -${rule}`);
  expect((await users.pipeline('resp', command!))[0]).toMatch(denial);
  await users.setRules(`~* ${more} +${rule}`);
  expect((await users.pipeline('resp', command!))[0]).not.toMatch(denial);
});

it.each([
  ['+@all -keys', 'SCAN 0', 'KEYS *'],
  ['+@all -@dangerous +client|list', 'CLIENT LIST,INFO,KEYS *', 'CLIENT KILL ID 99,ACL LIST,FLUSHALL'],
  ['+client|list +@connection', 'CLIENT LIST,PING', 'GET k'],
  ['+client -client|id', 'CLIENT LIST', 'cLiEnT Id'],
  ['+get +set -@read', 'SET k v', 'GET k'],
  ['+@all -get -set +@read', 'GET k', 'SET k v'],
  ['+@hash -@write', 'HGET h f', 'HSET h f v,GET k'],
  ['+@keyspace -@dangerous', 'KEYS *,DEL k', 'FLUSHALL,SWAPDB 0 1'],
  ['+@all -acl +@connection', 'PING', 'ACL SETUSER other,ACL WHOAMI'],
  ['+@all -acl +@admin', 'ACL USERS', 'ACL WHOAMI'],
  ['+@all -watch -time +@read +@connection', 'GET k', 'WATCH k,TIME'],
  ['+@all -debug -shutdown -migrate -config|rewrite -json.set', 'CONFIG GET save', ''],
  ['+@all -@blocking', 'LPOP l', 'BLPOP l 1'],
  ['+get nocommands +set sanitize-payload', 'SET k v', 'GET k'],
])('applies the ACL rules %s in order', async (rules, allowed, denied) => {
  await users.setRules(`~* &* ${rules}`);
  for (const reply of await users.pipeline('resp', ...allowed.split(','))) expect(reply).not.toMatch(denial);
  for (const reply of await users.pipeline('resp', ...denied.split(',').filter(Boolean))) expect(reply).toMatch(denial);
});

it('a user with only +evalsha can run a stored script, but cannot use EVAL', async () => {
  const digest = JSON.parse((await users.admin.ask('SCRIPT LOAD return(7)'))!);
  await users.setRules('+evalsha');
  const replies = await users.pipeline('resp', `EVALSHA ${digest} 0`, 'EVAL return(7) 0');
  expect(replies).toEqual(['(integer) 7', expect.stringMatching(denial)]);
});

it('discards a transaction whose EXEC is denied', async () => {
  await users.setRules('~* +@all -exec');
  expect((await users.pipeline('resp', 'MULTI', 'SET queued 1', 'EXEC', 'GET queued')).at(-1)).toBe('(nil)');
});

const administering = ['ACL SETUSER other', 'ACL LOG', 'CLIENT LIST', 'CLIENT KILL ID 99'];

it.each([
  ...administering.map((command) => ['+@all -@admin', command]),
  ['+@all -@admin -keys', 'ACL USERS'],
  ['+@all -@write +set', 'FUNCTION FLUSH'],
])('with %s, discards a transaction that contains %s', async (rules, command) => {
  await users.setRules(`~* ${rules}`);
  const name = command.split(' ', 2).join('|').toLowerCase();
  expect(await users.pipeline('resp', 'MULTI', 'SET queued 1', command, 'EXEC', 'GET queued')).toEqual([
    'OK',
    'QUEUED',
    expect.stringContaining(`no permissions to run the '${name}' command`),
    expect.stringContaining('EXECABORT'),
    '(nil)',
  ]);
  const check = `EVAL return(redis.acl_check_cmd(unpack(ARGV))) 0 ${command}`;
  expect(await users.pipeline('resp', check)).toEqual(['(nil)']);
});

it('checks a queued subcommand again if the transaction changes the user', async () => {
  await users.setRules('~* +@all -@admin');
  const client = users.cluster.client(users.node, 'resp');
  for (const command of ['MULTI', 'AUTH u any', 'ACL USERS']) await client.ask(command);
  expect(await client.ask('EXEC')).toMatch(/NOPERM/);
});

it.each(['-debgu', '-config|rewrit', '-debug|sleep', '-jsn.set', '+debug'])('refuses the rule %s', async (rule) => {
  expect(await users.admin.ask(`ACL SETUSER u ${rule}`)).toContain('Unknown command or category name');
});

it.each([
  'SUBSCRIBE c',
  'PSUBSCRIBE c*',
  'SSUBSCRIBE c',
  'MONITOR',
])('ends an active %s when the user loses permission for it', async (command) => {
  const [name] = command.split(' ');
  await users.setRules(`&* +${name}`);
  const client = await users.logIn();
  await client.ask(command);
  await users.setRules(`&* +${name} +ping`);
  expect(await client.ask('PING')).toBeDefined();
  await users.setRules(`&* +@all -${name}`);
  await users.cluster.until(() => client.closed);
});

it('an ACL rule for an exact key name does not match longer keys with that prefix', async () => {
  await users.admin.ask('FLUSHALL');
  await users.admin.ask('MSET a 1 b:1 1 config 1 config:secret 1 d:1 1');
  await users.setRules('~config ~d:* %R~a ~b:* ~b:1 &news +@all');
  const keys = '["a","b:1","config","d:1"]';
  const allowed = ['KEYS *', `${script} KEYS *`, 'KEYS c*', 'DBSIZE', 'SET config 2', 'PUBLISH news m'];
  const replies = (await users.pipeline('resp', ...allowed)).map((reply) => reply.replaceAll('\\"', ''));
  expect(replies).toEqual([keys, keys, '["config"]', '(integer) 4', 'OK', '(integer) 0']);
  const scanned: string[] = [];
  for (let cursor = ''; cursor !== '0'; ) {
    const [next, page] = JSON.parse((await users.pipeline('line', `SCAN ${cursor || 0} COUNT 1`))[0]!);
    scanned.push(...page);
    cursor = next;
  }
  expect(scanned).toEqual(JSON.parse(keys));
  const denied = [
    'GET config:secret',
    'SET a 2',
    'KEYS config',
    'COUNT config',
    'RANGE config confih',
    'CHANGES AFTER NOW config',
    'SORT d:2 GET config*',
    'PUBLISH news:1 m',
  ];
  for (const reply of await users.pipeline('line', ...denied)) expect(reply).toMatch(/denied/);
  expect((await users.pipeline('resp', 'PSUBSCRIBE news*'))[0]).toMatch(denial);
});

const userWith = (rules: readonly string[]) => applyRules(newUser('u'), rules) as User;

it('stores a user in the released format if it has only rules that released versions know', () => {
  expect(formatUsers([userWith('+get ~k reset ~a:* resetchannels +@all -@dangerous'.split(' '))]).toString()).toBe(
    '{"format":1,"users":[{"name":"u","isOn":false,"isOpen":false,"secrets":[],"categories":63,"rules":[[3,"a:"]]}]}',
  );
});

it('the rules that describe a user reproduce the same permissions when parsed', () => {
  const names = '@all @read @write @admin @dangerous @connection @keyspace get flushall client client|list backup';
  const rules = names.split(' ').flatMap((name) => [`+${name}`, `-${name}`]);
  const property = fc.property(fc.array(fc.constantFrom(...rules, '~k', '%R~l', 'resetkeys')), (some) => {
    const [user, again] = [userWith(some), userWith(describeUser(userWith(some)).split(' ').slice(2))];
    expect(permissionsOf(again)).toEqual(permissionsOf(user));
  });
  fc.assert(property, { seed: 1, numRuns: 1_000 });
});
