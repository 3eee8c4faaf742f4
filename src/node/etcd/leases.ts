/** The service Lease. src/execution/commands/etcd/leases.ts has what its requests do. */

import { attachedIn, LEASE_BYTES } from '../../core/store/history.js';
import { refusal } from '../../execution/commands/etcd/errors.js';
import {
  allLeases,
  attachmentsOf,
  findLease,
  isAttached,
  leaseIn,
  mayWriteKeys,
} from '../../execution/commands/etcd/leases.js';
import { denialOfEtcd } from '../../execution/commands/etcd/permissions.js';
import { pointOf } from '../../execution/commands/etcd/requests.js';
import type { StoredRange } from '../../execution/commands/history/reader.js';
import type { Client } from '../../execution/executor/client.js';
import { clientKey } from '../../shared/protocol/databases.js';
import type { Backend } from './backend.js';
import type { Call } from './call.js';
import { type Gathered, gather, type Scan } from './gather.js';
import { checkRead } from './kv.js';
import { maxLeaseSeconds, minLeaseSeconds } from './limits.js';
import { bytesOf, encode, type Int64, idOf, idText, type LeaseRequest, numberOf, textOf, types } from './messages.js';

const ttlTooLarge = refusal('outOfRange', 'etcdserver: too large lease TTL');
const bytesPerStep = 64 * 1024;

/** The id 0 names no lease, but its key must not be a prefix of the others. */
export const leaseOf = (id: Int64): string => idText(id).padStart(LEASE_BYTES, '\0');

/** Without an id, the lease gets a random one. */
export async function grantLease(backend: Backend, client: Client, id: string, seconds: number) {
  // Like etcd's, our ids are positive, and have the same number of digits.
  const random = Buffer.from(backend.node.env.random.bytes(LEASE_BYTES));
  random[0] = (random[0]! & 0x3f) | 0x40;
  const lease = id || textOf(random);
  return { lease, ...(await backend.execute(client, ['grant', lease, seconds])) };
}

export async function grant(backend: Backend, client: Client, { ID, TTL }: LeaseRequest): Promise<object> {
  if (numberOf(TTL) > maxLeaseSeconds) throw ttlTooLarge;
  const seconds = Math.max(numberOf(TTL), minLeaseSeconds);
  const { lease, after } = await grantLease(backend, client, idText(ID), seconds);
  return { header: backend.header(after), ID: idOf(lease), TTL: seconds };
}

export async function revoke(backend: Backend, client: Client, { ID }: LeaseRequest): Promise<object> {
  const ended = await backend.execute(client, ['revoke', leaseOf(ID)]);
  const { after } = ended.result[0] ? await backend.execute(client, ['release', leaseOf(ID)]) : ended;
  return { header: backend.header(after) };
}

/** Encodes a range of records, a page in each step. A record that comes or goes meanwhile may be missing. */
function* scanPages(
  backend: Backend,
  range: StoredRange,
  pieceOf: (keys: string[], isLast: boolean) => Uint8Array,
): Scan {
  for (let [from] = range; ; ) {
    const keys: string[] = [];
    let bytes = 0;
    for (const key of backend.view().records([from, range[1]], 128)) {
      bytes += 64 + key.length;
      keys.push(key);
      if (bytes >= bytesPerStep) break;
    }
    if (bytes < bytesPerStep) return { piece: pieceOf(keys, true) };
    from = `${keys.at(-1)}\0`;
    yield { piece: pieceOf(keys, false) };
  }
}

export function timeToLive(backend: Backend, call: Call, client: Client, request: LeaseRequest): Promise<Gathered> {
  const { ID } = request;
  const id = leaseOf(ID);
  const pieceOf = (attachments: string[], isLast: boolean): Uint8Array => {
    const view = backend.view();
    const lease = view.hasHistory ? findLease(view, id) : undefined;
    const attached = lease ? attachments.filter((one) => isAttached(view, one)).map(attachedIn) : [];
    for (const key of attached) checkRead(backend, client, pointOf(key));
    const keys = attached.map((key) => bytesOf(clientKey(key)));
    const TTL = lease ? Math.max(0, Math.floor((lease.deadline - view.timeMs) / 1_000)) : -1;
    const rest = isLast && { header: backend.header(), ID, TTL, grantedTTL: lease?.seconds };
    return encode(types.LeaseTimeToLiveResponse, { keys, ...rest });
  };
  const [from, to] = attachmentsOf(id);
  return gather(backend.node, call, 'time', () => scanPages(backend, [from, request.keys ? to : from], pieceOf));
}

/** Lists the leases that the client may revoke. */
export function list(backend: Backend, call: Call, client: Client): Promise<Gathered> {
  const pieceOf = (keys: string[], isLast: boolean): Uint8Array => {
    const view = backend.view();
    const permissions = backend.node.replica.users.permissionsOf(client.identity);
    const mayRevoke = (id: string) => !denialOfEtcd(permissions, ['revoke', id]) && mayWriteKeys(view, id, permissions);
    const leases = (view.hasHistory ? keys.map(leaseIn).filter(mayRevoke) : []).map((id) => ({ ID: idOf(id) }));
    return encode(types.LeaseLeasesResponse, { header: isLast ? backend.header() : undefined, leases });
  };
  return gather(backend.node, call, 'writes', () => scanPages(backend, allLeases, pieceOf));
}
