/**
 * Takes erased values out of the change ring, from which watchers could otherwise read them. Like the ring, this is not
 * replicated. The leader's rounds erase them in the records of history (src/execution/executor/history/eraser.ts).
 */
import { Declaration, declaration, DECLARATION_BYTES, ERASURE_ID, history } from './history';
import { nextDeclaration, widestDeclaration } from './history';
import { RecordHeader } from './record';
import { CHANGE_SET, changeAfter, eraseValue, nextChange, ring } from './ring';
import { valueEquals } from './value';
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
    if (change.type == CHANGE_SET && (!isOneKey || length == row.length) && names(row, change.key, length)) {
      const present = findCurrent(change.key, length, 0);
      const isPresent = !!present && present.valueLength == change.valueLength;
      if (!isPresent || !valueEquals(present, change.key + length, change.valueLength)) eraseValue(change);
    }
    change = nextChange(change);
  }
}

/** An erasure of all keys spares those that their history leaves out. */
function names(row: Declaration, key: u32, length: u32): bool {
  if (!row.covers(key, length)) return false;
  if (!row.isOfAllKeys) return true;
  const first = nextDeclaration(key, length, 0);
  return first != history.count && declaration(widestDeclaration(key, length, first)).isOfAllKeys;
}
