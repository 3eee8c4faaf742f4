/** Outcomes that the front makes itself, without the state half. answer.ts makes replies of them. */
import { F_SAY, F_SAY_BYTES, SAY_CAPACITY } from './front';
import { chainAt, chainOver } from '../memory/chain';
import { OWN } from '../layout';

/** Where to write one short outcome of the front's own. The next call overwrites it. */
export function ownOutcome(): usize {
  chainOver(OWN + F_SAY, OWN + F_SAY_BYTES, OWN + F_SAY_BYTES + SAY_CAPACITY);
  return OWN + F_SAY;
}

/** Size in bytes of the outcome written last. */
export function saidBytes(): u32 {
  return <u32>(chainAt(OWN + F_SAY) - (OWN + F_SAY_BYTES));
}
