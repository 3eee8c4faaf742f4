/** Logins, and the commands about users: AUTH and ACL. */

import { DEFAULT_USER, findUser, isUserName, newUser, type User } from '../../../core/replica/users/record.js';
import { applyRules, describeCommands, describeRules, describeUser } from '../../../core/replica/users/rules.js';
import { digestOf, isScryptHash, isToken, matchesPassword, secretOf } from '../../../core/replica/users/secrets.js';
import { notInteger, syntaxError } from '../../../execution/commands/arguments.js';
import { Failure, Fields, ok, type Reply, Status } from '../../../execution/commands/replies/reply.js';
import { integerIn, subcommandSyntaxError } from '../../../execution/commands/table/lookup.js';
import type { Client } from '../../../execution/executor/client.js';
import { fromLatin1, toLatin1 } from '../../../shared/base/latin1.js';
import { categoryBits, commandsNamed, hasOwnRule, redisCategories } from '../../../shared/protocol/command-rules.js';
import { categories, type Need } from '../../../shared/protocol/needs.js';
import { needCategory } from '../../../shared/protocol/permissions.js';
import { redisCommands } from '../../../shared/protocol/redis-commands.js';
import { TELL_UNCONFIRMED } from '../../../shared/protocol/resp-client.js';
import { changeUser, unconfirmedNote } from '../users/administer.js';
import { hostOf } from '../users/journal.js';
import type { CommandHost, Request, Subcommands } from './handler.js';

/** User names are UTF-8 text, while arguments are bytes. */
export const textIn = (arg: string): string => Buffer.from(arg, 'latin1').toString();

const wrongPassword = new Failure('WRONGPASS invalid username-password pair or user is disabled.');
const noPassword = new Failure(
  'ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?',
);

/** Logs a client in. Returns false if user or password are wrong; then nothing changes. */
export async function logIn(node: CommandHost, client: Client, name: string, password: Uint8Array): Promise<boolean> {
  const host = hostOf(client.remote);
  const isPasswordCorrect = await node.logins.check(name, password, host, () => node.connections.isGone(client));
  if (isPasswordCorrect === undefined) return false;
  if (isPasswordCorrect) {
    client.identity = { user: name, isProved: true };
    node.journal.logLogin('in', name, host);
  } else node.denials.addFailedLogin(client, name, Buffer.from(password).toString('latin1'));
  return isPasswordCorrect;
}

/** AUTH [user] password, and the same arguments in HELLO. */
export async function authenticate({ node, client }: Request, args: readonly string[]): Promise<Failure | undefined> {
  const name = args.length === 2 ? textIn(args[0]!) : DEFAULT_USER;
  if (args.length === 1 && node.replica.users.find(DEFAULT_USER)?.isOpen) return noPassword;
  return (await logIn(node, client, name, fromLatin1(args.at(-1)!))) ? undefined : wrongPassword;
}

export async function auth(request: Request): Promise<Reply> {
  const { args } = request;
  if (args.length > 3) return syntaxError;
  return (await authenticate(request, args.slice(1))) ?? ok;
}

/** AUTH of the line protocol. */
export async function lineLogin(
  node: CommandHost,
  client: Client,
  [, name, password]: readonly string[],
): Promise<string> {
  const isPasswordCorrect = await logIn(node, client, textIn(name!), fromLatin1(password!));
  return isPasswordCorrect ? 'OK\n' : 'ERR denied user or password are wrong, or the user is turned off\n';
}

// ACL

/** The user's hashes that match this password. There can be several, with different salts. */
async function secretsOf({ env }: CommandHost, user: User, password: Uint8Array): Promise<string[]> {
  const digest = digestOf(env.secrets, password);
  // A token is stored only as its digest, so skip scrypt: one command may have hundreds of tokens.
  if (isToken(password)) return user.secrets.filter((secret) => secret === digest);
  const matchingSecrets: string[] = [];
  for (const secret of user.secrets)
    if (secret === digest || (isScryptHash(secret) && (await matchesPassword(env.secrets, secret, password))))
      matchingSecrets.push(secret);
  return matchingSecrets;
}

/** Replaces a rule with a plaintext password by rules with its hashes. */
async function withoutPassword(node: CommandHost, user: User, rule: string): Promise<string[]> {
  if (rule[0] !== '>' && rule[0] !== '<') return [rule];
  const password = fromLatin1(rule.slice(1));
  const matchingHashes = await secretsOf(node, user, password);
  if (rule[0] === '>') return [`#${matchingHashes[0] ?? (await secretOf(node.env, password))}`];
  return (matchingHashes.length > 0 ? matchingHashes : [digestOf(node.env.secrets, password)]).map(
    (secret) => `!${secret}`,
  );
}

