/**
 * What the splitters of RESP know of a request that has arrived in part.
 *
 * ```
 * request under way; zeros between requests
 *  0  u32  offset, from the first byte that is kept, at which the rest begins. It may be beyond the last byte.
 *  4  u32  words in the rest
 *  8  u32  why the request is skipped: the number of a message, 0: it is not
 * 12  u32  what that message shows: the length of the value
 * ```
 */

export const RQ_REST: usize = 0;
export const RQ_WORDS: usize = 4;
export const RQ_SKIPPED: usize = 8;
export const RQ_SHOWN: usize = 12;
export const RQ_BYTES: u32 = 16;
/** What `splitRequest` returns when the request is not complete. No address is so low, nor that of a message. */
export const MORE: usize = 0;
export const LAST_MESSAGE: usize = 255;
/** Most bytes of a line: a count, a length or an inline command. */
export const LONGEST_LINE: u32 = 64 << 10;

/** Begins to skip the request, because of which the client gets this message. */
export function skip(r: usize, message: u32, shown: u32): void {
  store<u32>(r, message, RQ_SKIPPED);
  store<u32>(r, shown, RQ_SHOWN);
}
