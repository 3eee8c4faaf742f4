/**
 * An argument or key as requests and the host's commands store it: u32 length, the bytes, padding to a multiple of 4.
 */
import { pad4 } from '../memory/memory';


@unmanaged
export class PackedArg {
  length: u32;
  count: u32; // the first four data bytes as a number; used only in the header argument that precedes a queued command

  /** The address of the bytes. */
  get start(): usize {
    return changetype<usize>(this) + 4;
  }
  /** The distance to the next argument. */
  // @ts-ignore: decorator
  @inline get size(): u32 {
    return 4 + pad4(this.length);
  }
  /** Writes eight bytes, such as a command name from `ascii`. */
  set shortText(text: u64) {
    store<u64>(changetype<usize>(this), text, 4);
  }
}

// @ts-ignore: decorator
@inline
export function asPackedArg(at: usize): PackedArg {
  return changetype<PackedArg>(at);
}
