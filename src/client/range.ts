/**
 * Reads a range of keys with RANGE.
 *
 * A page can be short, or even empty, although more keys follow: a node also counts the deleted keys that an open
 * transaction can still see. Only `next` says where a range ends, so callers take their pages from here.
 */

interface Page<Key> {
  readonly keys?: readonly unknown[];
  readonly entries?: readonly unknown[];
  readonly next: Key | null;
}

export interface Range<Key> {
  /** `from` is inclusive and `to` exclusive. An empty `to` means that there is no upper bound. */
  readonly from: Key;
  readonly to: Key;
  /** The number of keys to list; by default all. A caller that skips keys passes a function for how many remain. */
  readonly limit?: number | (() => number);
  readonly pageKeys?: number;
  /** The other options of RANGE. */
  readonly flags?: readonly string[];
}

type Read<Key, P> = (args: (Key | string)[]) => Promise<P>;

/** Yields pages until the limit or the end. Outside a transaction, each page has its own revision. */
export async function* rangePages<Key extends string | Uint8Array, P extends Page<Key>>(
  read: Read<Key, P>,
  { from, to, limit = Number.POSITIVE_INFINITY, pageKeys = 1_000, flags = [] }: Range<Key>,
): AsyncGenerator<P> {
  let listed = 0;
  const remaining = typeof limit === 'number' ? () => limit - listed : limit;
  while (remaining() > 0) {
    const page = await read(['RANGE', from, to, 'LIMIT', `${Math.min(remaining(), pageKeys)}`, ...flags]);
    listed += (page.keys ?? page.entries)!.length;
    yield page;
    // Nothing is below the empty key, which RANGE would take to mean "no upper bound".
    if (page.next === null || page.next.length === 0) return;
    if (flags.includes('REVERSE')) to = page.next;
    else from = page.next;
  }
}

/** The first `limit` keys of a range, as one page that is short only at the end of the range. */
export async function fullPage<Key extends string | Uint8Array>(
  read: Read<Key, { readonly keys: readonly Key[]; readonly next: Key | null }>,
  range: Range<Key> & { readonly limit: number },
): Promise<{ readonly keys: Key[]; readonly next: Key | null }> {
  const keys: Key[] = [];
  let next: Key | null = null;
  for await (const page of rangePages(read, range)) {
    keys.push(...page.keys);
    next = page.next;
  }
  return { keys, next };
}
