/**
 * The users of the cluster: the replicated record `users` (src/core/store/config.ts), and what it says of each.
 *
 * The record is JSON. Prefixes are bytes, a character each. Secrets of hexadecimal digits are kept in base64, so that a
 * thousand fit:
 *
 *     {"format":1,"users":[{"name":"app","isOn":true,"isOpen":false,"secrets":["…"],"categories":255,
 *                           "rules":[[3,"app:"],[4,""]]}]}
 *
 * A user may also have `commands` and `exactRules`. Both are absent when empty.
 *
 * Invariants: a name occurs once. Without a record, and in one that does not name it, `default` may do everything and
 * has no password, as on clusters from before there were users.
 */
import { overridesOf } from '../../../shared/protocol/command-rules.js';
import { categories, EVERY_CATEGORY } from '../../../shared/protocol/needs.js';
import type { Permissions, Rule } from '../../../shared/protocol/permissions.js';

/** The user of connections that have not logged in. */
export const DEFAULT_USER = 'default';

/** The `Access` bits that a rule grants, and the key or channel prefix to which they apply. */
export type UserRule = readonly [access: number, prefix: string];

export interface User {
  readonly name: string;
  readonly isOn: boolean;
  /** Any password is accepted. For `default`, no login is needed. */
  readonly isOpen: boolean;
  /** The password hashes (secrets.ts). */
  readonly secrets: readonly string[];
  /** The allowed command categories, as a bit mask. */
  readonly categories: number;
  readonly rules: readonly UserRule[];
  /** Rules that match an exact key or channel name instead of a prefix. */
  readonly exactRules?: readonly UserRule[] | undefined;
  /** The command rules in order, starting at the first rule that is not for a basic category (see command-rules.ts). */
  readonly commands?: readonly string[] | undefined;
}

export type UserList = readonly User[];

/** The access bits for reading keys, writing keys and using channels. */
const EVERY_ACCESS = 7;
const FORMAT = 1;

/** Names that begin with @ are reserved for built-in users (src/shared/protocol/local-admin.ts). */
export const isUserName = (name: string): boolean => /^(?!@)[^\s\p{C}]{1,128}$/u.test(name);

export const newUser = (name: string): User => ({
  name,
  isOn: false,
  isOpen: false,
  secrets: [],
  categories: 0,
  rules: [],
});

/** The unrestricted `default` user. */
export const unrestrictedDefault: User = {
  ...newUser(DEFAULT_USER),
  isOn: true,
  isOpen: true,
  categories: EVERY_CATEGORY,
  rules: [
    [3, ''],
    [4, ''],
  ],
};

/** The users of a new cluster on a network: `default` may do nothing. */
export const closedUsers: UserList = [newUser(DEFAULT_USER)];

const packedSecretPattern = /^[\w-]{43}$/;
const packSecret = (secret: string): string =>
  /^[0-9a-f]{64}$/.test(secret) ? Buffer.from(secret, 'hex').toString('base64url') : secret;
const unpackSecret = (secret: string): string =>
  packedSecretPattern.test(secret) ? Buffer.from(secret, 'base64url').toString('hex') : secret;

export function formatUsers(users: UserList): Uint8Array {
  const packedUsers = users.map((user) => ({ ...user, secrets: user.secrets.map(packSecret) }));
  return Buffer.from(JSON.stringify({ format: FORMAT, users: packedUsers }));
}

/** Parses the users record. Throws if it is malformed or has an unknown format. */
export function parseUsers(bytes: Uint8Array): UserList {
  const { format, users } = JSON.parse(Buffer.from(bytes).toString()) as { format: number; users: UserList };
  if (format !== FORMAT)
    throw new Error('the record of the users is of an unknown format: it was written by a newer version');
  return users.map((user) => ({ ...user, secrets: user.secrets.map(unpackSecret) }));
}

export function findUser(users: UserList, name: string): User | undefined {
  return users.find((user) => user.name === name) ?? (name === DEFAULT_USER ? unrestrictedDefault : undefined);
}

/** All users, `default` among them. */
export function allUsers(users: UserList): UserList {
  return users.some(({ name }) => name === DEFAULT_USER) ? users : [unrestrictedDefault, ...users];
}

/** Adds a user, or replaces the one of the same name. */
export function withUser(users: UserList, user: User): UserList {
  const otherUsers = users.filter(({ name }) => name !== user.name);
  return [...otherUsers, user].sort((a, b) => (a.name < b.name ? -1 : 1));
}

const compileRule = ([access, prefix]: UserRule): Rule => ({ access, prefix: Buffer.from(prefix, 'latin1') });

/** Compiles a user's permissions. `all` means that no checks are needed. */
export function permissionsOf(user: User): Permissions | 'all' {
  const accessToAllKeys = user.rules.reduce((access, [bits, prefix]) => (prefix === '' ? access | bits : access), 0);
  const overrides = user.commands && overridesOf(user.commands);
  const deniesCommand = overrides !== undefined && [...overrides.values()].includes(false);
  if (user.categories === EVERY_CATEGORY && accessToAllKeys === EVERY_ACCESS && !deniesCommand) return 'all';
  const [rules, exactRules] = [user.rules.map(compileRule), (user.exactRules ?? []).map(compileRule)];
  // Ignore `dangerous` without `write`, because in older records `-@write` left that bit set. Administrators are
  // exempt, since they could grant themselves `write`.
  const mayFlush = (user.categories & (categories.write | categories.admin)) !== 0;
  return { categories: user.categories & ~(mayFlush ? 0 : categories.dangerous), overrides, rules, exactRules };
}
