/**
 * Rewrites the commands in messages to match how the user invoked this program. Messages and help texts write commands
 * as `distributed …`. In a clone, and with a package that is not installed globally, a shell does not find that name.
 * So before such a text is printed, `withInvocation` replaces the name by what the user typed: `npx distributed` or
 * `node dist/cli/main.js`.
 *
 * A command for a cluster also needs the address of a node, unless one is at a default address. Often the author of the
 * message does not know an address that the reader can use, but this process does. It also repeats the flags with which
 * the user has reached the cluster, such as `--tls-ca`.
 *
 * A node under a supervisor always writes the plain name, even in messages relayed from another machine. The supervisor
 * prints the node's output, and substitutes its own invocation.
 */
import { existsSync } from 'node:fs';
import { basename, delimiter, isAbsolute, join, relative, sep } from 'node:path';
import { type Address, defaultAddress, formatAddress } from '../../client/address.js';
import { shellWord } from '../../shared/base/shell-word.js';

/** The nodes that a command asks if the user names none: those of `distributed up`. */
export const defaultNodes: readonly Address[] = [8080, 8081, 8082].map((port) => ({ ...defaultAddress, port }));

const name = 'distributed';
const npx = `npx ${name}`;

/** The facts about this process; tests supply their own. */
export interface Caller {
  /** The name or path of Node.js as the user typed it, and the path of the script. */
  readonly argv0: string;
  readonly script: string;
  readonly cwd: string;
  readonly path: string;
  /** The script of package.json that npm runs, if any. */
  readonly npmScript: string | undefined;
  readonly exists: (path: string) => boolean;
}

let invocation = name;
/** The addresses for suggested commands; undefined if the default addresses work. */
let knownNodes: string | undefined;
let typedFlags: Readonly<Record<string, string | undefined>> = {};

/** Detects how the user invoked this program. Until then, and under a supervisor, messages say `distributed`. */
export function detectInvocation(): void {
  if (process.channel) return;
  invocation = invocationOf({
    argv0: process.argv0,
    script: process.argv[1] ?? '',
    cwd: process.cwd(),
    path: process.env.PATH ?? '',
    npmScript: process.env.npm_lifecycle_event,
    exists: existsSync,
  });
}

/** Records the cluster's addresses, for the commands that this process suggests in its messages. */
export function noteCluster(addresses: readonly string[]): void {
  const isDefault = defaultNodes.some((node) => addresses.includes(formatAddress(node)));
  knownNodes = isDefault || addresses.length === 0 ? undefined : addresses.join(',');
}

/** Records the values of the flags that say how to reach the cluster, by their names. */
export function noteFlags(flags: typeof typedFlags): void {
  typedFlags = flags;
}

export function invocationOf({ argv0, script, cwd, path, npmScript, exists }: Caller): string {
  const isInstalled = script.includes(`${sep}node_modules${sep}`);
  if (isInstalled || basename(script) === name) {
    // Ignore the node_modules directories that npx and npm add to PATH, because the user's shell lacks them.
    const directories = path
      .split(delimiter)
      .filter((directory) => directory !== '' && !directory.includes('node_modules'));
    if (directories.some((directory) => exists(join(directory, name)))) return name;
    return isInstalled ? npx : quoted(shortest(script, cwd));
  }
  return npmScript === 'start' ? npx : `${quoted(argv0)} ${quoted(shortest(script, cwd))}`;
}

function shortest(file: string, cwd: string): string {
  const fromHere = relative(cwd, file);
  return fromHere.startsWith('..') || isAbsolute(fromHere) ? file : fromHere;
}

/** Double quotes also work on Windows, but a shell expands some characters within them. */
const quoted = (word: string): string =>
  /^[\w./:,\\@+-]+$/.test(word) ? word : /[$`"!]/.test(word) ? shellWord(word) : `"${word}"`;

/** Matches the program name where it starts a command: before a flag, a subcommand or a help column. */
const command =
  /(?<![\w./-])distributed(?= --[a-z]| (?:backup|bench|cache|cert|cli|cluster|compare|del|du|export|get|help|history|import|list|locks?|recover|set|status|table|ui|up|user|watch)\b| COMMAND| \[options\]| {3})/g;

/** Matches a command that connects to a cluster, and the flags that it has already. */
const clusterCommand =
  /(?<![\w./'-])distributed ((?:backup (?:follow|save)|cluster databases enable|(?:cache|cluster|history|table|user) (?!databases)[a-z-]+|compare|del|du|export|get|import|list|locks?|set|status|watch)\b)((?: --(?:at|data-dir|tls-\w+|user|db) (?:"[^"]*"|'[^']*'|\S+))*)/g;

function withFlags(found: string, subcommand: string, present: string): string {
  const { db, ...others } = typedFlags;
  const flags = {
    ...others,
    at: others.at ?? knownNodes,
    db: /^(backup|cache|cluster|compare|export|import|status|user)/.test(subcommand) ? undefined : db,
  };
  const missing = Object.entries(flags).filter(([flag, value]) => value && !present.includes(` --${flag} `));
  return found + missing.map(([flag, value]) => ` --${flag} ${quoted(value!)}`).join('');
}

/** Rewrites the commands in a text with the user's invocation and connection flags, so that they can be pasted. */
export const withInvocation = (text: string): string =>
  text.replace(clusterCommand, withFlags).replace(command, () => invocation);

/** Like `withInvocation`, for two-column help text. Keeps the second column aligned where the command fits. */
export function helpWithInvocation(text: string): string {
  const lines = text.split('\n').map((line) => {
    const changed = withInvocation(line);
    const longer = changed.length - line.length;
    return changed.replace(/ {3,}/, (blanks) => ' '.repeat(Math.max(2, blanks.length - longer)));
  });
  return lines.join('\n');
}
