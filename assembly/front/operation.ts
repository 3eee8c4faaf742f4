/** Operations as a front writes them into entries (docs/internals/formats.md, "Operation"): header and padding. */
import { pad4 } from '../memory/memory';
import { asOperation } from '../apply/operations/step-format';

/** Writes an operation's header and returns the address for its data. */
export function putOperation(at: usize, code: u32, flags: u32, keyLength: u32, valueLength: u32): usize {
  store<u32>(at, code | (flags << 8));
  asOperation(at).keyLength = keyLength;
  asOperation(at).valueLength = valueLength;
  return at + 12;
}

/** Adds zeros up to a multiple of 4 and returns the address after them. */
export function putPadding(at: usize): usize {
  store<u32>(at, 0);
  return pad4(<u32>at);
}
