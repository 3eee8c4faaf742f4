/**
 * Chooses between the kernel and the executor for reads of collections, and for the reads of a tracking client. The
 * commands around such a read often need the executor, and each switch between kernel and executor waits for all
 * earlier replies. So a read at the start of a mixed pipeline begins a run (runs.ts), and the whole pipeline shares one
 * commit.
 */
import { Connection, connIdle, Flag } from '../conn';
import { Arg } from '../input/arg';
import { argCount } from '../input/arg-list';
import { isCollectionRead } from '../reads/collections';
import { RespCmd } from '../resp/messages';
import { peekRequest } from '../resp/split';
import { F_SCRATCH, OWN } from '../../layout';
import { RedisCommand, RUN_OF_EXECUTOR } from './command';
import { redisCommand } from './names';

/** How many commands to look ahead. This many consecutive reads justify a separate round trip. */
const MAX_PEEKED: u32 = 255;
/** Argument limit for a read in the kernel, since each field costs a search and each tracked key a host call. */
const MAX_ARGS: u32 = 258;

function isKernelRead(code: u32): bool {
  switch (code) {
    case RespCmd.GET:
    case RespCmd.MGET:
    case RespCmd.STRLEN:
    case RespCmd.GETRANGE:
    case RespCmd.EXISTS:
    case RespCmd.TYPE:
    case RespCmd.TTL:
    case RespCmd.PTTL:
    case RespCmd.DBSIZE:
      return true;
    default:
      return isCollectionRead(code);
  }
}

/** Whether the kernel should answer the current read. Looks ahead at the pipelined input from `next` to `end`. */
export function readsInKernel(c: Connection, code: u32, next: usize, end: usize): bool {
  if (!isKernelRead(code) || (c.flags & (Flag.MULTI | Flag.WRITING)) != 0) return false;
  if (argCount() > MAX_ARGS) return false;
  if (!connIdle(c) || code == RespCmd.DBSIZE) return true;
  const name = changetype<Arg>(OWN + F_SCRATCH);
  for (let i: u32 = 0; i < MAX_PEEKED && next < end; i++) {
    // Choose the executor if an inline command follows: peeking at it would overwrite the current arguments.
    if (load<u8>(next) != ascii('*')) return false;
    next = peekRequest(next, end, name);
    const command: RedisCommand | null = next == 0 ? null : redisCommand(name);
    if (command == null) break;
    if (!isKernelRead(command.code)) return command.run != RUN_OF_EXECUTOR && command.code != RespCmd.MULTI;
  }
  return true;
}
