/** The flags of the commands that read a backup: `OpenOptions` of src/archive/open.ts. */
import type { Command } from 'commander';
import { option } from '../flag.js';
import * as values from '../values.js';

const openFlags = () => [option('--identity <file>', 'the secret key of age, for an encrypted backup', values.file)];

export function addOpenFlags(command: Command): Command {
  for (const flag of openFlags()) command.addOption(flag);
  return command;
}

/** The name of one of these flags that the user has passed. */
export function openFlagIn(command: Command): string | undefined {
  return openFlags().find((flag) => command.getOptionValueSource(flag.attributeName()) === 'cli')?.long;
}
