/** The columns of the table of Redis commands (redis-commands.ts), and the notation of its rows. */
import type { Need } from './needs.js';
import type { KeyPlace, KeySpec } from './redis-keys.js';

/** A version of Redis, and what it changed. */
type Change = readonly [version: string, text: string];

/** A command of RESP, or a subcommand. Flags, tips, categories, groups and versions are those of Redis. */
export interface RedisCommand {
  /** The number in the kernel. 0: the kernel hands the command over (src/server). */
  readonly code: number;
  /**
   * Where the command runs when it comes alone. `executor`: it computes on keys. `node`: it is about the connection,
   * the server or subscriptions. The executor can run the kernel's commands on keys too (`isExecutable`).
   */
  readonly runs: 'kernel' | 'executor' | 'node';
  /** In lower case; that of a subcommand is like `client|id`. */
  readonly name: string;
  /** The number of words, names included; negative: at least so many. */
  readonly arity: number;
  readonly flags: readonly string[];
  /** The permission that the user needs; for a subcommand, in addition to that of its command. */
  readonly needs: Need;
  /** `needs` gives the access to the keys of each. A command has those of its subcommands too. */
  readonly keys: readonly KeySpec[];
  /** Tips for clients of a cluster. */
  readonly tips: readonly string[];
  /** The ACL categories that do not follow from the flags. */
  readonly categories: readonly string[];
  /** A client of RESP2 may send the command while it has subscriptions. */
  readonly forSubscribers: boolean;
  /** Scripts may call it despite the flag `noscript`, as from Redis 7.2 on. There it does not wait. */
  readonly forScripts: boolean;
  /** The data version from which every leader can run the command; 0: any. */
  readonly dataVersion: number;
  /** Tells the arguments that need `dataVersion`; undefined: all do. */
  readonly isNewerForm: ((args: readonly string[]) => boolean) | undefined;
  /** It reads or blocks, and its result depends on the time, beyond the expiry of keys. */
  readonly showsTime: boolean;
  /**
   * Its share of the reserve above the memory limit. `consumers` take a job from a queue or complete it. `claims` add
   * no pending entry, and rescue those of consumers that have used up their share.
   */
  readonly reserve: 'none' | 'consumers' | 'claims';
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
  /** In the order of HELP. */
  readonly subcommands: readonly RedisCommand[];
}

type Docs = 'since' | 'complexity' | 'usage' | 'summary';
const wordsIn = (text: string): string[] => text.match(/\S+/g) ?? [];

/** A row in the making. Each method fills in columns, and `docs`, which every row needs, completes the row. */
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

  needsVersion(dataVersion: number, isNewerForm?: RedisCommand['isNewerForm']): Row {
    return this.with({ dataVersion, isNewerForm });
  }

  tips(tips: string): Row {
    return this.with({ tips: wordsIn(tips) });
  }

  history(...history: Change[]): Row {
    return this.with({ history });
  }

  /** Subcommands take the group and categories that the row has so far. */
  subcommands(...rows: RedisCommand[]): Row {
    const { name, group, categories } = this.#columns;
    return this.with({ subcommands: rows.map((row) => ({ ...row, name: `${name}|${row.name}`, group, categories })) });
  }

  docs(since: string, complexity: string, usage: string, summary: string): RedisCommand {
    return { ...this.#columns, since, complexity, usage, summary };
  }
}

/** Every row has every column, so that the permission check meets objects of one shape. */
const defaults = {
  code: 0,
  runs: 'node',
  keys: [],
  tips: [],
  forSubscribers: false,
  forScripts: false,
  dataVersion: 0,
  isNewerForm: undefined,
  showsTime: false,
  reserve: 'none',
  history: undefined,
  successor: undefined,
  subcommands: [],
} as const;

/** Returns the function that begins the rows of a group, whose commands are in these categories by default. */
export function groupOf(group: string, ...categories: string[]) {
  return (name: string, arity: number, flags: string, needs: Need = 'nothing'): Row =>
    new Row({ ...defaults, name, arity, flags: wordsIn(flags), needs, group, categories });
}

/** Complexities. The logarithm that the index of keys takes is not counted, nor that of each of N elements. */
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
export const varying = 'nondeterministic_output';
export const unordered = 'nondeterministic_output_order';

export const sub = groupOf('');
export const help = (since: string): RedisCommand =>
  sub('help', 2, 'loading stale').docs(since, cost.fixed, '', 'Lists the subcommands');

/** Whether the executor can run the command: its own, and those of the kernel that read or write keys at once. */
export function isExecutable({ runs, flags }: RedisCommand): boolean {
  if (runs !== 'kernel') return runs === 'executor';
  return (flags.includes('write') || flags.includes('readonly')) && !flags.includes('noscript');
}

export const fitsArity = ({ arity }: RedisCommand, { length }: { readonly length: number }): boolean =>
  arity >= 0 ? length === arity : length >= -arity;
