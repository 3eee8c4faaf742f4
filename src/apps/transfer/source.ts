/** What `distributed import` gets from a file or a server. */

/** A string key and its value. Both are bytes, as Latin-1 text. */
export interface Item {
  /** Default: 0. */
  readonly database?: number;
  readonly key: string;
  readonly value: string;
  /** Expiry in ms since the Unix epoch, by this machine's clock. Undefined if the key has no TTL. */
  readonly expiresMs: number | undefined;
}

export type Args = readonly string[];
/** An element of a collection, or another fact about a stream (docs/reference/json-lines.md, "Collections"). */
export type Row = Args;

/** Whether a hash row has a TTL, which is a third element in the format of `expiresMs`. */
export const isExpiring = (row: Row): boolean => row.length > 2;

const collectionTypes = ['hash', 'list', 'set', 'zset', 'stream'] as const;
/** The sections of a stream, in the order in which they must be written. Other types have only `value`. */
export const sections = ['value', 'ids', 'groups', 'consumers', 'pending'] as const;
export type Section = (typeof sections)[number];

/** One or more rows of a collection. A collection's parts are consecutive, and end with `isLast` or with a Skip. */
export interface Part extends Omit<Item, 'value'> {
  readonly type: (typeof collectionTypes)[number];
  readonly section: Section;
  readonly rows: readonly Row[];
  readonly isFirst: boolean;
  readonly isLast: boolean;
  /** Set on the last part if the collection's length changed while it was being read from a server. */
  readonly hasChanged?: boolean;
}

export const isCollectionType = (type: string): type is Part['type'] => collectionTypes.some((one) => one === type);

/** A key that is not copied. `skipped` is the reason, the same text for all keys that it applies to. */
export interface Skip extends Pick<Item, 'database' | 'key'> {
  readonly skipped: string;
}

/** Yields the keys in pieces of bounded size. Throws CliError. */
export type Source = AsyncIterable<readonly (Item | Part | Skip)[]>;

/** Reports a problem with the import as a whole, which is an error without `--no-strict`. */
export type ReportProblem = (problem: string, details: string) => void;

/** What a source knows of its identity and its scope (consent.ts). It is complete once all keys have been read. */
export interface Origin {
  /** The source's cluster id, if it is a running Distributed cluster. Set when the source is opened. */
  cluster?: string | undefined;
  /** The source covers only this one of its databases. */
  database?: number | undefined;
  /** The source covers only the keys that begin with this. */
  prefix?: string;
}

/** The auxiliary fields in which an RDB export states its scope. Redis ignores fields that it does not know. */
export const scopeFields = { prefix: 'distributed-prefix', database: 'distributed-database' } as const;

/** Where a source puts what it finds beside keys. */
export interface Findings {
  readonly reportProblem: ReportProblem;
  readonly origin: Origin;
  /** The sources of function libraries. */
  readonly libraries: Set<string>;
  /** Set in a dry run, to collect lines about other obstacles to a migration. */
  readonly notes?: string[] | undefined;
  /** Present if the import needs all keys. A source that may be incomplete calls it with the reason, which throws. */
  readonly refusePartial?: ((reason: string) => never) | undefined;
}

export const reasons = {
  type: (type: string): string => `of type ${type}, which Distributed does not have`,
  expired: 'expired',
  empty: 'without elements',
  longKey: 'with a key above 64 KiB',
  longName: 'with the name of a group or consumer above 64 KiB',
  longValue: (maxBytes: number): string => `with a value above ${maxBytes / 1024 ** 2} MiB`,
  longElement: (maxBytes: number): string => `with an element above ${maxBytes / 1024 ** 2} MiB`,
  gone: 'deleted or expired during the import',
  replaced: 'replaced during the import',
  denied: 'that the Redis user may not read',
  consulLock: 'of a Consul lock or semaphore, whose session cannot be copied',
  lock: 'of locks and leases, which belong to running processes',
  lease: 'with a lease: the file does not say when it ends',
} as const;
