/**
 * Explains unknown flags: those of redis-cli and etcdctl, which users pass to this program out of habit, and keys or
 * values that begin with a dash.
 */
import type { Command } from 'commander';

const nodeHint = 'name the node with --at HOST:PORT';
const loginHint = 'log in with --user NAME, and type the password or set DISTRIBUTED_PASSWORD';
const hints: Readonly<Record<string, string>> = {
  '-a': loginHint,
  '--pass': loginHint,
  '--password': loginHint,
  '-n': 'choose the database with --db N',
  '-h': nodeHint,
  '--host': nodeHint,
  '-p': nodeHint,
  '--port': nodeHint,
  '-u': nodeHint,
  '--endpoints': 'name the nodes with --at HOST:PORT,…',
};

const hasFlag = (command: Command, flag: string): boolean => command.options.some(({ long }) => long === flag);

function foreignHint(command: Command, flag: string): string | undefined {
  if (hasFlag(command, '--at')) return hints[flag];
  const listenFlag = ['--port', '--ports'].find((name) => hasFlag(command, name));
  return flag === '-p' && listenFlag ? `use ${listenFlag}` : undefined;
}

function dashHint(command: Command): string | undefined {
  if (['lock', 'register'].includes(command.name())) return 'put -- before the command to run';
  const takesKeys = command.registeredArguments.some((argument) => ['key', 'keys', 'prefix'].includes(argument.name()));
  return takesKeys ? 'put -- before a key or value that begins with a dash' : undefined;
}

function withHints(command: Command, text: string): string {
  const [, flag] = /^error: unknown option '(--[\w-]+|-.)/s.exec(text) ?? [];
  if (flag === undefined) return text;
  const foreign = foreignHint(command, flag);
  const advice = [dashHint(command), foreign].filter(Boolean).join(', or ');
  // A value that is attached to a foreign flag may be a password.
  if (foreign) return `error: unknown option '${flag}'; ${advice}`;
  return advice ? text.replace(/'.*'/s, `$&; ${advice}`) : text;
}

/** Adds hints to commander's error for an unknown flag, in this command and in all below it. */
export function addFlagHints(command: Command): void {
  command.commands.forEach(addFlagHints);
  const { outputError } = command.configureOutput();
  command.configureOutput({ outputError: (text, write) => outputError!(withHints(command, text), write) });
  if (!hasFlag(command, '--at')) return;
  // Otherwise `set -h HOST key value` would print the help, and exit with 0.
  command.on('beforeHelp', () => {
    const { args } = command;
    if (args.some((arg, at) => args[at - 1] === '-h' && arg[0] !== '-')) command.error("error: unknown option '-h'");
  });
}
