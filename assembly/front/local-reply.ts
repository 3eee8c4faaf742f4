/** Outcomes that the front makes itself, without the state half. answer.ts makes replies of them. */
import { LOCAL_REPLY_CAPACITY } from './front';
import { chainAt, chainOver } from '../memory/chain';
import { F_LOCAL_REPLY, F_LOCAL_REPLY_BYTES, OWN } from '../layout';

/** Where to write one short outcome of the front's own. The next call overwrites it. */
export function ownOutcome(): usize {
  chainOver(OWN + F_LOCAL_REPLY, OWN + F_LOCAL_REPLY_BYTES, OWN + F_LOCAL_REPLY_BYTES + LOCAL_REPLY_CAPACITY);
  return OWN + F_LOCAL_REPLY;
}

/** Size in bytes of the outcome written last. */
export function localReplyBytes(): u32 {
  return <u32>(chainAt(OWN + F_LOCAL_REPLY) - (OWN + F_LOCAL_REPLY_BYTES));
}
