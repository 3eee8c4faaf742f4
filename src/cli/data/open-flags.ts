/** The flags of the commands that read a backup: `OpenOptions` of src/apps/archive/open.ts. */
import { type Command, InvalidArgumentError } from 'commander';
import { option } from '../flag.js';
import * as values from '../values.js';
import { moment } from './moment.js';

function clusterId(text: string): string {
  if (/^[\da-f]{1,32}$/.test(text)) return text;
  throw new InvalidArgumentError('It should be a cluster id as backup list shows it, or its beginning.');
}

const index = values.integer(1, Number.MAX_SAFE_INTEGER);

const openFlags = () => [
  option('--until <date>', 'for an archive: the point in time, as 2030-01-31T14:04Z or 10m (ago)', moment),
  option('--before-index <n>', 'for an archive: the state before this log entry', index).conflicts('until'),
  option('--cluster <id>', 'for an archive with several clusters: the one to use', clusterId),
  option('--identity <file>', 'the age secret key, for an encrypted backup', values.file),
];

export function addOpenFlags(command: Command): Command {
  for (const flag of openFlags()) command.addOption(flag);
  return command;
}

/** Returns the name of the first of `openFlags` that is on the command line, if any. */
export function openFlagIn(command: Command): string | undefined {
  return openFlags().find((flag) => command.getOptionValueSource(flag.attributeName()) === 'cli')?.long;
}
