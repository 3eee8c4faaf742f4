/** A word of a command (words.ts). Its bytes are in the input, or in the buffer for texts. */

@unmanaged
export class Word {
  start: usize;
  length: u32;
}
