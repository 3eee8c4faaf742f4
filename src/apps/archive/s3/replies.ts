/** Reads the XML of S3's replies and errors. */

/** An error that the server has sent. */
export class S3Error extends Error {
  readonly code: string;
  readonly isTransient: boolean;
  /** The server does not know the keys, or no longer accepts them. */
  readonly rejectsKeys: boolean;
  /** True if the keys are invalid or lack a permission, so other keys might work. */
  readonly isDenial: boolean;

  constructor({ status, headers }: Response, xml: string, region: string) {
    const code = elementText(xml, 'Code') ?? `HTTP ${status}`;
    const bucketRegion = headers.get('x-amz-bucket-region') ?? elementText(xml, 'Region') ?? region;
    const message = elementText(xml, 'Message')?.replace(/\.$/, '').slice(0, 300) ?? 'the server gives no reason';
    super(`${message} (${code})${bucketRegion === region ? '' : `; set AWS_REGION=${bucketRegion}`}`);
    this.code = code;
    const isTransientStatus = (status >= 500 && status !== 501) || status === 408 || status === 429;
    this.isTransient = isTransientStatus || /^(InternalError|SlowDown|RequestTimeout|OperationAborted)$/.test(code);
    this.rejectsKeys =
      /^(ExpiredToken|TokenRefreshRequired|InvalidToken|InvalidAccessKeyId|SignatureDoesNotMatch)$/.test(code);
    this.isDenial = this.rejectsKeys || status === 401 || status === 403;
  }
}

const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/** The text of the first element of that name. The replies of S3 have no CDATA, and no attributes on such elements. */
export function elementText(xml: string, name: string): string | undefined {
  const tag = xml.indexOf(`<${name}>`);
  const end = xml.indexOf('<', tag + 1);
  if (tag < 0 || !xml.startsWith(`</${name}>`, end)) return undefined;
  const text = xml.slice(tag + name.length + 2, end);
  if (!text.includes('&')) return text;
  return text.replace(/&(?:#(x[\da-f]+|\d+)|(\w+));/gi, (whole, number?: string, entity = '') =>
    number ? String.fromCodePoint(Number(`0${number}`)) : (entities[entity] ?? whole),
  );
}
