/**
 * Positions in the key index, from 0 to 1, by which a range is sampled in logarithmic time. Nodes do not count the
 * keys below them, so each child gets an equal share, and keys in emptier nodes are drawn more often.
 */
import { childAt, nameAt, order, pathAt, pathNode } from './node';
import { findKey } from './search';
import { EQUAL } from './word';
import { none } from '../memory/memory';
import { RecordHeader } from '../table/record';
import { namedRecord } from '../table/table';

/** The position of the first entry that is not less than the key. */
export function positionOf(key: u32, length: u32): f64 {
  findKey(key, length);
  let position: f64 = order.differs == EQUAL ? 0 : 1;
  for (let level: u32 = 0; level <= <u32>order.root.level; level++)
    position = (position + <f64>pathAt(level)) / <f64>pathNode(level).count;
  return position;
}

/** The newest record (possibly a deletion) of the key at `position`; 0 for the sentinel before the first key. */
export function recordAt(position: f64): RecordHeader {
  let node = order.root;
  let positionInNode = position * <f64>node.count;
  for (let level = <u32>node.level; level != 0; level--) {
    const at = min(<u32>positionInNode, <u32>node.count - 1);
    node = childAt(node, at);
    positionInNode = (positionInNode - <f64>at) * <f64>node.count;
  }
  const name = nameAt(node, min(<u32>positionInNode, <u32>node.count - 1));
  return name == 0 ? none<RecordHeader>() : namedRecord(name);
}

/** The fraction of the position range (0 to 1) that the entry at `position` covers. */
export function widthAt(position: f64): f64 {
  let node = order.root;
  let positionInNode = position * <f64>node.count;
  let entries = <f64>node.count;
  while (node.level != 0) {
    const at = min(<u32>positionInNode, <u32>node.count - 1);
    node = childAt(node, at);
    positionInNode = (positionInNode - <f64>at) * <f64>node.count;
    entries *= <f64>node.count;
  }
  return 1 / entries;
}
