/**
 * Tells the connections that have asked when this node begins or ceases to be slow
 * (src/shared/protocol/connections/notices.ts).
 *
 * Invariants: a connection hears of each change once, and never within a reply. A delay that has doubled is a change,
 * because a client weighs it against the distance of the other nodes.
 */
import { slowNotice } from '../../../shared/protocol/connections/notices.js';
import type { Connections } from './connections.js';

/** To be called every second. `slowMs` is 0 while the node is not slow. */
export function sendNotices({ byClient, output }: Connections, slowMs: number): void {
  for (const [client, connection] of byClient) {
    const { notifiedMs } = client;
    if (notifiedMs === undefined) continue;
    const isNews = slowMs === 0 ? notifiedMs > 0 : slowMs >= 2 * notifiedMs;
    if (!isNews || connection.isWithinLine || client.isStreaming) continue;
    client.notifiedMs = slowMs;
    output.push(connection, slowNotice(slowMs));
  }
}
