/** `distributed completion`: a script for Bash, made from the program's own commands and flags. */
import type { Command } from 'commander';

/** The branches of a `case` on the words before the cursor. Subcommands come before their parent. */
function branchesOf(command: Command, path: string): string[] {
  const help = command.createHelp();
  const flags = help.visibleOptions(command).flatMap(({ long }) => long ?? []);
  const names = help.visibleCommands(command).map((one) => one.name());
  return [
    ...command.commands.flatMap((one) => branchesOf(one, `${path}${one.name()} `)),
    `    '${path}'*) flags='${flags.join(' ')}' commands='${names.join(' ')}' ;;`,
  ];
}

/** The name of a table is data, so it must not reach `compgen -W`, which would expand it. */
const scriptOf = (program: Command): string => `_distributed() {
  local flags commands name IFS=' '
  COMPREPLY=()
  case "\${COMP_WORDS[*]:1:COMP_CWORD-1} " in
${branchesOf(program, '').join('\n')}
  esac
  if [[ $2 == -* ]]; then commands=$flags; fi
  for name in $commands; do
    if [[ $name == "$2"* ]]; then COMPREPLY+=("$name"); fi
  done
  if [[ $2 != -* && $COMP_CWORD == 3 && \${COMP_WORDS[1]} == table ]]; then
    while IFS= read -r name; do
      COMPREPLY+=("$(printf %q "$name")")
    done < <("$1" table list --quick --timeout 1s -- "$2" 2>/dev/null </dev/null)
  fi
}
complete -o default -F _distributed distributed
`;

export function addCompletion(program: Command): void {
  program
    .command('completion')
    .summary('print a completion script for Bash')
    .description('Completes commands, flags and table names. Put eval "$(distributed completion)" into ~/.bashrc.')
    .action(() => void process.stdout.write(scriptOf(program)));
}
