/** Compresses and encrypts objects, in the formats of `gzip` and `age`, so that these two programs can read them. */
import { pipeline, Readable, type Transform } from 'node:stream';
import { createGunzip, createGzip } from 'node:zlib';
import { decrypted, encrypted } from './encryption.js';
import { Damaged } from './errors.js';
import type { Body } from './types.js';

export interface Keys {
  /** Public keys of age. Each can decrypt what `seal` makes. */
  readonly recipients?: readonly string[] | undefined;
  /** Secret keys of age, for `unseal`. */
  readonly identities?: readonly string[] | undefined;
}

const ageMagic = Buffer.from('age-encryption.org/');
const gzipMagic = Buffer.from([0x1f, 0x8b]);
const chunkSize = 256 * 1024;

/** An error of `body` is passed on as it is. */
export async function* seal(body: Body, { recipients }: Keys): AsyncGenerator<Uint8Array> {
  const compressed = through(body, createGzip({ level: 1, chunkSize }));
  yield* recipients?.length ? encrypted(compressed, recipients) : compressed;
}

/**
 * Undoes `seal`, or either half of it; other bytes pass as they are. Read it to its end, where the checksum of gzip
 * is. `name`: the object, for errors.
 */
export async function* unseal(body: Body, name: string, { identities }: Keys): AsyncGenerator<Uint8Array> {
  const [isEncrypted, stored] = await beginsWith(body, ageMagic);
  const [isCompressed, plain] = await beginsWith(isEncrypted ? decrypted(stored, name, identities) : stored, gzipMagic);
  try {
    yield* isCompressed ? through(plain, createGunzip({ chunkSize })) : plain;
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (!code?.startsWith('Z_')) throw error;
    throw new Damaged(`${name} is ${code === 'Z_BUF_ERROR' ? 'truncated' : 'damaged'} (gzip: ${message})`);
  }
}

async function* through(body: Body, transform: Transform): AsyncGenerator<Uint8Array> {
  // Errors reach the reader through `transform`.
  yield* pipeline(Readable.from(body, { objectMode: false }), transform, () => {});
}

/** Also returns the whole body, since it had to read the beginning. */
async function beginsWith(body: Body, magic: Buffer): Promise<[boolean, AsyncIterable<Uint8Array>]> {
  const rest = (async function* () {
    yield* body;
  })();
  let start = Buffer.alloc(0);
  while (start.length < magic.length) {
    const next = await rest.next();
    if (next.done) break;
    start = Buffer.concat([start, next.value]);
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    try {
      if (start.length > 0) yield start;
      yield* rest;
    } finally {
      await rest.return();
    }
  }
  return [magic.equals(start.subarray(0, magic.length)), whole()];
}
