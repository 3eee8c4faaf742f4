/** The commands `distributed cache …` and their flags. */
import { type Command, InvalidArgumentError } from 'commander';
import { cachePrefixForm, isCachePrefix } from '../../shared/protocol/cluster.js';
import { type AtFlags, addAt, dbFlag } from '../at.js';

const cacheHelp = `
When memory runs short, the least used keys of caches are evicted, and no others.

Examples:
  distributed cache add pages/
  distributed cache add --db 1
  distributed cache add --all
  distributed cache list
  distributed cache remove pages/

Exit codes: 0 done; 1 refused, or no node could be reached; 2 wrong usage.`;

interface CacheFlags extends AtFlags {
  readonly all?: boolean;
  readonly yes?: boolean;
  readonly json?: boolean;
}

function checkedPrefix(prefix: string): string {
  if (isCachePrefix(prefix)) return prefix;
  throw new InvalidArgumentError(`It should be ${cachePrefixForm}; for all keys, pass --all.`);
}

export function addCache(program: Command): void {
  const cache = program
    .command('cache')
    .summary('declare which keys may be evicted')
    .description('Shows and changes the caches of a cluster: the prefixes whose keys may be evicted.')
    .addHelpText('after', cacheHelp);
  const subcommand = (name: string, description: string): Command =>
    addAt(cache.command(name), 'administrator').description(description);
  const change = (name: 'add' | 'remove', description: string): Command =>
    subcommand(name, description)
      .argument('[prefix]', 'the key prefix', checkedPrefix)
      .option('--all', 'the cache of all keys in all databases')
      .addOption(dbFlag('the database of the prefix (default: 0); without a prefix, all its keys'))
      .action(
        async (prefix: string | undefined, { at, db, all = false, yes = false }: CacheFlags, command: Command) => {
          if (all && db !== undefined)
            command.error('error: --all means all databases, so it takes no --db or URL with a number');
          if (all === (prefix !== undefined || Boolean(db)))
            command.error('error: pass either a prefix or --all; for a whole database, --db 1 to 15');
          await (await import('./cache.js'))[name](at, { prefix: prefix ?? '', db: db || undefined }, yes);
        },
      );
  change('add', 'Lets the keys with a prefix be evicted.').option('--yes', 'do not ask if there are such keys already');
  change('remove', 'Makes the keys of a cache ordinary data. It deletes none.');
  subcommand('list', "Shows the caches, with their evictions since the leader's process started.")
    .option('--json', 'print JSON')
    .action(async ({ at, json = false }: CacheFlags) => (await import('./cache.js')).list(at, json));
}
