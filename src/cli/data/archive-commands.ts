/** The command lines of `backup follow` and `backup list`. */
import { existsSync } from 'node:fs';
import { type Command, InvalidArgumentError } from 'commander';
import { shellSyntaxInPath } from '../../shared/base/shell-syntax.js';
import { addAt } from '../at.js';
import { option } from '../flag.js';
import * as values from '../values.js';
import type { FollowFlags } from './archive.js';
import { period } from './moment.js';

const followHelp = `
It runs until it is stopped, moves to another node when one fails, and continues where it ended.
The archive holds every value that was written, also deleted ones.
The user needs the permission of: distributed user add NAME --backup
S3 takes AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.

Examples:
  distributed backup follow /srv/archive --keep 7d
  distributed backup follow s3://bucket/prod --keep 7d --recipient "$(cat backup.pub)"
  distributed export cart: --from /srv/archive --until 10m | distributed import - --if-absent
  distributed backup restore /srv/archive --until 2030-01-31T14:04Z --data-dir data/node-1

Exit codes: 0 stopped by a signal; 1 it could not begin, or store the last segment, or S3 keeps
rejecting the keys of the environment; 2 wrong usage.`;

const location = 'the archive: a directory, or s3://BUCKET/PREFIX';
const append = (text: string, before: readonly string[] = []): readonly string[] => [...before, text];

/** With its quotes, `"s3://bucket"` would be a new local directory. */
function archiveToWrite(text: string): string {
  const mistake = !text.startsWith('s3://') && shellSyntaxInPath(text, existsSync);
  if (mistake) throw new InvalidArgumentError(`${mistake}.`);
  return values.file(text);
}

export function addArchive(backup: Command): void {
  const interval = values.duration(1_000, 3_600_000);
  addAt(backup.command('follow'), 'administrator')
    .description('Keeps a continuous backup in an archive, from which any moment can be restored.')
    .argument('<archive>', location, archiveToWrite)
    .addOption(option('--keep <time>', 'how long to keep history, such as 7d (default: keep all)', period))
    .addOption(option('--interval <time>', 'how often to store new writes', interval).default(10_000, '10s'))
    .addOption(option('--recipient <key>', 'encrypt to this age public key; may be repeated', append))
    .addHelpText('after', followHelp)
    .action(async (archive: string, flags: FollowFlags) => (await import('./archive.js')).runFollow(archive, flags));
  backup
    .command('list')
    .description('Shows which moments an archive can restore, and its gaps.')
    .argument('<archive>', location, values.file)
    .option('--json', 'print JSON')
    .action(async (archive: string, { json }: { readonly json?: boolean }) =>
      (await import('./archive.js')).runList(archive, json === true),
    );
}
