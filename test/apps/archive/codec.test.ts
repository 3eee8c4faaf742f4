import { randomBytes } from 'node:crypto';
import { gunzipSync } from 'node:zlib';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { describe, expect, it } from 'vitest';
import { seal, unseal } from '../../../src/apps/archive/codec.js';
import { CliError } from '../../../src/apps/terminal/report.js';
import { bytesOf } from './storage-contract.js';

const [identity, other] = [await generateIdentity(), await generateIdentity()];
const withAge = { recipients: [await identityToRecipient(identity)], identities: [other, identity] };
const plain = randomBytes(150_000);

describe.each([
  ['.gz', {}],
  ['.gz.age', withAge],
])('an object %s', (_, keys) => {
  const read = (...pieces: Uint8Array[]) => bytesOf(unseal(pieces, 'the/object', keys));

  it.each([0, plain.length])('round-trips %i bytes, however the stream is split', async (size) => {
    const sealed = await bytesOf(seal([plain.subarray(0, size)], keys));
    const back = await read(sealed.subarray(0, 1), sealed.subarray(1, 7), sealed.subarray(7));
    expect(back.equals(plain.subarray(0, size))).toBe(true);
  });

  it('is named in the error when it is truncated or altered', async () => {
    const sealed = await bytesOf(seal([plain], keys));
    for (const at of [40, 70_000, sealed.length - 1]) {
      await expect(read(sealed.subarray(0, at))).rejects.toThrow(/^the\/object is .*truncated/);
      await expect(read(sealed.with(at, sealed[at]! ^ 1))).rejects.toThrow(/^the\/object is .*damaged/);
    }
  });

  it('propagates an error from its source stream', async () => {
    const failure = new CliError('the source has failed');
    function* failing(bytes: Buffer): Generator<Uint8Array> {
      yield bytes.subarray(0, 100_000);
      throw failure;
    }
    await expect(bytesOf(seal(failing(plain), keys))).rejects.toBe(failure);
    await expect(bytesOf(unseal(failing(await bytesOf(seal([plain], keys))), 'x', keys))).rejects.toBe(failure);
  });
});

it('compresses with gzip, and passes unrecognized input through unchanged when reading', async () => {
  expect(gunzipSync(await bytesOf(seal([plain], {}))).equals(plain)).toBe(true);
  expect(`${await bytesOf(unseal([Buffer.from('age')], 'x', {}))}`).toBe('age');
});

it('says which decryption key is missing or wrong, without printing any key', async () => {
  const sealed = [await bytesOf(seal([plain], withAge))];
  await expect(bytesOf(unseal(sealed, 'x', {}))).rejects.toThrow('x is encrypted; pass --identity');
  await expect(bytesOf(unseal(sealed, 'x', { identities: [other] }))).rejects.toThrow('x is encrypted to another key');
  await expect(bytesOf(seal([plain], { recipients: [identity] }))).rejects.toThrow(
    /^a recipient is not an age public key(?!.*SECRET)/,
  );
});
