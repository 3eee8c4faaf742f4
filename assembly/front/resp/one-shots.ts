/**
 * One-shot modes hold for the next command only: CLIENT REPLY SKIP and CLIENT CACHING. The host applies them, but does
 * not see every command. So the front runs the next command alone, and reports the end of the mode before it starts
 * another command.
 *
 * Invariant: in the output, that event follows the command's reply, and precedes all output of later commands.
 */
import { Cause, conn, Connection, connIdle, connSlot, Flag } from '../conn';
import { emit, EVENT_ONE_SHOT } from '../output';

/** Must match `OneShot.caching` in src/core/store/store.ts. In this mode a transaction counts as one command. */
const CACHING: u8 = 2;

/** Sets modes for the next command. Call only while the host is handling a command of this connection. */
export function armOneShots(slot: u32, modes: u32): void {
  const c = conn(slot);
  c.nextModes |= <u8>modes;
  c.lastModes &= ~c.nextModes;
}

/** Marks the armed modes as used up after a command has finished. */
export function spendOneShots(c: Connection): void {
  c.lastModes = (c.flags & Flag.MULTI) != 0 ? c.nextModes & ~CACHING : c.nextModes;
  c.nextModes &= ~c.lastModes;
}

/** Tells the host that the used modes have ended. Returns `Cause.IDLE` instead while replies are pending. */
export function endOneShots(c: Connection): u32 {
  if (!connIdle(c)) return Cause.IDLE;
  emit(EVENT_ONE_SHOT, connSlot(c), c.lastModes);
  c.lastModes = 0;
  return Cause.NONE;
}
