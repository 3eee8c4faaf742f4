/**
 * Decodes all files that hold passwords, tokens and keys.
 *
 * Notepad and PowerShell save text with a byte-order mark, or as UTF-16. A secret has no redundancy that would show a
 * wrong decoding, so bytes in an unknown encoding are refused, and never replaced. No message shows any content.
 */

/** Detects UTF-16 and its byte order from a byte-order mark, or from the zero byte of a leading ASCII character. */
export function detectUtf16([one, two]: Uint8Array): 'utf-16le' | 'utf-16be' | undefined {
  if ((one === 0xff && two === 0xfe) || two === 0) return 'utf-16le';
  return (one === 0xfe && two === 0xff) || (one === 0 && two !== undefined) ? 'utf-16be' : undefined;
}

/**
 * Removes byte-order marks, also where files were joined, and ends each line with `\n`. Undecodable bytes become
 * U+FFFD, which is harmless in a comment. With `isPartial`, a character that is cut off at the end is left out.
 */
export function decodeText(bytes: Uint8Array, isPartial = false): string {
  return normalized(new TextDecoder(detectUtf16(bytes) ?? 'utf-8').decode(bytes, { stream: isPartial }));
}

const normalized = (text: string): string => text.replace(/\r\n?/g, '\n').replace(/^\ufeff+/gm, '');

/** Whether `decodeText` got bytes in another encoding, such as Windows-1252 or UTF-32. */
export const isMisdecoded = (text: string): boolean => text.includes('\ufffd') || text.includes('\0');

/**
 * Strips the line end that `$(cat FILE)` or a Kubernetes Secret leaves after a password in a variable. A leading
 * byte-order mark stays, because it may be part of a stored password.
 */
export const trimPassword = (value: string | undefined): string | undefined => value?.replace(/[\r\n]+$/, '');

const stripBomAndNewline = (value: string): string => trimPassword(value)!.replace(/^\ufeff/, '');

/** Strips the line end and byte-order mark from a token. A token begins with a user name, never with that mark. */
export const trimToken = (value: string | undefined): string | undefined =>
  stripBomAndNewline(value ?? '') || undefined;

/** Password variants to try on another server, whose password may include the file's line end or byte-order mark. */
export const passwordVariants = (value: string): string[] => [...new Set([value, stripBomAndNewline(value)])];

/** Normalizes PEM for OpenSSL, which skips a block that is indented or follows another without a line break. */
export function pemText(content: string | Uint8Array): string {
  const text = typeof content === 'string' ? normalized(content) : decodeText(content);
  const separated = text.replace(/-----\ufeff?-----/g, '-----\n-----');
  // If any block is unindented, indented blocks are comments and must not become trusted.
  return /^-----BEGIN /m.test(separated) ? separated : separated.replace(/^[ \t]+/gm, '');
}

const textForms: readonly (readonly [RegExp, string])[] = [
  [/^-----BEGIN ENCRYPTED PRIVATE KEY|^Proc-Type: 4,ENCRYPTED/m, 'it has a passphrase; remove it with openssl pkey'],
  [/^-----BEGIN OPENSSH |^PuTTY-User-Key-File|^(ssh|ecdsa-sha2)-\S+ AAAA/m, 'it is an SSH key'],
  [/^-----BEGIN PKCS7/m, 'it is PKCS #7; convert it with openssl pkcs7 -print_certs'],
  [/^-----BEGIN (NEW )?CERTIFICATE REQUEST/m, 'it is a certificate request, which a CA has to sign'],
  [/^-----BEGIN (RSA )?PUBLIC KEY/m, 'it is a public key'],
  [/^-----BEGIN TRUSTED CERTIFICATE/m, 'it has trust settings; remove them with openssl x509'],
  [/-----BEGIN [A-Z ]+-----(\\[rn]| +[\w+/]{16})/, 'its line breaks were replaced by \\n or by spaces'],
  [/^\s*LS0tLS1CRUdJT/, 'it is PEM in base64, as in a Kubernetes Secret; decode it with base64 -d'],
];

/** Names the format of a file that is not usable PEM, and how to convert it, for an error message. */
export function describeNonPem(content: string | Uint8Array): string | undefined {
  if (typeof content !== 'string' && content[0] === 0x30 && content[1] !== 0 && !pemText(content).includes('-----')) {
    // After the length of the outer sequence, PKCS #12 has its version, 3.
    const at = content[1]! > 0x80 ? content[1]! - 0x7e : 2;
    return content[at] === 2 && content[at + 2] === 3
      ? 'it is PKCS #12 (.p12 or .pfx); convert it with openssl pkcs12 -nodes'
      : 'it is DER; convert it with openssl x509 -inform der, or a key with openssl pkey -inform der';
  }
  const text = pemText(content);
  return textForms.find(([form]) => form.test(text))?.[1];
}
