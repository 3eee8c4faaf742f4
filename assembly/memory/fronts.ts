/**
 * Fronts: each is an instance of its own with a region of the heap and pages of its own (layout.ts). The state half and
 * a front tell each other everything through the front's *channel*. This file has the list of fronts and draws the
 * channel; what its parts mean is in the files that use them.
 *
 *     state, at FRONTS_STATE
 *      0  u32  places ever used in the list
 *      8  u64  bytes of the blocks allocated for the clients of all fronts
 *     16       64 places: u32 start of the front's region, 0: none
 *
 *     channel, at F_CHANNEL in the front's region
 *      0  40 B  its outcomes (apply/outcomes.ts)
 *     40  u32   open entry: list of its requests (apply/requests.ts)
 *     44  u32   open entry: bytes of its operations, which begin at F_ENTRY
 *     48  u32   open entry: number of commands
 *     52  u32   open entry: PERSISTs
 *     56  u32   open entry: SESSIONs and SEQs
 *     60  u32   open entry: expected bytes of stored values that its commands write again
 *     64  u32   1: the state half has taken the open entry since the front last looked
 *     68  u32   lists of requests that the state half still has (apply/undecided.ts)
 *     72  u32   first list of requests that the front gets back
 *     76  u32   1: the front has ended
 *     80  u32   number of listings that hold a revision (table/holders.ts)
 *     84  u32   number of open transactions
 *     88  f64   last use of the transaction that was idle longest, ms
 *     96  u32   what the state half asks the front to give back
 *    100  u32   times that the front wants to hold a revision
 *    104  u32   times that it may hold the revision below
 *    108  u32   times that it does not need to hold the revision below any more
 *    112  u64   the revision that the state half has pinned for it
 *    120  u64   log time of that revision
 *    128  u64   bytes of the blocks allocated for its clients
 *    136  u32   number of revisions at F_RELEASED that it no longer holds
 *
 * A front that has ended keeps its pages until the state half has no list of its requests any more.
 */
import { AS_BYTES, freePagesOf, ownPages } from './alloc';
import { freeRegion, OWNER, PAGE_BYTES, allocateRegion } from './pages';
import { F_BLOCKS, F_BLOCKS_SIZE, F_CHANNEL, FRONT_FIXED, FRONT_SIZE, FRONTS_STATE } from '../layout';

export const FR_PLACES: u32 = 0;
export const FR_CLIENTS: u32 = 8;
export const FR_REGIONS: u32 = 16;
export const MAX_FRONTS: u32 = 64;

export const CH_OUTCOMES: usize = 0;
export const CH_REQUESTS: usize = 40;
export const CH_BYTES: usize = 44;
export const CH_COMMANDS: usize = 48;
export const CH_PERSISTS: usize = 52;
export const CH_SESSIONS: usize = 56;
export const CH_CARRIED: usize = 60;
export const CH_TAKEN: usize = 64;
export const CH_LISTS: usize = 68;
export const CH_RETURNED: usize = 72;
export const CH_ENDED: usize = 76;
export const CH_LISTING: usize = 80;
export const CH_TRANSACTIONS: usize = 84;
export const CH_IDLE_SINCE: usize = 88;
export const CH_ASKED: usize = 96;
export const CH_WANTED: usize = 100;
export const CH_GRANTED: usize = 104;
export const CH_UNUSED: usize = 108;
export const CH_REVISION: usize = 112;
export const CH_TIME: usize = 120;
export const CH_CLIENTS: usize = 128;
export const CH_RELEASED: usize = 136;

const REGION_PAGES: u32 = FRONT_SIZE / PAGE_BYTES;

/** The number of places to look at for fronts. */
export function frontPlaces(): u32 {
  return load<u32>(FRONTS_STATE, FR_PLACES);
}

/** Address of the place with this number. */
function placeOf(i: u32): u32 {
  return FRONTS_STATE + FR_REGIONS + (i << 2);
}

/** The channel of the front in a place, or 0. */
export function channelAt(i: u32): usize {
  const region: usize = load<u32>(placeOf(i));
  return region == 0 ? 0 : region + F_CHANNEL;
}

/** Bytes of the blocks in use that belong to fronts. */
export function frontBytes(): u64 {
  let bytes: u64 = 0;
  for (let i: u32 = 0; i < frontPlaces(); i++) {
    if (channelAt(i) != 0) bytes += load<u64>(load<u32>(placeOf(i)), AS_BYTES);
  }
  return bytes;
}

/** Gives a new front its region, and returns where that begins; 0 when memory or places are exhausted. */
export function beginFront(): u32 {
  let i: u32 = 0;
  while (i < frontPlaces() && load<u32>(placeOf(i)) != 0) i++;
  if (i == MAX_FRONTS) return 0;
  const region = allocateRegion(REGION_PAGES) << 16;
  if (region == 0) return 0;
  memory.fill(region, 0, FRONT_FIXED);
  // Its own part of the allocator knows its number, so that its pages can be found.
  store<u32>(region, i + 1, OWNER);
  ownPages(region, (region + <u32>F_BLOCKS) >> 16, F_BLOCKS_SIZE / PAGE_BYTES);
  store<u32>(placeOf(i), region);
  store<u32>(FRONTS_STATE, max(frontPlaces(), i + 1), FR_PLACES);
  return region;
}

/** Takes back all pages of a front that has ended, if nothing of it is left. */
export function endFront(channel: usize): void {
  if (load<u32>(channel, CH_ENDED) == 0 || load<u32>(channel, CH_LISTS) != 0) return;
  const region = <u32>(channel - F_CHANNEL);
  const number = load<u32>(region, OWNER);
  store<u64>(FRONTS_STATE, load<u64>(FRONTS_STATE, FR_CLIENTS) - load<u64>(channel, CH_CLIENTS), FR_CLIENTS);
  store<u32>(placeOf(number - 1), 0);
  freePagesOf(number);
  freeRegion(region >> 16, REGION_PAGES);
}
