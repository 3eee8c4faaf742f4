/**
 * Takes erased values out of the change ring, from which watchers could otherwise read them. Like the ring, this is not
 * replicated. The leader's rounds erase them in the records of history (src/execution/executor/history/eraser.ts).
 */
import { Declaration, DECLARATION_BYTES, ERASURE_ID, isDeclared } from './history';
import { RecordHeader } from './record';
import { CHANGE_SET, changeAfter, eraseValue, nextChange, ring } from './ring';
import { findCurrent } from './version';

/** `declarations` is the system record `history`, or 0. */
export function eraseFromRing(declarations: RecordHeader): void {
  const count = declarations ? declarations.valueLength / DECLARATION_BYTES : 0;
  for (let i: u32 = 0; i < count; i++) {
    const row = changetype<Declaration>(declarations.value + i * DECLARATION_BYTES);
    if (row.id == ERASURE_ID) erase(row, row.keepMs != 0);
  }
}

function erase(row: Declaration, isOneKey: bool): void {
  for (let change = changeAfter(ring.floor); change && <f64>change.revision < row.minFloor;) {
    const length = change.keyLength;
    const isNamed = row.covers(change.key, length) && (!isOneKey || length == row.length);
    if (change.type == CHANGE_SET && isNamed && isDeclared(change.key, length)) {
      const present = findCurrent(change.key, length, 0);
      if (!present || present.revision != change.revision) eraseValue(change);
    }
    change = nextChange(change);
  }
}
