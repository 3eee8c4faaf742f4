/** All kinds of faults. */

import { addressFaults } from './addresses.js';
import { clientFaults } from './clients.js';
import { clockFaults } from './clocks.js';
import { diskFaults } from './disk.js';
import type { FaultKind } from './fault.js';
import { identityFaults } from './identity.js';
import { memberFaults } from './members.js';
import { networkFaults } from './network.js';
import { outageFaults } from './outages.js';
import { processFaults } from './process.js';
import { shortTerms } from './short-terms.js';
import { slowMemberFaults } from './slow-members.js';
import { snapshotFaults } from './snapshots.js';

export const faultKinds: readonly FaultKind[] = [
  ...networkFaults,
  ...processFaults,
  ...diskFaults,
  ...identityFaults,
  ...clientFaults,
  ...snapshotFaults,
  ...memberFaults,
  ...addressFaults,
];

export function faultKind(name: string): FaultKind {
  const kind = [...faultKinds, ...slowMemberFaults, ...outageFaults, ...clockFaults, shortTerms].find(
    (each) => each.name === name,
  );
  if (kind === undefined) throw new Error(`there is no fault ${name}`);
  return kind;
}
