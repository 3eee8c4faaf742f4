/**
 * Gates for contested keys. Of many clients that change one key in transactions and try again at once, hardly any
 * succeeds: each COMMIT makes all the others fail, and their attempts take the time of the one that could succeed. So a
 * client that has lost `LOSSES` times in a row waits with its next BEGIN or WATCH at the gate of the key, which admits
 * one after the other, in order of arrival.
 *
 * ```
 * F_GATES: gates, 24 bytes each; a key belongs to the gate that its hash chooses
 *  0  u32  slot + 1 of the connection that it has admitted (0: none, and none waits)
 *  4  u32  connections that wait: first slot + 1 (0: none)
 *  8  u32  last slot + 1
 * 16  f64  time since which it has admitted that connection, ms
 *
 * C_GATE of a connection: gate of the key for which it lost last, + 1   |   losses in a row << 8   |   HAS_LOST, PASSES
 * ```
 *
 * A gate is no lock: it delays only clients that have lost, each node has gates of its own, and COMMIT decides as ever.
 * An admitted client that goes on slowly or not at all delays the others for `IDLE_MS`, and never for longer than
 * `LONGEST_MS`.
 *
 * Invariants: a connection that waits has CAUSE_GATE and is in the list of one gate, linked by C_NEXT. The connection
 * that a gate has admitted has its number in C_GATE. The node's own clients never wait: they stand in queues of their
 * own, and take turns with other nodes (src/redis/turns.ts).
 */
import { C_GATE, C_NEXT, C_SINCE, C_TXN, conn, connClear, connFlags, connRetire, connSet, connSlot } from '../conn';
import { connWake, IS_CLOSED, IS_LISTED, IS_OWN } from '../conn';
import { F_ADMITTED, F_GATES, F_NOW } from '../front';
import { SHOWN } from '../../apply/outcomes';
import { OWN } from '../../layout';
import { hashKey } from '../../table/hash';
import { Transaction } from './structures';

const GATES: u32 = 64;
const GATE_BYTES: u32 = 24;
const G_WAITING: usize = 4;
const G_LAST: usize = 8;
const G_SINCE: usize = 16;

const LOSSES: u32 = 3;
const MAX_LOSSES: u32 = 63;
const IDLE_MS: f64 = 100;
const LONGEST_MS: f64 = 1_000;
/** A BEGIN that has waited for longer goes on without being admitted. */
const PATIENCE_MS: f64 = 1_000;

/** The reply under way tells the connection of a loss. So it keeps the gate, to try again. */
const HAS_LOST: u32 = 0x4000;
/** The connection has waited for long enough: its next BEGIN goes on. */
const PASSES: u32 = 0x8000;

function gate(number: u32): usize {
  return OWN + F_GATES + (number - 1) * GATE_BYTES;
}

/** Whether a BEGIN or WATCH of the connection must wait. If so, the connection has joined the list of the gate. */
export function mustWait(c: usize): bool {
  const mark = load<u16>(c, C_GATE);
  if (((mark >> 8) & MAX_LOSSES) < LOSSES || (connFlags(c) & IS_OWN) != 0) return false;
  if ((mark & PASSES) != 0) {
    store<u16>(c, mark & ~PASSES, C_GATE);
    return false;
  }
  const g = gate(mark & 0xff);
  const own = connSlot(c) + 1;
  const admitted = load<u32>(g);
  if (admitted == own) return false;
  if (admitted == 0) {
    store<u32>(OWN, load<u32>(OWN, F_ADMITTED) + 1, F_ADMITTED);
    admit(g, own);
    return false;
  }
  connSet(c, IS_LISTED);
  store<u32>(c, 0, C_NEXT);
  if (load<u32>(g, G_WAITING) == 0) store<u32>(g, own, G_WAITING);
  else store<u32>(conn(load<u32>(g, G_LAST) - 1), own, C_NEXT);
  store<u32>(g, own, G_LAST);
  return true;
}

function admit(g: usize, own: u32): void {
  store<u32>(g, own);
  store<f64>(g, load<f64>(OWN, F_NOW), G_SINCE);
}

/** Removes the first connection that waits and returns it; 0 if none does. */
function nextWaiting(g: usize): usize {
  while (load<u32>(g, G_WAITING) != 0) {
    const c = conn(load<u32>(g, G_WAITING) - 1);
    store<u32>(g, load<u32>(c, C_NEXT), G_WAITING);
    connClear(c, IS_LISTED);
    if ((connFlags(c) & IS_CLOSED) == 0) return c;
    connRetire(c);
  }
  return 0;
}

function admitNext(g: usize): void {
  const c = nextWaiting(g);
  if (c == 0) {
    store<u32>(g, 0);
    store<u32>(OWN, load<u32>(OWN, F_ADMITTED) - 1, F_ADMITTED);
    return;
  }
  admit(g, connSlot(c) + 1);
  connWake(c);
}

/** If a gate has admitted the connection, it now admits the next one. */
export function leaveGate(c: usize): void {
  const mark = load<u16>(c, C_GATE);
  if ((mark & 0xff) == 0) return;
  const g = gate(mark & 0xff);
  if (load<u32>(g) == connSlot(c) + 1) admitNext(g);
}

/** The connection is about to get the reply that its transaction has failed because of this key. */
export function noteLoss(c: usize, key: usize, length: u32): void {
  const mark = load<u16>(c, C_GATE);
  const number = 1 + (<u32>hashKey(<u32>key, min(length, SHOWN)) & (GATES - 1));
  if (number != (mark & 0xff)) leaveGate(c);
  store<u16>(c, number | (min(((mark >> 8) & MAX_LOSSES) + 1, MAX_LOSSES) << 8) | HAS_LOST, C_GATE);
}

/** An entry with commands of the connection was applied, and it has its reply. */
export function noteApplied(c: usize): void {
  const mark = load<u16>(c, C_GATE);
  if ((mark & HAS_LOST) != 0) return store<u16>(c, mark & ~HAS_LOST, C_GATE);
  leaveGate(c);
  // While others wait, the connection waits too before it wants the key again.
  if (load<u32>(gate(mark & 0xff)) == 0) store<u16>(c, 0, C_GATE);
}

/** Whether connections may wait, so that the host must call `ingest` also when nothing else happens. */
export function gatesHold(): u32 {
  return load<u32>(OWN, F_ADMITTED);
}

/** Goes on where an admitted client takes too long, or the first one has waited for too long. */
export function lookAtGates(): void {
  if (load<u32>(OWN, F_ADMITTED) == 0) return;
  const now = load<f64>(OWN, F_NOW);
  for (let number: u32 = 1; number <= GATES; number++) {
    const g = gate(number);
    if (load<u32>(g) == 0) continue;
    while (load<u32>(g, G_WAITING) != 0 && load<f64>(conn(load<u32>(g, G_WAITING) - 1), C_SINCE) < now - PATIENCE_MS) {
      const c = nextWaiting(g);
      if (c == 0) break;
      store<u16>(c, load<u16>(c, C_GATE) | PASSES, C_GATE);
      connWake(c);
    }
    const since = load<f64>(g, G_SINCE);
    const txn = load<Transaction | null>(conn(load<u32>(g) - 1), C_TXN);
    const used = txn == null ? since : max(since, txn.usedAt);
    if (used < now - IDLE_MS || since < now - LONGEST_MS) admitNext(g);
  }
}
