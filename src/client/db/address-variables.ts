/** DISTRIBUTED_ADDRESSES and DISTRIBUTED_AT mean the same to `connect` and the CLI, so they must name one cluster. */
import { formatAddress } from '../address.js';
import { isFound } from '../core/discovery.js';
import { Members, type MembersOptions } from '../core/members.js';

const staggerMs = 100;

/** The id of the cluster at these addresses, if a node tells it. */
function clusterAt(options: MembersOptions): Promise<string | null | undefined> {
  return new Promise((resolve) =>
    new Members({ ...options, staggerMs }).search(options.addresses, false, (outcome) => {
      if (isFound(outcome)) outcome.wire.close();
      resolve(isFound(outcome) ? outcome.cluster : undefined);
    }),
  );
}

/** Resolves with an error message if the nodes of the two variables report different clusters. */
export async function variablesConflict(one: MembersOptions, other: MembersOptions): Promise<string | undefined> {
  const names = one.addresses.map(formatAddress);
  if (other.addresses.every((address) => names.includes(formatAddress(address)))) return undefined;
  const [first, second] = await Promise.all([one, other].map(clusterAt));
  if (!first || !second || first === second) return undefined;
  return 'DISTRIBUTED_ADDRESSES and DISTRIBUTED_AT reach different clusters; unset one of them, or pass the addresses';
}
