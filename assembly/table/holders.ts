/**
 * Manages the revisions that clients hold. A listing or open transaction pins its revision, so that the record versions
 * it sees stay in memory. Only the state half pins, so a front asks for revisions through its channel
 * (memory/fronts.ts), and releases them the same way.
 *
 * When memory runs short, the state half asks the fronts to release revisions. Listings go first, and restart later.
 * Open transactions follow, longest idle first. Fronts get no new revisions meanwhile, or a listing that begins again
 * could keep the entry waiting forever. A transaction stays open without its snapshot, and is rolled back only if the
 * entry needs its buffers too.
 */
import { F_CHANNEL, F_RELEASED } from '../layout';
import { Channel, channelAt, clientBudget, fronts } from '../memory/fronts';
import { pageBudget } from '../memory/pages';
import { pin, publishedTime, unpin } from './version';
import { addressOf, none } from '../memory/memory';

export const ASKED_LISTING: u32 = 1;
const ASKED_TRANSACTION: u32 = 2;

/** Releases the revisions that fronts no longer hold, and grants the pins that they have requested. */
export function serveHolders(): void {
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    const channel = channelAt(i);
    if (!channel) continue;
    if ((channel.releasedRevisions | channel.pinsUnused | channel.pinsWanted) != 0) {
      serve(channel);
    }
  }
}

function serve(channel: Channel): void {
  const releasedList = <usize>addressOf(channel) - F_CHANNEL + F_RELEASED;
  for (let i: u32 = 0; i < channel.releasedRevisions; i++) unpin(load<u64>(releasedList + (i << 3)));
  channel.releasedRevisions = 0;
  for (let i: u32 = channel.pinsUnused; i > 0; i--) unpin(channel.revision);
  channel.pinsUnused = 0;
  const pinCount = channel.pinsWanted;
  // Clear the request even if it is denied. The front asks again, and a delayed grant would be too old for its reads.
  channel.pinsWanted = 0;
  if (pinCount == 0 || fronts.isMemoryShort != 0) return;
  for (let i: u32 = 0; i < pinCount; i++) channel.revision = pin();
  channel.time = publishedTime();
  channel.pinsGranted = pinCount;
}

/**
 * Asks a front to release pinned revisions, or else transaction buffers. Returns false if nothing is left to release.
 */
export function requestRelease(): bool {
  endShortage();
  let victim: Channel = none<Channel>();
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    const channel = channelAt(i);
    if (!channel) continue;
    if (channel.listing != 0) return askToRelease(channel, ASKED_LISTING);
    if (channel.transactions == 0) continue;
    if (!victim || releasesBefore(channel, victim)) victim = channel;
  }
  return !!victim && (victim.snapshots != 0 || needsBuffers()) && askToRelease(victim, ASKED_TRANSACTION);
}

function releasesBefore(a: Channel, b: Channel): bool {
  return (a.snapshots == 0) == (b.snapshots == 0) ? a.idleSince < b.idleSince : a.snapshots != 0;
}

/**
 * Whether to roll back transactions to free their buffers. False if the entry should raise the soft limit instead:
 * clients use at most twice their budget, and the soft limit is at most half the hard limit. The answer must not change
 * during an exclusive entry, which cannot wait for a front.
 */
function needsBuffers(): bool {
  const softLimit = pageBudget.softLimit;
  return softLimit == 0 || softLimit > pageBudget.hardLimit / 2 || fronts.clientBytes > 2 * clientBudget();
}

function askToRelease(channel: Channel, releaseKind: u32): bool {
  channel.releaseRequest = releaseKind;
  fronts.isMemoryShort = 1;
  return true;
}

/** Whether any front has granted pins that it has not used yet. If so, suspends new grants until `endShortage`. */
export function awaitGrants(): bool {
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    if (!channelAt(i) || channelAt(i).pinsGranted == 0) continue;
    fronts.isMemoryShort = 1;
    return true;
  }
  return false;
}

/** Resumes granting pins to fronts after a memory shortage. */
export function endShortage(): void {
  fronts.isMemoryShort = 0;
}

/** Whether a front has yet to release the revisions that were asked for. */
export function askPending(): bool {
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    if (channelAt(i) && channelAt(i).releaseRequest != 0) return true;
  }
  return false;
}
