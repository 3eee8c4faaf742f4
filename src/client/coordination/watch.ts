import { checkInteger, checkOptions, checkString } from '../db/arguments.js';
import { decodeOrSkip, type Scope } from '../db/codecs.js';
import { isSet } from '../db/keys.js';
import type { Change } from './feed.js';
import { isLockKey } from './keys.js';
import { follow } from './prefix-updates.js';
import { endlessIterator } from './wait.js';

export interface WatchOptions {
  /** Leaves out the present state, and begins with the changes after this revision. */
  readonly after?: number | undefined;
  /** Gives each change the value that it replaced. The prefix needs a history. */
  readonly previous?: boolean | undefined;
  /** Skips a value that cannot be decoded, with a warning, instead of ending the iteration with `bad-value`. */
  readonly skipInvalid?: boolean | undefined;
  /** Ends the iteration with the code `cancelled`. */
  readonly signal?: AbortSignal | undefined;
  /** How long to wait for a cluster that the client has never reached. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number | undefined;
}

/**
 * `reset` means: forget all keys. The strings that exist follow as `set`. `modify` means that a collection or a string
 * of more than 1 MiB was written; `valueType` is its type as TYPE names it.
 */
export type WatchEvent<T> = {
  readonly revision: number;
  /** Whether this is the last event of a snapshot or transaction. Only then can a watch resume from `revision`. */
  readonly isLast: boolean;
  /** With the option `previous`: the value that this change replaced, if there was one and it is kept. */
  readonly previous?: T;
} & (
  | { readonly type: 'set'; readonly key: string; readonly value: T }
  | { readonly type: 'delete' | 'expire'; readonly key: string; readonly value: undefined }
  | { readonly type: 'modify'; readonly key: string; readonly value: undefined; readonly valueType: string }
  | { readonly type: 'reset'; readonly key: ''; readonly value: undefined }
);

export function watch<T, In>(
  scope: Scope<T, In>,
  prefix: string,
  options: WatchOptions = {},
): AsyncIterableIterator<WatchEvent<T>> {
  const fullPrefix = scope.prefix + checkString('prefix', prefix);
  checkOptions('watch', options, 'after', 'previous', 'skipInvalid');
  const needsPrevious = isSet('previous', options.previous);
  const skipsInvalid = isSet('skipInvalid', options.skipInvalid);
  const isSkipped = ({ type, key, value }: Change): boolean =>
    isLockKey(key) || (skipsInvalid && type === 'set' && !decodeOrSkip(scope, value!, key, true));
  const { after } = options;
  if (after !== undefined) checkInteger('after', after, 0);
  return endlessIterator(scope.core, options, async function* (wait) {
    let isInitialSnapshot = after === undefined;
    for await (const update of follow(scope.core, fullPrefix, wait, { after, triesAllNodes: true, needsPrevious })) {
      const changes = update.changes.filter((change) => !isSkipped(change));
      if (update.isState) changes.sort((a, b) => a.revision - b.revision);
      // If keys follow, the reset has revision 0: a watch resumed from the snapshot's revision would miss them.
      if (update.isState && !isInitialSnapshot)
        yield reset(changes.length > 0 ? 0 : update.revision, changes.length === 0);
      isInitialSnapshot = false;
      for (const [i, change] of changes.entries()) {
        const next = changes[i + 1];
        const isLast = next === undefined || (!update.isState && next.revision !== change.revision);
        const previous =
          needsPrevious && change.previous && decodeOrSkip(scope, change.previous, change.key, skipsInvalid);
        const event = eventOf(scope, change, isLast);
        yield previous ? { ...event, previous: previous.value } : event;
      }
    }
  });
}

const reset = (revision: number, isLast: boolean): WatchEvent<never> => ({
  type: 'reset',
  key: '',
  value: undefined,
  revision,
  isLast,
});

function eventOf<T, In>(scope: Scope<T, In>, change: Change, isLast: boolean): WatchEvent<T> {
  const { type, revision } = change;
  if (type === 'flush') return reset(revision, isLast);
  const key = change.key.slice(scope.prefix.length);
  if (type === 'set')
    return { type, key, value: decodeOrSkip(scope, change.value!, change.key)!.value, revision, isLast };
  if (type === 'modify') return { type, key, value: undefined, valueType: String(change.value), revision, isLast };
  return { type, key, value: undefined, revision, isLast };
}
