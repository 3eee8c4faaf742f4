/** Encrypts with the package age-encryption. It is large, so it is an optional peer dependency that loads on demand. */
import { CliError } from '../terminal/report.js';
import { badRecipient } from './age-keys.js';
import { Damaged } from './errors.js';
import { type Encrypter, loadOptional } from './optional.js';

async function loadAge() {
  try {
    return await loadOptional('age-encryption');
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new CliError(
      code === 'ERR_MODULE_NOT_FOUND'
        ? 'encryption needs the package age-encryption; install it beside this one: npm install age-encryption'
        : `cannot load the package age-encryption, which needs Node.js 20.19 or newer: ${message}`,
    );
  }
}

/** Throws if a recipient is invalid. The error omits the value, which could be a secret key passed by mistake. */
export async function encrypterFor(recipients: readonly string[]): Promise<Encrypter> {
  const encrypter = new (await loadAge()).Encrypter();
  try {
    for (const recipient of recipients) encrypter.addRecipient(recipient);
  } catch {
    throw badRecipient('is not an age public key');
  }
  return encrypter;
}

export async function* encrypted(
  body: AsyncIterable<Uint8Array>,
  recipients: readonly string[],
): AsyncGenerator<Uint8Array> {
  const encrypter = await encrypterFor(recipients);
  yield* await encrypter.encrypt(webStream(body));
}

/** Throws if the file is encrypted only with a passphrase or an SSH key. `start` is the beginning of the file. */
export function checkStanzas(start: Buffer, name: string): void {
  const [header = '', rest] = start.toString('latin1').split('\n--- ');
  const types = [...header.matchAll(/^-> (\S+)/gm)].map(([, type]) => type!);
  if (rest === undefined || types.some((type) => /x25519$/i.test(type))) return;
  const secret = types.includes('scrypt') ? 'a passphrase' : types.some((type) => /^ssh-/.test(type)) && 'an SSH key';
  if (secret) throw new CliError(`${name} is encrypted with ${secret}; decrypt it with age -d, and pipe that to -`);
}

export async function* decrypted(
  body: AsyncIterable<Uint8Array>,
  name: string,
  identities: readonly string[] = [],
): AsyncGenerator<Uint8Array> {
  const source = webStream(body);
  try {
    if (identities.length === 0)
      throw new CliError(`${name} is encrypted; pass --identity and the file with its secret key`);
    const decrypter = new (await loadAge()).Decrypter();
    try {
      for (const identity of identities) decrypter.addIdentity(identity);
    } catch {
      throw new CliError('an identity is not an age secret key from age-keygen', 2);
    }
    yield* await decrypter.decrypt(source);
  } catch (error) {
    if (error instanceof CliError) throw error;
    const { message } = error as Error;
    if (/no identity matched/.test(message))
      throw new Damaged(`${name} is encrypted to another key than those of --identity, or is damaged`);
    throw new Damaged(`${name} is damaged or truncated (age: ${message})`);
  } finally {
    await body[Symbol.asyncIterator]().return?.();
  }
}

function webStream(body: AsyncIterable<Uint8Array>): ReadableStream<Uint8Array> {
  const iterator = body[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const next = await iterator.next();
      if (next.done) controller.close();
      else controller.enqueue(next.value);
    },
    cancel: async () => void (await iterator.return?.()),
  });
}
