/**
 * The blocking pops. Each runs its non-blocking form, and asks to wait if that finds nothing. The node that received
 * the request does the waiting (../executor/waiting/waiters.ts).
 */

import type { Command, Family } from './arguments.js';
import { type Keyspace, wrongType } from './keyspace.js';
import { parse } from './numbers/long-double.js';
import { Failure, nullArray, type Reply } from './replies/reply.js';
import { keysOf } from './table/lookup.js';

type Args = readonly string[];
/** Calls another command. */
type CommandCaller = (keyspace: Keyspace, args: Args) => Reply;

const invalidTimeout = new Failure('ERR timeout is not a float or out of range');
const negativeTimeout = new Failure('ERR timeout is negative');

/** Parses a timeout in seconds into whole ms. As in Redis, a 64-bit overflow is reported as negative. */
function timeoutOf(text: string): number | Failure {
  const seconds = parse(text);
  if (seconds === undefined) return invalidTimeout;
  const ms = Math.ceil(Number(seconds.mantissa) * 2 ** seconds.exponent * 1_000);
  if (!(ms >= 0 && ms < 2 ** 63)) return negativeTimeout;
  return Math.max(ms, seconds.mantissa > 0n ? 1 : 0);
}

const isNullReply = (reply: Reply): boolean => reply === null || reply === nullArray;

export function blockingCommands(call: CommandCaller): Family {
  /** Implements `command key… timeout`: replies with the first non-empty key and the result of `popCommand` on it. */
  const popFirst =
    (popCommand: string): Command =>
    (keyspace, args) => {
      const timeoutMs = timeoutOf(args.at(-1)!);
      if (timeoutMs instanceof Failure) return timeoutMs;
      const keys = args.slice(1, -1);
      const key = keys.find((one) => keyspace.get(one));
      if (key === undefined) {
        keyspace.block({ keys, timeoutMs });
        return nullArray;
      }
      const popReply = call(keyspace, [popCommand, key]);
      return popReply instanceof Failure ? popReply : [key, ...(Array.isArray(popReply) ? popReply : [popReply])];
    };

  /**
   * Runs command `name` without the timeout argument at `at`. On a null reply, blocks on its first `sourceKeyCount`
   * keys.
   */
  const withTimeout =
    (name: string, timeoutIndex: 1 | -1, sourceKeyCount?: number): Command =>
    (keyspace, args) => {
      const nonBlockingArgs = [name, ...(timeoutIndex === 1 ? args.slice(2) : args.slice(1, -1))];
      const timeoutMs = timeoutOf(args.at(timeoutIndex)!);
      // Redis checks the other arguments first, and the keys last. Throwing rolls back the command's writes.
      if (timeoutMs instanceof Failure)
        return keyspace.atomically(() => {
          const reply = call(keyspace, nonBlockingArgs);
          throw reply instanceof Failure && reply !== wrongType ? reply : timeoutMs;
        });
      const reply = call(keyspace, nonBlockingArgs);
      if (isNullReply(reply)) keyspace.block({ keys: keysOf(nonBlockingArgs).slice(0, sourceKeyCount), timeoutMs });
      return reply;
    };

  return {
    blpop: popFirst('lpop'),
    brpop: popFirst('rpop'),
    bzpopmin: popFirst('zpopmin'),
    bzpopmax: popFirst('zpopmax'),
    blmove: withTimeout('lmove', -1, 1),
    brpoplpush: withTimeout('rpoplpush', -1, 1),
    blmpop: withTimeout('lmpop', 1),
    bzmpop: withTimeout('zmpop', 1),
  };
}
