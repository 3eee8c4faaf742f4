/** Bytes as a JSON string, as the line protocol writes them (docs/reference/protocol.md). Texts are Latin-1. */

/** A byte that may need an escape between quotes. */
const needsEscape = /[^ !#-[\]-\x7f]/;

/** Returns the bytes as a JSON string, with quotes. */
export function quote(bytes: string): string {
  return needsEscape.test(bytes) ? `"${escaped(bytes)}"` : `"${bytes}"`;
}

const shortEscapes: Readonly<Record<number, string>> = {
  8: '\\b',
  9: '\\t',
  10: '\\n',
  12: '\\f',
  13: '\\r',
  34: '\\"',
  92: '\\\\',
};

/** Maximum length of a byte's quoted form, which is either the byte itself or an escape sequence. */
const longestForm = 6;
const forms = Array.from({ length: 256 }, (_, byte) => {
  const digits = byte.toString(16).padStart(2, '0');
  const long = byte < 0x20 ? `\\u00${digits}` : byte < 0x80 ? String.fromCharCode(byte) : `\\udc${digits}`;
  return shortEscapes[byte] ?? long;
});
const formLengths = Uint8Array.from(forms, (form) => form.length);
/** Each form is padded to six bytes and split into a u32 and a u16, so that it takes only two writes. */
const padded = forms.map((form) => Buffer.from(form.padEnd(longestForm)));
const formHeads = Uint32Array.from(padded, (form) => form.readUInt32LE(0));
const formTails = Uint16Array.from(padded, (form) => form.readUInt16LE(4));

/** Escapes `text` for a JSON string. Uses buffers, because appending to a string is ten times slower. */
function escaped(text: string): string {
  const bytes = Buffer.from(text, 'latin1');
  const line = Buffer.allocUnsafe(bytes.length * longestForm);
  const view = new DataView(line.buffer, line.byteOffset, line.length);
  let end = 0;
  for (let at = 0; at < bytes.length; ) {
    const byte = bytes[at]!;
    const character = byte < 0x80 ? 0 : sequenceLength(bytes, at);
    if (character > 0) {
      for (const next = at + character; at < next; at++) line[end++] = bytes[at]!;
      continue;
    }
    view.setUint32(end, formHeads[byte]!, true);
    view.setUint16(end + 4, formTails[byte]!, true);
    end += formLengths[byte]!;
    at++;
  }
  return line.toString('latin1', 0, end);
}

/**
 * Returns the length of the well-formed UTF-8 sequence at `at` (Unicode, table 3-7); 0 if there is none. The first byte
 * must not be ASCII.
 */
function sequenceLength(bytes: Buffer, at: number): number {
  const first = bytes[at]!;
  if (first < 0xc2 || first > 0xf4) return 0;
  const second = bytes[at + 1]!;
  const lowest = first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80;
  const highest = first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf;
  if (!(second >= lowest && second <= highest)) return 0;
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
  for (let more = 2; more < length; more++) {
    const byte = bytes[at + more]!;
    if (!(byte >= 0x80 && byte <= 0xbf)) return 0;
  }
  return length;
}
