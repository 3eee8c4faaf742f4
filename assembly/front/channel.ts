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
  if (ownChannel().returnedLists != 0) freeReturned();
  if (ownChannel().entryTaken != 0) {
    ownChannel().entryTaken = 0;
    front.openReplies = 0;
    connWakeWaiting();
  }
  if (ownChannel().releaseRequest != 0) releaseRequested();
}

/** Frees the request lists that the state half has finished with and returned. */
function freeReturned(): void {
  let list: usize = ownChannel().returnedLists;
  while (list != 0) {
    const next: usize = addressOf(asList(list).next);
    heapFree(<u32>list);
    list = next;
  }
  ownChannel().returnedLists = 0;
}

/** Releases revisions that the state half asks for, because memory is short. */
function releaseRequested(): void {
  if (ownChannel().releaseRequest == ASKED_LISTING) dropAllWalks();
  else releaseOldest();
  ownChannel().releaseRequest = 0;
}
