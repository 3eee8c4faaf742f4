/** What `COMMAND INFO` says besides the command table: categories, hints for clients of a cluster, uses of keys. */
import type { RedisCommand } from '../../protocol/commands.js';
import { redisHelp } from '../../protocol/redis-help.js';
import { Elements, Fields, type Reply, Status } from '../reply.js';

/** A command, or a subcommand such as `client|id`. */
export type Described = Pick<RedisCommand, 'name' | 'arity' | 'flags' | 'keys'>;

/** For each trait the names that have it, in the order in which replies list traits. */
type Traits = Readonly<Record<string, RegExp>>;

const traitsOf = (traits: Traits, name: string): string[] =>
  Object.keys(traits).filter((trait) => traits[trait]!.test(name));

export const marks = (texts: readonly string[]): Reply => new Elements(texts.map((text) => new Status(text)));

const hints: Traits = {
  nondeterministic_output: /^(p?ttl|scan|info|time|client.(list|info)|cluster.(info|nodes|shards|slots))$/,
  'request_policy:all_nodes': /^(script.(flush|load)|client.setinfo)$/,
  'request_policy:all_shards': /^(ping|dbsize|flush.*|keys|info|wait|script.(exists|kill))$/,
  'request_policy:all_shards nondeterministic_output': /^randomkey$/,
  'request_policy:multi_shard': /^(mget|mset|msetnx|del|unlink|exists|touch)$/,
  'request_policy:special': /^scan$/,
  'response_policy:all_succeeded': /^(ping|mset|flush.*|script.(flush|load)|client.setinfo)$/,
  'response_policy:one_succeeded': /^script.kill$/,
  'response_policy:agg_logical_and': /^script.exists$/,
  'response_policy:agg_min': /^(msetnx|wait)$/,
  'response_policy:agg_sum': /^(del|unlink|exists|touch|dbsize)$/,
  'response_policy:special': /^info$/,
  nondeterministic_output_order: /^(keys|command(.(list|docs|info))?)$/,
};

export const hintsOf = (name: string): readonly string[] => traitsOf(hints, name).flatMap((some) => some.split(' '));

const subcommandFlags: Traits = {
  admin: /^(acl.(list|.*user)|client.(list|kill|no-evict)|config|sentinel)/,
  pubsub: /^pubsub/,
  noscript: /^(acl|client|config|script)/,
  loading: /^(?!cluster|script)/,
  stale: /^(?!script.(flush|exists|kill))/,
  allow_busy: /^script.kill/,
};

export function flagsOfSubcommand(name: string): readonly string[] {
  return name.endsWith('|help') ? ['loading', 'stale'] : traitsOf(subcommandFlags, name);
}

export function categoriesOf({ name, flags }: Described): readonly string[] {
  // A command that only holds subcommands has no flags, and they have the categories.
  const group = flags.length > 0 ? redisHelp.get(name.split('|')[0]!)?.group : undefined;
  const isIn = {
    keyspace: (group === 'generic' && name !== 'wait') || /^(dbsize|flush)/.test(name),
    read: flags.includes('readonly') && group !== 'scripting',
    write: flags.includes('write'),
    string: group === 'string',
    pubsub: flags.includes('pubsub'),
    admin: flags.includes('admin'),
    fast: flags.includes('fast'),
    slow: !flags.includes('fast'),
    dangerous: flags.includes('admin') || /^(flush|keys|info)/.test(name),
    connection: group === 'connection' || /^(command|wait|read|asking)/.test(name),
    transaction: group === 'transactions',
    scripting: group === 'scripting',
  };
  return Object.entries(isIn).flatMap(([category, is]) => (is ? [`@${category}`] : []));
}

/** A command that is here twice does the first with its first key, and the second with its second. */
const uses: Traits = {
  RO: /^(strlen|exists|touch|type|watch)$/,
  'RO access': /^(m?get|getrange|substr|p?ttl|p?expiretime|copy|eval(sha)?_ro)$/,
  'RW access update': /^(getset|getex|(in|de)cr.*|eval(sha)?)$/,
  'RW access update variable_flags': /^set$/,
  'RW access delete': /^(getdel|rename(nx)?)$/,
  'RW delete variable_flags': /^delex$/,
  'RW insert': /^append$/,
  'RW update': /^(setrange|persist|p?expire(at)?)$/,
  'OW update': /^(p?setex|mset|rename|copy)$/,
  'OW insert': /^(m?setnx|renamenx)$/,
  'RM delete': /^(del|unlink)$/,
  not_key: /^s((un)?subscribe|publish)$/,
};

const notes: Traits = {
  'With GET it reads the key too': /^set$/,
  'It may change when the key expires': /^getex$/,
  'A script may read and write each key': /^eval$/,
  'A script may read each key': /^eval_ro$/,
};

const fields = (values: Readonly<Record<string, Reply>>): Reply => new Fields(Object.entries(values));
const search = (type: string, spec: Readonly<Record<string, number>>): Reply => fields({ type, spec: fields(spec) });

export function keySpecsOf({ name, flags, keys: [first, last, keystep] }: Described): readonly Reply[] {
  const isCounted = flags.includes('movablekeys');
  const [note] = traitsOf(notes, name);
  return traitsOf(uses, name).map((use, i) =>
    fields({
      ...(note && { notes: note }),
      flags: marks(use.split(' ')),
      begin_search: search('index', { index: isCounted ? 2 : first + i }),
      find_keys: isCounted
        ? search('keynum', { keynumidx: 0, firstkey: 1, keystep: 1 })
        : search('range', { lastkey: Math.min(last, 0), keystep, limit: 0 }),
    }),
  );
}
