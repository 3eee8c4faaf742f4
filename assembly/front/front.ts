/**
 * The fixed state of a front: what the parser, the connections and the reads need besides buffers of their own. It is
 * in the front's region (layout.ts) at F_STATE, and all zeros before `frontInit`.
 *
 * ```
 *    0  u32    longest key, bytes
 *    4  u32    longest value, bytes
 *    8  u32    longest line, bytes
 *   12  u32    longest reply, bytes
 *   16  u32    largest transaction, bytes
 *   20  u32    size at which the open entry closes, bytes
 *   24  f64    time of the current `ingest`, ms
 *   32  u32    bytes of the lines parsed in this `ingest`
 *   36  u32    bytes staged
 *   40  u32    list of free slots: first slot + 1 (0: none)
 *   44  u32    slots ever used
 *   48  u32    list of closed slots that cannot be reused yet: first slot + 1
 *   52  u32    list of ready connections: first slot + 1
 *   56  u32    its last slot + 1
 *   60  u32    list of connections that wait for room: first slot + 1
 *   64  u32    its last slot + 1
 *   68  u32    error for input that is refused because it has waited for too long
 *   72  f64    `ingest` refuses buffered input that has waited since this time, ms, or longer
 *   80  u32    1: the disks are full, so the store accepts only writes that delete
 *   84  u32    current SET: flags
 *   88  u64    current SET: time to live, ms
 *   96  u32    current SET: the word after IFEQ, or 0
 *  104  u64    current SEQ: its sequence, 0: none
 *  112  u64    current SEQ: the lowest unanswered sequence, 0: not given
 *  120  f64    open entry: arrival of its first command, ms
 *  128  u32    open entry: expected bytes of the replies to its reads
 *  132  u32    gathering reads: list
 *  136  u32    gathering reads: how many
 *  140  u32    gathering reads: 1: some depend on log time
 *  144  u32    gathering reads: how many of them are BEGINs
 *  152  f64    gathering reads: arrival of the first, ms
 *  160  u32    reads in flight: list
 *  164  u32    reads in flight: next request
 *  168  u32    reads in flight: 1: some depend on log time
 *  172  u32    reads in flight: how many of them are BEGINs
 *  176  u32    queue of connections with reads set aside: first slot + 1
 *  180  u32    its last slot + 1
 *  184  u32    connections with reads set aside
 *  188  u32    open transactions: the least recently used
 *  192  u32    open transactions: the most recently used
 *  196  u32    keys that listings have examined in this slice
 *  200  u64    lines parsed
 *  208  u64    commands encoded
 *  216  u64    reads answered
 *  224  64 B   output: see output.ts
 *  384  32 B   words of the current command: see words.ts
 *  416  24 B   chain for an outcome that the front says itself: see answer.ts
 *  440  96 B   bytes of that outcome
 *  536  1024 B hash table of the command names: see text.ts
 * 1560  512 B  words of a command with few words
 * 2072  4096 B scratch
 * 6168  1024 B hash table of the names of RESP commands: see redis/names.ts
 * 7192  64 B   STEP that the current RESP command makes: see redis/step.ts
 * 7256  32 B   shape of its reply: see redis/shapes.ts
 * 7288  u32    1: the current RESP command is being queued, since MULTI
 * 7292  u32    current RESP command: see redis/names.ts
 * 7296  12 B   options of a SET or GETEX: see redis/strings.ts
 * 7308  u32    1: only the node's own clients may write (`hush`)
 * 7312  u32    size at which the open entry is full for the connection whose input is parsed
 * 7316  u32    1: the node has not caught up since its start, so a later version may be in force (`catchingUp`)
 * 8192  1536 B gates for contested keys: see gates.ts
 * 9728  u32    gates that have admitted a connection
 * ```
 *
 * The state half sees what is in the front's channel (memory/fronts.ts), the open entry among it.
 */
import { F_CHANNEL, F_STATE, OWN } from '../layout';
import { CH_BYTES, CH_CARRIED, CH_COMMANDS, CH_PERSISTS, CH_REQUESTS, CH_SESSIONS } from '../memory/fronts';

