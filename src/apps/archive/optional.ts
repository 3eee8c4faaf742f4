/**
 * Loads the optional peer dependencies. The build of `npm start` does not install them, so the compiler must not look
 * for their types, and the parts that we use are declared here.
 */

export interface Encrypter {
  addRecipient(recipient: string): void;
  encrypt(body: ReadableStream<Uint8Array>): Promise<ReadableStream<Uint8Array>>;
}

interface Decrypter {
  addIdentity(identity: string): void;
  decrypt(body: ReadableStream<Uint8Array>): Promise<ReadableStream<Uint8Array>>;
}

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

interface OptionalPackages {
  'age-encryption': { Encrypter: new () => Encrypter; Decrypter: new () => Decrypter };
  '@aws-sdk/credential-provider-node': {
    defaultProvider(options: { ignoreCache: boolean }): () => Promise<Credentials>;
  };
}

export function loadOptional<Name extends keyof OptionalPackages>(name: Name): Promise<OptionalPackages[Name]> {
  return import(name);
}
