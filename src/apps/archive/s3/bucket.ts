/** Signed requests to one bucket, with timeouts and retries. All our requests are safe to retry. */
import { createHash } from 'node:crypto';
import { AwsV4Signer } from 'aws4fetch';
import { Permanent } from '../errors.js';
import type { StorageOptions } from '../types.js';
import type { CredentialSource, Credentials } from './credentials.js';
import { S3Error } from './replies.js';
import { noFailures, Retries } from './retries.js';

/** How long to tolerate rejected credentials: an S3-compatible server may reject valid ones while it starts. */
export const REJECTION_MS = 60_000;
/** How long the server may send nothing while this program waits for it. */
const replyTimeoutMs = 30_000;
/** The assumed upload speed (100 kB/s), by which an upload's timeout is extended. */
const bytesPerMs = 100;

export interface S3Request {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  /** The object key, or empty to address the bucket itself. */
  readonly key: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
}

const uriEncode = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`);

export class Bucket {
  readonly #url: string;
  readonly #region: string;
  readonly #credentials: CredentialSource;
  readonly #retries: Retries;
  /** Cached, because deriving a signing key takes four HMACs. */
  readonly #signingKeys = new Map<string, ArrayBuffer>();
  /** When the server began to reject the credentials. Undefined after any successful request. */
  #rejectedSince: number | undefined;

  constructor(url: string, region: string, credentials: CredentialSource, options: StorageOptions) {
    this.#url = url;
    this.#region = region;
    this.#credentials = credentials;
    this.#retries = new Retries(url, options);
  }

  /** Sends a request and buffers the reply, which must be short. */
  async ask(request: S3Request): Promise<{ readonly xml: string; readonly headers: Headers }> {
    for (const failures = noFailures(); ; ) {
      try {
        const response = await this.#send(request, AbortSignal.timeout(timeoutOf(request)));
        const xml = await response.text();
        // Check the body too: completing a multipart upload can fail after the status 200 has been sent.
        if (xml.includes('<Error>')) throw new S3Error(response, xml, this.#region);
        return { xml, headers: response.headers };
      } catch (error) {
        await this.#retries.pause(error as Error, failures);
      }
    }
  }

  /** Streams an object, resuming after a broken connection. This is safe because objects never change. */
  async *download(key: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    for (let [bytesRead, failures] = [0, noFailures()]; ; ) {
      signal?.throwIfAborted();
      const control = new AbortController();
      let isComplete = false;
      const cancel = (): void => control.abort();
      signal?.addEventListener('abort', cancel);
      // Time only the waits for the server, so that a slow consumer cannot cause a timeout.
      const withTimeout = <T>(wait: Promise<T>): Promise<T> => {
        const timer = setTimeout(() => control.abort(new DOMException('', 'TimeoutError')), replyTimeoutMs);
        return wait.finally(() => clearTimeout(timer));
      };
      try {
        const response = await withTimeout(this.#send({ method: 'GET', key }, control.signal, bytesRead));
        if (bytesRead > 0 && response.status !== 206)
          throw new Error('the connection broke, and the server cannot resume');
        const reader = response.body!.getReader();
        for (let next = await withTimeout(reader.read()); !next.done; next = await withTimeout(reader.read())) {
          [bytesRead, failures] = [bytesRead + next.value.length, noFailures()];
          yield next.value;
        }
        isComplete = true;
        return;
      } catch (error) {
        await this.#retries.pause(error as Error, failures);
      } finally {
        signal?.removeEventListener('abort', cancel);
        // Abort only unfinished downloads: an abort is costly, and a restore downloads thousands of small objects.
        if (!isComplete) cancel();
      }
    }
  }

  /** Sends a request. If the credentials are rejected and newer ones are available, retries once with those. */
  async #send(request: S3Request, signal: AbortSignal, from = 0): Promise<Response> {
    const credentials = await this.#credentials.current();
    try {
      return await this.#sendWith(credentials, request, signal, from);
    } catch (error) {
      if (!(error instanceof S3Error && error.isDenial)) throw error;
      if (!this.#credentials.renew) throw this.#errorForFixedKeys(error);
      if (!(await this.#credentials.renew(credentials))) throw error;
      return await this.#sendWith(await this.#credentials.current(), request, signal, from);
    }
  }

  /**
   * Turns a rejection of the credentials into a `Permanent` error after REJECTION_MS. Credentials from the environment
   * change only with a restart, so `backup follow` must exit.
   */
  #errorForFixedKeys(error: S3Error): Error {
    if (!error.rejectsKeys) return error;
    this.#rejectedSince ??= performance.now();
    if (performance.now() - this.#rejectedSince < REJECTION_MS) return error;
    return new Permanent(`${error.message}; restart this command with valid keys in its AWS_… variables`);
  }

  async #sendWith(credentials: Credentials, request: S3Request, signal: AbortSignal, from: number): Promise<Response> {
    const { method, key, query = {}, body } = request;
    const search = Object.entries(query).map(([name, value]) => `${name}=${uriEncode(value)}`);
    const url = `${this.#url}${key.split('/').map(uriEncode).join('/')}${search.length > 0 ? '?' : ''}${search.join('&')}`;
    const digest = (name: string) => createHash(name).update(body ?? '');
    const signer = new AwsV4Signer({
      ...credentials,
      cache: this.#signingKeys,
      service: 's3',
      region: this.#region,
      method,
      url,
      headers: {
        'x-amz-content-sha256': digest('sha256').digest('hex'),
        // A bucket with Object Lock requires Content-MD5.
        ...(body && { 'content-md5': digest('md5').digest('base64') }),
        ...(from > 0 && { range: `bytes=${from}-` }),
      },
    });
    const { headers } = await signer.sign();
    headers.set('accept-encoding', 'identity');
    const response = await fetch(url, { method, headers, body: body ?? null, signal, redirect: 'manual' });
    this.#retries.hasAnswered = true;
    if (!response.ok) throw new S3Error(response, await response.text(), this.#region);
    this.#rejectedSince = undefined;
    return response;
  }
}

const timeoutOf = ({ method, body }: S3Request): number =>
  // Completing a multipart upload gets a longer timeout, because it can take minutes.
  method === 'POST' && body ? 20 * replyTimeoutMs : replyTimeoutMs + Math.ceil((body?.length ?? 0) / bytesPerMs);
