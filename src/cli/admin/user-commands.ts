/** The commands `distributed user …` and their flags. */
import { type Command, InvalidArgumentError, Option } from 'commander';
import { CliError, table } from '../../apps/terminal/report.js';
import { shellWord } from '../../shared/base/shell-word.js';
import { TELL_UNCONFIRMED } from '../../shared/protocol/resp-client.js';
import { type AtFlags, addAt } from '../at.js';
import { askSecrets, readPasswords } from '../password-input.js';

const userHelp = `
On the machine of a node, these commands need no login if they may read its data directory
(--data-dir, if it is not in ./data). Elsewhere, pass --user with an administrator.

Examples:
  distributed user add app --keys app: --read shared:
  distributed user add worker --keys bull: --commands "+client|list -keys"
  distributed user add backup --backup
  distributed user add root --admin
  distributed user token app
  distributed user rules default off

A password is asked for, or read from standard input.
Exit codes: 0 done; 1 refused, no node could be reached, or the outcome is unknown; 2 wrong usage.`;

interface AddFlags {
  readonly keys?: readonly string[];
  readonly read?: readonly string[];
  readonly channels?: readonly string[];
  readonly commands?: readonly string[];
  readonly backup?: boolean;
  readonly admin?: boolean;
}

/** Sends a subcommand of ACL to the nodes that the flags of `command` name. */
type Send = (command: Command, ...args: readonly string[]) => Promise<unknown>;

const prefixOption = (flags: string, description: string) =>
  new Option(flags, description).argParser((prefix: string, before: readonly string[] = []) => {
    if (!prefix.includes('*')) return [...before, prefix];
    const start = prefix.slice(0, prefix.indexOf('*'));
    throw new InvalidArgumentError(`It should be a prefix, without a star: ${start || "'' for all"}.`);
  });

function commandRules(text: string, before: readonly string[] = []): readonly string[] {
  const rules = text.match(/[^\s,]+/g) ?? [];
  if (rules.length > 0 && rules.every((rule) => /^[+-][^-]/.test(rule))) return [...before, ...rules];
  throw new InvalidArgumentError('Begin each rule with + to allow a command, or with - to deny it: "+info -keys".');
}

const printLine = (text: string): void => void process.stdout.write(`${text}\n`);

const expectUser = async (send: Send, command: Command, name: string): Promise<void> => {
  if ((await send(command, 'GETUSER', name)) === null)
    throw new CliError(`there is no user ${name}; add it with: distributed user add ${shellWord(name)}`);
};

/** Returns the text after `OK` in an ACL reply, which names any members that still apply the old permissions. */
const noteIn = (reply: unknown): string => (typeof reply === 'string' ? reply.slice('OK'.length) : '');

/** Changes a user, and prints a confirmation. */
const change = async (
  send: Send,
  command: Command,
  name: string,
  rules: readonly string[],
  successText: string,
): Promise<void> => {
  printLine(`${successText}${noteIn(await send(command, 'SETUSER', name, ...rules))}`);
};

export function addUser(program: Command, finish: (code: number) => void): void {
  const user = program
    .command('user')
    .summary('add, change and remove users')
    .enablePositionalOptions()
    .description('Shows and changes the users of a cluster, their passwords and their permissions.')
    .addHelpText('after', userHelp);
  const send = async (command: Command, ...args: readonly string[]) => {
    const { sendAcl } = await import('./user.js');
    const reply = await sendAcl(command.opts<AtFlags>().at, ...args);
    finish(0);
    return reply;
  };
  for (const add of [addListAndAdd, addPasswordAndToken, addRulesAndRemove]) add(user, send);
  for (const command of user.commands) addAt(command, 'administrator');
}

function addListAndAdd(user: Command, send: Send): void {
  user
    .command('list')
    .description('Shows the users and their permissions.')
    .action(async (_: object, command: Command) => {
      const lines = (await send(command, 'LIST')) as readonly string[];
      const rows = lines.map((line) => {
        const [, name = '', state = '', ...rules] = Buffer.from(line, 'latin1').toString().split(' ');
        return [name, state, rules.filter((rule) => !rule.startsWith('#')).join(' ')];
      });
      process.stdout.write(table([['user', 'state', 'rights'], ...rows], () => true));
    });
  user
    .command('add')
    .description('Adds a user, or replaces the permissions of an existing one. A new password revokes its tokens.')
    .argument('<name>', 'name of the user')
    .addOption(prefixOption('--keys <prefix>', 'allow reading and writing keys with this prefix; may be repeated'))
    .addOption(prefixOption('--read <prefix>', 'allow reading keys with this prefix; may be repeated'))
    .addOption(prefixOption('--channels <prefix>', 'allow channels with this prefix; may be repeated'))
    .option('--commands <rules>', 'allow or deny commands, such as "+client|list -keys"; may be repeated', commandRules)
    .option('--backup', 'allow backups and exports, which contain every key and password hash')
    .option('--admin', 'grant all permissions')
    .action(async (name: string, flags: AddFlags, command: Command) => {
      const rules = rulesOf(flags);
      const old = (await send(command, 'GETUSER', name)) as readonly unknown[] | null;
      const passwords = await passwordRules(name);
      const secrets = (old?.[old.indexOf('passwords') + 1] ?? []) as readonly string[];
      const isSame = await (await import('./user.js')).isAmong(passwords[0]!.slice(1), secrets);
      const reset = isSame ? ['resetkeys', 'resetchannels', '-@all'] : ['reset', ...passwords];
      const effect = isSame ? '; its password and tokens stay valid' : ' and a new password; its tokens are revoked';
      const successText = old ? `gave ${name} these permissions${effect}` : `added ${name}`;
      await change(send, command, name, [...reset, 'on', ...rules], successText);
    });
}

