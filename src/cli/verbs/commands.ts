/** The command lines of the commands for shell scripts, such as `get`, `watch` and `lock`. */

import { type Command, InvalidArgumentError } from 'commander';
import { exitOnErrorWith } from '../../apps/terminal/report.js';
import { addAt, dbFlag, type Role } from '../at.js';
import { when, whenForm } from '../data/moment.js';
import { hasUnit, msByUnit } from '../duration.js';
import { option } from '../flag.js';
import * as values from '../values.js';
import type {
  DelFlags,
  DuFlags,
  ListFlags,
  LockFlags,
  LocksFlags,
  ReadFlags,
  RegisterFlags,
  SetFlags,
  WatchFlags,
} from './flags.js';

type Finish = (code: number) => void;

/** The exit code for errors, since 1 means a missing key. */
const errorCode = 3;
/** The error exit code of `lock`, as in `timeout` and `env`. Lower codes belong to the child command. */
const lockErrorCode = 125;
const rawHelp = 'write the keys of a table as they are, which can break its indexes';
const dayMs = msByUnit.d;
export const revision = values.integer(0, Number.MAX_SAFE_INTEGER);
export const positive = values.integer(1, Number.MAX_SAFE_INTEGER);

/** A duration parser that requires a unit. A bare number would be ms, but Redis and `flock` users mean seconds. */
const durationWithUnit =
  (minMs: number, maxMs: number) =>
  (text: string): number => {
    if (!hasUnit(text) && Number(text) > 0)
      throw new InvalidArgumentError(`It needs a unit, such as ${text}s or ${text}ms.`);
    return values.duration(minMs, maxMs)(text);
  };

const help = (examples: readonly string[], text: string): string =>
  `\nExamples:\n${examples.map((line) => `  ${line}\n`).join('')}\n${text}`;
const exitCodes = (exitCode1Text: string): string => `Exit codes: 0 done; ${exitCode1Text}2 wrong usage; 3 error.`;

const asOfFlag = () => option('--as-of <when>', `read from the history, at ${whenForm}`, when);

/** Adds a command with the flags that all verbs share. */
export function addVerb(parent: Command, name: string, role: Role, errorExitCode = errorCode): Command {
  const timeout = option('--timeout <time>', 'how long a request may take', values.duration(10, 3_600_000));
  // Register this hook first, so that errors in the hooks of `addAt` also exit with `errorExitCode`.
  const command = parent.command(name).hook('preAction', () => exitOnErrorWith(errorExitCode));
  return addAt(command, role).addOption(dbFlag()).addOption(timeout.default(10_000, '10s'));
}

export function addVerbs(program: Command, finish: Finish): void {
  const verb = (name: string, summary: string, errorExitCode?: number): Command =>
    addVerb(program, name, 'client', errorExitCode).summary(summary);
  addGet(verb('get', 'print the value of a key'), finish);
  addSet(verb('set', 'set a key'), finish);
  addDel(verb('del', 'delete keys'), finish);
  addList(verb('list', 'print the keys with a prefix'), finish);
  addDu(verb('du', 'show which prefixes and keys take the memory'), finish);
  addWatch(verb('watch', 'print the changes of keys as they happen'), finish);
  addLock(verb('lock', 'run a command on one machine at a time', lockErrorCode), finish);
  addLocks(verb('locks', 'show who holds and awaits locks, or force a release'), finish);
  addRegister(verb('register', 'keep a key set while a command runs', lockErrorCode), finish);
}

function addGet(command: Command, finish: Finish): void {
  const examples = ['distributed get config/theme', 'distributed get logo > logo.png'];
  command
    .description('Prints the value of a key. A pipe or file gets exactly its bytes, without a newline.')
    .argument('<key>')
    .addOption(asOfFlag())
    .option('--json', 'print {"key":…,"value":…,"revision":…}')
    .addHelpText('after', help(examples, exitCodes('1 no such key; ')))
    .action(async (key: string, flags: ReadFlags) => finish(await (await import('./keys.js')).runGet(key, flags)));
}

