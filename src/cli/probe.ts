/** Distinguishes a node from a closed port or another program, such as a web server on port 8080. */
import type { Address } from '../client/address.js';
import { Connection } from '../client/connection.js';
import { isFound, type Outcome } from '../client/core/discovery.js';
import { Members } from '../client/core/members.js';
import { realPlatform } from '../client/core/real-platform.js';

/** Finds the first node at these addresses, and whether it requires a login. A timeout may mean a busy node. */
export async function probe(
  addresses: readonly Address[],
): Promise<{ address: Address; refuses: boolean } | undefined> {
  const members = new Members({ platform: realPlatform(Connection.dial), addresses, staggerMs: 200 });
  const outcome = await new Promise<Outcome>((resolve) => members.search(addresses, false, resolve));
  if (isFound(outcome)) {
    outcome.wire.close();
    return { address: outcome.wire.address, refuses: false };
  }
  const failure = outcome.find(({ refusal }) => refusal) ?? outcome.find(({ isUnready }) => isUnready);
  return failure && { address: failure.address, refuses: failure.refusal !== undefined };
}
