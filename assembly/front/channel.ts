/** What the state half tells the front in its channel (memory/fronts.ts). */
import { connWakeWaiting } from './conn';
import { front } from './front';
import { heapFree } from './heap';
import { leaveAll } from './listing/listing';
import { txnBreak } from './txn/txn';
import { L_NEXT } from '../apply/requests';
import { F_CHANNEL, OWN } from '../layout';
import { CH_ASKED, CH_RETURNED, CH_TAKEN } from '../memory/fronts';
import { ASKED_LISTING } from '../table/holders';

function told(offset: usize): u32 {
  return load<u32>(OWN + F_CHANNEL + offset);
}

export function readChannel(): void {
  if (told(CH_RETURNED) != 0) freeReturned();
  if (told(CH_TAKEN) != 0) {
    store<u32>(OWN, 0, F_CHANNEL + CH_TAKEN);
    front.openReplies = 0;
    connWakeWaiting();
  }
  if (told(CH_ASKED) != 0) releaseAsked();
}

/** Frees the lists of requests that have their outcomes. */
function freeReturned(): void {
  let list: usize = told(CH_RETURNED);
  while (list != 0) {
    const next: usize = load<u32>(list, L_NEXT);
    heapFree(<u32>list);
    list = next;
  }
  store<u32>(OWN, 0, F_CHANNEL + CH_RETURNED);
}

/** Releases revisions that the state half asks for, because memory is short. */
function releaseAsked(): void {
  if (told(CH_ASKED) == ASKED_LISTING) leaveAll();
  else txnBreak();
  store<u32>(OWN, 0, F_CHANNEL + CH_ASKED);
}
