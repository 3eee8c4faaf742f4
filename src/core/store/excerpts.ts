/** Truncates commands for SLOWLOG and MONITOR, noting how many arguments and bytes are omitted. */

import { pad4 } from '../../shared/base/format.js';
import { type Packed, PackedArgs } from './packed-args.js';

export interface ExcerptSize {
  readonly args: number;
  /** Maximum bytes shown of each argument. */
  readonly bytes: number;
}

const withTruncationNote = (start: string, length: number): string =>
  length > start.length ? `${start}... (${length - start.length} more bytes)` : start;

/**
 * Collects up to `size.args` arguments by calling `nextArg`. If there are more, the last slot says how many are
 * omitted.
 */
function collectArgs(count: number, size: ExcerptSize, nextArg: (at: number) => string): string[] {
  const args: string[] = [];
  while (args.length < Math.min(count, size.args)) args.push(nextArg(args.length));
  if (count > size.args) args[size.args - 1] = `... (${count - size.args + 1} more arguments)`;
  return args;
}

/** Truncates a command's arguments. Copies each string, because a slice would keep the whole argument in memory. */
export function excerptOf(args: readonly string[], size: ExcerptSize, count = args.length): string[] {
  const copy = (arg: string): string => Buffer.from(arg.slice(0, size.bytes), 'latin1').toString('latin1');
  return collectArgs(count, size, (at) => withTruncationNote(copy(args[at]!), args[at]!.length));
}

export function excerptOfPacked({ blocks, count }: Packed, size: ExcerptSize): string[] {
  const args = new PackedArgs(blocks);
  return collectArgs(count, size, () => withTruncationNote(args.take(1, size.bytes)[0]!, args.lastLength));
}

/** Truncation limits for MONITOR. Must match assembly/front/monitor.ts. */
export const monitoredSize: ExcerptSize = { args: 64, bytes: 1_024 };

export type MonitorVisitor = (slot: number, args: readonly string[]) => void;

/** Decodes the commands in the buffer of assembly/front/monitor.ts. */
export function readMonitored(commands: Buffer, visit: MonitorVisitor): void {
  let at = 0;
  const nextArg = (): string => {
    const length = commands.readUInt32LE(at);
    const start = at + 4;
    const keptBytes = Math.min(length, monitoredSize.bytes);
    at = start + pad4(keptBytes);
    return withTruncationNote(commands.toString('latin1', start, start + keptBytes), length);
  };
  while (at < commands.length) {
    at += 8;
    visit(commands.readUInt32LE(at - 8), collectArgs(commands.readUInt32LE(at - 4), monitoredSize, nextArg));
  }
}
