import { createHash } from 'node:crypto';

/** Hex SHA-1 of Latin-1 text. It identifies scripts and is not used for security. */
export const sha1 = (text: string): string => createHash('sha1').update(text, 'latin1').digest('hex');
