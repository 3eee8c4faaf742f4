/**
 * Exposes the addresses of counters that pass 2^31 only after a long uptime, so that the simulation can start them near
 * their limits (tools/sim/age.ts). Not used in production.
 */
import { UndecidedState } from './apply/undecided';
import { conn, Connection } from './front/conn';
import { READERS_STATE, RING_STATE, UNDECIDED_STATE, VERSION_STATE } from './layout';
import { Readers } from './table/readers';
import { Ring } from './table/ring';
import { Published } from './table/version';

/**
 * The address of a counter (of its low half, for a u64). `counter` indexes `kernelCounters`
 * (src/core/store/wasm-store.ts).
 */
export function counterAddress(counter: u32, slot: u32): usize {
  switch (counter) {
    case 0:
      return changetype<usize>(conn(slot)) + offsetof<Connection>('answered');
    case 1:
      return RING_STATE + offsetof<Ring>('opened');
    case 2:
      return READERS_STATE + offsetof<Readers>('epoch');
    case 3:
      return VERSION_STATE + offsetof<Published>('lock');
    case 4:
      return UNDECIDED_STATE + offsetof<UndecidedState>('sequence');
    default:
      return UNDECIDED_STATE + offsetof<UndecidedState>('decided');
  }
}
