/** A row of the table of RESP commands, as src/store/text-blob.ts writes it. names.ts finds the rows. */

@unmanaged
export class RedisCommand {
  /** The name in lower case, zeros after it. */
  low: u64;
  high: u64;
  /** Number of words, with the name; negative: the minimum. */
  arity: i32;
  /** One of DO_…; 0: the host answers the command. */
  code: u32;

  get name(): usize { return changetype<usize>(this); }
  get nameLength(): u32 { return this.high != 0 ? 16 - (<u32>clz(this.high) >> 3) : 8 - (<u32>clz(this.low) >> 3); }
}
