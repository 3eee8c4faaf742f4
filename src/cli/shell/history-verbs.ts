/** Runs the verbs of `distributed history` at the prompt, with its user and database, on a connection of their own. */
import { Command, CommanderError } from 'commander';
import { withInvocation } from '../../apps/terminal/call.js';
import { loginFor } from '../../client/login.js';
import { when } from '../data/moment.js';
import { addHistory } from '../history/commands.js';
import { historyVerbs, nodeForms } from '../history/forms.js';
import { type VerbHost, withHost } from '../verbs/host.js';
import type { ClusterClient } from './cluster-client.js';
import { loginIn } from './passwords.js';
import { isGarbled } from './refusals.js';
import { argsOf } from './typed.js';

function isMoment(text: string): boolean {
  try {
    when(text);
    return true;
  } catch {
    return false;
  }
}

/** Whether these are the operands of the node's REVERT or HISTORY DIFF, in which a key follows the first key. */
const isRange = ([from = '', to = '', revision = '']: readonly string[]): boolean =>
  /^\d+$/.test(revision) && !isMoment(to) && ![from, to].some((word) => word.startsWith('--'));

/** A period needs no quotes, as in: revert config/ 2 hours ago */
function withWholePeriods(words: readonly string[]): string[] {
  const joined: string[] = [];
  for (const word of words) {
    const count = word === 'ago' && [1, 2].find((n) => isMoment(`${joined.slice(-n).join(' ')} ago`));
    joined.push(count ? `${joined.splice(-count).join(' ')} ago` : word);
  }
  return joined;
}

/** The arguments for `distributed history`, or undefined if the line is for the node. */
export function historyArgsIn(line: Buffer): string[] | undefined {
  if (!/^\s*(history|revert)(\s|$)/i.test(line.toString('latin1', 0, 64))) return undefined;
  const args = argsOf(line)?.map(String);
  if (!args) return undefined;
  const [word = '', ...operands] = /^revert$/i.test(args[0]!) ? args : args.slice(1);
  const verb = word.toLowerCase();
  const hasBothForms = verb === 'diff' || args[0] === word;
  if (hasBothForms ? isRange(operands) : nodeForms.some((form) => form.verb === verb.toUpperCase())) return undefined;
  return [verb, ...withWholePeriods(operands)];
}

const atPrompt = (text: string): string => withInvocation(text.replace(/\bdistributed (?=history )/g, ''));

/** Resolves when the verb has ended, and has shown its result or error. */
export async function runHistory(
  args: readonly string[],
  client: Pick<ClusterClient, 'nodes' | 'database' | 'authLine'>,
  prompt: Omit<VerbHost, 'login'> & { error(text: string): void },
): Promise<void> {
  const verbs = historyVerbs.map(({ verb }) => verb.toLowerCase());
  if (!verbs.includes(args[0]!)) return prompt.error(`history takes ${verbs.join(', ')}; HELP HISTORY explains them`);
  if (args.some(isGarbled))
    return prompt.error('an argument is not UTF-8; HELP HISTORY lists the forms that take bytes');
  const program = new Command('distributed').exitOverride().configureOutput({
    writeOut: (text) => process.stdout.write(atPrompt(text.replace(/\s*^Exit codes:.*/ms, '\n'))),
    outputError: (text) =>
      prompt.error(
        text
          .replace(/^error: /, '')
          .trim()
          .replaceAll('\n', ' ')
          .replace(/^unknown option '[^']*'$/, `$&; history ${args[0]} --help lists the options`),
      ),
  });
  const addVerb = (parent: Command, name: string) =>
    parent
      .command(name)
      .setOptionValue('at', client.nodes)
      .setOptionValue('db', client.database || undefined);
  addHistory(program, () => {}, addVerb);
  const login: VerbHost['login'] = (address) => loginIn(client.authLine) ?? loginFor(address);
  const host = { ...prompt, login, notice: (text: string) => prompt.notice(atPrompt(text)) };
  await withHost(host, () => program.parseAsync(['history', ...args], { from: 'user' })).catch((error: Error) => {
    if (!(error instanceof CommanderError)) prompt.error(atPrompt(error.message));
  });
}
