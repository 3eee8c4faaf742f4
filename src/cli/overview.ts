/** The layout of `distributed --help`: examples first, then the commands and a node's options, both in groups. */
import type { Command, Help, Option } from 'commander';
import { optionGroups } from '../core/config/option-table.js';

const examples = `Examples:
  distributed up                               starts three nodes on this machine, and the CLI
  distributed set greeting hello               sets a key
  echo 'GET a' | distributed cli               sends commands from a script
  distributed status                           shows the members of the cluster
  distributed --id 1 --port 8080               starts one node, as a new cluster
  distributed --id 2 --port 8081 --join 127.0.0.1:8080
                                               adds a node to that cluster
  distributed --id 2 --port 8081 --peers 1=127.0.0.1:8080,2=127.0.0.1:8081,3=127.0.0.1:8082
                                               starts one of three nodes with the same --peers
  distributed --ephemeral --port 6379          starts an in-memory server for tests
  distributed help COMMAND                     explains a command`;

/** Replaces commander's layout, which lists the options before the commands. `isBrief` leaves them out. */
export function formatOverview(program: Command, help: Help, isBrief: boolean): string {
  // The longest term sets the width of the first column.
  const termOf = help.subcommandTerm.bind(help);
  help.subcommandTerm = (command) => termOf(command).replace('<value> <command...>', '<value> …');
  const width = help.padWidth(program, help);
  const [commands, options] = [help.visibleCommands(program), help.visibleOptions(program)];
  const commandLine = (command: Command) =>
    help.formatItem(help.subcommandTerm(command), width, help.subcommandDescription(command), help);
  const optionLine = (option: Option) =>
    help.formatItem(help.optionTerm(option), width, help.optionDescription(option), help);
  const commandSections = [...help.groupItems(commands, commands, (command) => command.helpGroup())].map(
    ([heading, members]) => [heading, ...members.map(commandLine)].join('\n'),
  );
  const optionSections = Object.values(optionGroups).map((heading) => {
    const members = options.filter((option) => (option.helpGroupHeading ?? optionGroups.other) === heading);
    return [heading, ...members.map(optionLine)].join('\n');
  });
  const description = help.boxWrap(program.description(), help.helpWidth ?? 80);
  const usage = `Usage: ${help.commandUsage(program)}`;
  return `${[usage, description, examples, ...commandSections, ...(isBrief ? [] : optionSections)].join('\n\n')}\n`;
}
