/** An argument of a command (arg-list.ts). Its bytes are in the input, or in the buffer for unescaped arguments. */

@unmanaged
export class Arg {
  start: usize;
  length: u32;
}
