/**
 * The messages of RESP. The texts are those of Redis 7.0, so that programs which compare them go on working;
 * where Redis has no such case, they are this program's own.
 *
 * The first word of an error tells a client what to do, and client libraries act on it automatically:
 *
 * - `CLUSTERDOWN` and `TRYAGAIN` make a client send the command again. So they mean that nothing was done, always.
 * - `UNKNOWN` means that the command may have taken effect or still may. Clients never retry after it.
 * - `OOM` and `MISCONF` refuse writes, as Redis does when memory or disk is full.
 *
 * A text begins with the mark of its type, and may have the placeholders of `messages`; an argument is shown as it is,
 * with blanks for line ends. Its number in the kernel is its place in `respMessageNames`, from FIRST_RESP_MESSAGE on.
 * Lower numbers refer to `messages`, which both protocols share.
 */
import { type MessageName, messageNames, messages } from './commands.js';

/** The RESP texts of `messages`. Texts that are not here are the same as on the line protocol. */
const sharedMessageTexts: Partial<Record<MessageName, string>> = {
  ok: '+OK',
  pong: '+PONG',
  keyTooLong: '-ERR key of \x02 bytes; the limit is {maxKey}',
  valueTooLong: '-ERR value of \x02 bytes; the limit is {maxValue}',
  replyTooLong: '-ERR reply of more than {maxReply} bytes; ask for less at a time',
  notInteger: '-ERR value is not an integer or out of range',
  overflow: '-ERR increment or decrement would overflow',
  wrongType: '-WRONGTYPE Operation against a key holding the wrong kind of value',
  outOfMemory:
    "-OOM command not allowed when used memory > 'maxmemory'. To let keys be evicted: distributed cache add PREFIX",
  tooManyKeys:
    '-OOM there are too many keys, and a higher memory limit does not help. ' +
    'To let keys be evicted: distributed cache add PREFIX',
  noLeader: '-CLUSTERDOWN no leader answered within the time-out; nothing was done',
  readTimeout: '-CLUSTERDOWN no majority answered within the time-out; nothing was done',
  overloaded: '-TRYAGAIN this node has more to do than it can do in time; nothing was done',
  stopping: '-CLUSTERDOWN this node is stopping; nothing was done',
  readLost: '-TRYAGAIN this node has caught up by a snapshot; nothing was done',
  diskFull: '-MISCONF the disk of this node, or those of a majority, have no room; nothing was done',
  requestsFull: '-TRYAGAIN this node has no memory for more requests now; nothing was done',
  valuesCarried: '-TRYAGAIN commands that arrived together move more than 16 MiB of stored values; nothing was done',
  valueLost: '-UNKNOWN the command took effect, but this node had no memory for the large value in its reply',
  valueGrown: '-ERR string exceeds maximum allowed size (proto-max-bulk-len)',
  notLoggedIn: '-NOAUTH Authentication required.',
  mayNotRun: "-NOPERM this user has no permissions to run the '\x01' command",
  mayNotUseKey: '-NOPERM this user has no permissions to access one of the keys used as arguments',
  mayNotUseChannel: '-NOPERM this user has no permissions to access one of the channels used as arguments',
  mayNotWatch: '-NOPERM this user has no permissions to read all keys with these prefixes',
};

export const respMessages = {
  requestTooLong: '-ERR request of more than {maxLine} bytes; it was skipped',
  badInlineLength: '-ERR Protocol error: too big inline request',
  badQuotes: '-ERR Protocol error: unbalanced quotes in request',
  badCountLength: '-ERR Protocol error: too big mbulk count string',
  badCount: '-ERR Protocol error: invalid multibulk length',
  badLengthLength: '-ERR Protocol error: too big bulk count string',
  badMark: "-ERR Protocol error: expected '$', got '\x01'",
  badLength: '-ERR Protocol error: invalid bulk length',
  queued: '+QUEUED',
  wrongArity: "-ERR wrong number of arguments for '\x01' command",
  syntaxError: '-ERR syntax error',
  expireTime: "-ERR invalid expire time in '\x01' command",
  decrement: '-ERR decrement would overflow',
  expireOption: '-ERR Unsupported option \x01',
  expireExclusive: '-ERR NX and XX, GT or LT options at the same time are not compatible',
  expireBoth: '-ERR GT and LT options at the same time are not compatible',
  multiNested: '-ERR MULTI calls can not be nested',
  watchInMulti: '-ERR WATCH inside MULTI is not allowed',
  notInMulti: '-ERR \x01 inside MULTI is not allowed',
  execWithoutMulti: '-ERR EXEC without MULTI',
  discardWithoutMulti: '-ERR DISCARD without MULTI',
  execAborted: '-EXECABORT Transaction discarded because of previous errors.',
  execArity: "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
  unknownCommand: "-ERR unknown command '\x01', with args beginning with: ",
  /** Replies to TYPE: `none`, then the types in numeric order (src/core/store/collections.ts). */
  typeNone: '+none',
  typeString: '+string',
  typeList: '+list',
  typeSet: '+set',
  typeZset: '+zset',
  typeHash: '+hash',
  typeStream: '+stream',
  execReplyTooLong: '-UNKNOWN EXEC took effect, but its reply has more than {maxReply} bytes',
  badCondition: '-ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE',
} as const;
export type RespMessageName = keyof typeof respMessages;
export const respMessageNames = Object.keys(respMessages) as RespMessageName[];

export const FIRST_RESP_MESSAGE = 128;

/** The error that a `--store js` node sends to RESP clients. */
export const respOnlyKernel =
  '-ERR this node runs with --store js, which does not speak RESP; ask a node without that option';

export const respText = (name: MessageName): string => sharedMessageTexts[name] ?? `-${messages[name]}`;

/** All texts by their number. */
export function respTexts(): string[] {
  const texts = messageNames.map(respText);
  const unused = Array.from({ length: FIRST_RESP_MESSAGE - texts.length }, () => '');
  return [...texts, ...unused, ...respMessageNames.map((name) => respMessages[name])];
}
