/**
 * PUBLISH commands that follow each other in a connection's input. The host answers each when the other nodes have its
 * message. It gets them together, so that they share that round trip, and releases the connection after the last reply.
 */
import { connFlags, connSlot, IS_MULTI, IS_SUBSCRIBER } from '../conn';
import { count, F_COMMAND, F_INGESTED, F_PARSED } from '../front';
import { emitWords } from '../output';
import { TURN_BYTES } from '../reads/deferred';
import { placeOf, redisCommand } from '../redis/names';
import { FIRST_PLACE, refusalOf } from '../permissions';
import { endWords, word, wordCount } from '../input/words';
import { LAST_MESSAGE, RQ_BYTES, RQ_SKIPPED } from './request';
import { splitRequest } from './split';
import { OWN } from '../../layout';

/** A row of the command table begins with its name. */
const PUBLISH: u64 = ascii('publish');
const SPUBLISH: u64 = ascii('spublish');
const MAX_TOGETHER: u32 = 256;

function isPublish(command: usize): bool {
  return command != 0 && (load<u64>(command) == PUBLISH || load<u64>(command) == SPUBLISH);
}

/**
 * The host has just got a command. If it is a PUBLISH, hands it those that follow from `first` on too. Returns the
 * address of the next request, of which `r` knows nothing yet.
 */
export function morePublishes(c: usize, r: usize, first: usize, end: usize): usize {
  if ((connFlags(c) & (IS_MULTI | IS_SUBSCRIBER)) != 0 || !isPublish(load<u32>(OWN, F_COMMAND))) return first;
  let p = first;
  for (let n: u32 = 1; n < MAX_TOGETHER && p < end; n++) {
    const after = splitRequest(r, p, min(end, first + TURN_BYTES));
    const isNext = after > LAST_MESSAGE && load<u32>(r, RQ_SKIPPED) == 0 && mayPublish(c);
    if (isNext) emitWords(connSlot(c));
    endWords();
    if (!isNext) break;
    count(OWN + F_PARSED);
    p = after;
  }
  memory.fill(r, 0, RQ_BYTES);
  store<u32>(OWN, load<u32>(OWN, F_INGESTED) + <u32>(p - first), F_INGESTED);
  return p;
}

/** Whether the words are those of a PUBLISH that the connection's user may send. */
function mayPublish(c: usize): bool {
  const command = wordCount() == 3 ? redisCommand(word(0)) : 0;
  return isPublish(command) && refusalOf(c, FIRST_PLACE + placeOf(command)) == 0;
}