function addPasswordAndToken(user: Command, send: Send): void {
  user
    .command('password')
    .description("Rotates a user's password, and revokes the old passwords and tokens.")
    .argument('<name>', 'name of the user')
    .option('--keep', 'keep the old passwords valid until this command runs without --keep')
    .action(async (name: string, { keep }: { readonly keep?: boolean }, command: Command) => {
      await expectUser(send, command, name);
      const rules = await passwordRules(name);
      if (keep) await change(send, command, name, rules, `added a password of ${name}`);
      else await change(send, command, name, ['resetpass', ...rules], `changed the password of ${name}`);
    });
  user
    .command('token')
    .description('Creates and prints a login token for programs. Existing passwords stay valid.')
    .argument('<name>', 'name of the user')
    .action(async (name: string, _: object, command: Command) => {
      await expectUser(send, command, name);
      const secret = String(await send(command, 'GENPASS'));
      const note = noteIn(await send(command, 'SETUSER', name, `>${secret}`));
      // Print the note to stderr, because scripts read all of stdout as the token.
      if (note !== '') process.stderr.write(`made a token of ${name}${note}\n`);
      printLine(`${name}:${secret}`);
    });
}

function addRulesAndRemove(user: Command, send: Send): void {
  user
    .command('rules')
    .description(
      'Applies rules of ACL SETUSER, such as on, off, ~app:*, %R~shared:*, +@all and -keys. Put flags before the name.',
    )
    .passThroughOptions()
    .argument('<name>', 'name of the user')
    .argument('<rules...>', 'rules, applied in this order')
    .action(async (name: string, rules: readonly string[], _: object, command: Command) => {
      const misplacedFlag = rules.find((rule) => rule.startsWith('--'));
      if (misplacedFlag !== undefined)
        throw new CliError(
          `${misplacedFlag} comes after the rules; put flags first: distributed user rules ${misplacedFlag} …`,
          2,
        );
      if (rules.some((rule) => /^[<>]/.test(rule)))
        throw new CliError(
          'arguments are visible to other users of this machine; set a password with: distributed user password',
          2,
        );
      await expectUser(send, command, name);
      await change(send, command, name, rules, `changed ${name}`);
    });
  user
    .command('remove')
    .description('Removes a user. Its connections end.')
    .argument('<name>', 'name of the user')
    .action(async (name: string, _: object, command: Command) => {
      const reply = await send(command, 'DELUSER', name, TELL_UNCONFIRMED);
      if (reply === 0) throw new CliError(`there is no user ${name}`);
      printLine(`removed ${name}${noteIn(reply)}`);
    });
}

function rulesOf({ keys = [], read = [], channels = [], commands = [], backup, admin }: AddFlags): string[] {
  if (admin) return ['allkeys', 'allchannels', '+@all', ...commands];
  const patterns = [
    ...keys.map((prefix) => `~${prefix}*`),
    ...read.map((prefix) => `%R~${prefix}*`),
    ...channels.map((prefix) => `&${prefix}*`),
  ];
  if (patterns.length + commands.length === 0 && !backup)
    throw new CliError("say what the user may do: --keys, --read, --channels or --admin; --keys '' is all keys", 2);
  const categories = patterns.length > 0 ? ['+@all', '-@dangerous'] : ['+@connection'];
  return [...patterns, ...categories, ...(backup ? ['+backup'] : []), ...commands];
}

async function passwordRules(name: string): Promise<string[]> {
  const passwords = process.stdin.isTTY ? [await typedPassword(name)] : await readPasswords();
  if (passwords[0] === '') throw new CliError('the password is empty', 2);
  return passwords.map((password) => `>${password}`);
}

/** Prompts for a new password twice, because the terminal does not echo it. */
async function typedPassword(name: string): Promise<string> {
  const [password, repeatedPassword] = await askSecrets([`new password of ${name}: `, 'the same again: ']);
  if (password!.includes('\ufffd')) throw new CliError('the password is not UTF-8; set the terminal to UTF-8', 2);
  if (password !== '' && password !== repeatedPassword)
    throw new CliError('the passwords do not match; nothing has changed', 2);
  return password!;
}
