/** The command line of `backup restore` and `recover`. */
import type { Command } from 'commander';
import { launchOptionTable, nodeOptionTable } from '../../core/config/option-table.js';
import { addOpenFlags } from '../data/open-flags.js';
import { flagOf, option } from '../flag.js';
import * as values from '../values.js';
import type { RecoverFlags, RestoreFlags } from './restore.js';

const nextStepsHelp = `Then start the node on the directory with its usual flags, and after it the other nodes, with
empty data directories. They join it. Use this command for one member only, never for each.`;

const restoreHelp = `
${nextStepsHelp}

Example:
  distributed backup restore nightly.backup --data-dir data/node-1

Exit codes: 0 done; 1 error, and nothing has changed; 2 wrong usage.`;

const recoverHelp = `
For a cluster that has lost a majority of its data directories. Stop the node first. Writes that only
other members had stored are lost. The old files stay in before-recovery-<n> in the directory.

${nextStepsHelp}

Example:
  distributed recover --data-dir data/node-3

Exit codes: 0 done; 1 refused or failed, and nothing has changed; 2 wrong usage.`;

const dataDir = (help: string) =>
  option('--data-dir <directory>', help, values.directory).env('DISTRIBUTED_DATA_DIR').makeOptionMandatory();

export function addRestore(backup: Command): void {
  const id = values.integer(...nodeOptionTable.id.bounds);
  addOpenFlags(backup.command('restore'))
    .description('Restores a backup into an empty directory, as a new single-node cluster.')
    .argument('<file>', 'the backup, which may be gzipped, or an archive; - for standard input', values.file)
    .addOption(dataDir('the data directory of the node: empty, or not there yet'))
    .addOption(option('--id <n>', 'the --id of that node', id).env('DISTRIBUTED_ID').default(1))
    .addHelpText('after', restoreHelp)
    .action(async (file: string, flags: RestoreFlags) => (await import('./restore.js')).runRestore(file, flags));
}

export function addRecover(program: Command): void {
  const { tlsCert, tlsKey, tlsCa, tlsPeerCa, tlsMode } = launchOptionTable;
  const recover = program
    .command('recover')
    .summary("make a new cluster of a surviving member's data directory")
    .description('Turns a surviving member into a new single-node cluster, and keeps its whole log.')
    .addOption(dataDir('the data directory of the surviving member'))
    .option('--yes', 'do not ask for confirmation')
    .option('--force', 'recover even if a majority or a more up-to-date member is reachable');
  for (const row of [tlsCert, tlsKey, tlsCa, tlsPeerCa, tlsMode]) recover.addOption(flagOf(row));
  recover
    .addHelpText('after', recoverHelp)
    .action(async (flags: RecoverFlags, command: Command) => (await import('./restore.js')).runRecover(flags, command));
}