function addSet(command: Command, finish: Finish): void {
  const examples = ['distributed set config/theme dark', 'distributed set logo < logo.png'];
  command
    .description('Sets a key. Without a value, it stores the bytes of standard input.')
    .argument('<key>')
    .argument('[value]', 'put -- before a value that begins with -')
    .addOption(option('--ttl <time>', 'let the key expire after this time', durationWithUnit(1, 3_650 * dayMs)))
    .option('--if-absent', 'set the key only if it does not exist')
    .addOption(
      option('--if-revision <n>', 'set the key only if it has this revision (get --json)', revision).conflicts(
        'ifAbsent',
      ),
    )
    .option('--raw', rawHelp)
    .option('--json', 'print {"key":…,"set":true}')
    .addHelpText('after', help(examples, exitCodes('1 the condition does not hold; ')))
    .action(async (key: string, value: string | undefined, flags: SetFlags) =>
      finish(await (await import('./keys.js')).runSet(key, value, flags)),
    );
}

function prefixToDelete(text: string, previous: string | undefined): string {
  if (previous !== undefined) throw new InvalidArgumentError('Run del once for each prefix.');
  // An empty shell variable makes the next flag look like the prefix.
  if (text === '--yes' || text === '--json') throw new InvalidArgumentError('The prefix is missing.');
  return text;
}

function addDel(command: Command, finish: Finish): void {
  const examples = ['distributed del config/theme', 'distributed del --prefix tmp/'];
  command
    .description('Deletes keys of any type, all in one step, and prints how many there were.')
    .argument('[keys...]')
    .option(
      '--prefix <prefix>',
      'instead, delete all keys with this prefix except those of locks, in batches',
      prefixToDelete,
    )
    .option('--yes', 'with --prefix, do not ask for confirmation')
    .option('--raw', rawHelp)
    .option('--json', 'print {"deleted":…}')
    .addHelpText('after', help(examples, exitCodes('1 one of the keys did not exist, or you declined; ')))
    .action(async (keys: string[], flags: DelFlags) => finish(await (await import('./keys.js')).runDel(keys, flags)));
}

function addList(command: Command, finish: Finish): void {
  const examples = ['distributed list config/ --values', 'distributed list tmp/ -0 | xargs -0 -r distributed del --'];
  command
    .description('Prints the keys that begin with a prefix, one on each line, sorted by byte.')
    .argument('[prefix]', 'default: all keys')
    .option('--values', 'also print a tab and the value; leaves out collections')
    .addOption(option('--limit <n>', 'print at most this many keys', positive))
    .addOption(option('-0, --null', 'print exact bytes, and a zero byte after each key and value').conflicts('json'))
    .addOption(asOfFlag())
    .option('--json', 'print {"key":…} on each line')
    .addHelpText('after', help(examples, exitCodes('')))
    .action(async (prefix: string | undefined, flags: ListFlags) =>
      finish(await (await import('./keys.js')).runList(prefix ?? '', flags)),
    );
}

function addDu(command: Command, finish: Finish): void {
  command
    .description('Prints keys and bytes by prefix, up to the next slash or colon, and the largest keys.')
    .argument('[prefix]', 'default: all keys')
    .addOption(option('--top <n>', 'how many prefixes and keys to print', values.integer(1, 1_000)).default(10))
    .option('--json', 'print {"keys":…,"bytes":…,"prefixes":[…],"others":…,"largest":[…]}')
    .addHelpText('after', help(['distributed du', 'distributed du session: --top 30'], exitCodes('')))
    .action(async (prefix: string | undefined, flags: DuFlags) =>
      finish(await (await import('./du.js')).runDu(prefix ?? '', flags)),
    );
}

function addWatch(command: Command, finish: Finish): void {
  const text = `Each line has the revision, the change (set, delete, expire, or modify for a collection
or a large string), the key and the value, with tabs between them. 'reset' means: forget all keys;
those that exist follow. The watch continues on another node if its own fails.\n${exitCodes('')}`;
  command
    .description('Prints each change of the keys that begin with a prefix, until it is stopped.')
    .argument('[prefix]', 'default: all keys')
    .option('--initial', 'first print the strings that exist')
    .addOption(option('--after <revision>', 'begin after this revision, not now', revision).conflicts('initial'))
    .option('--json', 'print {"revision":…,"type":…,"key":…,"value":…} on each line')
    .addHelpText('after', help(['distributed watch config/'], text))
    .action(async (prefix: string | undefined, flags: WatchFlags) =>
      finish(await (await import('./watch.js')).runWatch(prefix ?? '', flags)),
    );
}

