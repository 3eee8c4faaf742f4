/**
 * Buffers copies of commands for MONITOR. The buffer exists only while a monitor is attached, and the host empties it
 * whenever it takes the output (src/core/store/excerpts.ts). A command that does not fit is only counted, so no client
 * waits for a monitor.
 *
 * ```
 *    0  u32  bytes of the commands      4  u32  commands that did not fit
 *    8  commands, each: u32 slot, u32 number of arguments; then for each of its first MONITOR_ARGS arguments:
 *       u32 length, its first MONITOR_ARG_BYTES bytes, pad4
 * ```
 */
import { Connection, connSlot } from './conn';
import { front } from './front';
import { heapAllocate, heapFree } from './heap';
import { unmapKeys, argAt, argCount } from './input/arg-list';
import { currentCommand } from './command-stats';
import { pad4 } from '../memory/memory';
import { asPackedArg } from '../apply/packed-arg';

/** Must match `monitoredSize` in src/core/store/excerpts.ts. */
const MONITOR_ARGS: u32 = 64;
const MONITOR_ARG_BYTES: u32 = 1024;
/** Size of the MONITOR buffer. Kept small, because the host needs tens of milliseconds to format it. */
const BUFFER_BYTES: u32 = 512 << 10;
const MAX_COMMAND_BYTES: u32 = 8 + MONITOR_ARGS * (4 + MONITOR_ARG_BYTES);


@unmanaged
class MonitorBuffer {
  bytes: u32;
  droppedCommands: u32;
}


@unmanaged
class MonitoredCommand {
  slot: u32;
  argCount: u32;
}

/** Turns monitoring on or off. Returns the buffer's address; 0 if off or out of memory. */
export function setMonitoring(on: bool): u32 {
  if (on == (front.monitorBuffer != 0)) return front.monitorBuffer;
  if (!on) heapFree(front.monitorBuffer);
  front.monitorBuffer = on ? heapAllocate(BUFFER_BYTES) : 0;
  if (front.monitorBuffer != 0) store<u64>(front.monitorBuffer, 0);
  return front.monitorBuffer;
}

/** Records the current command for MONITOR. Call it only when the command will not be parsed again. */
// @ts-ignore: decorator
@inline
export function monitorCommand(c: Connection): void {
  if (front.monitorBuffer != 0) copyCommand(c);
}

function copyCommand(c: Connection): void {
  // Skip unknown commands: a mistyped AUTH would reveal a password.
  if (currentCommand() == 0) return;
  unmapKeys();
  const count = argCount();
  const buffer: usize = front.monitorBuffer;
  const head = changetype<MonitorBuffer>(buffer);
  if (head.bytes + 8 + MAX_COMMAND_BYTES > BUFFER_BYTES) {
    head.droppedCommands++;
    return;
  }
  let at = buffer + 8 + head.bytes;
  const command = changetype<MonitoredCommand>(at);
  command.slot = connSlot(c);
  command.argCount = count;
  at += 8;
  for (let i: u32 = 0, end = min(count, MONITOR_ARGS); i < end; i++) {
    const keptBytes = min(argAt(i).length, MONITOR_ARG_BYTES);
    asPackedArg(at).length = argAt(i).length;
    memory.copy(at + 4, argAt(i).start, keptBytes);
    at += 4 + pad4(keptBytes);
  }
  head.bytes = <u32>(at - buffer) - 8;
}
