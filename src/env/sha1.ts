import { createHash } from 'node:crypto';

/** The name of a script: the SHA-1 of bytes, given as Latin-1 text, in hexadecimal digits. It protects nothing. */
export const sha1 = (text: string): string => createHash('sha1').update(text, 'latin1').digest('hex');
