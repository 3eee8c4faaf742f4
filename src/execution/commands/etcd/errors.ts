/** The errors of etcd's API, as failures that carry a status code of gRPC. */
import { Failure } from '../replies/reply.js';

/** The status codes of gRPC. */
export const Code = {
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16,
} as const;

/** Clients compare the texts that begin with `etcdserver:`, so these are etcd's own. */
export const refusal = (code: keyof typeof Code, text: string): Failure => new Failure(`ETCD ${Code[code]} ${text}`);

export const compacted = refusal('outOfRange', 'etcdserver: mvcc: required revision has been compacted');
export const futureRevision = refusal('outOfRange', 'etcdserver: mvcc: required revision is a future revision');
export const keyNotFound = refusal('invalidArgument', 'etcdserver: key not found');
export const permissionDenied = refusal('permissionDenied', 'etcdserver: permission denied');

export const undeclared = (what: string): Failure =>
  refusal(
    'failedPrecondition',
    `etcd's API serves keys that have a history, and ${what} has none; ` +
      'run: distributed history add --all (or add PREFIX, for keys that it leaves out)',
  );

export const replyTooLong = (maxBytes: number): Failure =>
  refusal('resourceExhausted', `the reply would exceed ${maxBytes} bytes; nothing was done; read the keys in pages`);