export const F_MAX_KEY: usize = F_STATE + 0;
export const F_MAX_VALUE: usize = F_STATE + 4;
export const F_MAX_LINE: usize = F_STATE + 8;
export const F_MAX_REPLY: usize = F_STATE + 12;
export const F_MAX_TRANSACTION: usize = F_STATE + 16;
export const F_MAX_ENTRY: usize = F_STATE + 20;
export const F_NOW: usize = F_STATE + 24;
export const F_INGESTED: usize = F_STATE + 32;
export const F_STAGED: usize = F_STATE + 36;
export const F_FREE: usize = F_STATE + 40;
export const F_SLOTS: usize = F_STATE + 44;
export const F_LIMBO: usize = F_STATE + 48;
export const F_READY_FIRST: usize = F_STATE + 52;
export const F_READY_LAST: usize = F_STATE + 56;
export const F_WAITING_FIRST: usize = F_STATE + 60;
export const F_WAITING_LAST: usize = F_STATE + 64;
export const F_REFUSED_WHY: usize = F_STATE + 68;
export const F_REFUSED_SINCE: usize = F_STATE + 72;
export const F_DELETIONS_ONLY: usize = F_STATE + 80;
export const F_SET_FLAGS: usize = F_STATE + 84;
export const F_SET_TTL: usize = F_STATE + 88;
export const F_SET_OLD: usize = F_STATE + 96;
export const F_SEQ: usize = F_STATE + 104;
export const F_SEQ_FROM: usize = F_STATE + 112;
export const F_OPEN_SINCE: usize = F_STATE + 120;
export const F_OPEN_REPLIES: usize = F_STATE + 128;
export const F_GATHERING: usize = F_STATE + 132;
export const F_GATHERED: usize = F_STATE + 136;
export const F_GATHERING_TIME: usize = F_STATE + 140;
export const F_GATHERING_BEGINS: usize = F_STATE + 144;
export const F_GATHERED_SINCE: usize = F_STATE + 152;
export const F_FLIGHT: usize = F_STATE + 160;
export const F_FLIGHT_AT: usize = F_STATE + 164;
export const F_FLIGHT_TIME: usize = F_STATE + 168;
export const F_FLIGHT_BEGINS: usize = F_STATE + 172;
export const F_TURN_FIRST: usize = F_STATE + 176;
export const F_TURN_LAST: usize = F_STATE + 180;
export const F_DEFERRED: usize = F_STATE + 184;
export const F_TXN_FIRST: usize = F_STATE + 188;
export const F_TXN_LAST: usize = F_STATE + 192;
export const F_EXAMINED: usize = F_STATE + 196;
export const F_PARSED: usize = F_STATE + 200;
export const F_ENCODED: usize = F_STATE + 208;
export const F_READS: usize = F_STATE + 216;
export const F_OUT: usize = F_STATE + 224;
export const F_WORDS: usize = F_STATE + 384;
export const F_LOCAL_REPLY: usize = F_STATE + 416;
export const F_LOCAL_REPLY_BYTES: usize = F_STATE + 440;
export const F_NAMES: usize = F_STATE + 536;
export const F_FEW_WORDS: usize = F_STATE + 1560;
export const F_SCRATCH: usize = F_STATE + 2072;
export const F_REDIS_NAMES: usize = F_STATE + 6168;
export const F_STEP: usize = F_STATE + 7192;
export const F_SHAPE: usize = F_STATE + 7256;
export const F_QUEUEING: usize = F_STATE + 7288;
export const F_COMMAND: usize = F_STATE + 7292;
export const F_OPTIONS: usize = F_STATE + 7296;
export const F_WRITES_PAUSED: usize = F_STATE + 7308;
export const F_FULL: usize = F_STATE + 7312;
export const F_CATCHING_UP: usize = F_STATE + 7316;
export const F_GATES: usize = F_STATE + 8192;
export const F_ADMITTED: usize = F_STATE + 9728;

export const F_OPEN_REQUESTS: usize = F_CHANNEL + CH_REQUESTS;
export const F_OPEN_BYTES: usize = F_CHANNEL + CH_BYTES;
export const F_OPEN_COMMANDS: usize = F_CHANNEL + CH_COMMANDS;
export const F_OPEN_PERSISTS: usize = F_CHANNEL + CH_PERSISTS;
export const F_OPEN_SESSIONS: usize = F_CHANNEL + CH_SESSIONS;
export const F_OPEN_CARRIED: usize = F_CHANNEL + CH_CARRIED;

/** The number of words that fit at F_FEW_WORDS. */
export const FEW_WORDS: u32 = 64;

/** Bytes that the longest outcome of the front's own takes. */
export const LOCAL_REPLY_CAPACITY: u32 = 96;

/** Codes of failed checks in a front: 200 … 299. */
export const FAIL_ENTRY_REGION: u32 = 201;
export const FAIL_CONNECTION: u32 = 203;
export const FAIL_TRANSACTION: u32 = 204;
export const FAIL_TEXTS: u32 = 205;
export const FAIL_WORDS: u32 = 207;

export function maxKey(): u32 {
  return load<u32>(OWN, F_MAX_KEY);
}

export function maxValue(): u32 {
  return load<u32>(OWN, F_MAX_VALUE);
}

/** Adds one to a 64-bit counter. */
export function count(counter: usize): void {
  store<u64>(counter, load<u64>(counter) + 1);
}

/**
 * Copies in steps of 16 bytes, and so touches up to 15 bytes after the end of both areas. The source must be a line or
 * the text blob, and the target a buffer with slack.
 */
export function copyLoose(dst: usize, src: usize, n: u32): void {
  if (n > 512) {
    memory.copy(dst, src, n);
    return;
  }
  for (let i: u32 = 0; i < n; i += 16) v128.store(dst + i, v128.load(src + i));
}
