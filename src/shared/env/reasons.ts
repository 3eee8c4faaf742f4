/**
 * Describes for the log why a connection ended or could not be made. The system's own messages name system calls and
 * error codes, or are empty.
 */

const reasons: Readonly<Record<string, string>> = {
  ECONNRESET: 'reset by the other side',
  EPIPE: 'reset by the other side',
  ECONNREFUSED: 'nothing listens there',
  ETIMEDOUT: 'timed out',
  EHOSTUNREACH: 'no route to that host',
  ENETUNREACH: 'no route to that network',
  ENOTFOUND: 'its name has no address',
  EAI_AGAIN: 'no name server answers',
  ERR_SSL_WRONG_VERSION_NUMBER: 'it does not speak TLS',
};

/** Whether the error means that the connection attempt reached no server at all. */
export const isUnreachable = (error: NodeJS.ErrnoException | undefined): boolean =>
  /^(ECONNREFUSED|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|ENOTFOUND|EAI_AGAIN)$/.test(error?.code ?? '');

const untrustedCaText = 'comes from an authority that is not trusted here';
const faults: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'has expired',
  CERT_NOT_YET_VALID: 'is not valid yet',
  DEPTH_ZERO_SELF_SIGNED_CERT: 'is self-signed',
  SELF_SIGNED_CERT_IN_CHAIN: untrustedCaText,
  UNABLE_TO_GET_ISSUER_CERT: 'comes from an intermediate authority whose root is missing from --tls-ca',
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: untrustedCaText,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: untrustedCaText,
  CERT_SIGNATURE_FAILURE: untrustedCaText,
  INVALID_PURPOSE:
    'does not serve for this end of a connection (extended key usage); clients need clientAuth, nodes also serverAuth',
};

/** Describes an OpenSSL verification error code, as a phrase that follows the certificate's name. */
export const faultOfCertificate = (code: string): string | undefined => faults[code];

/** Whether the error means that a certificate's CA, or its root, is not trusted. */
export const lacksCa = ({ code = '' }: NodeJS.ErrnoException): boolean =>
  faults[code] === untrustedCaText || code === 'UNABLE_TO_GET_ISSUER_CERT';

/** Describes why a socket closed, given its close error. */
export function whyClosed(error: NodeJS.ErrnoException | undefined): string {
  if (error === undefined) return 'closed by the other side';
  const { code, message } = error;
  if (code === undefined) return message;
  const fault = faultOfCertificate(code);
  if (fault !== undefined) return `its certificate ${fault}`;
  const reason = reasons[code];
  return reason === undefined ? message || code : `${reason} (${code})`;
}
