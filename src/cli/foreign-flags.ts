/**
 * Explains unknown flags: those of redis-cli and etcdctl, which users pass to this program out of habit, and keys or
 * values that begin with a dash.
 */
import type { Command } from 'commander';
import { withoutLogin } from '../client/address.js';
import { CliError } from '../terminal/report.js';

const hostFlags = ['-h', '--host'];
const portFlags = ['-p', '--port'];
const loginHint = 'log in with --user NAME, and type the password or set DISTRIBUTED_PASSWORD';
const hints: Readonly<Record<string, string>> = {
  '-a': loginHint,
  '--pass': loginHint,
  '--password': loginHint,
  '-n': 'choose the database with --db N',
  '-u': 'name a node with --at HOST:PORT',
  '--endpoints': 'name the nodes with --at HOST:PORT,…',
};

const dashHint = 'put -- before a key or value that begins with a dash';

const takesKeys = (command: Command): boolean =>
  command.registeredArguments.some((argument) => ['key', 'keys', 'prefix'].includes(argument.name()));

/** Makes each command below `parent` that takes keys mention `--` in its error for an unknown flag. */
export function addDashHints(parent: Command): void {
  for (const command of parent.commands) {
    addDashHints(command);
    if (!takesKeys(command)) continue;
    const { outputError } = command.configureOutput();
    const withHint = (text: string) => text.replace(/^error: unknown option '.*'/s, `$&; ${dashHint}`);
    command.configureOutput({ outputError: (text, write) => outputError!(withHint(text), write) });
  }
}

/** Throws a CliError with a hint if a node, `up` or a client gets a redis-cli or etcdctl flag that it lacks. */
export function refuseForeignFlags(program: Command, args: readonly string[]): void {
  const [command, words] = commandIn(program, args);
  const ownFlags = command.options.flatMap(({ short, long }) => [short, long]);
  const flags = flagsIn(command, words);
  const listenFlag = ownFlags.find((name) => name === '--port' || name === '--ports');
  if (!ownFlags.includes('--at')) {
    if (listenFlag && flags.has('-p')) throw new CliError(`unknown option '-p'; use ${listenFlag}`, 2);
    return;
  }
  // Without a value, -h asks for help.
  if (flags.get('-h') === undefined) flags.delete('-h');
  const flag = [...flags.keys()].find(
    (name) => !ownFlags.includes(name) && [...hostFlags, ...portFlags, ...Object.keys(hints)].includes(name),
  );
  // The command that `lock` runs has flags of its own.
  if (flag === undefined || (command.name() === 'lock' && !words.includes('--'))) return;
  const hint = hints[flag] ?? `name the node with --at ${addressIn(flags, takesKeys(command) ? words : [])}`;
  throw new CliError(`unknown option '${flag}'; ${takesKeys(command) ? `${dashHint}, or ${hint}` : hint}`, 2);
}

/** The address that the flags name, or a placeholder if they may be something else, such as the key `-hello`. */
function addressIn(flags: ReadonlyMap<string, string | undefined>, possibleKeys: readonly string[]): string {
  const valueOfAny = (names: readonly string[]) => names.map((name) => flags.get(name)).find((value) => value);
  const host = valueOfAny(hostFlags) ?? '127.0.0.1';
  const port = valueOfAny(portFlags) ?? '8080';
  return /^\d{1,5}$/.test(port) && !possibleKeys.includes(`-h${host}`) ? withoutLogin(`${host}:${port}`) : 'HOST:PORT';
}

function commandIn(parent: Command, args: readonly string[]): [Command, readonly string[]] {
  const command = parent.commands.find((one) => one.name() === args[0]);
  return command ? commandIn(command, args.slice(1)) : [parent, args];
}

/** Maps each flag before `--` to its possible value. Skips values of the command's own flags that look like flags. */
function flagsIn(command: Command, words: readonly string[]): Map<string, string | undefined> {
  const flags = new Map<string, string | undefined>();
  for (let at = 0; at < words.length && words[at] !== '--'; at++) {
    const [, name, attachedValue] = /^(--[\w-]+|-\w)=?(.*)$/s.exec(words[at]!) ?? [];
    if (name === undefined) continue;
    const next = words[at + 1];
    flags.set(name, attachedValue || (next?.startsWith('-') ? undefined : next));
    if (command.options.some(({ long, required }) => required && long === words[at])) at++;
  }
  return flags;
}
