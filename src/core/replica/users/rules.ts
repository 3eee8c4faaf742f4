/**
 * The rules of ACL SETUSER, as Redis has them. A rule that the cluster could not enforce is refused: a pattern is a
 * prefix (`~app:*`) or an exact name, and there are no selectors.
 *
 * `>password` and `<password` are not among the rules here: the node that is asked replaces them by `#secret` and
 * `!secret` (acl.ts), so no password leaves it.
 */
import { bitsOfRule, commandsNamed, counterpartOf } from '../../../shared/protocol/command-rules.js';
import { Access, categories, EVERY_CATEGORY } from '../../../shared/protocol/needs.js';
import { isUnsupportedCommand } from '../../../shared/protocol/unsupported-commands.js';
import { newUser, type User, type UserRule } from './record.js';
import { isSecret } from './secrets.js';

const EVERY_KEY = Access.read | Access.write;
const isChannel = ([access]: UserRule): boolean => access === Access.channel;

type Change = Partial<Omit<User, 'name'>>;

/** The rules that consist of a single keyword. */
const keywordRules: Readonly<Record<string, (user: User) => Change | string>> = {
  on: () => ({ isOn: true }),
  off: () => ({ isOn: false }),
  nopass: () => ({ isOpen: true, secrets: [] }),
  resetpass: () => ({ isOpen: false, secrets: [] }),
  allkeys: (user) => patternChange(user, EVERY_KEY, '*'),
  resetkeys: (user) => filterRules(user, isChannel),
  allchannels: (user) => patternChange(user, Access.channel, '*'),
  resetchannels: (user) => filterRules(user, (rule) => !isChannel(rule)),
  allcommands: (user) => commandChange(user, '+@all'),
  nocommands: (user) => commandChange(user, '-@all'),
  reset: ({ name }) => ({ ...newUser(name), exactRules: undefined, commands: undefined }),
  // These two rules have no effect, because RESTORE always validates its payload.
  'sanitize-payload': () => ({}),
  'skip-sanitize-payload': () => ({}),
};

function withRule(rules: readonly UserRule[], rule: UserRule): readonly UserRule[] {
  return rules.some(([access, prefix]) => access === rule[0] && prefix === rule[1]) ? rules : [...rules, rule];
}

function filterRules(user: User, isKept: (rule: UserRule) => boolean): Change {
  const exactRules = user.exactRules?.filter(isKept);
  return { rules: user.rules.filter(isKept), exactRules: exactRules?.length ? exactRules : undefined };
}

function patternChange(user: User, access: number, pattern: string): Change | string {
  if (/^[^*?[\]\\]*\*$/.test(pattern)) return { rules: withRule(user.rules, [access, pattern.slice(0, -1)]) };
  if (/^[^*?[\]\\ ]+$/.test(pattern)) return { exactRules: withRule(user.exactRules ?? [], [access, pattern]) };
  return 'rights here go by prefix, such as app:*, or by an exact name without spaces or glob characters';
}