/** Builds the reply to an ACL change. It lists any members that may still enforce the old permissions. */
function replyForOutcome(outcome: Failure | readonly number[], reply: Reply): Reply {
  if (outcome instanceof Failure || outcome.length === 0) return outcome instanceof Failure ? outcome : reply;
  return new Status(`OK, ${unconfirmedNote(outcome)}`);
}

async function setUser({ node, client, args }: Request): Promise<Reply> {
  const name = textIn(args[2]!);
  if (!isUserName(name))
    return new Failure('ERR a name of a user has 1 to 128 printable characters, no blanks, and no @ at its beginning');
  let user = findUser(node.replica.users.list, name) ?? newUser(name);
  const rules: string[] = [];
  for (const arg of args.slice(3)) {
    const hashedRules = await withoutPassword(node, user, arg);
    rules.push(...hashedRules);
    // Each rule must see the passwords that earlier rules have left. The leader reports an invalid rule.
    const updatedUser = applyRules(user, hashedRules);
    if (typeof updatedUser !== 'string') user = updatedUser;
  }
  return replyForOutcome(await change(node, client.identity.user, name, rules), ok);
}

async function change(...request: Parameters<typeof changeUser>): Promise<Failure | readonly number[]> {
  const outcome = await changeUser(...request);
  return typeof outcome === 'string' ? new Failure(outcome.startsWith('ERR ') ? outcome : `ERR ${outcome}`) : outcome;
}

async function deleteUsers({ node, client, args }: Request): Promise<Reply> {
  const names = [...new Set(args.slice(2).map(textIn))];
  if (names.includes(DEFAULT_USER)) return new Failure("ERR The 'default' user cannot be removed");
  const existingNames = names.filter((name) => node.replica.users.list.some((user) => user.name === name));
  // Keep only the last outcome: a member that confirms the last removal has also applied the earlier removals.
  let outcome: Failure | readonly number[] = [];
  for (const name of existingNames) {
    outcome = await change(node, client.identity.user, name, undefined);
    if (outcome instanceof Failure) return outcome;
  }
  return names.includes(TELL_UNCONFIRMED) ? replyForOutcome(outcome, existingNames.length) : existingNames.length;
}

function getUser({ node, args }: Request): Reply {
  const user = findUser(node.replica.users.list, textIn(args[2]!));
  if (!user) return null;
  return new Fields([
    ['flags', [user.isOn ? 'on' : 'off', ...(user.isOpen ? ['nopass'] : [])]],
    ['passwords', [...user.secrets]],
    ['commands', describeCommands(user)],
    ['keys', describeRules(user, false)],
    ['channels', describeRules(user, true)],
    ['selectors', []],
  ]);
}

function category({ args }: Request): Reply {
  if (args.length > 3) return subcommandSyntaxError(args);
  if (args.length === 2) return [...new Set([...Object.keys(categories), ...redisCategories])];
  const categoryName = args[2]!.toLowerCase();
  const bits = categoryBits(categoryName);
  if (bits === undefined) return commandsNamed(`@${categoryName}`) ?? new Failure(`ERR Unknown category '${args[2]}'`);
  const categoriesOf = (need: Need) => needCategory(need) | (need === 'flush' ? categories.write : 0);
  return redisCommands
    .filter((row) => hasOwnRule(row) && (categoriesOf(row.needs) & bits) !== 0)
    .map(({ name }) => name);
}

/** Implements ACL GENPASS. With the default of 256 bits, the password needs no slow hash (secrets.ts). */
function generatePassword({ node, args }: Request): Reply {
  if (args.length > 3) return subcommandSyntaxError(args);
  const bits = args.length === 2 ? 256 : integerIn(args[2]!);
  if (bits === undefined || bits < 1 || bits > 4_096)
    return new Failure(
      'ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096',
    );
  const digits = Math.ceil(bits / 4);
  return Buffer.from(node.env.random.bytes(Math.ceil(digits / 2)))
    .toString('hex')
    .slice(0, digits);
}

function log({ node, args }: Request): Reply {
  if (args.length > 3) return subcommandSyntaxError(args);
  if (args[2]?.toLowerCase() === 'reset') {
    node.denials.reset();
    return ok;
  }
  const count = integerIn(args[2] ?? '10');
  return count === undefined ? notInteger : node.denials.latest(count);
}

export const aclCommands: Subcommands = {
  whoami: ({ client }) => toLatin1(client.identity.user),
  cat: category,
  genpass: generatePassword,
  users: ({ node }) => node.replica.users.all.map(({ name }) => toLatin1(name)),
  list: ({ node }) => node.replica.users.all.map((user) => describeUser({ ...user, name: toLatin1(user.name) })),
  getuser: getUser,
  setuser: setUser,
  deluser: deleteUsers,
  log,
};
