/**
 * Finds mistakes in the environment of a node. An empty variable often comes from an incomplete template, and a
 * misspelled one has no effect. Either could make the node start a new cluster in place of its own.
 */
import type { Option } from 'commander';
import { CliError } from '../../apps/terminal/report.js';
import { optionTable } from '../../core/config/option-table.js';
import type { NodeOptions } from '../../core/config/options.js';
import { emptySettingsWarning } from '../../shared/base/empty-settings.js';
import { flagsOf, isServiceLink, variableOf } from '../flag.js';
import { editDistance, nearestName } from '../shell/spelling.js';
import { bootstrapIn } from './data-directories.js';

type Options = Omit<NodeOptions, 'log'> & { readonly ephemeral: boolean };

const prefix = 'DISTRIBUTED';

/** Whether the command line has the flag of this variable. */
const hasFlag = (variable: string): boolean =>
  process.argv.some((arg) => arg.startsWith('--') && variableOf(arg.slice(2).split('=')[0]!) === variable);

/** Whether the variable of this flag is empty, and the flag does not replace it. */
const isEmpty = (flag: string): boolean => process.env[variableOf(flag)] === '' && !hasFlag(variableOf(flag));

/** `remedy` replaces the usual one. */
function refuseEmpty(flag: string, remedy = 'give it a value, or unset it for the default'): void {
  if (isEmpty(flag))
    throw new CliError(`${variableOf(flag)} is empty, which could start a new cluster by accident; ${remedy}`, 2);
}

/** The remedy for a mistake in the variable of the data directory, if correcting it would leave data behind. */
const remedyWithDataIn = (directory: string, hasData: boolean): string | undefined =>
  hasData ? `the data is in ${directory}: unset the variable, or move that data before you correct it` : undefined;

/** Throws if a setting has no value because its variable is misspelled, or if that of the data directory is empty. */
export function checkNames(dataDir: string, hasData: boolean, ephemeral = false): void {
  const flags = flagsOf(optionTable);
  const known = [...flags.flatMap(({ envVar }) => envVar ?? []), variableOf('ports')];
  for (const name of Object.keys(process.env).filter((one) => process.env[one] && !isServiceLink(one))) {
    // Windows ignores the case of names.
    const meant = meantBy(process.platform === 'win32' ? name.toUpperCase() : name, known);
    if (!meant || process.env[meant] || hasFlag(meant)) continue;
    if (
      !takes(
        flags.find(({ envVar }) => envVar === meant),
        process.env[name]!,
      )
    )
      continue;
    const remedy = meant === variableOf('data-dir') ? remedyWithDataIn(dataDir, hasData) : undefined;
    throw new CliError(`the variable ${name} is unknown; ${remedy ?? `rename it to ${meant}, or unset it`}`, 2);
  }
  if (!ephemeral) refuseEmpty('data-dir', remedyWithDataIn(dataDir, hasData));
}

/** Like `checkNames`, and also throws if an empty variable would decide which cluster the node belongs to. */
export function checkVariables({ id, dataDir, peers, join, ephemeral }: Options): void {
  const hasData = !ephemeral && bootstrapIn(dataDir) !== undefined;
  checkNames(dataDir, hasData, ephemeral);
  if (ephemeral || hasData) return;
  for (const flag of ['id', ...(peers || join ? [] : ['peers', 'join', ...(id === 1 ? [] : ['first-node'])])])
    refuseEmpty(flag);
}

function takes(flag: Option | undefined, value: string): boolean {
  try {
    flag?.parseArg?.(value, undefined);
    return true;
  } catch {
    return false;
  }
}

/** The node's variable that `name` narrowly misses. Other names may belong to clients or to other programs. */
function meantBy(name: string, known: readonly string[]): string | undefined {
  const [, head = '', tail = ''] = /^([A-Z]+)[_-]+(.+)$/.exec(name.toUpperCase()) ?? [];
  if (editDistance(head, prefix) > 1 || known.includes(name)) return undefined;
  // One edit turns ID into other words, such as PID, UID and GID.
  const knownTails = known.map((one) => one.slice(prefix.length + 1)).filter((one) => one !== 'ID' || tail === one);
  // The data directory goes by many names: DATA, DATA_PATH, DATA_DIRECTORY.
  const nearest = /^DATA(_(PATH|DIRECTORY|FOLDER|ROOT|HOME|VOLUME))?$/.test(tail)
    ? 'DATA_DIR'
    : nearestName(tail, knownTails);
  return nearest && `${prefix}_${nearest}`;
}

/** Says what the node does instead, for the empty variables that `checkVariables` accepts. */
export function emptyVariableWarnings({ id, host, port }: Options): string[] {
  const consequences = {
    id: `this node has the id ${id}`,
    host: `this node listens on ${host}`,
    port: `this node listens on port ${port}`,
    advertise: 'this node takes its address from --peers, or else from --host and --port',
    'max-data-version': 'the cluster may raise its data version, after which older releases cannot run',
  };
  return Object.entries(consequences).flatMap(
    ([flag, consequence]) =>
      (isEmpty(flag) && emptySettingsWarning(process.env, [variableOf(flag)], consequence)) || [],
  );
}
