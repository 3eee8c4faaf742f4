/**
 * How the cluster stores passwords:
 *
 * - A password of 64 hexadecimal digits, such as one from ACL GENPASS, is stored as its SHA-256, as Redis does. Such a
 *   password has 256 random bits, so nothing slower is needed, and a node can check thousands in a second.
 * - Any other is stored as `scrypt:N:r:p:salt:key`: scrypt of the password's HMAC-SHA-256, keyed with the salt. scrypt
 *   alone would take a password as a key of HMAC, which ignores zero bytes at its end and hashes a long one.
 *
 * Before data version 6 the second form is `scrypt:salt:key`: scrypt of the password itself, with N = 2^14, r = 8 and
 * p = 1. Such hashes stay valid.
 */
import type { Env, ScryptCost, Secrets } from '../../../shared/env/env.js';

const SALT_BYTES = 16;
/** The 16 MiB parameter set from OWASP's Password Storage Cheat Sheet. */
const newCost: ScryptCost = { N: 16_384, r: 8, p: 5 };
const legacyCost: ScryptCost = { N: 16_384, r: 8, p: 1 };
const tokenPattern = /^[0-9a-f]{64}$/;
/** Matches a scrypt hash. The allowed parameters include all of OWASP's sets, and limit a check to 128 MiB. */
const scryptPattern = /^scrypt:(?:(8192|16384|32768|65536|131072):(8):([1-9]|10):)?([\w-]{22}):([\w-]{43})$/;

export const isSecret = (text: string): boolean => tokenPattern.test(text) || scryptPattern.test(text);

/** Whether a password has the form of those that ACL GENPASS makes. */
export const isToken = (password: Uint8Array): boolean => tokenPattern.test(Buffer.from(password).toString('latin1'));

export const digestOf = (secrets: Pick<Secrets, 'digest'>, password: Uint8Array): string =>
  Buffer.from(secrets.digest(password)).toString('hex');

/** Derives the scrypt key. `cost` is undefined for the old hash format without parameters. */
function stretch(secrets: Secrets, password: Uint8Array, salt: Uint8Array, cost?: ScryptCost): Promise<Uint8Array> {
  const input = cost ? secrets.sign(salt, password) : password;
  return new Promise((resolve) => secrets.stretch(input, salt, cost ?? legacyCost, resolve));
}

/** Hashes a new password. */
export async function secretOf(env: Pick<Env, 'secrets' | 'random'>, password: Uint8Array) {
  if (isToken(password)) return digestOf(env.secrets, password);
  const salt = Buffer.from(env.random.bytes(SALT_BYTES));
  const key = Buffer.from(await stretch(env.secrets, password, salt, newCost));
  return `scrypt:${newCost.N}:${newCost.r}:${newCost.p}:${salt.toString('base64url')}:${key.toString('base64url')}`;
}

/** Whether checking a password against this hash needs scrypt. */
export const isScryptHash = (secret: string): boolean => secret.startsWith('scrypt:');

/** Whether a password matches a scrypt hash. */
export async function matchesPassword(secrets: Secrets, secret: string, password: Uint8Array): Promise<boolean> {
  const [, N, r, p, salt, key] = scryptPattern.exec(secret)!;
  const cost = N === undefined ? undefined : { N: Number(N), r: Number(r), p: Number(p) };
  const derivedKey = await stretch(secrets, password, Buffer.from(salt!, 'base64url'), cost);
  return secrets.equal(derivedKey, Buffer.from(key!, 'base64url'));
}
