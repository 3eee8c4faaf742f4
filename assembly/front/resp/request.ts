/** The state of the RESP splitters for a partly received request. */

/** Parser state for one request. All fields are zero between requests. */
@unmanaged
export class PartialRequest {
  /** Offset at which parsing resumes, from the first buffered byte. It may lie beyond the received bytes. */
  rest: u32;
  /** Number of arguments still to parse. */
  args: u32;
  /** The error number for which the request is being skipped, or 0 if it is not skipped. */
  skipped: u32;
  /** The number shown in the `skipped` error: the oversized value's length. */
  shown: u32;
}

/** Result of `splitRequest` for an incomplete request. It is lower than any address or message number. */
export const MORE: usize = 0;
export const LAST_MESSAGE: usize = 255;
/** Maximum length of a line: a count, a length or an inline command. */
export const LONGEST_LINE: u32 = 64 << 10;

/** Marks the request as skipped. The client will get the error `message`. */
export function skip(r: PartialRequest, message: u32, shown: u32): void {
  r.skipped = message;
  r.shown = shown;
}
