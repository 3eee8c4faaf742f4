/** The columns of the table of Redis commands (redis-commands.ts), and the notation of its rows. */
import type { Need } from './needs.js';
import type { KeyPlace, KeySpec } from './redis-keys.js';

/** A version of Redis, and what it changed. */
type Change = readonly [version: string, text: string];

/** A command of RESP, or a subcommand. Flags, tips, categories, groups and versions are those of Redis. */
export interface RedisCommand {
  /** The command's code in the kernel, or 0 if the kernel passes the command on to src/node/server. */
  readonly code: number;
  /**
   * Where the command runs outside MULTI and scripts. `executor` is for key commands, and `node` for connection, server
   * and subscription commands. The executor can also run the kernel's key commands (`isExecutable`).
   */
  readonly runs: 'kernel' | 'executor' | 'node';
  /** The lower-case name. A subcommand's name has the form `client|id`. */
  readonly name: string;
  /** The number of arguments, including the command name. A negative number -N means at least N. */
  readonly arity: number;
  readonly flags: readonly string[];
  /** The permission that the user needs; for a subcommand, in addition to that of its command. */
  readonly needs: Need;
  /** Key specifications, including those of subcommands. `needs` gives the access required for each. */
  readonly keys: readonly KeySpec[];
  /** Tips for clients of a cluster. */
  readonly tips: readonly string[];
  /** The ACL categories that do not follow from the flags. */
  readonly categories: readonly string[];
  /** A client of RESP2 may send the command while it has subscriptions. */
  readonly forSubscribers: boolean;
  /** Whether scripts may call the command despite `noscript`, as in Redis 7.2. In a script it never blocks. */
  readonly forScripts: boolean;
  /** Whether the result of this reading or blocking command depends on the time, apart from key expiry. */
  readonly showsTime: boolean;
  /**
   * The command's share of the reserve above the memory limit. `consumers` is for commands that take or complete a
   * queued job. `claims` is for commands that only reassign pending entries, which must work after `consumers` is used
   * up. `locks` is for ACQUIRE, because a job that frees memory may need a lock.
   */
  readonly reserve: 'none' | 'consumers' | 'claims' | 'locks';
  readonly group: string;
  /** The version of Redis that brought the command. */
  readonly since: string;
  readonly complexity: string;
  /** The arguments, in the notation of redis-usage.ts. */
  readonly usage: string;
  readonly summary: string;
  readonly history: readonly Change[] | undefined;
  /** When Redis deprecated the command, and what it recommends instead. */
  readonly successor: Change | undefined;
  /** The subcommands, in the order in which HELP lists them. */
  readonly subcommands: readonly RedisCommand[];
}

type Docs = 'since' | 'complexity' | 'usage' | 'summary';
const wordsIn = (text: string): string[] => text.match(/\S+/g) ?? [];

/** Row builder. Each method fills in columns, and `docs`, which every row needs, completes the row. */
class Row {
  readonly #columns: Omit<RedisCommand, Docs>;

  constructor(columns: Omit<RedisCommand, Docs>) {
    this.#columns = columns;
  }

  with(columns: Partial<RedisCommand>): Row {
    return new Row({ ...this.#columns, ...columns });
  }

  /** Adds a key specification. */
  keys(place: KeyPlace, flags: string, note?: string): Row {
    return this.with({ keys: [...this.#columns.keys, { place, flags, note }] });
  }

  tips(tips: string): Row {
    return this.with({ tips: wordsIn(tips) });
  }

  history(...history: Change[]): Row {
    return this.with({ history });
  }

  /** Adds subcommands, which inherit the row's current group and categories. */
  subcommands(...rows: RedisCommand[]): Row {
    const { name, group, categories } = this.#columns;
    return this.with({ subcommands: rows.map((row) => ({ ...row, name: `${name}|${row.name}`, group, categories })) });
  }

  docs(since: string, complexity: string, usage: string, summary: string): RedisCommand {
    return { ...this.#columns, since, complexity, usage, summary };
  }
}

/** Every row has every column, so that V8 sees one object shape in the permission check. */
const defaults = {
  code: 0,
  runs: 'node',
  keys: [],
  tips: [],
  forSubscribers: false,
  forScripts: false,
  showsTime: false,
  reserve: 'none',
  history: undefined,
  successor: undefined,
  subcommands: [],
} as const;

/** Returns a factory for the rows of a command group, with these default ACL categories. */
export function groupOf(group: string, ...categories: string[]) {
  return (name: string, arity: number, flags: string, needs: Need = 'nothing'): Row =>
    new Row({ ...defaults, name, arity, flags: wordsIn(flags), needs, group, categories });
}

/** Complexity texts for COMMAND DOCS. They omit the logarithmic cost of looking up each key or element. */
export const cost = {
  fixed: 'O(1)',
  log: 'O(log N) for N elements',
  elements: 'O(N) for N elements',
  sorting: 'O(N log N) for N elements',
  keys: 'O(N) for N keys',
  bytes: 'O(N) for N bytes',
  varies: 'That of what it runs',
} as const;

// Common tips.
export const varyingOutputTip = 'nondeterministic_output';
export const unorderedOutputTip = 'nondeterministic_output_order';

export const sub = groupOf('');
export const help = (since: string): RedisCommand =>
  sub('help', 2, 'loading stale').docs(since, cost.fixed, '', 'Lists the subcommands');

/** Whether the executor can run the command. This includes the kernel commands that read or write keys directly. */
export function isExecutable({ runs, flags }: RedisCommand): boolean {
  if (runs !== 'kernel') return runs === 'executor';
  return (flags.includes('write') || flags.includes('readonly')) && !flags.includes('noscript');
}

export const fitsArity = ({ arity }: RedisCommand, { length }: { readonly length: number }): boolean =>
  arity >= 0 ? length === arity : length >= -arity;
