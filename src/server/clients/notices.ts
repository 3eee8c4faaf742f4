/**
 * Tells the connections that have asked when this node begins or ceases to be slow
 * (src/protocol/connections/notices.ts).
 *
 * Invariants: a connection hears of each change once, and never within a reply.
 */
import { slowNotice } from '../../protocol/connections/notices.js';
import type { Connections } from './connections.js';

/** To be called every second. `slowMs` is 0 while the node is not slow. */
export function sendNotices({ byClient, output }: Connections, slowMs: number): void {
  const state = slowMs > 0 ? 'slow' : 'healthy';
  for (const [client, connection] of byClient) {
    if (client.notified === undefined || client.notified === state) continue;
    if (connection.isWithinLine || client.isStreaming) continue;
    client.notified = state;
    output.push(connection, slowNotice(slowMs));
  }
}
