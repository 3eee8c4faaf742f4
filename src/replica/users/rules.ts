/**
 * The rules of ACL SETUSER, as Redis has them. A rule that the cluster could not enforce is refused: permissions go by
 * prefix (`~app:*`), and by category of commands (`+@read`).
 *
 * `>password` and `<password` are not among the rules here: the node that is asked replaces them by `#secret` and
 * `!secret` (acl.ts), so no password leaves it.
 */
import { Access, type Category, categories, EVERY_CATEGORY } from '../../protocol/needs.js';
import { newUser, type User, type UserRule } from './record.js';
import { isSecret } from './secrets.js';

/** Categories of Redis, as bits. To administer is dangerous too. */
export const categoryBits = (name: string): number | undefined => {
  if (name === 'all') return EVERY_CATEGORY;
  if (name === 'dangerous') return categories.dangerous | categories.admin;
  return Object.hasOwn(categories, name) ? categories[name as Category] : undefined;
};

const EVERY_KEY = Access.read | Access.write;
const isChannel = ([access]: UserRule): boolean => access === Access.channel;

type Change = Partial<Omit<User, 'name'>>;

/** What words without an argument do. */
const words: Readonly<Record<string, (user: User) => Change>> = {
  on: () => ({ isOn: true }),
  off: () => ({ isOn: false }),
  nopass: () => ({ isOpen: true, secrets: [] }),
  resetpass: () => ({ isOpen: false, secrets: [] }),
  allkeys: (user) => withRule(user, [EVERY_KEY, '']),
  resetkeys: ({ rules }) => ({ rules: rules.filter(isChannel) }),
  allchannels: (user) => withRule(user, [Access.channel, '']),
  resetchannels: ({ rules }) => ({ rules: rules.filter((rule) => !isChannel(rule)) }),
  allcommands: () => ({ categories: EVERY_CATEGORY }),
  nocommands: () => ({ categories: 0 }),
  reset: ({ name }) => newUser(name),
};

function withRule({ rules }: User, rule: UserRule): Change {
  const isThere = rules.some(([access, prefix]) => access === rule[0] && prefix === rule[1]);
  return isThere ? {} : { rules: [...rules, rule] };
}

/** The prefix that a pattern stands for; undefined: it is no prefix with a star behind it. */
function prefixIn(pattern: string): string | undefined {
  return /^[^*?[\]\\]*\*$/.test(pattern) ? pattern.slice(0, -1) : undefined;
}

/** What a rule changes, or why it cannot. */
function changeOf(user: User, rule: string): Change | string {
  const word = rule.toLowerCase();
  if (Object.hasOwn(words, word)) return words[word]!(user);
  const [, mark, text] = /^([#!+-]|[~&]|%(?:r|w|rw|wr)~)(.*)$/is.exec(rule) ?? [];
  if (mark === undefined) return 'Syntax error';
  if (mark === '#' || mark === '!') return secretChange(user, mark, text!);
  if (mark === '+' || mark === '-') return commandChange(user, mark, text!.toLowerCase());
  const prefix = prefixIn(text!);
  if (prefix === undefined) return 'rights here go by prefix, such as app:*';
  if (mark === '&') return withRule(user, [Access.channel, prefix]);
  const kinds = mark === '~' ? 'rw' : mark.toLowerCase();
  const access = (kinds.includes('r') ? Access.read : 0) | (kinds.includes('w') ? Access.write : 0);
  return withRule(user, [access, prefix]);
}

function secretChange({ secrets }: User, mark: string, secret: string): Change | string {
  if (!isSecret(secret))
    return 'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters';
  const others = secrets.filter((one) => one !== secret);
  if (mark === '#') return { isOpen: false, secrets: [...others, secret] };
  return others.length < secrets.length
    ? { secrets: others }
    : 'The password you are trying to remove from the user does not exist';
}

function commandChange({ categories: has }: User, mark: string, name: string): Change | string {
  const bits = name.startsWith('@') ? categoryBits(name.slice(1)) : undefined;
  if (bits === undefined) return 'commands are allowed by category here, see ACL CAT';
  if (mark === '+') return { categories: has | bits };
  // The commands of `dangerous` write. As in Redis, a command is removed with any category that it is in.
  return { categories: has & ~bits & ~(name === '@write' ? categories.dangerous : 0) };
}

/** Applies rules in their order. Returns the error of Redis for the first that is wrong. */
export function applyRules(user: User, rules: readonly string[]): User | string {
  let now = user;
  for (const rule of rules) {
    const change = changeOf(now, rule);
    if (typeof change === 'string') return `ERR Error in ACL SETUSER modifier '${rule}': ${change}`;
    now = { ...now, ...change };
  }
  return now;
}

const marks: Readonly<Record<number, string>> = { 1: '%R~', 2: '%W~', 3: '~', 4: '&' };

export const describeRules = ({ rules }: User, ofChannels: boolean): string =>
  rules
    .filter((rule) => isChannel(rule) === ofChannels)
    .map(([access, prefix]) => `${marks[access]}${prefix}*`)
    .join(' ');

export function describeCommands({ categories: has }: User): string {
  if (has === EVERY_CATEGORY) return '+@all';
  const names = Object.entries(categories).filter(([, bit]) => (has & bit) !== 0);
  const isTooMuch = (has & categories.dangerous) !== 0 && (has & categories.admin) === 0;
  return ['-@all', ...names.map(([name]) => `+@${name}`), ...(isTooMuch ? ['-@admin'] : [])].join(' ');
}

/** A line of ACL LIST. Its rules make the same user again. */
export function describeUser(user: User): string {
  const { name, isOn, isOpen, secrets } = user;
  const password = isOpen ? ['nopass'] : secrets.map((secret) => `#${secret}`);
  const parts = [describeRules(user, false), describeRules(user, true) || 'resetchannels', describeCommands(user)];
  return ['user', name, isOn ? 'on' : 'off', ...password, ...parts].filter((part) => part !== '').join(' ');
}