const lockHelp = `The command gets the fencing token in DISTRIBUTED_LOCK_TOKEN, and the signals that this program
gets. If the lock cannot be renewed, or this program is killed, the command's process group gets
SIGTERM, and a fifth of --ttl later SIGKILL, both before the lock can expire. The command can read
a terminal on standard input, but cannot open /dev/tty (as sudo and ssh do for a password).
Exit codes: that of the command, or 128 and the number of its signal; 2 wrong usage; 123 the command
was ended because of the lock; 124 the lock stayed taken; 125 error; 126 the command cannot be run;
127 it was not found.`;

function addLock(command: Command, finish: Finish): void {
  const examples = ['distributed lock migrate -- ./migrate.sh', 'distributed lock report --wait 0 -- make report'];
  const ttl = option('--ttl <time>', 'how long the lock outlives a dead holder', durationWithUnit(1_000, dayMs));
  command
    .description('Waits for a lock, runs a command, and releases the lock when the command has ended.')
    .usage('[options] <name> -- <command...>')
    .argument('<name>')
    .argument('<command...>')
    .addOption(ttl.default(15_000, '15s'))
    .addOption(option('--wait <time>', 'give up after this time (default: never)', durationWithUnit(0, 20 * dayMs)))
    .option('--label <text>', 'what the web page shows of this holder, beside its host and pid')
    .addOption(option('--permits <n>', 'let this many commands run at once; all must pass the same number', positive))
    .addOption(option('--value <text>', 'campaign in an election with this value').conflicts(['label', 'permits']))
    .addHelpText('after', help(examples, lockHelp))
    .action(async (name: string, args: string[], flags: LockFlags) =>
      finish(await (await import('./lock.js')).runLock(name, args, flags)),
    );
}

function addLocks(command: Command, finish: Finish): void {
  const examples = ['distributed locks', 'distributed locks migrate --release'];
  const text = `A released holder runs on until its next renewal; only its fenced writes fail at once.
${exitCodes('1 the named lock is free, or lacks that token; ')}`;
  command
    .description('Prints the holders and waiters of a lock, semaphore or election, in order.')
    .argument('[name]', 'default: all locks, for which it lists all keys')
    .option('--release', 'take the lock from its holder')
    .addOption(option('--token <n>', 'with --release, remove the holder or waiter that has this token', positive))
    .option('--json', 'print {"name":…,"token":…,"state":…} on each line')
    .addHelpText('after', help(examples, text))
    .action(async (name: string | undefined, flags: LocksFlags) =>
      finish(await (await import('./locks.js')).runLocks(name, flags)),
    );
}

const registerHelp = `The command keeps running through an outage, after which the key is set again. SIGINT and SIGTERM
delete the key at once, and are passed on. The command then has as long as it needs to stop. If this
program is killed, the command gets SIGTERM.
Exit codes: that of the command, or 128 and the number of its signal; 2 wrong usage; 125 error;
126 the command cannot be run; 127 it was not found.`;

function addRegister(command: Command, finish: Finish): void {
  const ttl = option('--ttl <time>', 'how long the key outlives a dead process', durationWithUnit(1_000, dayMs));
  command
    .description('Sets a key, runs a command, and deletes the key when the command has ended.')
    .usage('[options] <key> <value> -- <command...>')
    .argument('<key>')
    .argument('<value>')
    .argument('<command...>')
    .addOption(ttl.default(15_000, '15s'))
    .addHelpText('after', help(['distributed register services/api/web-1 10.0.0.5:3000 -- ./server'], registerHelp))
    .action(async (key: string, value: string, args: string[], flags: RegisterFlags) =>
      finish(await (await import('./lock.js')).runRegister(key, value, args, flags)),
    );
}
