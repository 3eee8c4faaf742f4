/**
 * The texts of RESP replies, by the number of their message. They are in the text blob (text.ts), behind the rest:
 *
 * ```
 * blob + 24  u32  offset of the table     28  u32  number of texts
 * table:      0  u32  offset               4  u32  length             for each text
 * ```
 */
import { TEXT_BASE } from '../../layout';

function textEntry(id: u32): usize {
  return TEXT_BASE + load<u32>(TEXT_BASE, 24) + (id << 3);
}

export function respText(id: u32): usize {
  return TEXT_BASE + load<u32>(textEntry(id));
}

export function respTextLength(id: u32): u32 {
  return load<u32>(textEntry(id), 4);
}
