/** The terms of a revert's plan, which nodes, the CLI and the web page share. */

export type RevertAction = 'set' | 'delete' | 'skip' | 'refuse';

/** What a revert may do instead of failing. */
export interface Consent {
  /** Leaves a key alone if history does not keep its old or its present contents. */
  readonly skipUnkept?: boolean | undefined;
  /** The indexes that it may drop, as `TABLE#INDEX`. */
  readonly dropIndexes?: readonly string[] | undefined;
}

/** `until` and `time` are the revision and the log time at which a plan was made. */
export interface Terms extends Consent {
  readonly until?: number | undefined;
  readonly time?: number | undefined;
}

/** Why a revert deletes, leaves or refuses a key. Each text continues a sentence whose subject is the key. */
export const revertReasons = {
  absent: 'did not exist then',
  expired: 'had a TTL that has ended',
  renewed: 'has the same value, and its old TTL has ended',
  leased: 'belongs to a lease, or did then',
  irreversible: 'is a collection or a string above 2 MiB, which no undo could bring back',
  'not-kept': 'was a collection or a string above 2 MiB, whose contents history does not keep',
  erased: 'had a value that is erased',
  'partial-table': 'belongs to a table with indexes, which can only be reverted as a whole',
  'drops-index': 'is the catalog of a table that would lose an index, so that programs get no-index until sync()',
  denied: 'needs a permission to write that this user lacks',
} as const;

export type RevertReason = keyof typeof revertReasons;

/** Whether SKIPUNKEPT leaves a key that is refused for this reason. */
export const isUnkept = (reason: RevertReason | null): boolean =>
  reason === 'irreversible' || reason === 'not-kept' || reason === 'erased';
