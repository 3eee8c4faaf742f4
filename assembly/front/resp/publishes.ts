/**
 * PUBLISH commands that follow each other in a connection's input. The host answers each when the other nodes have its
 * message. It gets them together, so that they share that round trip, and releases the connection after the last reply.
 */
import { Connection, connSlot, IS_MULTI, IS_SUBSCRIBER } from '../conn';
import { front } from '../front';
import { emitWords } from '../output';
import { QUOTA_BYTES } from '../reads/deferred';
import { placeOf, redisCommand } from '../redis/names';
import { FIRST_PLACE, refusalOf } from '../permissions';
import { tallyCommand } from '../tally';
import { endWords, word, wordCount } from '../input/words';
import { LAST_MESSAGE, PartialRequest } from './request';
import { splitRequest } from './split';
import { RedisCommand } from '../redis/command';

const PUBLISH: u64 = ascii('publish');
const SPUBLISH: u64 = ascii('spublish');
const MAX_TOGETHER: u32 = 256;

function isPublish(command: RedisCommand | null): bool {
  return command != null && (command.low == PUBLISH || command.low == SPUBLISH);
}

/**
 * The host has just got a command. If it is a PUBLISH, hands it those that follow from `first` on too. Returns the
 * address of the next request, of which `r` knows nothing yet.
 */
export function morePublishes(c: Connection, r: PartialRequest, first: usize, end: usize): usize {
  if ((c.flags & (IS_MULTI | IS_SUBSCRIBER)) != 0 || !isPublish(front.command)) return first;
  let p = first;
  for (let n: u32 = 1; n < MAX_TOGETHER && p < end; n++) {
    const after = splitRequest(r, p, min(end, first + QUOTA_BYTES));
    const isNext = after > LAST_MESSAGE && r.skipped == 0 && mayPublish(c);
    if (isNext) {
      emitWords(connSlot(c));
      tallyCommand(c, FIRST_PLACE + placeOf(changetype<RedisCommand>(redisCommand(word(0)))));
    }
    endWords();
    if (!isNext) break;
    front.parsed++;
    p = after;
  }
  memory.fill(changetype<usize>(r), 0, offsetof<PartialRequest>());
  front.ingested += <u32>(p - first);
  return p;
}

/** Whether the words are those of a PUBLISH that the connection's user may send. */
function mayPublish(c: Connection): bool {
  const command = wordCount() == 3 ? redisCommand(word(0)) : null;
  return command != null && isPublish(command) && refusalOf(c, FIRST_PLACE + placeOf(command)) == 0;
}
