/** The slot of a key, as Redis Cluster clients compute it: CRC16 (XMODEM) of the key, or of the part in braces. */

export const SLOTS = 16_384;

function crc16(text: string): number {
  let crc = 0;
  for (let i = 0; i < text.length; i++) {
    crc ^= text.charCodeAt(i) << 8;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000) !== 0 ? ((crc << 1) ^ 0x1021) & 0xffff : (crc << 1) & 0xffff;
  }
  return crc;
}

/** Computes a key's cluster slot. If the key has a non-empty hash tag in braces, only that tag is hashed. */
export function keySlot(key: string): number {
  const openBraceAt = key.indexOf('{');
  const closeBraceAt = openBraceAt < 0 ? -1 : key.indexOf('}', openBraceAt + 1);
  return crc16(closeBraceAt > openBraceAt + 1 ? key.slice(openBraceAt + 1, closeBraceAt) : key) % SLOTS;
}
