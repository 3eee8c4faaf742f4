/**
 * The texts of RESP replies, by the number of their message. They are in the text blob (text.ts), behind the rest:
 *
 * ```
 * blob + 24  u32  offset of the table     28  u32  number of texts
 * table:      0  u32  offset               4  u32  length             for each text
 * ```
 */
import { TEXT_BASE } from '../../layout';
import { blob, TextEntry } from '../text';

function textEntry(id: u32): TextEntry {
  return changetype<TextEntry>(TEXT_BASE + blob.respTextsOffset + (id << 3));
}

export function respText(id: u32): usize {
  return TEXT_BASE + textEntry(id).offset;
}

export function respTextLength(id: u32): u32 {
  return textEntry(id).length;
}
