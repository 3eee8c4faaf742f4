/**
 * Tells the host which keys a tracking client reads (src/node/server/notifications/tracking.ts). Keys are reported when
 * the read is answered, not when it is parsed. Otherwise a write in between would consume the key's single invalidation
 * message before the client has cached the value.
 */
import { prefixLength } from '../stored-keys';
import * as requests from '../../apply/requests';
import { asRequest } from '../../apply/requests';
import { asPackedArg } from '../../apply/packed-arg';

// @ts-ignore: decorator
@external("env", "tracks")
declare function tracks(slot: u32, key: usize, length: u32): void;

export function reportKeys(request: usize): void {
  const slot = requests.requestSlot(request);
  const kind = requests.requestKind(request);
  if (kind == requests.COLLECTION) reportKey(slot, request + requests.COLLECTION_KEY);
  else if (kind == requests.GET || kind == requests.TYPE || kind == requests.TTL || kind == requests.PTTL)
    reportKey(slot, request + 4);
  else if (kind == requests.MGET || kind == requests.EXISTS || kind == requests.ENTRY) {
    const end = request + requests.requestBytes(request);
    for (let key = asRequest(request).data; key < end; key += asPackedArg(key).size) reportKey(slot, key);
  }
}

/** Reports the length-prefixed key at `key` to the host, without its database prefix. */
function reportKey(slot: u32, key: usize): void {
  const prefixBytes = prefixLength(asPackedArg(key).start, asPackedArg(key).length);
  tracks(slot, asPackedArg(key).start + prefixBytes, asPackedArg(key).length - prefixBytes);
}
