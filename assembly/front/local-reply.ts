/** Local outcomes, which the front produces without the state half. answer.ts encodes them as replies. */
import { LOCAL_REPLY_CAPACITY } from './front';
import { chainAt, chainInitFixed } from '../memory/chain';
import { F_LOCAL_REPLY, F_LOCAL_REPLY_BYTES, OWN } from '../layout';

/** Where to write one short local outcome. The next call overwrites it. */
export function localOutcome(): usize {
  chainInitFixed(OWN + F_LOCAL_REPLY, OWN + F_LOCAL_REPLY_BYTES, OWN + F_LOCAL_REPLY_BYTES + LOCAL_REPLY_CAPACITY);
  return OWN + F_LOCAL_REPLY;
}

/** Size in bytes of the outcome written last. */
export function localReplyBytes(): u32 {
  return <u32>(chainAt(OWN + F_LOCAL_REPLY) - (OWN + F_LOCAL_REPLY_BYTES));
}
