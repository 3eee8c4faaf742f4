/** The commands that describe how a key is stored. */
import { isString, ValueType } from '../../core/store/collections.js';
import { logicalSize } from '../../core/store/store.js';
import { type Command, type Family, integerOf, notInteger, syntaxError } from './arguments.js';
import { Contents } from './collections/collection.js';
import type { Item, Keyspace } from './keyspace.js';
import { Failure, type Reply } from './replies/reply.js';
import { helpOf } from './table/docs.js';
import { subcommandOf } from './table/lookup.js';

/** Redis' encoding names for a small and a large collection. Here, a collection is small if it has no pages. */
const encodings = {
  [ValueType.list]: ['quicklist', 'quicklist'],
  [ValueType.set]: ['hashtable', 'hashtable'],
  [ValueType.zset]: ['listpack', 'skiplist'],
  [ValueType.hash]: ['listpack', 'hashtable'],
  [ValueType.stream]: ['stream', 'stream'],
} as const;
const maxEmbeddedBytes = 44;
const defaultSamples = 5;

const noLfuError = new Failure('ERR An LFU maxmemory policy is not selected: uses are not counted for each key');

/** The size of an item's pages: exact from its head, or estimated once a trim has cut off subtrees. */
function pageBytes(keyspace: Keyspace, { type, value }: Item, samples: number): number {
  if (type === ValueType.string) return 0;
  const { pages, main, side } = new Contents(keyspace, value);
  return pages.isCounted ? pages.bytes : main.estimateBytes(samples) + side.estimateBytes(samples);
}

function encoding(item: Item, keyspace: Keyspace): string {
  if (!isString(item.type)) return encodings[item.type][pageBytes(keyspace, item, 1) > 0 ? 1 : 0];
  if (item.type === ValueType.largeString || item.value.length > maxEmbeddedBytes) return 'raw';
  return integerOf(item.value) === undefined ? 'embstr' : 'int';
}

function describeKeyCommand(describe: (item: Item, keyspace: Keyspace) => Reply): Command {
  return (keyspace, [, , key]) => {
    const item = keyspace.get(key!);
    return item ? describe(item, keyspace) : null;
  };
}

function usage(keyspace: Keyspace, [, , key, ...options]: readonly string[]): Reply {
  let samples = defaultSamples;
  for (let i = 0; i < options.length; i += 2) {
    if (options[i]!.toUpperCase() !== 'SAMPLES' || i + 1 === options.length) return syntaxError;
    const count = integerOf(options[i + 1]!);
    if (count === undefined) return notInteger;
    if (count < 0) return syntaxError;
    samples = Number(count) || Number.POSITIVE_INFINITY;
  }
  const item = keyspace.get(key!);
  return item ? logicalSize(key!.length, item.value.length) + pageBytes(keyspace, item, samples) : null;
}

function withSubcommands(table: Family): Command {
  return (keyspace, args, isReplyUsed) => {
    const run = subcommandOf(table, args);
    return run instanceof Failure ? run : run(keyspace, args, isReplyUsed);
  };
}

export const objectCommands: Family = {
  object: withSubcommands({
    encoding: describeKeyCommand(encoding),
    refcount: describeKeyCommand(() => 1),
    idletime: describeKeyCommand(() => 0),
    freq: describeKeyCommand(() => noLfuError),
    help: () => helpOf('object'),
  }),
  memory: withSubcommands({ usage, stats: (keyspace, args) => keyspace.answer(args), help: () => helpOf('memory') }),
};