/** Returns the change that a rule makes to a user, or an error message. */
function changeOf(user: User, rule: string): Change | string {
  const lowerCaseRule = rule.toLowerCase();
  if (Object.hasOwn(keywordRules, lowerCaseRule)) return keywordRules[lowerCaseRule]!(user);
  const [, rulePrefix, text] = /^([#!+-]|[~&]|%(?:r|w|rw|wr)~)(.*)$/is.exec(rule) ?? [];
  if (rulePrefix === undefined) return 'Syntax error';
  if (rulePrefix === '#' || rulePrefix === '!') return secretChange(user, rulePrefix, text!);
  if (rulePrefix === '+' || rulePrefix === '-') return commandChange(user, lowerCaseRule);
  if (rulePrefix === '&') return patternChange(user, Access.channel, text!);
  const kinds = rulePrefix === '~' ? 'rw' : rulePrefix.toLowerCase();
  const access = (kinds.includes('r') ? Access.read : 0) | (kinds.includes('w') ? Access.write : 0);
  return patternChange(user, access, text!);
}

function secretChange({ secrets }: User, rulePrefix: string, secret: string): Change | string {
  if (!isSecret(secret))
    return 'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters';
  const otherSecrets = secrets.filter((one) => one !== secret);
  if (rulePrefix === '#') return { isOpen: false, secrets: [...otherSecrets, secret] };
  return otherSecrets.length < secrets.length
    ? { secrets: otherSecrets }
    : 'The password you are trying to remove from the user does not exist';
}

function commandChange(user: User, rule: string): Change | string {
  const bits = bitsOfRule(rule);
  // Drop earlier copies of the rule to bound the list. The last copy overrides them anyway.
  const commands = [...(user.commands ?? []).filter((earlierRule) => earlierRule !== rule), rule];
  if (bits === undefined) return commandProblem(rule) ?? { commands };
  return {
    categories: rule[0] === '+' ? user.categories | bits : user.categories & ~bits,
    commands: bits !== EVERY_CATEGORY && user.commands ? commands : undefined,
  };
}

/** Returns an error for an unknown command. Denying an unsupported one is allowed, in case a later release adds it. */
function commandProblem(rule: string): string | undefined {
  const name = rule.slice(1);
  if (commandsNamed(name)) return undefined;
  const unknownCommandText = 'Unknown command or category name in ACL';
  if (isUnsupportedCommand(name))
    return rule[0] === '-'
      ? undefined
      : `${unknownCommandText}; this command is not supported, so it can only be denied`;
  const counterpart = counterpartOf(name.toUpperCase());
  return commandsNamed(counterpart)
    ? `${unknownCommandText}; use its Redis counterpart, ${rule[0]}${counterpart}`
    : unknownCommandText;
}

/** Applies rules in order. Returns the changed user, or Redis' error message for the first invalid rule. */
export function applyRules(user: User, rules: readonly string[]): User | string {
  let updatedUser = user;
  for (const rule of rules) {
    const change = changeOf(updatedUser, rule);
    if (typeof change === 'string') return `ERR Error in ACL SETUSER modifier '${rule}': ${change}`;
    updatedUser = { ...updatedUser, ...change };
  }
  return updatedUser;
}

const rulePrefixes: Readonly<Record<number, string>> = { 1: '%R~', 2: '%W~', 3: '~', 4: '&' };

export function describeRules({ rules, exactRules = [] }: User, forChannels: boolean): string {
  const describe = (list: readonly UserRule[], suffix: string) =>
    list
      .filter((rule) => isChannel(rule) === forChannels)
      .map(([access, name]) => `${rulePrefixes[access]}${name}${suffix}`);
  return [...describe(rules, '*'), ...describe(exactRules, '')].join(' ');
}

export const describeCommands = (user: User): string => [describeCategories(user), ...(user.commands ?? [])].join(' ');

function describeCategories({ categories: categoryMask }: User): string {
  if (categoryMask === EVERY_CATEGORY) return '+@all';
  const names = Object.entries(categories).filter(([, bit]) => (categoryMask & bit) !== 0);
  const needsAdminDenial = (categoryMask & categories.dangerous) !== 0 && (categoryMask & categories.admin) === 0;
  return ['-@all', ...names.map(([name]) => `+@${name}`), ...(needsAdminDenial ? ['-@admin'] : [])].join(' ');
}

/** Formats a user as an ACL LIST line. Applying the line's rules recreates the same user. */
export function describeUser(user: User): string {
  const { name, isOn, isOpen, secrets } = user;
  const password = isOpen ? ['nopass'] : secrets.map((secret) => `#${secret}`);
  const parts = [describeRules(user, false), describeRules(user, true) || 'resetchannels', describeCommands(user)];
  return ['user', name, isOn ? 'on' : 'off', ...password, ...parts].filter((part) => part !== '').join(' ');
}
