import { hasOwnRule } from '../../src/shared/protocol/command-rules.js';
import { redisCommands } from '../../src/shared/protocol/redis-commands.js';

/** Every command and subcommand that needs a login and that rules can name, with as few arguments as it takes. */
export const sampleCommands = redisCommands
  .filter((row) => row.needs !== 'nothing' && hasOwnRule(row))
  .flatMap((parent) => (parent.arity === -1 || !parent.subcommands[0] ? [parent] : []).concat(parent.subcommands))
  .map((row) => {
    const names = row.name.split('|');
    // Blocking commands take this as their timeout.
    const filler = row.name.startsWith('b') ? '0.001' : '0';
    return { ...row, args: [...names, ...Array<string>(Math.abs(row.arity) - names.length).fill(filler)] };
  });
