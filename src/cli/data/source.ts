/** What `distributed import` gets from a file or a server. */

/** Keys and values are bytes as Latin-1 text. */
export interface Item {
  readonly key: string;
  readonly value: string;
  /** In ms since the Unix epoch, by the clock of this machine; undefined: never. */
  readonly expiresMs: number | undefined;
}

/** A key that is not copied. `skipped` is the reason, the same text for all keys that it applies to. */
export interface Skip {
  readonly key: string;
  readonly skipped: string;
}

/** Yields the keys in pieces of bounded size. Throws CliError. */
export type Source = AsyncIterable<readonly (Item | Skip)[]>;

export const reasons = {
  type: (type: string): string => `of type ${type}: only strings can be imported`,
  expired: 'expired',
  longKey: 'with a key above 64 KiB',
  longValue: 'with a value above 1 MiB',
  gone: 'deleted, expired or replaced during the import',
  lease: 'with a lease: the file does not say when it ends',
} as const;
