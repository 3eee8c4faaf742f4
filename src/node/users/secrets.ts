/**
 * What the cluster keeps of a password:
 *
 * - of one that ACL GENPASS has made, and of any other of 64 hexadecimal digits, its SHA-256, as Redis does. Such a
 *   password has 256 random bits, so nothing slower is needed, and a node can check thousands in a second.
 * - of any other, `scrypt:salt:key`: the hash of scrypt, which takes some tens of milliseconds.
 */
import type { Env, Secrets } from '../../env/env.js';
import { equalBytes } from '../../log/bytes.js';

const SALT_BYTES = 16;
const generated = /^[0-9a-f]{64}$/;
const stretched = /^scrypt:([\w-]{22}):([\w-]{43})$/;

export const isSecret = (text: string): boolean => generated.test(text) || stretched.test(text);

/** Whether a password has the form of those that ACL GENPASS makes. */
export const isToken = (password: Uint8Array): boolean => generated.test(Buffer.from(password).toString('latin1'));

export const digestOf = (secrets: Pick<Secrets, 'digest'>, password: Uint8Array): string =>
  Buffer.from(secrets.digest(password)).toString('hex');

const stretch = (secrets: Pick<Secrets, 'stretch'>, password: Uint8Array, salt: Uint8Array): Promise<Uint8Array> =>
  new Promise((resolve) => secrets.stretch(password, salt, resolve));

/** What is kept of a new password. */
export async function secretOf({ secrets, random }: Pick<Env, 'secrets' | 'random'>, password: Uint8Array) {
  if (isToken(password)) return digestOf(secrets, password);
  const salt = Buffer.from(random.bytes(SALT_BYTES));
  const key = Buffer.from(await stretch(secrets, password, salt));
  return `scrypt:${salt.toString('base64url')}:${key.toString('base64url')}`;
}

/** Whether this needs scrypt to be compared. */
export const isSlow = (secret: string): boolean => secret.startsWith('scrypt:');

/** Whether a slow secret is of this password. */
export async function isOf(secrets: Pick<Secrets, 'stretch'>, secret: string, password: Uint8Array): Promise<boolean> {
  const [, salt, key] = stretched.exec(secret)!;
  const found = await stretch(secrets, password, Buffer.from(salt!, 'base64url'));
  return equalBytes(found, Buffer.from(key!, 'base64url'));
}
