/**
 * Cuts many commands of the node's own clients into batches. The node serves others between them.
 *
 * All commands together could be more arguments than a call takes. They could also be more than a string holds, because
 * many can share one value. The kernel refuses such a transaction long before.
 */

export type Command = readonly string[];

const maxCommands = 2_000;
/** A batch ends with the command that reaches this many bytes. */
const enoughBytes = 1024 ** 2;

export function batchesOf(commands: readonly Command[]): readonly (readonly Command[])[] {
  const batches: Command[][] = [];
  let bytes = enoughBytes;
  for (const command of commands) {
    if (bytes >= enoughBytes || batches.at(-1)!.length === maxCommands) {
      batches.push([]);
      bytes = 0;
    }
    batches.at(-1)!.push(command);
    for (const word of command) bytes += word.length;
  }
  return batches;
}
