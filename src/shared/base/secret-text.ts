/** Reads passwords, tokens and keys from files and variables. No message shows any content. */
import { BadText, decodeText } from './text.js';

/** The text of a key file, with `\n` line ends and no byte-order mark, even where files were joined. Throws BadText. */
export const keyText = (content: string | Uint8Array): string =>
  (typeof content === 'string' ? content : decodeText(content)).replace(/\r\n?/g, '\n').replace(/^\ufeff+/gm, '');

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

/** The text of a PEM file. Throws BadText if it is binary, or has a block that OpenSSL would skip in silence. */
export function pemText(content: string | Uint8Array): string {
  let text: string;
  try {
    text = keyText(content);
  } catch (error) {
    // OpenSSL skips the comments between blocks, in any encoding.
    const latin1 = Buffer.from(content).toString('latin1');
    if (/^-----BEGIN [\s -~]+?^-----END /m.test(latin1)) return pemText(latin1);
    // The tag of an ASN.1 sequence.
    if (content[0] !== 0x30) throw error;
    throw new BadText('it is DER or PKCS #12; convert it with openssl x509 or pkey -inform der, or pkcs12 -nodes');
  }
  if (/(^[ \t]+|-----\ufeff?)-----BEGIN /m.test(text))
    throw new BadText('it has a -----BEGIN that is indented or follows -----END; move it to the start of a line');
  return text;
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
  [/-----BEGIN (?!.*-----END )/s, 'it is cut short; copy it again'],
  [/^\s*$/, 'it is empty'],
];

/** Names the format of a file that is not usable PEM, and how to convert it, for an error message. */
export const describeNonPem = (text: string): string | undefined => textForms.find(([form]) => form.test(text))?.[1];
