/**
 * Fronts: each is an instance of its own with a region of the heap and pages of its own (layout.ts). The state half and
 * a front tell each other everything through the front's *channel*. This file has the list of fronts and the
 * channel; what its parts mean is in the files that use them.
 *
 * A front that has ended keeps its pages until the state half has returned all its request lists.
 */
import { Allocator, freePagesOf, ownPages } from './alloc';
import { allocateRegion, freeRegion, heapBytes, OWNER, Owner, PAGE_BYTES } from './pages';
import { F_BLOCKS, F_BLOCKS_SIZE, F_CHANNEL, FRONT_FIXED, FRONT_SIZE, FRONTS_STATE, OWN } from '../layout';
import { Stream } from './chain';
import { addressOf, none } from './memory';


@unmanaged
export class Fronts {
  listLength: u32; // high-water mark of the list of fronts
  isMemoryShort: u32; // 1: an entry waits for fronts to release revisions, so they get no new ones (table/holders.ts)
  clientBytes: u64; // bytes of the blocks allocated for the clients of all fronts
  keptBytes: u64; // bytes of all old versions that were ever kept for a pin
  statePages: u32; // pages in use before the last entry, without gaps and clients' blocks
}
export const fronts = changetype<Fronts>(FRONTS_STATE);

/** The memory budget for clients. Above it, only one large transaction may grow at a time (front/txn/pressure.ts). */
export function clientBudget(): u64 {
  return heapBytes() / 8;
}

/** The shared state through which a front and the state half communicate, at F_CHANNEL in the front's region. */
@unmanaged
export class Channel extends Stream {
  requests: u32; // open entry: list of its requests (apply/requests.ts)
  bytes: u32; // open entry: bytes of its operations, which begin at F_ENTRY
  commands: u32; // open entry: number of commands
  persists: u32; // open entry: PERSISTs
  sessions: u32; // open entry: SESSIONs and SEQs
  carried: u32; // open entry: expected bytes of stored values that its commands write again
  entryTaken: u32; // 1: the state half has taken the open entry since the last `readChannel`
  lists: u32; // request lists that the state half still has (apply/undecided.ts)
  returnedLists: u32; // head of the finished request lists, for the front to free
  ended: u32; // 1: the front has ended
  listing: u32; // number of listings that hold a revision (table/holders.ts)
  transactions: u32; // number of open transactions
  idleSince: f64; // last-use time (ms) of the transaction that would be released first under memory pressure
  releaseRequest: u32; // what the state half asks the front to release
  pinsWanted: u32; // number of pins that the front requests
  pinsGranted: u32; // pins on `revision` that the front may still use
  pinsUnused: u32; // granted pins that the front gives back
  revision: u64; // revision that the state half has pinned for this front
  time: u64; // log time of that revision
  clientBytes: u64; // bytes of the blocks allocated for its clients
  releasedRevisions: u32; // number of released revisions queued at F_RELEASED
  snapshots: u32; // number of open transactions that hold a revision
  hasAuthor: u32; // open entry: 1 once it names an author
  isAuthorCurrent: u32; // 1: that is the user of the connection whose input is parsed
}

// @ts-ignore: decorator
@inline
export function ownChannel(): Channel {
  return changetype<Channel>(OWN + F_CHANNEL);
}

/** Offset of the field that the host reads (src/core/store/wasm-front.ts). */
export const CH_RELEASED = offsetof<Channel>('releasedRevisions');

/** Offset of the array of front region addresses (0: unused), with MAX_FRONTS elements. */
const FR_REGIONS = <u32>offsetof<Fronts>();
const MAX_FRONTS: u32 = 64;

const REGION_PAGES: u32 = FRONT_SIZE / PAGE_BYTES;

/** Address of entry `i` in the list of fronts. */
function frontEntryAt(i: u32): u32 {
  return FRONTS_STATE + FR_REGIONS + (i << 2);
}

/** The channel of front `i`, or 0 if that entry is empty. */
export function channelAt(i: u32): Channel {
  const region: usize = load<u32>(frontEntryAt(i));
  return region == 0 ? none<Channel>() : changetype<Channel>(region + F_CHANNEL);
}

/** Bytes of the blocks in use that belong to fronts. */
export function frontBytes(): u64 {
  let bytes: u64 = 0;
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    if (channelAt(i)) bytes += changetype<Allocator>(load<u32>(frontEntryAt(i))).bytes;
  }
  return bytes;
}

/** Allocates a new front's region and returns its address; 0 if memory is exhausted or there are too many fronts. */
export function beginFront(): u32 {
  let i: u32 = 0;
  while (i < fronts.listLength && load<u32>(frontEntryAt(i)) != 0) i++;
  if (i == MAX_FRONTS) return 0;
  const region = allocateRegion(REGION_PAGES) << 16;
  if (region == 0) return 0;
  memory.fill(region, 0, FRONT_FIXED);
  // Store the front's number in its allocator state, so that its pages can be found later.
  changetype<Owner>(region + OWNER).front = i + 1;
  ownPages(region, (region + <u32>F_BLOCKS) >> 16, F_BLOCKS_SIZE / PAGE_BYTES);
  store<u32>(frontEntryAt(i), region);
  fronts.listLength = max(fronts.listLength, i + 1);
  return region;
}

/** Frees all pages of an ended front, once it has no undecided requests. */
export function endFront(channel: Channel): void {
  if (channel.ended == 0 || channel.lists != 0) return;
  const region = <u32>(<usize>addressOf(channel) - F_CHANNEL);
  const frontNumber = changetype<Owner>(region + OWNER).front;
  fronts.clientBytes -= channel.clientBytes;
  store<u32>(frontEntryAt(frontNumber - 1), 0);
  freePagesOf(frontNumber);
  freeRegion(region >> 16, REGION_PAGES);
}
