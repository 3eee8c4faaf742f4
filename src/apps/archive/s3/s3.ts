/** A storage in a bucket of S3, or of a compatible server. The usual variables of AWS configure it. */
import { CliError } from '../../terminal/report.js';
import { Permanent } from '../errors.js';
import type { Body, Storage, StorageOptions } from '../types.js';
import { Bucket } from './bucket.js';
import { credentialSource } from './credentials.js';
import { elementText, S3Error } from './replies.js';
import { bucketUrl, regionIn } from './settings.js';

/** Part size of a multipart upload. With S3's limit of 10,000 parts it allows 78 GiB, more than a node holds. */
export const PART_BYTES = 8 * 1024 ** 2;

export async function openS3(location: string, env: NodeJS.ProcessEnv, options: StorageOptions = {}): Promise<Storage> {
  const [, bucket, path = ''] = /^s3:\/\/([a-z\d][\w.-]*)(?:\/(.*))?$/i.exec(location) ?? [];
  const parts = path.split('/').filter((part) => part !== '');
  // The error omits the location, which may contain credentials.
  if (bucket === undefined || parts.some((part) => /^\.\.?$/.test(part)))
    throw new CliError('name a bucket as s3://BUCKET/PREFIX; its keys and its server come from AWS_… variables', 2);
  const requests = new Bucket(bucketUrl(bucket, env), regionIn(env), await credentialSource(env), options);
  return new S3Storage(['s3:/', bucket, ...parts].join('/'), requests, parts.map((part) => `${part}/`).join(''));
}

class S3Storage implements Storage {
  readonly name: string;
  readonly #bucket: Bucket;
  /** The key prefix of all objects. It is empty or ends with `/`. */
  readonly #root: string;

  constructor(name: string, bucket: Bucket, root: string) {
    this.name = name;
    this.#bucket = bucket;
    this.#root = root;
  }

  async *list(prefix: string): AsyncGenerator<{ key: string; bytes: number }> {
    const throwListError = (error: unknown): never => {
      throw this.#failure('list', '', error);
    };
    let token: string | undefined;
    do {
      const query = { 'list-type': '2', prefix: this.#root + prefix, ...(token && { 'continuation-token': token }) };
      const { xml } = await this.#bucket.ask({ method: 'GET', key: '', query }).catch(throwListError);
      if (!xml.includes('</ListBucketResult>'))
        throwListError(new Error('the server does not answer as S3 does; check AWS_ENDPOINT_URL'));
      for (const [item] of xml.matchAll(/<Contents>.*?<\/Contents>/gs)) {
        const key = elementText(item, 'Key')!.slice(this.#root.length);
        // Skip the empty objects that web consoles create to represent directories.
        if (key !== '' && !key.endsWith('/')) yield { key, bytes: Number(elementText(item, 'Size')) };
      }
      token =
        elementText(xml, 'IsTruncated') === 'true'
          ? elementText(xml, 'NextContinuationToken') ||
            throwListError(new Error('the server sends only a part of the list'))
          : undefined;
    } while (token);
  }

  async *get(key: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    try {
      yield* this.#bucket.download(this.#root + key, signal);
    } catch (error) {
      throw this.#failure('read', key, error);
    }
  }

  async put(key: string, body: Body): Promise<void> {
    const ask: Ask = (method, query, bytes) =>
      this.#bucket.ask({ method, key: this.#root + key, query, ...(bytes && { body: bytes }) }).catch((error) => {
        throw this.#failure('write', key, error);
      });
    let uploadId: string | undefined;
    const parts: string[] = [];
    try {
      for await (const { bytes, isLast } of partsOf(body)) {
        if (isLast && uploadId === undefined) return void (await ask('PUT', {}, bytes));
        uploadId ??= elementText((await ask('POST', { uploads: '' })).xml, 'UploadId');
        if (!uploadId) throw this.#failure('write', key, new Error('the server has no multipart uploads'));
        const partNumber = `${parts.length + 1}`;
        const tag = (await ask('PUT', { partNumber, uploadId }, bytes)).headers.get('etag');
        parts.push(`<Part><PartNumber>${partNumber}</PartNumber><ETag>${tag}</ETag></Part>`);
      }
      const list = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
      const { xml } = await ask('POST', { uploadId: uploadId! }, list);
      if (!xml.includes('</CompleteMultipartUploadResult>'))
        throw this.#failure('write', key, new Error('the server has not confirmed the upload'));
    } catch (error) {
      if (uploadId) await ask('DELETE', { uploadId }).catch(() => {});
      throw error;
    }
  }

  async delete(key: string): Promise<void> {
    await this.#bucket.ask({ method: 'DELETE', key: this.#root + key }).catch((error) => {
      if (!(error instanceof S3Error && error.code === 'NoSuchKey')) throw this.#failure('delete', key, error);
    });
  }

  #failure(verb: string, key: string, error: unknown): CliError {
    const text = `cannot ${verb} ${this.name}${key && `/${key}`}: ${(error as Error).message}`;
    return error instanceof Permanent ? new Permanent(text) : new CliError(text);
  }
}

type Ask = (
  method: 'PUT' | 'POST' | 'DELETE',
  query: Readonly<Record<string, string>>,
  bytes?: Buffer,
) => ReturnType<Bucket['ask']>;

/**
 * Splits a body into upload parts. All but the last have the same size, as some servers require. Only an empty body
 * yields an empty part.
 */
async function* partsOf(body: Body): AsyncGenerator<{ readonly bytes: Buffer; readonly isLast: boolean }> {
  let pieces: Uint8Array[] = [];
  let size = 0;
  for await (const piece of body) {
    pieces.push(piece);
    size += piece.length;
    if (size <= PART_BYTES) continue;
    let rest = Buffer.concat(pieces);
    for (; rest.length > PART_BYTES; rest = rest.subarray(PART_BYTES))
      yield { bytes: rest.subarray(0, PART_BYTES), isLast: false };
    [pieces, size] = [[rest], rest.length];
  }
  yield { bytes: Buffer.concat(pieces), isLast: true };
}
