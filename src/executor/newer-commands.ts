/**
 * The commands that an older leader lacks. A leader trusts the node that was asked to have checked each name, so these
 * stay out of batches until the data version shows that every member has them.
 */
import { Failure } from '../commands/replies/reply.js';
import { commandNamed } from '../commands/table/lookup.js';
import { type Call, partsOf } from './request.js';

export const NEWER_COMMANDS_VERSION = 10;

const names: ReadonlySet<string> = new Set(['move', 'swapdb', 'dump', 'restore', 'hgetdel']);

function isNewer(args: readonly string[]): boolean {
  const { name, group } = commandNamed(args[0]!)!;
  if (name === 'zrank' || name === 'zrevrank') return args.length > 3;
  if (name === 'hscan') return args.length % 2 === 0;
  return group === 'geo' || names.has(name);
}

/** Why a call cannot go to a leader below that version; undefined: it can. A script gets its leader's own error. */
export function refusalOfNewer({ program }: Call): Failure | undefined {
  for (const part of partsOf(program)) {
    if ('source' in part || !isNewer(part)) continue;
    const cause = `this ${part[0]!.toUpperCase()} needs data version ${NEWER_COMMANDS_VERSION}`;
    return new Failure(`ERR unsupported ${cause}; nothing was done, upgrade all members first`);
  }
  return undefined;
}
