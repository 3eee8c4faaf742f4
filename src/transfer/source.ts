/** What `distributed import` gets from a file or a server. */

/** Keys and values are bytes as Latin-1 text. */
export interface Item {
  /** Default: 0. */
  readonly database?: number;
  readonly key: string;
  readonly value: string;
  /** In ms since the Unix epoch, by the clock of this machine; undefined: never. */
  readonly expiresMs: number | undefined;
}

export type Args = readonly string[];
/** An element of a collection, or another fact about a stream (docs/reference/json-lines.md, "Collections"). */
export type Row = Args;

/** A field of a hash that has a TTL has a third word: its date, as `expiresMs`. */
export const isExpiring = (row: Row): boolean => row.length > 2;

const collectionTypes = ['hash', 'list', 'set', 'zset', 'stream'] as const;
/** In the order in which a stream needs them. Other types have only the first. */
export const sections = ['value', 'ids', 'groups', 'consumers', 'pending'] as const;
export type Section = (typeof sections)[number];

/** Some rows of a collection, at least one. Its parts follow each other, until the last one or a Skip of its key. */
export interface Part extends Omit<Item, 'value'> {
  readonly type: (typeof collectionTypes)[number];
  readonly section: Section;
  readonly rows: readonly Row[];
  readonly isFirst: boolean;
  readonly isLast: boolean;
  /** In the last part from a server: the length was not the same before the first page and after the last. */
  readonly hasChanged?: boolean;
}

export const isCollectionType = (type: string): type is Part['type'] => collectionTypes.some((one) => one === type);

/** A key that is not copied. `skipped` is the reason, the same text for all keys that it applies to. */
export interface Skip extends Pick<Item, 'database' | 'key'> {
  readonly skipped: string;
}

/** Yields the keys in pieces of bounded size. Throws CliError. */
export type Source = AsyncIterable<readonly (Item | Part | Skip)[]>;

/** Hears of a problem of the import as a whole, which `--strict` makes an error. */
export type ReportProblem = (problem: string, details: string) => void;

/** What a source knows of its identity and its scope (consent.ts). It is complete once all keys have been read. */
export interface Origin {
  /** Set when the source is opened, if it is a running cluster. */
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
  /** Set in a dry run. A server adds lines about what else a move would meet. */
  readonly notes?: string[] | undefined;
  /** Set if the import needs all keys. A source that may lack some calls it with the reason. */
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
  denied: 'that the user of Redis may not read',
  lease: 'with a lease: the file does not say when it ends',
} as const;
