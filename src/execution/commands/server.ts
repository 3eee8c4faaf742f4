/** The commands without keys that scripts can call: messages, the time, and server calls. */
import { reservedChannelError } from '../../shared/protocol/sentinel.js';
import type { Command, Family } from './arguments.js';
import type { Message } from './keyspace.js';
import { valueTooLarge } from './limits.js';
import { Failure, Status } from './replies/reply.js';
import { wrongArgCount } from './table/lookup.js';
import { wait, waitForDisks } from './wait.js';

/** A script may always publish a message of up to this size, even if the cluster's value limit is lower. */
const minMessageLimitBytes = 16 * 1024 ** 2;

function publish(kind: Message['kind']): Command {
  return (keyspace, [name, channel, text], isReplyUsed) => {
    const channelError = reservedChannelError(channel!);
    if (channelError) return new Failure(channelError);
    const { limits } = keyspace;
    if (text!.length > Math.max(limits.valueBytes, minMessageLimitBytes)) return valueTooLarge(text!.length, limits);
    keyspace.publish({ kind, channel: channel!, text: text! });
    // Counting subscribers takes a request to every node and a rerun of the script, so skip it if the reply is unused.
    return isReplyUsed ? keyspace.answer([name!, channel!]) : 0;
  };
}

const serverCall: Command = (keyspace, args) => keyspace.answer(args);

export const serverCommands: Family = {
  publish: publish('channel'),
  spublish: publish('shard'),
  ping: (_, [, text, extraArg]) => (extraArg === undefined ? (text ?? new Status('PONG')) : wrongArgCount('ping')),
  echo: (_, [, text]) => text!,
  time: ({ wallTime }) => [String(Math.floor(wallTime / 1_000)), String((wallTime % 1_000) * 1_000)],
  // These are not server calls, because the receiving node may run a release that cannot answer them.
  wait: ({ limits }, args) => wait(args, limits.replicas),
  waitaof: ({ limits }, args) => waitForDisks(args, limits.replicas),
  info: serverCall,
  command: serverCall,
  cluster: serverCall,
  pubsub: serverCall,
};
