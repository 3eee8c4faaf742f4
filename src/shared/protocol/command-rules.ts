/**
 * ACL rules for single commands (`+get`, `-client|kill`), and for the Redis categories that are not among the eight
 * basic ones of needs.ts (`-@hash`).
 *
 * A user's basic categories decide about every command that no such rule names. The rules compile to *overrides*, which
 * allow or deny a command regardless of those categories.
 *
 * Invariant: a user without such rules has no overrides, so only its categories and prefixes count.
 */
import { type Category, categories, demands, EVERY_CATEGORY } from './needs.js';
import { redisCommands } from './redis-commands.js';
import type { RedisCommand } from './redis-row.js';

/** Whether a command is allowed, by its name in the table of Redis commands. */
export type Overrides = ReadonlyMap<string, boolean>;

/** The permission to read backups and the log, which rules name like a command. */
export const BACKUP = 'backup';

/** All ACL categories of Redis, in the order of its replies. */
export const redisCategories =
  `keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast
  slow blocking dangerous connection transaction scripting`.split(/\s+/);

/** The categories that Redis gives a command. */
export function redisCategoriesOf({ flags, categories, group }: RedisCommand): readonly string[] {
  const found = new Set([...categories, ...flags]);
  if (found.has('readonly') && group !== 'scripting') found.add('read');
  if (found.has('admin')) found.add('dangerous');
  if (!found.has('fast')) found.add('slow');
  return redisCategories.filter((category) => found.has(category));
}

/** The bits of a basic category, or undefined for any other name. `dangerous` includes `admin`. */
export function categoryBits(name: string): number | undefined {
  if (name === 'all') return EVERY_CATEGORY;
  if (name === 'dangerous') return categories.dangerous | categories.admin;
  return Object.hasOwn(categories, name) ? categories[name as Category] : undefined;
}

/** The bits that a rule such as `+@read` sets or clears, or undefined if it names no basic category. */
export function bitsOfRule(rule: string): number | undefined {
  // `-@write` also removes `dangerous`: those commands write, and Redis denies a command via any of its categories.
  if (rule === '-@write') return categories.write | categories.dangerous;
  return rule[1] === '@' ? categoryBits(rule.slice(2)) : undefined;
}

/** The commands and ATOMIC clauses that Redis lacks, and their counterparts in Redis. */
const counterparts: Readonly<Record<string, string>> = {
  CAS: 'set',
  COUNT: 'dbsize',
  RANGE: 'scan',
  ENTRY: 'get',
  BEGIN: 'multi',
  COMMIT: 'exec',
  ROLLBACK: 'discard',
  METRICS: 'info',
  IFHELD: 'get',
  IFVALUE: 'get',
  IFREV: 'get',
  IFEXISTS: 'exists',
  SETPX: 'set',
  SETKEEP: 'set',
  STAMP: 'set',
  ACQUIRE: 'set',
  LEASE: 'set',
  RENEW: 'pexpire',
  RELEASE: 'del',
  LOCKINFO: 'get',
};

/** The name by which rules allow or deny a command, which is given in upper case. */
export const counterpartOf = (name: string): string => counterparts[name] ?? name.toLowerCase();

/** The basic categories that each command needs. */
const neededBits = new Map<string, number>([[BACKUP, categories.admin]]);
/** The commands that each name in a rule stands for. */
const commandsByRuleName = new Map<string, string[]>([[BACKUP, [BACKUP]]]);

/** Whether rules name a command. The others are checked as their counterparts, and ATOMIC as its clauses. */
export const hasOwnRule = ({ name, needs }: RedisCommand): boolean =>
  needs !== 'atomic' && counterpartOf(name.toUpperCase()) === name;

for (const parent of redisCommands.filter(hasOwnRule))
  for (const row of [parent, ...parent.subcommands]) {
    neededBits.set(row.name, demands[parent.needs].category | demands[row.needs].category);
    const groups = redisCategoriesOf(row).map((name) => `@${name}`);
    for (const name of new Set([row.name, parent.name, ...groups]))
      if (!commandsByRuleName.get(name)?.push(row.name)) commandsByRuleName.set(name, [row.name]);
  }

/** Returns the commands and subcommands that a name such as `client` or `@hash` covers, or undefined if unknown. */
export const commandsNamed = (name: string): readonly string[] | undefined => commandsByRuleName.get(name);

/** Whether Redis puts the command in a category such as `@read`. Always true for BACKUP, which Redis lacks. */
const isInCategory = (name: string, category: string): boolean =>
  category === '@all' || name === BACKUP || commandsNamed(category)!.includes(name);

/** The key of the override that is present while a command is allowed by its name, and not only by a category. */
export const byName = (command: string): string => `+${command}`;

/**
 * Computes the overrides by applying rules in order. A rule for a basic category clears conflicting overrides of the
 * commands that need that category. It clears a denial only if Redis also puts the command in the category, so
 * `+@connection` does not undo `-acl|setuser`.
 */
export function overridesOf(rules: readonly string[]): Overrides {
  const overrides = new Map<string, boolean>();
  for (const rule of rules) {
    const allows = rule[0] === '+';
    const bits = bitsOfRule(rule);
    if (bits === undefined)
      for (const name of commandsNamed(rule.slice(1)) ?? []) {
        overrides.set(name, allows);
        if (!allows) overrides.delete(byName(name));
        else if (rule[1] !== '@') overrides.set(byName(name), true);
      }
    else
      for (const [name, isAllowed] of overrides) {
        const isAffected = (neededBits.get(name)! & bits) !== 0 && (isAllowed || isInCategory(name, rule.slice(1)));
        if (isAffected && isAllowed !== allows) for (const key of [name, byName(name)]) overrides.delete(key);
      }
  }
  return overrides;
}
