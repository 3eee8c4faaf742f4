/** HELP on a terminal: the commands by family, from the command table. The node explains single commands. */

import { printable } from '../../apps/terminal/report.js';
import { type Command, signature } from '../../shared/protocol/commands.js';
import { lineCommands } from '../../shared/protocol/line-commands.js';
import { redisCommands } from '../../shared/protocol/redis-commands.js';
import { whenForm } from '../data/moment.js';
import { hangingIndent, narrowed, padded, type View, widest, wrap } from '../display/layout.js';
import { historyVerbs, nodeForms } from '../history/forms.js';
import { aliases } from './multi.js';
import { ownHelp } from './own-help.js';
import { argsOf, nameOf } from './typed.js';

/** Maps each help family to its Redis command groups and extra commands. No family is named like a command. */
const families: Readonly<Record<string, string>> = {
  strings: 'string CAS ENTRY DELEX',
  keyspace: 'generic COUNT RANGE CHANGES DBSIZE FLUSHDB FLUSHALL',
  transactions: 'BEGIN COMMIT ROLLBACK ATOMIC SESSION SEQ',
  locks: 'ACQUIRE LEASE RENEW RELEASE LOCKINFO IFHELD',
  hashes: 'hash',
  lists: 'list',
  sets: 'set',
  'sorted-sets': 'sorted-set',
  geo: 'geo',
  streams: 'stream',
  bitmaps: 'bitmap',
  hyperloglogs: 'hyperloglog',
  scripts: 'scripting',
  messages: 'pubsub',
  server: 'server cluster sentinel STATUS METRICS MEMBERS',
  connection: 'connection HELP REPLIES',
};

export const familyNames = Object.keys(families);

function familyOf({ name }: Command): string | undefined {
  const familyWith = (word: string | undefined) =>
    familyNames.find((one) => families[one]!.split(' ').includes(word ?? ''));
  return familyWith(name) ?? familyWith(redisCommands.find((row) => row.name === name.toLowerCase())?.group);
}

/** The commands that the CLI adds to those of the line protocol (streams.ts, status.ts), with their families. */
export const cliCommands = [
  ['messages', 'SUBSCRIBE', 'channel [channel ...]', 'Prints the messages of these channels until Ctrl-C.'],
  ['messages', 'PSUBSCRIBE', 'pattern [pattern ...]', 'Prints the messages of all matching channels until Ctrl-C.'],
  ['server', 'LEADER', '', 'Shows which node leads.'],
  ['server', 'MONITOR', '', 'Prints the commands that this node receives until Ctrl-C.'],
].map(([family, name, usage, summary]) => ({ family: family!, name: name!, usage: usage!, summary: summary! }));

type CommandSummary = Pick<Command, 'name' | 'usage' | 'summary'>;

const membersOf = (family: string): CommandSummary[] => [
  ...lineCommands
    .filter((command) => familyOf(command) === family)
    .map((command) => ({ ...command, summary: ownHelp[command.name]?.[0] ?? command.summary })),
  ...cliCommands.filter((command) => command.family === family),
];

const footer =
  'HELP SET explains a command, HELP hashes a family, and HELP HISTORY how to undo changes. LEADER shows who leads. ' +
  'Tab completes commands and keys, Ctrl-R searches earlier lines, exit leaves, clear clears the screen.';

const aboutTransactions = [
  'A transaction takes the commands on keys of every type, and KEYS, COUNT and RANGE. It refuses scripts, and Redis ' +
    'commands without keys, such as SCAN and PUBLISH. LPUSH, RPUSH and XADD reply QUEUED, and blocking commands do not wait.',
  'The CLI sends MULTI, EXEC and DISCARD as BEGIN, COMMIT and ROLLBACK. After a command has got an error, COMMIT ' +
    'or EXEC rolls back.',
];

/** The reply to a HELP that the node would refuse, and so fail an open transaction for a mere question. */
export function helpRefusal(line: Buffer): string | undefined {
  if (nameOf(line.toString('latin1', 0, 64)) !== 'HELP') return undefined;
  const [, topic, extra] = argsOf(line) ?? ['', ''];
  const isCommand = lineCommands.some(({ name }) => name === `${topic}`.toUpperCase());
  if (topic === undefined || (isCommand && !extra)) return undefined;
  return 'ERR syntax HELP takes the name of one command; HELP alone lists them';
}

/** The output of HELP with these arguments, or undefined if the node must answer. */
export function localHelp(words: readonly string[], view: View): string[] | undefined {
  const topic = words.join(' ');
  if (/^(exit|clear|\?|)$/i.test(topic)) return overview(view);
  const isTopic = ({ name }: CommandSummary) => name === topic.toUpperCase();
  const added = cliCommands.find(isTopic);
  if (added) return commandHelp([signature(added), added.summary], view);
  const [summary, replies] = ownHelp[topic.toUpperCase()] ?? [];
  if (summary) return commandHelp([signature(lineCommands.find(isTopic)!), summary, `Replies: ${replies}`], view);
  if (/^history\b/i.test(topic)) return historyHelp(view);
  const family = aliases.has(topic.toUpperCase()) ? 'transactions' : topic.toLowerCase();
  if (!familyNames.includes(family)) return undefined;
  const notes = family === 'transactions' ? aboutTransactions : [];
  return [...summaryLines(membersOf(family), view), ...notes.flatMap((note) => ['', ...wrap(note, view.width)])];
}

const historyHelp = (view: View): string[] => [
  ...summaryLines(historyVerbs, view),
  '',
  ...wrap(`when is ${whenForm}. With --help, each of these lists its options.`, view.width),
  '',
  ...wrap(`For programs, a node answers ${nodeForms.map(signature).join('; ')}.`, view.width).map((line) =>
    view.paint('dim', line),
  ),
];

const summaryLines = (commands: readonly CommandSummary[], view: View): string[] =>
  commands.flatMap((command) => [
    ...signatureLines(signature(command), view),
    ...wrap(command.summary, view.width - 4).map((line) => `    ${line}`),
  ]);

/** Minimum terminal width for showing a family's commands beside its name rather than below it. */
const minTwoColumns = 60;

function overview(view: View): string[] {
  const isWide = view.width >= minTwoColumns;
  const indent = isWide ? widest(familyNames) + 2 : 2;
  const lines = familyNames.flatMap((family) => {
    const names = membersOf(family).map(({ name }) => name);
    const list = wrap(names.join(' '), narrowed(view, indent).width);
    if (isWide) return hangingIndent(view.paint('bold', padded(family, indent)), indent, list);
    return [view.paint('bold', family), ...hangingIndent('  ', indent, list)];
  });
  return [...lines, '', ...wrap(footer, view.width).map((line) => view.paint('dim', line))];
}

const signatureLines = (text: string, view: View): string[] =>
  hangingIndent('', 2, wrap(text, view.width - 2)).map((line) =>
    line.replace(/\S.*/, (words) => view.paint('bold', words)),
  );

/** Formats the node's reply to `HELP command`, which is the signature followed by a description. */
export const commandHelp = ([first = '', ...rest]: readonly string[], view: View): string[] => [
  ...signatureLines(printable(first), view),
  ...rest.flatMap((line) => wrap(printable(line), view.width)),
];
