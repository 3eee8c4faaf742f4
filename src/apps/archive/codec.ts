/** Compresses and encrypts objects, in the formats of `gzip` and `age`, so that these two programs can read them. */
import { pipeline, Readable, type Transform } from 'node:stream';
import { createGunzip, createGzip, gunzipSync } from 'node:zlib';
import { markedEncoding } from '../../shared/base/text.js';
import { isArmored, withoutArmor } from './armor.js';
import { checkStanzas, decrypted, encrypted } from './encryption.js';
import { Damaged } from './errors.js';
import type { Body } from './types.js';

export interface Keys {
  /** Public `age` keys. The secret key of any one of them can decrypt the output of `seal`. */
  readonly recipients?: readonly string[] | undefined;
  /** Secret keys of age, for `unseal`. */
  readonly identities?: readonly string[] | undefined;
}

/**
 * Bytes read ahead to detect the format; enough for an `age` header. A smaller object is unpacked in one call, which is
 * cheaper than a stream.
 */
const peekBytes = 16 * 1024;
const ageMagic = 'age-encryption.org/';
const gzipMagic = '\x1f\x8b';
/** Formats of other tools: the magic bytes, a description, and the command that unpacks the format. */
const foreignFormats: readonly (readonly [string, string, string])[] = [
  ['\x28\xb5\x2f\xfd', 'compressed with zstd', 'zstd -dc'],
  ['\xfd7zXZ', 'compressed with xz', 'xz -dc'],
  ['BZh', 'compressed with bzip2', 'bzip2 -dc'],
  ['\x04\x22\x4d\x18', 'compressed with lz4', 'lz4 -dc'],
  ['PK\x03\x04', 'a zip file', 'unzip -p'],
  ['-\0-\0', 'UTF-16 without a byte-order mark', 'iconv -f UTF-16LE'],
  ['\0-\0-', 'UTF-16 without a byte-order mark', 'iconv -f UTF-16BE'],
  ['Salted__', 'encrypted with OpenSSL', 'openssl enc -d'],
  ['U2FsdGVkX1', 'encrypted with OpenSSL', 'openssl enc -d -a'],
  // The single bytes are the tags (old and new format) of the session key packet that begins binary OpenPGP.
  ...['-----BEGIN PGP MESSAGE', '\x84', '\x85', '\x8c', '\xc1', '\xc3'].map(
    (magic) => [magic, 'encrypted with OpenPGP', 'gpg -d'] as const,
  ),
];
const chunkSize = 256 * 1024;

/** Compresses `body`, and encrypts it if there are recipients. Errors from `body` propagate unchanged. */
export async function* seal(body: Body, { recipients }: Keys): AsyncGenerator<Uint8Array> {
  const compressed = pipeThrough(body, createGzip({ level: 1, chunkSize }));
  yield* recipients?.length ? encrypted(compressed, recipients) : compressed;
}

/**
 * Decrypts and decompresses as needed, also from ASCII armor. Other input passes through, unless it is in another
 * tool's known format. Read to the end so that the gzip checksum is verified. `name` is for errors.
 */
export async function* unseal(body: Body, name: string, { identities }: Keys): AsyncGenerator<Uint8Array> {
  let content = await peek(body);
  if (isArmored(content.start)) content = await peek(withoutArmor(content.whole, name));
  if (beginsWith(content, ageMagic)) {
    checkStanzas(content.start, name);
    content = await peek(decrypted(content.whole, name, identities));
  }
  rejectForeignFormat(content, name);
  try {
    if (!beginsWith(content, gzipMagic)) yield* content.whole;
    else if (content.start.length < peekBytes) yield gunzipSync(content.start);
    else yield* pipeThrough(content.whole, createGunzip({ chunkSize }));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (!code?.startsWith('Z_')) throw error;
    throw new Damaged(`${name} is ${code === 'Z_BUF_ERROR' ? 'truncated' : 'damaged'} (gzip: ${message})`);
  }
}

async function* pipeThrough(body: Body, transform: Transform): AsyncGenerator<Uint8Array> {
  // Errors reach the reader through `transform`.
  yield* pipeline(Readable.from(body, { objectMode: false }), transform, () => {});
}

function rejectForeignFormat(content: Peeked, name: string): void {
  const [, form, command] = foreignFormats.find(([magic]) => beginsWith(content, magic)) ?? [];
  if (form) throw new Damaged(`${name} is ${form}; unpack it with ${command}, and pipe that to -`);
  if (markedEncoding(content.start)?.startsWith('utf-16'))
    throw new Damaged(`${name} is UTF-16 text; > in Windows PowerShell destroys binary output, so name a file instead`);
}

interface Peeked {
  readonly start: Buffer;
  /** The entire stream, including `start`. */
  readonly whole: AsyncIterable<Uint8Array>;
}

const beginsWith = ({ start }: Peeked, magic: string): boolean => start.toString('latin1', 0, magic.length) === magic;

async function peek(body: Body): Promise<Peeked> {
  const rest = (async function* () {
    yield* body;
  })();
  let start = Buffer.alloc(0);
  while (start.length < peekBytes) {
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
  return { start: start.subarray(0, peekBytes), whole: whole() };
}
