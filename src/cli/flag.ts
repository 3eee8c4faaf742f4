/**
 * Makes commander's options, among them those for the rows of src/core/config/option-table.ts, and reads their values.
 */
import { type Command, Option } from 'commander';
import { CliError } from '../apps/terminal/report.js';
import { formatAddress } from '../client/address.js';
import { type OptionRow, type OptionTable, type OptionValues, optionGroups } from '../core/config/option-table.js';
import * as values from './values.js';

/** Parses the value of a flag. `before` is the previous value of a flag that the user may repeat. */
type Read<T> = (text: string, before: T | undefined) => T;

export function option<T = string>(flags: string, description: string, read?: Read<T>): Option {
  const cliOption = new Option(flags, description);
  return read ? cliOption.argParser(read) : cliOption;
}

/** The environment variable of a flag: DISTRIBUTED_DATA_DIR for `data-dir`. */
export const variableOf = (name: string): string => `DISTRIBUTED_${name.replaceAll('-', '_').toUpperCase()}`;

/** Makes a flag that can also be set by its environment variable. */
export function flag<T = string>(flags: string, description: string, read?: Read<T>): Option {
  return option(flags, description, read).env(variableOf(/--([a-z-]+)/.exec(flags)![1]!));
}

/**
 * Whether Kubernetes or Docker has set this variable for a service whose name begins with `distributed`, such as
 * DISTRIBUTED_PORT=tcp://10.0.0.1:8080.
 */
export const isServiceLink = (name: string): boolean =>
  /_SERVICE_(HOST|PORT)|_PORT_\d+_/.test(name) || /^(tcp|udp|sctp):\/\//.test(process.env[name] ?? '');

/** Makes the flags of a command and its subcommands treat an empty variable as unset. Commander takes it as a value. */
export function ignoreEmptyVariables(command: Command): void {
  for (const cliOption of command.options) if (process.env[cliOption.envVar ?? ''] === '') delete cliOption.envVar;
  for (const subcommand of command.commands) ignoreEmptyVariables(subcommand);
}

/** Restricts an option to these lower-case values, which the user may write in any letter case. */
export function withChoices(cliOption: Option, choices: readonly string[]): Option {
  const check = cliOption.choices(choices).parseArg!;
  return cliOption.argParser((text, before) => check(text.toLowerCase(), before));
}

type FlagRow = OptionRow & { readonly flag: string };

/** The rows that have a flag, with their keys. */
export const flagRows = (table: OptionTable): [string, FlagRow][] =>
  Object.entries(table).filter((entry): entry is [string, FlagRow] => entry[1].flag !== undefined);

const boundedParsers = {
  duration: values.duration,
  size: values.size,
  range: values.durationRange,
};

/** Parsers for option types without bounds. Undefined if a type takes no value, or commander checks it (`choice`). */
const plainParsers = {
  host: values.host,
  address: (text: string) => formatAddress(values.address(text)),
  addresses: values.joinList,
  prefixes: values.cacheList,
  peers: values.peers,
  directory: values.directory,
  file: values.file,
  masterName: values.masterName,
  url: values.url,
  choice: undefined,
  switch: undefined,
  tls: undefined,
  log: undefined,
};

/** Formats a value as a user types it, if that differs from JSON. */
export function formatValue({ type }: OptionRow, value: unknown): string | undefined {
  if (Array.isArray(value) && type === 'range') return value.join('-');
  if (typeof value !== 'number') return undefined;
  if (type === 'duration') return value % 1_000 === 0 ? `${value / 1_000}s` : `${value}ms`;
  return type === 'size' ? values.inUnits(value) : undefined;
}

function parserOf(row: FlagRow) {
  if (row.type === 'integer') return values.integer(...row.bounds, row.remedy);
  return 'bounds' in row ? boundedParsers[row.type](...row.bounds) : plainParsers[row.type];
}

export function flagOf(row: FlagRow): Option {
  const help = row.defaultText === undefined ? row.help : `${row.help} (default: ${row.defaultText})`;
  const parse = parserOf(row);
  const cliOption = (row.env === false ? option : flag)<unknown>(row.flag, help, parse).hideHelp(row.hidden === true);
  if (row.type === 'choice') withChoices(cliOption, row.choices);
  return cliOption.default(row.default, formatValue(row, row.default));
}

export const flagsOf = (table: OptionTable): Option[] =>
  flagRows(table).map(([, row]) => flagOf(row).helpGroup(optionGroups[row.group ?? 'other']));

type FlagValues<T> = OptionValues<T, { required: true }> & Partial<OptionValues<T>>;

/** The values of a table's flags, by the keys of their rows. */
export function readFlags<T extends OptionTable>(command: Command, table: T): FlagValues<T> {
  const entries = flagRows(table).map(([key, row]) => {
    const cliOption = flagOf(row);
    const isVariable = command.getOptionValueSource(cliOption.attributeName()) === 'env';
    if (row.type === 'switch' && isVariable) return [key, isOn(cliOption.envVar!)];
    const value = command.getOptionValue(cliOption.attributeName());
    // Commander stores `--no-x` as a false `x`.
    return [key, cliOption.negate ? value === false : value];
  });
  return Object.fromEntries(entries);
}

/** Parses a boolean flag's environment variable. Commander would treat any value as true. */
function isOn(variable: string): boolean {
  const text = process.env[variable] ?? '';
  if (/^(?:1|true|yes)$/i.test(text)) return true;
  if (/^(?:0|false|no)?$/i.test(text)) return false;
  throw new CliError(
    `'${text}' from env '${variable}' is invalid. It should be 1, true or yes; or 0, false, no or empty.`,
    2,
  );
}

/** Adds the flags that `up` forwards to its nodes. The returned list is filled during parsing, as they were typed. */
export function addPassedFlags(up: Command, table: OptionTable): readonly string[] {
  const words: string[] = [];
  for (const cliOption of flagRows(table).flatMap(([, row]) => (row.up ? [flagOf(row)] : [])))
    up.addOption(cliOption).on(`option:${cliOption.name()}`, (text?: string) => {
      words.push(cliOption.long!, ...(text === undefined ? [] : [text]));
    });
  return words;
}
