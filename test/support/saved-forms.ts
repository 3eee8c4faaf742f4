const crlf = (text: string): string => text.replaceAll('\n', '\r\n');

/** The ways in which editors and shells save a text. */
export const savedForms: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-8': (text) => Buffer.from(text),
  'UTF-8 without a last line break': (text) => Buffer.from(text.replace(/\n$/, '')),
  'UTF-8 with a byte-order mark': (text) => Buffer.from(`\ufeff${crlf(text)}`),
  'UTF-16LE with a byte-order mark': (text) => Buffer.from(`\ufeff${crlf(text)}`, 'utf16le'),
  'UTF-16BE with a byte-order mark': (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
};

/** The encodings that no reader guesses. */
export const unmarkedForms: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-16LE': (text) => Buffer.from(text, 'utf16le'),
  'UTF-16BE': (text) => Buffer.from(text, 'utf16le').swap16(),
};
