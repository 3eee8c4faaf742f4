/** Reads the state half's messages to the front from the channel (memory/fronts.ts). */
import { connWakeWaiting } from './conn';
import { front } from './front';
import { heapFree } from './heap';
import { dropAllWalks } from './listing/listing';
import { releaseOldest } from './txn/txn';
import { asList } from '../apply/requests';
import { ownChannel } from '../memory/fronts';
import { ASKED_LISTING } from '../table/holders';
import { addressOf } from '../memory/memory';

export function readChannel(): void {
  if (ownChannel().returned != 0) freeReturned();
  if (ownChannel().taken != 0) {
    ownChannel().taken = 0;
    front.openReplies = 0;
    connWakeWaiting();
  }
  if (ownChannel().asked != 0) releaseAsked();
}

/** Frees the request lists that have their outcomes. */
function freeReturned(): void {
  let list: usize = ownChannel().returned;
  while (list != 0) {
    const next: usize = addressOf(asList(list).next);
    heapFree(<u32>list);
    list = next;
  }
  ownChannel().returned = 0;
}

/** Releases revisions that the state half asks for, because memory is short. */
function releaseAsked(): void {
  if (ownChannel().asked == ASKED_LISTING) dropAllWalks();
  else releaseOldest();
  ownChannel().asked = 0;
}
