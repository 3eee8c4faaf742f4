/** The bytes of a string of the line protocol as Latin-1 text: lone surrogates from \udc80 on stand for bytes. */
export function bytesIn(text: string): string {
  if (!/[^\0-\x7f]/.test(text)) return text;
  // A replacement by regular expression would take a call for each byte of a binary key.
  const bytes = Buffer.allocUnsafe(3 * text.length);
  let end = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.codePointAt(at)!;
    if (code < 0x80 || (code >= 0xdc80 && code <= 0xdcff)) bytes[end++] = code & 0xff;
    else {
      const more = code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
      bytes[end++] = ((0xff80 >> more) & 0xff) | (code >> (6 * more));
      for (let shift = 6 * (more - 1); shift >= 0; shift -= 6) bytes[end++] = 0x80 | ((code >> shift) & 0x3f);
      if (more === 3) at++;
    }
  }
  return bytes.toString('latin1', 0, end);
}
