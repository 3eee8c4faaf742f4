/**
 * The permissions that commands can need: the column `needs` of the command table. permissions.ts compares it with the
 * permissions of a user.
 */

/** The basic categories of commands, a bit each. Each command is in one. */
export const categories = {
  read: 1,
  write: 2,
  pubsub: 4,
  transaction: 8,
  scripting: 16,
  connection: 32,
  admin: 64,
  /** Commands that delete all keys. As in Redis, a rule for `dangerous` also covers `admin` (command-rules.ts). */
  dangerous: 128,
} as const;
export type Category = keyof typeof categories;
export const EVERY_CATEGORY = 255;

/** The access that a rule grants to the names with its prefix, a bit each. */
export const Access = { read: 1, write: 2, channel: 4 } as const;

export interface RequiredPermission {
  /** The required category bit, or 0 if the command works without a login. */
  readonly category: number;
  /** The access needed for each key specification, in order. The last element applies to any further ones. */
  readonly access: readonly number[];
}

const { read, write, channel } = Access;
const of = (category: Category, ...access: readonly number[]): RequiredPermission => ({
  category: categories[category],
  access,
});

/** The values of the column `needs` of the command table. */
export const demands = {
  nothing: { category: 0, access: [] },
  read: of('read', read),
  write: of('write', write),
  /** SET, which also reads if an option makes its reply depend on the old value. */
  set: of('write', write),
  /** The command writes, and returns or depends on the old value. */
  update: of('write', read | write),
  /** ZADD, which also reads with INCR. */
  score: of('write', write),
  /** The command takes from its first key, and adds to its second. */
  move: of('write', read | write, write),
  copy: of('write', read, write),
  /** The command replaces its first key by what it computes from the others. */
  store: of('write', write, read),
  merge: of('write', read | write, read),
  /** SORT reads its key and those of its patterns, and writes the key after STORE. */
  sort: of('write', read, read, write),
  /** The command lists or counts keys with a prefix, or in a range. */
  list: of('read', read),
  range: of('read', read),
  /** CHANGES. Its prefixes are checked separately (`denialOfWatch`), both at the start and while it waits. */
  changes: of('read'),
  /** The command searches keys, and returns those that the user may read. */
  find: of('read'),
  /** REVERT, which checks each key that it reads or changes. */
  revert: of('write'),
  publish: of('pubsub', channel),
  subscribe: of('pubsub', channel),
  pubsub: of('pubsub'),
  transaction: of('transaction'),
  /** COMMIT, whose reply depends on the key after IFVALUE. */
  commit: of('transaction', read),
  /** ATOMIC reads the keys of its conditions, and writes those of its effects. */
  atomic: of('write', read, write),
  scripting: of('scripting'),
  /** The subcommand changes or deletes code that other users run with their own permissions (`mayRunSubcommand`). */
  functions: of('write'),
  scripts: of('scripting'),
  /** The command runs a script. The user needs read or write access to each declared key. */
  script: of('scripting', read | write),
  connection: of('connection'),
  admin: of('admin'),
  /** The command deletes all keys. */
  flush: of('dangerous', write),
} as const satisfies Readonly<Record<string, RequiredPermission>>;
export type Need = keyof typeof demands;

/** Why the leader refuses a command that its node has allowed. */
export const revokedReason = 'this user no longer has the permissions for this command';
