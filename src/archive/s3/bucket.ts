/** Signed requests to one bucket, with timeouts and retries. Each request of this program may be repeated. */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { AwsV4Signer } from 'aws4fetch';
import { whyClosed } from '../../env/reasons.js';
import { CliError } from '../../terminal/report.js';
import type { Credentials } from './credentials.js';

const attempts = 4;
const firstPauseMs = 200;
/** How long the server may send nothing while this program waits for it. */
const silenceMs = 30_000;
/** An upload gets more time, as for a link of 100 kB/s. */
const bytesPerMs = 100;

export interface S3Request {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  /** Empty: the bucket itself. */
  readonly key: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
}

/** An error that the server has sent. */
export class S3Error extends Error {
  readonly code: string;
  readonly isTransient: boolean;

  constructor({ status, headers }: Response, xml: string, region: string) {
    const code = textIn(xml, 'Code') ?? `HTTP ${status}`;
    const right = headers.get('x-amz-bucket-region') ?? textIn(xml, 'Region') ?? region;
    const message = textIn(xml, 'Message')?.replace(/\.$/, '').slice(0, 300) ?? 'the server gives no reason';
    super(`${message} (${code})${right === region ? '' : `; set AWS_REGION=${right}`}`);
    this.code = code;
    this.isTransient = status >= 500 || status === 429 || /^(InternalError|SlowDown|RequestTimeout)$/.test(code);
  }
}

const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/** The text of the first element of that name. The replies of S3 have no CDATA, and no attributes on such elements. */
export function textIn(xml: string, name: string): string | undefined {
  const text = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1];
  return text?.replace(/&(?:#(x[\da-f]+|\d+)|(\w+));/gi, (whole, number?: string, entity = '') =>
    number ? String.fromCodePoint(Number(`0${number}`)) : (entities[entity] ?? whole),
  );
}

export const regionIn = (env: NodeJS.ProcessEnv): string => env.AWS_REGION || env.AWS_DEFAULT_REGION || 'us-east-1';

/** Ends with `/`. Other servers than Amazon's, and names that its certificate does not cover, take the path style. */
export function bucketUrl(bucket: string, env: NodeJS.ProcessEnv): string {
  const endpoint = env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL;
  if (endpoint) {
    if (!/^https?:\/\/[^@?#]+$/i.test(endpoint) || !URL.canParse(endpoint))
      throw new CliError('AWS_ENDPOINT_URL must be like https://HOST or http://HOST:PORT', 2);
    return `${endpoint.replace(/\/+$/, '')}/${bucket}/`;
  }
  const region = regionIn(env);
  if (!/^[a-z\d-]+$/.test(region)) throw new CliError('AWS_REGION must be like eu-west-1', 2);
  const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
  return /^[a-z\d-]+$/.test(bucket) ? `https://${bucket}.${host}/` : `https://${host}/${bucket}/`;
}

const escaped = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`);

export class Bucket {
  readonly #url: string;
  readonly #region: string;
  readonly #credentials: () => Promise<Credentials>;

  constructor(url: string, region: string, credentials: () => Promise<Credentials>) {
    this.#url = url;
    this.#region = region;
    this.#credentials = credentials;
  }

  /** For requests with a short reply. */
  async ask(request: S3Request): Promise<{ readonly xml: string; readonly headers: Headers }> {
    for (let failures = 0; ; ) {
      try {
        const response = await this.#send(request, AbortSignal.timeout(timeoutOf(request)));
        const xml = await response.text();
        // The end of a multipart upload can fail after its status has been sent.
        if (xml.includes('<Error>')) throw new S3Error(response, xml, this.#region);
        return { xml, headers: response.headers };
      } catch (error) {
        await this.#pause(error as Error, ++failures);
      }
    }
  }

  /** Continues where a connection has broken, which is safe because objects never change. */
  async *download(key: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    for (let [read, failures] = [0, 0]; ; ) {
      signal?.throwIfAborted();
      const control = new AbortController();
      const cancel = (): void => control.abort();
      signal?.addEventListener('abort', cancel);
      // A slow consumer is not the server's silence, so only the waits are timed.
      const timed = <T>(wait: Promise<T>): Promise<T> => {
        const timer = setTimeout(() => control.abort(new DOMException('', 'TimeoutError')), silenceMs);
        return wait.finally(() => clearTimeout(timer));
      };
      try {
        const response = await timed(this.#send({ method: 'GET', key }, control.signal, read));
        if (read > 0 && response.status !== 206) throw new Error('the connection broke, and the server cannot resume');
        const reader = response.body!.getReader();
        for (let next = await timed(reader.read()); !next.done; next = await timed(reader.read())) {
          [read, failures] = [read + next.value.length, 0];
          yield next.value;
        }
        return;
      } catch (error) {
        await this.#pause(error as Error, ++failures);
      } finally {
        signal?.removeEventListener('abort', cancel);
        cancel();
      }
    }
  }

  async #send({ method, key, query = {}, body }: S3Request, signal: AbortSignal, from = 0): Promise<Response> {
    const search = Object.entries(query).map(([name, value]) => `${name}=${escaped(value)}`);
    const url = `${this.#url}${key.split('/').map(escaped).join('/')}${search.length > 0 ? '?' : ''}${search.join('&')}`;
    const digest = (name: string) => createHash(name).update(body ?? '');
    const signer = new AwsV4Signer({
      ...(await this.#credentials()),
      service: 's3',
      region: this.#region,
      method,
      url,
      headers: {
        'x-amz-content-sha256': digest('sha256').digest('hex'),
        // A bucket with Object Lock requires it.
        ...(body && { 'content-md5': digest('md5').digest('base64') }),
        ...(from > 0 && { range: `bytes=${from}-` }),
      },
    });
    const { headers } = await signer.sign();
    headers.set('accept-encoding', 'identity');
    const response = await fetch(url, { method, headers, body: body ?? null, signal, redirect: 'manual' });
    if (!response.ok) throw new S3Error(response, await response.text(), this.#region);
    return response;
  }

  /** Throws unless another attempt may help. */
  async #pause(error: Error, failures: number): Promise<void> {
    const isTimeout = error.name === 'TimeoutError';
    // That is how `fetch` reports an error of the network.
    const cause = error instanceof TypeError ? (error.cause as Error | undefined) : undefined;
    const isTransient = error instanceof S3Error ? error.isTransient : isTimeout || cause !== undefined;
    if (isTransient && failures < attempts) return await sleep(firstPauseMs * 2 ** (failures - 1));
    if (!isTimeout && !cause) throw error;
    throw new Error(`${new URL(this.#url).host}: ${isTimeout ? 'no answer in time' : whyClosed(cause)}`);
  }
}

const timeoutOf = ({ method, body }: S3Request): number =>
  // Joining the parts of an upload can take minutes.
  method === 'POST' && body ? 20 * silenceMs : silenceMs + Math.ceil((body?.length ?? 0) / bytesPerMs);
