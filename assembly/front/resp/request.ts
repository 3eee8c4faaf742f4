/** The state of the RESP splitters for a partly received request. */

/** All zeros between requests. */
@unmanaged
export class PartialRequest {
  /** Offset, from the first byte that is kept, at which the rest begins. It may be beyond the last byte. */
  rest: u32;
  /** Words in the rest. */
  args: u32;
  /** Why the request is skipped, as the number of a message; 0: it is not. */
  skipped: u32;
  /** The parameter of that message: the length of the value. */
  shown: u32;
}

/** The result of `splitRequest` for an incomplete request. No address is so low, nor that of a message. */
export const MORE: usize = 0;
export const LAST_MESSAGE: usize = 255;
/** Maximum length of a line: a count, a length or an inline command. */
export const LONGEST_LINE: u32 = 64 << 10;

/** Begins to skip the request, for which the client gets this message. */
export function skip(r: PartialRequest, message: u32, shown: u32): void {
  r.skipped = message;
  r.shown = shown;
}
