/**
 * How a command on the machine of a node proves that it may read the node's data directory
 * (src/node/server/users/local-admin.ts). It logs in as LOCAL_USER, and the proof stands in the place of the password.
 */
export const ADMIN_FILE = 'administrator';
export const LOCAL_USER = '@local';

export interface AdminFile {
  /** host:port of the node. */
  readonly address: string;
  /** 64 hexadecimal digits. */
  readonly secret: string;
  /** SHA-256 of the node's certificate; null: it has none. */
  readonly fingerprint: string | null;
  /** The CAs of the other members' certificates, as PEM, if the node reaches them with TLS. */
  readonly ca?: string | undefined;
}

/** Builds the proof `time.nonce.signature`. `sign` is HMAC-SHA-256 with the secret, and `time` is in Unix ms. */
export function adminProof(sign: (text: string) => Uint8Array, time: string, nonce: string): string {
  return `${time}.${nonce}.${Buffer.from(sign(`${time}.${nonce}`)).toString('hex')}`;
}
